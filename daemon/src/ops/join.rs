//! Joins an overlay with an invite: on a client's request, or at startup.

mod redeem;
mod unsent_writes;

pub(crate) use redeem::format_sockets;

use super::overlay;
use super::status::NodeStats;
use crate::config::{InviteSource, parse_invite};
use crate::engine::{ExistingStore, State};
use crate::events::{EventSink, LogEvent};
use crate::net::transport::Redeemed;
use crate::store::data_dir::{Credentials, DataDir};
use chinwag_api::event::Level;
use chinwag_api::{Failure, Inviter, JoinReply, JoinRequest, Kind, text_file};
use chinwag_base::{Address, Invite, Keypair, NodeId};
use chinwag_os::clock;
use chinwag_os::hints::quote;
use redeem::{identify_inviter, redeem};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use unsent_writes::UnsentWrites;

/// Default time to reach the inviter and redeem the invite.
const REDEEM_TIMEOUT: Duration = Duration::from_secs(15);
/// Time that a new member waits to be in sync with its inviter before it replies.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(10);
const INVITE_FILE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Joins the invite's overlay. A member only reconnects through the inviter, and a former member rejoins with a new key.
pub(crate) async fn join(state: &Arc<State>, request: JoinRequest) -> Result<JoinReply, Failure> {
    let join = Join {
        state,
        started: Instant::now(),
        invite: parse_invite(&request.token)?,
        timeout: request.timeout_ms.map_or(REDEEM_TIMEOUT, Duration::from_millis),
    };
    let _guard = state.locks().join.lock().await;
    let engine = state.engine().await?;
    let Some(credentials) = engine.credentials() else { return join.first_join(request.leave_keys).await };
    if !join.invite.is_to(credentials.overlay()) {
        return Err(wrong_overlay_failure(state.data_dir(), credentials, &join.invite));
    }
    if engine.check_member().is_ok() {
        let reconnected = join.reconnect().await;
        // If the reconnect failed because the inviter reported this node's eviction, continue with a rejoin.
        if reconnected.is_ok() || engine.check_member().is_ok() {
            return reconnected;
        }
    }
    join.rejoin(credentials).await
}

/// A join request in progress.
struct Join<'a> {
    state: &'a Arc<State>,
    invite: Invite,
    timeout: Duration,
    started: Instant,
}

impl Join<'_> {
    async fn first_join(&self, set_keys_aside: bool) -> Result<JoinReply, Failure> {
        if !set_keys_aside {
            self.check_no_keys().await?;
        }
        let keypair = self.state.data_dir().keypair(clock::entropy)?;
        let Redeemed { grant, inviter, address } = redeem(&keypair, &self.invite, self.timeout).await?;
        // Check again, because a client may have written a key while the invite was being redeemed.
        if !set_keys_aside {
            self.check_no_keys().await?;
        }
        let store = if set_keys_aside { ExistingStore::SetAside } else { ExistingStore::Keep };
        let credentials = Credentials { name: self.invite.overlay_name.clone(), grant };
        self.state.restart(&credentials, Some((inviter, self.invite.addresses_with(address))), store).await?;
        self.finish(inviter, address).await
    }

    /// Dials the inviter. A member needs no new grant, but all addresses that it knows may be stale.
    async fn reconnect(&self) -> Result<JoinReply, Failure> {
        let engine = self.state.engine().await?;
        let (inviter, address) = identify_inviter(engine.keypair(), &self.invite, self.timeout).await?;
        if inviter == engine.id() {
            return Err(Failure::new(Kind::HasOverlay, "this daemon created the invite")
                .hint("run the same command on the machine that should join"));
        }
        engine.seed(inviter, self.invite.addresses_with(address));
        self.finish(inviter, address).await
    }

    /// Joins again with a new key and an empty store. Writes that the overlay lacks are saved to a file.
    async fn rejoin(&self, old: &Credentials) -> Result<JoinReply, Failure> {
        let (state, data_dir) = (self.state, self.state.data_dir());
        let keypair = Keypair::from_secret(clock::entropy());
        let writes = UnsentWrites::collect(&*state.engine().await?, data_dir.path()).await?;
        let Redeemed { grant, inviter, address } = redeem(&keypair, &self.invite, self.timeout).await?;
        writes.save()?;
        // Move the old databases aside before storing the new grant. In the other order, a crash in between would leave a member
        // that replicates the old store's writes.
        data_dir.set_databases_aside()?;
        data_dir.change_key(&keypair)?;
        let credentials = Credentials { name: old.name.clone(), grant };
        state
            .restart(&credentials, Some((inviter, self.invite.addresses_with(address))), ExistingStore::Keep)
            .await?;
        let reply = self.finish(inviter, address).await?;
        let unsent = writes.retain_missing(&*state.engine().await?).await?;
        Ok(JoinReply { unsent, ..reply })
    }

    async fn check_no_keys(&self) -> Result<(), Failure> {
        match NodeStats::query(&*self.state.engine().await?).await?.keys {
            0 => Ok(()),
            keys => Err(has_keys_failure(self.state.data_dir(), keys as usize)),
        }
    }

    /// Waits for the inviter's keys and list of members, and builds the reply. A slow sync doesn't fail the join.
    async fn finish(&self, inviter: NodeId, address: Address) -> Result<JoinReply, Failure> {
        let deadline = Instant::now() + SYNC_TIMEOUT;
        while Instant::now() < deadline && !self.is_in_sync_with(inviter).await? {
            sleep(SYNC_POLL_INTERVAL).await;
        }
        let engine = self.state.engine().await?;
        let stats = NodeStats::query(&engine).await?;
        let name = engine.query(move |_, reporter, _| reporter.name(&inviter)).await?;
        Ok(JoinReply {
            overlay: overlay::describe(overlay::require_overlay(&engine)?),
            inviter: Inviter { name, address: Some(address) },
            after_ms: self.started.elapsed().as_millis() as u64,
            members: stats.in_sync.of,
            keys: stats.keys,
            unsent: None,
        })
    }

    async fn is_in_sync_with(&self, peer: NodeId) -> Result<bool, Failure> {
        let engine = self.state.member_engine().await?;
        let is_in_sync = engine.query(move |node, _, _| {
            node.membership().knows_all_members()
                && node.gossip().peers().any(|p| p.peer == peer && p.in_sync)
        });
        Ok(is_in_sync.await?)
    }
}

