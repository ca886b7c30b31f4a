//! Making, inviting to, joining and leaving an overlay.

use super::grants::check_end;
use super::read::{overlay, seen};
use crate::engine;
use crate::engine::ExistingStore;
use crate::engine::{StopMode, StopReason};
use crate::events::Reporter;
use crate::http::{Answered, Daemon, Reply, Text, parse};
use crate::net::transport::Redeemed;
use crate::net::transport::admission::Admission;
use crate::ops::inviting::addresses_to_print;
use crate::ops::join::{JOIN_WITHIN, ask, find_inviter, has_keys, is_foreign};
use crate::ops::unsent::OwnWrites;
use crate::store::data_dir::Credentials;
use crate::store::state::Offer;
use axum::extract::State;
use chinwag_api::{
    Failure, HandOver, InitReply, InitRequest, InviteReply, InviteRequest, JoinReply, JoinRequest, Kind,
    LeaveReply, LeaveRequest, Overlay, StopReply, StopRequest, Through,
};
use chinwag_base::invite::{OverlayHint, Secret};
use chinwag_base::limits::{INVITE_LIFE_MAX_S, INVITE_USES_MAX, INVITES_MAX};
use chinwag_base::{Address, Invite, Keypair, NodeId, Role};
use chinwag_node::Node;
use chinwag_os::clock;
use chinwag_os::service;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// An invite's life, unless the client says.
const INVITE_LIFE: Duration = Duration::from_secs(10 * 60);
/// How long a join waits until it has met its inviter's state, once it is admitted.
const MEET_WITHIN: Duration = Duration::from_secs(10);

pub(crate) async fn init(State(daemon): Daemon, body: Text) -> Answered<InitReply> {
    let request: InitRequest = parse(&body)?;
    let _alone = daemon.locks().join.lock().await;
    let (credentials, root) =
        daemon.data_dir().init_overlay(request.name, request.keep_root, clock::entropy)?;
    daemon.restart(&credentials, None, ExistingStore::Keep).await?;
    Ok(Reply(InitReply {
        overlay: Overlay { name: credentials.name.clone(), id: credentials.overlay() },
        name: daemon.name().to_string(),
        id: daemon.engine().await?.id(),
        root: root.to_string(),
    }))
}

pub(crate) async fn invite(State(daemon): Daemon, body: Text) -> Answered<InviteReply> {
    let request: InviteRequest = parse(&body)?;
    let uses = request.uses.unwrap_or(1);
    let life = request.expires_s.map_or(INVITE_LIFE, Duration::from_secs);
    let role = request.role.unwrap_or(Role::Member);
    let expires = clock::wall().plus_ms(life.as_millis() as u64);
    check_end(role, request.for_s)?;
    let offer = Offer { role, for_ms: request.for_s.map(|s| s.saturating_mul(1_000)) };
    let invite = make_invite(&daemon, uses, life, offer).await?;
    let overlay = overlay(&*daemon.engine().await?)
        .ok_or_else(|| Failure::new(Kind::NoOverlay, "the daemon has left the overlay meanwhile"))?;
    let look = |node: &Node, reporter: &Reporter, now| {
        let admins = node.membership().members(now).filter(|m| m.state.is_present() && m.role == Role::Admin);
        admins.filter(|m| m.addresses.iter().any(Address::is_open)).map(|m| reporter.name(&m.id)).collect()
    };
    let open_admins = daemon.engine().await?.query(look).await?;
    Ok(Reply(InviteReply {
        token: invite.to_string(),
        overlay,
        uses,
        role,
        for_s: request.for_s,
        expires_unix_ms: expires.unix_ms(),
        expires_in_s: life.as_secs(),
        addresses: invite.addresses,
        open_admins,
    }))
}

