use crate::context::Context;
use crate::duration::{timeout, to_ms};
use crate::exit::Abort;
use crate::render::text;
use crate::{namesakes, progress};
use chinwag_api::convergence::CONVERGENCE_WAIT_MS;
use chinwag_api::{Convergence, ConvergenceQuery, Exit, Room, human};
use chinwag_base::key::printable;
use std::time::Duration;

/// The time between two updates of the progress.
const PROGRESS_INTERVAL_MS: u64 = 500;

/// Wait until all members are in sync
///
/// On success, this daemon has every write that any member acknowledged before the command started, and the
/// DHT records and files that online members held then are on all their online owners. A metered
/// owner may lack those that are on two members.
///
/// Exits with 1 on a timeout, and at once if copies are missing: a member is too full for them, a metered one
/// prevents a second copy, or no online member has a file. Members that write continuously may never be in sync.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag wait
  chinwag wait --online --keys --timeout 10s")]
pub(crate) struct WaitArgs {
    /// Don't wait for members that are down or stopped
    #[arg(long)]
    online: bool,
    /// Don't wait for DHT records and files
    #[arg(long)]
    keys: bool,
    /// Wait at most this long, such as 30s or 5m [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    timeout: Option<Duration>,
}

impl WaitArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let bar = progress::spinner_with_message(context);
        let timeout_ms = self.timeout.map_or(CONVERGENCE_WAIT_MS, to_ms);
        let mut query = ConvergenceQuery { online: self.online, keys: self.keys, ..Default::default() };

        let mut step_ms = PROGRESS_INTERVAL_MS;
        let reply = loop {
            query.timeout_ms = Some(timeout_ms.min(query.timeout_ms.unwrap_or(0).saturating_add(step_ms)));
            let reply = client.convergence(query).await?;
            if reply.unchecked > 0 && query.timeout_ms < Some(timeout_ms) {
                // Each request counts the copies of all files again, so the next one gets the remaining time.
                step_ms = timeout_ms;
            } else if reply.met || reply.lacks_copies() || reply.after_ms >= timeout_ms {
                break reply;
            }
            query.began = Some(reply.began);
            bar.set_message(format_convergence(&reply));
            bar.tick();
        };
        bar.finish_and_clear();

        let out = &mut context.out;
        if !out.json(&reply)? {
            if reply.met {
                out.done(&format_convergence(&reply))?
            } else {
                out.note(&format_convergence(&reply))?
            }
        }

        if !reply.met && !reply.lacks_copies() && !self.online && !reply.missing.is_empty() {
            namesakes::warn(out, &client).await?;
        }
        let mut no_room = reply.no_room.clone();
        if reply.met || reply.lacks_copies() {
            no_room.0.retain(|name, room| reply.blocking.contains(name) || *room == Room::StoresNothing);
        }
        for (reason, _) in no_room.explain("") {
            out.note(&format!("! {}, so some copies may be missing", printable(&reason)))?;
        }
        if !reply.unavailable.is_empty() {
            out.note(&format!(
                "! Files that no online member has all of: {}",
                text::names(&reply.unavailable)
            ))?;
        }
        if reply.unchecked > 0 {
            out.note(&format!(
                "! The copies of {} could not be counted.",
                text::count(reply.unchecked, "file")
            ))?;
        }
        if reply.lacks_copies() {
            let keys = if self.online { "chinwag wait --online --keys" } else { "chinwag wait --keys" };
            out.note(&format!("To wait for keys only: {}", out.localize_hint(keys)))?;
        }
        Ok(if reply.met { Exit::Yes } else { Exit::No })
    }
}

fn format_convergence(reply: &Convergence) -> String {
    let after = human::duration(Duration::from_millis(reply.after_ms));
    let members = format!("{} of {}", reply.members, text::count(reply.of, "member"));
    let mut parts = vec![match reply.met {
        true => format!("converged on {members} after {after}"),
        false if reply.lacks_copies() => {
            format!("keys on {members} after {after}, but copies may be missing")
        }
        false => format!("not converged after {after}: keys on {members}"),
    }];
    if reply.behind > 0 && !reply.met {
        parts.push(format!("this daemon is behind by {}", text::count(reply.behind, "write")));
    }
    for (names, state) in [(&reply.differing, "not in sync"), (&reply.missing, "offline")] {
        parts.extend((!names.is_empty()).then(|| format!("{} {state}", text::names(names))));
    }
    if reply.differing.is_empty() && !reply.handing_off.is_empty() {
        let names = text::names(&reply.handing_off);
        parts.push(format!("{names} handing off records and files ({} sent)", reply.handed_off));
    }
    parts.extend([text::count(reply.keys, "key"), format!("digest {:#}", reply.digest)]);
    parts.join(" · ")
}
