use crate::context::Context;
use crate::duration::invite_ttl;
use crate::exit::Abort;
use crate::render::output::{Output, Tone};
use chinwag_api::{Exit, Failure, InviteReply, InviteRequest, Kind, RelayState, human};
use chinwag_base::Role;
use chinwag_base::key::printable;
use chinwag_base::limits::INVITE_USES_MAX;
use qrcode::render::unicode::Dense1x2;
use qrcode::{EcLevel, QrCode};
use std::time::Duration;

/// Create an invite for another machine
///
/// The invite is a secret: any machine that has it can join until it is used up or expires.
/// An invite with several uses is printed without the command, so that it stays out of the list of processes:
/// `chinwag join` asks for it. Only an admin can invite.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag invite
  chinwag invite --uses 5 --expires 2h
  chinwag invite --role admin")]
pub(crate) struct InviteArgs {
    /// How many machines can join with it
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=INVITE_USES_MAX as i64))]
    uses: u32,
    /// How long the invite is valid, such as 10m, 2h or 7d
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = invite_ttl)]
    expires: Duration,
    /// The role of the machines that join
    #[arg(long, value_enum, value_name = "ROLE", default_value_t = RoleArg::Member)]
    role: RoleArg,
    /// Also show the invite as a QR code
    #[arg(long, conflicts_with = "json")]
    qr: bool,
}

/// A member's role, as a flag's value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum RoleArg {
    /// Can read and write
    Member,
    /// Can also invite and evict
    Admin,
}

impl From<RoleArg> for Role {
    fn from(role: RoleArg) -> Role {
        match role {
            RoleArg::Member => Role::Member,
            RoleArg::Admin => Role::Admin,
        }
    }
}

impl InviteArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let request = InviteRequest {
            uses: Some(self.uses),
            expires_s: Some(self.expires.as_secs()),
            role: Some(self.role.into()),
        };
        let reply = context.client()?.invite(&request).await?;
        if context.out.json(&reply)? {
            return Ok(Exit::Yes);
        }

        let uses = if reply.uses == 1 { "one use".to_owned() } else { format!("{} uses", reply.uses) };
        let ttl = human::duration_ms(reply.expires_in_s as f64 * 1_000.0);
        let terms = format!("Good for {uses} within {ttl}, as {}.", reply.role);
        let token = printable(&reply.token);
        if reply.uses == 1 {
            context.out.note(&format!("{terms} Type this on the other machine:"))?;
            context.out.line(&format!("  chinwag join {token}"))?;
        } else {
            // Another user of the joining machine could see an argument, and take one of the remaining uses.
            context
                .out
                .note(&format!("{terms} Type `chinwag join` on each machine, and then this invite:"))?;
            context.out.line(&format!("  {token}"))?;
        }
        if self.qr {
            context.out.line(&render_qr_code(&reply.token, &context.out)?)?;
        }
        print_reach(context, &reply)?;
        if let Some(note) = &reply.mail_note {
            context.out.note(&format!("! Note that {}.", printable(note)))?;
        }
        Ok(Exit::Yes)
    }
}

/// Says from where the invite can be used, unless it has a public address.
fn print_reach(context: &mut Context, reply: &InviteReply) -> Result<(), Abort> {
    if let Some(relay) = &reply.relay {
        let address = printable(&relay.address);
        context.out.note(&match relay.state {
            RelayState::Connected if relay.connected_at.is_some_and(|at| !at.is_public()) => {
                format!("Works wherever {address} can be reached, while this machine is awake.")
            }
            RelayState::Connected => {
                format!("Works from anywhere through {address}, while this machine is awake.")
            }
            _ => format!(
                "! The relay {address} is not connected, so the invite may not work elsewhere yet. Next: {}",
                context.out.localize_hint("chinwag doctor")
            ),
        })?;
    } else if let Some(host) = &reply.host {
        context.out.note(&format!("Works wherever {} leads to this machine.", printable(host)))?;
    } else if reply.addresses.iter().all(|a| a.is_loopback()) {
        context.out.note("This daemon listens on loopback only, so only this machine can use the invite.")?;
    } else if !reply.addresses.iter().any(|a| a.is_public()) {
        let remedy = match reply.open_admins.first() {
            Some(admin) => format!("run `chinwag invite` on {}", printable(admin)),
            None => "add a relay first: `chinwag relay add HOST`".to_owned(),
        };
        context.out.note(&format!("Works on this network only. For elsewhere, {remedy}."))?;
    }
    Ok(())
}

/// Renders the token as a black-on-white QR code, with two rows of the code in each line of text.
fn render_qr_code(token: &str, out: &Output) -> Result<String, Failure> {
    // QR codes have a compact mode for capitals, digits and dashes, which makes the code a third smaller.
    let code = QrCode::with_error_correction_level(token.to_ascii_uppercase(), EcLevel::L).map_err(|e| {
        Failure::new(Kind::TooLarge, "the invite is too long for a QR code").because(e.to_string())
    })?;
    let mut picture = code.render::<Dense1x2>();
    if !out.has_color() {
        // Without colours, invert the code, because most terminals show light text on a dark background.
        picture.dark_color(Dense1x2::Light).light_color(Dense1x2::Dark);
    }
    let lines = picture.build();
    Ok(lines.lines().map(|line| out.paint(Tone::Ink, line)).collect::<Vec<_>>().join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invite_token_fits_a_small_qr_code() {
        let out = Output::from_writers(std::io::sink(), std::io::sink(), false);
        let picture = render_qr_code("cw2home-7QX4-M2KD-9ZTA-8FJ2-C0A8-0114-0G3B-N5WR", &out).unwrap();
        // 25 rows and a margin of four on each side.
        assert_eq!(picture.lines().count(), (25 + 8_usize).div_ceil(2), "{picture}");
        assert!(picture.lines().all(|line| line.chars().count() == 25 + 8), "{picture}");
        assert!(picture.starts_with('█'), "the margin is light: {picture}");
    }
}