/// Opens an invite, durably, and gives the token's content.
pub(crate) async fn make_invite(
    daemon: &Arc<engine::State>,
    uses: u32,
    life: Duration,
    offer: Offer,
) -> Result<Invite, Failure> {
    if uses == 0 || uses > INVITE_USES_MAX {
        return Err(Failure::new(Kind::BadRequest, format!("an invite has 1 to {INVITE_USES_MAX} uses")));
    }
    if life.is_zero() || life > Duration::from_secs(INVITE_LIFE_MAX_S) {
        let days = INVITE_LIFE_MAX_S / (24 * 3_600);
        return Err(Failure::new(
            Kind::BadRequest,
            format!("an invite is valid for a second at least and {days} days at most"),
        ));
    }
    let engine = daemon.engine().await?;
    let credentials = engine.credentials().ok_or_else(|| {
        Failure::new(Kind::NoOverlay, "this daemon belongs to no overlay yet")
            .hint("chinwag init NAME    makes one")
            .hint("chinwag join TOKEN    joins one; a member's `chinwag invite` prints the TOKEN")
    })?;
    engine.check_member()?;
    let own = engine.authorizer().grant().role();
    if own != Role::Admin {
        return Err(Failure::new(
            Kind::NotAdmin,
            format!("this node's role in {} is {own}", credentials.name),
        )
        .because("only an admin can invite")
        .hint("run `chinwag invite` on an admin's machine: chinwag grants"));
    }
    // This node and its invitee would take each other for the whole overlay.
    if !engine.query(|node, _, _| node.membership().knows_all_members()).await? {
        return Err(Failure::new(Kind::Busy, "this daemon doesn't have the list of members yet")
            .hint("start another member, which sends the list")
            .hint("if there is no other member: stop the daemon, delete its files `members` and `port`, and start it"));
    }
    if !engine.authorizer().roll().has_capacity() {
        return Err(Failure::new(Kind::Refused, format!("{} can't take more members", credentials.name))
            .because("it has stored so many removals that those of further members might not fit")
            .hint("found a new overlay, and move the keys with chinwag export and chinwag import"));
    }
    // An invite without an address leads nowhere.
    let mut addresses = daemon.addresses_opened().await;
    if addresses.is_empty() {
        return Err(Failure::new(Kind::Busy, "this daemon does not listen on any address yet")
            .hint("try again in a moment"));
    }
    addresses.extend(engine.gauges().exposure.forwarded());
    let secret = Secret::from_bytes(rand::random());
    let not_after = clock::wall().plus_ms(life.as_millis() as u64);
    let added = engine.add_invite(secret, offer, uses, not_after).await;
    match added {
        Ok(true) => {}
        Ok(false) => {
            return Err(Failure::new(
                Kind::Busy,
                format!("{INVITES_MAX} invites are still valid, and there can be no more"),
            )
            .hint("wait until some have expired"));
        }
        Err(why) => return Err(Failure::new(Kind::Storage, "the invite could not be stored").because(why)),
    }
    Ok(Invite {
        overlay_name: credentials.name.clone(),
        overlay: OverlayHint::of(credentials.overlay()),
        secret,
        addresses: addresses_to_print(&addresses),
    })
}

pub(crate) async fn join(State(daemon): Daemon, body: Text) -> Answered<JoinReply> {
    let request: JoinRequest = parse(&body)?;
    let started = Instant::now();
    let invite = crate::config::parse_invite(&request.token)?;
    let within = request.timeout_ms.map_or(JOIN_WITHIN, Duration::from_millis);
    let _alone = daemon.locks().join.lock().await;
    let engine = daemon.engine().await?;
    if let Some(credentials) = engine.credentials() {
        if !invite.is_to(credentials.overlay()) {
            return Err(is_foreign(daemon.data_dir(), credentials, &invite).into());
        }
        if engine.check_member().is_err() {
            return rejoin(&daemon, credentials, invite, within, started).await;
        }
        // A member already, which may have lost its way: the invite has the address of another one.
        let inviter = find_inviter(daemon.data_dir(), &invite, within).await?;
        let engine = daemon.engine().await?;
        if inviter == engine.id() {
            return Err(Failure::new(Kind::HasOverlay, "this daemon made the invite itself")
                .hint("run the same command on the machine that is to join")
                .into());
        }
        engine.seed(inviter, invite.addresses.clone());
        let met = joined(&daemon, inviter, invite.addresses.first().copied(), started).await;
        // The inviter may have told it that it is evicted.
        if met.is_err() && engine.check_member().is_err() {
            return rejoin(&daemon, credentials, invite, within, started).await;
        }
        return met;
    }
    refuse_keys(&daemon, request.leave_keys).await?;
    let Redeemed { grant, inviter, address } =
        ask(&daemon.data_dir().keypair(clock::entropy)?, &invite, within).await?;
    // Clients may have written while the inviter was asked.
    refuse_keys(&daemon, request.leave_keys).await?;
    let store = if request.leave_keys { ExistingStore::SetAside } else { ExistingStore::Keep };
    let credentials = Credentials { name: invite.overlay_name.clone(), grant };
    daemon.restart(&credentials, Some((inviter, invite.addresses)), store).await?;
    joined(&daemon, inviter, Some(address), started).await
}