/// The result of `--join` at the daemon's start.
pub(crate) enum StartupJoin {
    /// The data directory already belongs to an overlay, so that the same command line can restart the daemon.
    WasMember,
    /// The invite was redeemed at this inviter and address.
    Joined(Box<Invite>, NodeId, Address),
    /// The inviter is unreachable or busy. The daemon starts without an overlay, and tries again in the background.
    Pending(Failure),
}

impl StartupJoin {
    /// The inviter that has just admitted this node, and its addresses.
    pub(crate) fn seed(&self) -> Option<(NodeId, Vec<Address>)> {
        let StartupJoin::Joined(invite, inviter, address) = self else { return None };
        Some((*inviter, invite.addresses_with(*address)))
    }
}

/// Handles `--join` before the engine starts.
///
/// # Errors
/// If the invite is for another overlay or is refused, or if the node's store has keys but no overlay. A member's invite
/// file isn't checked here, because it may still change.
pub(crate) async fn join_at_startup(
    data_dir: &DataDir,
    join: &InviteSource,
    events: &EventSink,
) -> Result<StartupJoin, Failure> {
    if let Some(credentials) = data_dir.credentials()? {
        return match join {
            InviteSource::Invite(invite) if !invite.is_to(credentials.overlay()) => {
                Err(wrong_overlay_failure(data_dir, &credentials, invite))
            }
            _ => Ok(StartupJoin::WasMember),
        };
    }
    let invite = match join {
        InviteSource::Invite(invite) => invite.clone(),
        InviteSource::File(path) => wait_for_invite(path, events).await?,
    };
    let keys = crate::store::state::live_keys(&data_dir.store_path())?;
    if keys > 0 {
        return Err(has_keys_failure(data_dir, keys));
    }
    let Redeemed { grant, inviter, address } =
        match redeem(&data_dir.keypair(clock::entropy)?, &invite, REDEEM_TIMEOUT).await {
            Err(failure) if failure.kind == Kind::InviterUnreachable => {
                return Ok(StartupJoin::Pending(failure));
            }
            redeemed => redeemed?,
        };
    data_dir.save_credentials(&Credentials { name: invite.overlay_name.clone(), grant })?;
    Ok(StartupJoin::Joined(Box::new(invite), inviter, address))
}

/// Refuses a request while `--join` is pending. A daemon with keys of its own could no longer join unattended, and its empty catalog
/// is not the overlay's.
pub(crate) async fn check_not_pending(state: &State) -> Result<(), Failure> {
    if state.config().join.is_none() || state.engine().await?.credentials().is_some() {
        return Ok(());
    }
    Err(Failure::new(Kind::NotMember, "this daemon has not joined its overlay yet")
        .because("it was started with --join, and is still trying to reach the inviter")
        .hint("chinwag status"))
}

async fn wait_for_invite(path: &Path, events: &EventSink) -> Result<Invite, Failure> {
    events.emit(LogEvent::new(Level::Info, "join.waiting").with("file", path.display().to_string()));
    loop {
        match text_file::read(path) {
            // A file without a final newline is complete if it parses, because an invite has a checksum.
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
        sleep(INVITE_FILE_POLL_INTERVAL).await;
    }
}

/// The error for creating an overlay on a daemon that already belongs to an overlay.
pub(crate) fn has_overlay_failure(credentials: &Credentials) -> Failure {
    Failure::new(Kind::HasOverlay, format!("this daemon already belongs to overlay {}", credentials.name))
        .hint("start a second daemon with its own data directory: --data DIR")
}

/// The error for an invite to another overlay than the daemon's.
pub(crate) fn wrong_overlay_failure(
    data_dir: &DataDir,
    credentials: &Credentials,
    invite: &Invite,
) -> Failure {
    let (own, other) = (&credentials.name, &invite.overlay_name);
    let other = if own == other {
        "a different one with the same name".to_owned()
    } else {
        format!("overlay {other}")
    };
    let (dir, old) = (quote(data_dir.path()), quote(format!("{}-old", data_dir.path().display())));
    Failure::new(
        Kind::HasOverlay,
        format!("this daemon already belongs to overlay {own}, and the invite is to {other}"),
    )
    .hint("join with a second daemon and its own data directory: --data DIR")
    .hint(format!("abandon {own} on this machine, then join again: chinwag down && mv {dir} {old}"))
}

/// The error for a joining daemon whose store has keys: they could overwrite the overlay's values on all members.
fn has_keys_failure(data_dir: &DataDir, keys: usize) -> Failure {
    Failure::new(
        Kind::HasKeys,
        format!("this daemon holds {keys} {} of its own", if keys == 1 { "key" } else { "keys" }),
    )
    .because("the overlay may have other values for them, which only `chinwag join` compares")
    .hint(format!("chinwag join TOKEN --merge --data {}", quote(data_dir.path())))
}
