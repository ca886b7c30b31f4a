//! Joining an overlay: redeems an invite and keeps the grant.

use crate::config::{JoinBy, parse_invite};
use crate::events::EventSink;
use crate::events::LogEvent;
use crate::net::transport::admission::RefusalReason;
use crate::net::transport::{DialFailure, RedeemError, Redeemed, identify, redeem};
use crate::store::data_dir::{Credentials, DataDir};
use crate::store::state;
use chinwag_api::event::Level;
use chinwag_api::{Failure, Kind, text_file};
use chinwag_base::{Address, Invite, Keypair, NodeId};
use chinwag_os::clock;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::time::sleep;

/// How long a redemption may take unless the client says otherwise.
pub(crate) const JOIN_WITHIN: Duration = Duration::from_secs(15);
/// How often a file that has no invite yet is read.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Joins by an invite if the home has no overlay yet, and returns the inviter and its addresses. A home that has an overlay is
/// left as it is, so that a daemon can be started with the same command again;
/// [`follow_invite`](crate::tasks::unattended::follow_invite) uses the invite then.
///
/// # Errors
/// If the invite is of another overlay than the home, or is not redeemed, or if the home has keys but no overlay. A file is
/// judged later, since it may change.
pub(crate) async fn enter(
    data_dir: &DataDir,
    join: &JoinBy,
    log: &EventSink,
) -> Result<Option<(NodeId, Vec<Address>)>, Failure> {
    if let Some(credentials) = data_dir.credentials()? {
        return match join {
            JoinBy::Invite(invite) if !invite.is_to(credentials.overlay()) => {
                Err(is_foreign(data_dir, &credentials, invite))
            }
            _ => Ok(None),
        };
    }
    let invite = match join {
        JoinBy::Invite(invite) => invite.clone(),
        JoinBy::File(path) => wait_for_invite(path, log).await?,
    };
    let keys = storage::live_keys(&data_dir.store_path())?;
    if keys > 0 {
        return Err(has_keys(data_dir, keys));
    }
    let Redeemed { grant, inviter, .. } =
        ask(&data_dir.keypair(clock::entropy)?, &invite, JOIN_WITHIN).await?;
    data_dir.save_credentials(&Credentials { name: invite.overlay_name.clone(), grant })?;
    Ok(Some((inviter, invite.addresses)))
}

async fn wait_for_invite(path: &Path, log: &EventSink) -> Result<Invite, Failure> {
    log.emit(LogEvent::new(Level::Info, "join.waiting").with("file", path.display().to_string()));
    loop {
        match text_file::read(path) {
            // Without a last newline, the file is complete if it parses: an invite has a checksum.
            Ok(text) if text.ends_with('\n') || parse_invite(text.trim()).is_ok() => {
                return parse_invite(text.trim());
            }
            Ok(_) => {}
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
            Err(e) => {
                return Err(Failure::new(Kind::Permission, format!("cannot read {}", path.display()))
                    .because(e.to_string()));
            }
        }
        sleep(LOOK_EVERY).await;
    }
}

pub(crate) fn has_overlay(credentials: &Credentials) -> Failure {
    Failure::new(Kind::HasOverlay, format!("this daemon already belongs to overlay {}", credentials.name))
        .hint("a daemon with a data directory of its own: --data DIR")
}

/// The invite is to another overlay than the daemon's.
pub(crate) fn is_foreign(data_dir: &DataDir, credentials: &Credentials, invite: &Invite) -> Failure {
    let (own, other) = (&credentials.name, &invite.overlay_name);
    let other = if own == other { "another one of that name".to_owned() } else { format!("overlay {other}") };
    let dir = data_dir.path().display();
    Failure::new(
        Kind::HasOverlay,
        format!("this daemon already belongs to overlay {own}, and the invite is to {other}"),
    )
    .hint("join with a second daemon, which has data of its own: --data DIR")
    .hint(format!("give {own} up here, then join again: chinwag stop && mv {dir} {dir}-old"))
}

/// With its old store, a joining daemon would replace the values of all members by its own.
pub(crate) fn has_keys(data_dir: &DataDir, keys: usize) -> Failure {
    Failure::new(
        Kind::HasKeys,
        format!("this daemon holds {keys} {} of its own", if keys == 1 { "key" } else { "keys" }),
    )
    .because("the overlay may have other values for them, which only `chinwag join` compares")
    .hint(format!("chinwag join TOKEN --merge --data {}", data_dir.path().display()))
}