/// A former member joins again with a new key and an empty store. Its unsent writes go to a file.
async fn rejoin(
    daemon: &Arc<engine::State>,
    credentials: &Credentials,
    invite: Invite,
    within: Duration,
    started: Instant,
) -> Answered<JoinReply> {
    let key = Keypair::from_secret(clock::entropy());
    let own_writes = OwnWrites::read(&*daemon.engine().await?, daemon.data_dir().path()).await?;
    let Redeemed { grant, inviter, address } = ask(&key, &invite, within).await?;
    own_writes.save()?;
    // Before the new grant is stored: after a crash in between, a member would send the old store's writes.
    daemon.data_dir().set_databases_aside()?;
    daemon.data_dir().change_key(&key)?;
    let credentials = Credentials { name: credentials.name.clone(), grant };
    daemon.restart(&credentials, Some((inviter, invite.addresses)), ExistingStore::Keep).await?;
    let Reply(reply) = joined(daemon, inviter, Some(address), started).await?;
    let unsent = own_writes.keep_unsent(&*daemon.engine().await?).await?;
    Ok(Reply(JoinReply { unsent, ..reply }))
}

async fn refuse_keys(daemon: &engine::State, leave_keys: bool) -> Result<(), Failure> {
    match seen(daemon).await?.keys {
        0 => Ok(()),
        _ if leave_keys => Ok(()),
        keys => Err(has_keys(daemon.data_dir(), keys as usize)),
    }
}

async fn joined(
    daemon: &Arc<engine::State>,
    inviter: NodeId,
    address: Option<Address>,
    started: Instant,
) -> Answered<JoinReply> {
    meet(daemon, inviter).await?;
    let seen = seen(daemon).await?;
    let engine = daemon.engine().await?;
    let name = engine.query(move |_, reporter, _| reporter.name(&inviter)).await?;
    let overlay = overlay(&engine).ok_or_else(|| {
        Failure::new(Kind::Internal, "the join has succeeded, and the daemon has no overlay")
    })?;
    Ok(Reply(JoinReply {
        overlay,
        through: Through { name, address },
        after_ms: started.elapsed().as_millis() as u64,
        members: seen.in_step.of,
        keys: seen.keys,
        unsent: None,
    }))
}

/// Waits until the inviter's state is ours too. It is no failure if that takes longer: the join stands.
async fn meet(daemon: &engine::State, inviter: NodeId) -> Result<(), Failure> {
    let by = Instant::now() + MEET_WITHIN;
    while Instant::now() < by {
        let engine = daemon.member_engine().await?;
        if engine
            .query(move |node, _, _| node.gossip().peers().any(|p| p.peer == inviter && p.in_step))
            .await?
        {
            return Ok(());
        }
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

pub(crate) async fn leave(State(daemon): Daemon, body: Text) -> Answered<LeaveReply> {
    let LeaveRequest { force } = parse(&body)?;
    Ok(Reply(crate::ops::leave::leave(&daemon, force, None).await?))
}

pub(crate) async fn hand_over(State(daemon): Daemon) -> Answered<HandOver> {
    Ok(Reply(crate::ops::leave::hand_over(&*daemon.engine().await?).await?))
}

pub(crate) async fn stop(State(daemon): Daemon, body: Text) -> Answered<StopReply> {
    let StopRequest { restart } = parse(&body)?;
    let (verb, ending) = if restart { ("restart", StopMode::Restart) } else { ("stop", StopMode::Stop) };
    if let Some(command) = service::control_command(verb) {
        let message = format!("{} is a systemd service, which only systemd can {verb}", daemon.name());
        return Err(Failure::new(Kind::Refused, message).hint(command).into());
    }
    Ok(Reply(end(&daemon, ending)))
}

/// The reply goes out first: the process ends once the engine has.
fn end(daemon: &engine::State, ending: StopMode) -> StopReply {
    daemon.stop(StopReason::Requested(ending));
    StopReply { name: daemon.name().to_string(), pid: std::process::id() }
}