/// Shows the invite to the inviter and gets a grant for it.
pub(crate) async fn ask(keypair: &Keypair, invite: &Invite, within: Duration) -> Result<Redeemed, Failure> {
    redeem(keypair, invite, within).await.map_err(|e| redeem_failure(&e, &invite.addresses))
}

/// Finds the node at the addresses of an invite, for a member that needs no grant and has lost its way.
pub(crate) async fn find_inviter(
    data_dir: &DataDir,
    invite: &Invite,
    within: Duration,
) -> Result<NodeId, Failure> {
    let keypair = data_dir.keypair(clock::entropy)?;
    identify(&keypair, &invite.addresses, within).await.map_err(|e| redeem_failure(&e, &invite.addresses))
}

fn redeem_failure(error: &RedeemError, tried: &[Address]) -> Failure {
    let again = "make a new invite on the machine that made this one: chinwag invite";
    match error {
        RedeemError::Failed(DialFailure::Denied(RefusalReason::InviteExpired)) => {
            Failure::new(Kind::InviteExpired, "the invite has expired").hint(again)
        }
        RedeemError::Failed(DialFailure::Denied(RefusalReason::InviteUsed)) => {
            Failure::new(Kind::InviteUsed, "the invite has been used already").hint(again)
        }
        RedeemError::Failed(DialFailure::Denied(RefusalReason::InviteUnknown)) => Failure::new(
            Kind::InviteUnknown,
            format!("the daemon at {} does not know this invite", places(tried)),
        )
        .because("it was made by another daemon, or has ended: long ago, or when a member was evicted")
        .hint(again),
        RedeemError::Failed(DialFailure::Denied(reason)) => {
            Failure::new(Kind::InviteUnknown, "the inviter refused").because(reason.to_string())
        }
        RedeemError::Failed(DialFailure::WrongPeer(_)) | RedeemError::Invalid(_) => Failure::new(
            Kind::InviteForeign,
            format!("another node than the inviter answers at {}", places(tried)),
        )
        .because(error.to_string())
        .hint(again),
        other => Failure::new(
            Kind::InviterUnreachable,
            format!("the inviter could not be reached at {}", places(tried)),
        )
        .because(other.to_string())
        .hint(format!(
            "check there that its daemon runs and that no firewall drops {} by TCP and UDP",
            ports(tried)
        ))
        .hint("check that this machine is on a network that reaches it")
        .hint("if its address has changed, make a new invite there: chinwag invite"),
    }
}

/// `port 7171`
fn ports(addresses: &[Address]) -> String {
    let ports: BTreeSet<u16> = addresses.iter().map(|address| address.socket.port()).collect();
    let ports: Vec<String> = ports.iter().map(|port| format!("port {port}")).collect();
    if ports.is_empty() { "its port".into() } else { ports.join(" or ") }
}

/// `192.168.1.20:7171 and 10.0.0.3:7171`: both transports of an address are one place.
pub(crate) fn places(addresses: &[Address]) -> String {
    let mut sockets: Vec<String> = addresses.iter().map(|address| address.socket.to_string()).collect();
    sockets.dedup();
    match sockets.split_last() {
        None => "no address".to_owned(),
        Some((last, [])) => last.clone(),
        Some((last, rest)) => format!("{} and {last}", rest.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_join_names_the_addresses_that_were_tried() {
        let at = |texts: &[&str]| texts.iter().map(|text| text.parse().unwrap()).collect::<Vec<Address>>();
        let tried = at(&["/ip4/10.0.0.1/tcp/7171", "/ip4/10.0.0.1/udp/7171/quic-v1", "/ip6/fd00::2/tcp/9"]);
        assert_eq!(places(&tried), "10.0.0.1:7171 and [fd00::2]:9");
        assert_eq!(places(&[]), "no address");
        let failure = redeem_failure(&DialFailure::TimedOut.into(), &tried);
        assert_eq!(failure.kind, Kind::InviterUnreachable);
        assert!(failure.message.ends_with("reached at 10.0.0.1:7171 and [fd00::2]:9"), "{failure}");
        assert!(failure.to_string().contains("no answer in time"), "{failure}");
    }
}
