//! Creates invites.

mod addresses;

use super::admins::{AdminTask, with_admins};
use crate::data_dir::disk;
use crate::engine::awaited::ACCEPT_LOSS_HINT;
use crate::engine::{Engine, State};
use crate::ops::keys::reader;
use crate::ops::{overlay, relays};
use crate::roster::Names;
use chinwag_api::{Failure, InviteReply, InviteRequest, Kind};
use chinwag_base::auth::invite::{OverlayHint, Secret};
use chinwag_base::limits::{INVITE_TTL_S_MAX, INVITE_USES_MAX, INVITES_MAX};
use chinwag_base::{Address, Invite, Moment, Role};
use chinwag_net::transport::admission::Admission;
use chinwag_node::Node;
use chinwag_os::clock;
use chinwag_store::Credentials;
use std::time::Duration;

const DEFAULT_TTL: Duration = Duration::from_mins(10);

/// Creates an invite, and describes it for a client of the API.
pub(crate) async fn invite(state: &State, request: InviteRequest) -> Result<InviteReply, Failure> {
    let uses = request.uses.unwrap_or(1);
    let ttl = request.expires_s.map_or(DEFAULT_TTL, Duration::from_secs);
    let role = request.role.unwrap_or(Role::Member);
    let expires = clock::wall().plus_ms(ttl.as_millis() as u64);
    let invite = create(state, uses, ttl, role).await?;
    let engine = state.engine().await?;
    let open_admins = engine.query(reachable_admins).await?;
    let mut relays = relays::examine(&engine).await?.into_iter();
    let relay = relays.find(|examined| Some(&examined.address) == invite.relay.as_ref());
    Ok(InviteReply {
        token: invite.to_string(),
        overlay: overlay::describe(engine.require_overlay()?),
        uses,
        role,
        expires_unix_ms: expires.unix_ms(),
        expires_in_s: ttl.as_secs(),
        addresses: invite.addresses,
        host: invite.host.map(|host| host.to_string()),
        open_admins,
        relay: relay.map(|examined| examined.relay),
        mail_note: engine
            .query(move |node, _, _| crate::ops::mail::note_on_invite(node, uses as usize))
            .await?,
    })
}

/// The names of the online admins that have an address which the internet can reach.
fn reachable_admins(node: &Node, names: &Names, now: Moment) -> Vec<String> {
    let mut admins = Vec::new();
    for member in node.membership().members(now) {
        let is_online_admin = member.state.is_online() && member.role == Some(Role::Admin);
        if is_online_admin && member.addresses.iter().any(Address::is_open) {
            admins.push(names.label(&member.id));
        }
    }
    admins
}

/// Creates an invite for `uses` nodes that expires after `ttl`. It is durable when this returns.
pub(crate) async fn create(state: &State, uses: u32, ttl: Duration, role: Role) -> Result<Invite, Failure> {
    let engine = state.member_engine().await?;
    check_limits(uses, ttl)?;
    let credentials = engine.require_overlay()?;
    if let Err(failure) = check_may_invite(&engine, credentials).await {
        let command = if role == Role::Admin { "chinwag invite --role admin" } else { "chinwag invite" };
        return Err(with_admins(&engine, failure, AdminTask::Grant(role), command.to_owned()).await);
    }

    let mut addresses = state.wait_for_listen_addresses().await;
    let relay = relays::choose_for_invite(&engine).await?.map(|examined| examined.address);
    if addresses.is_empty() && relay.is_none() {
        return Err(
            Failure::new(Kind::Busy, "this daemon does not listen on any address yet").hint("chinwag status")
        );
    }
    addresses.extend(engine.external_addresses().invite_addresses());

    // The invite is valid only with the current evictions.
    engine.persist_members("this machine cannot store its list of members").await?;
    let secret = Secret::from_bytes(rand::random());
    let not_after = clock::wall().plus_ms(ttl.as_millis() as u64);
    match engine.add_invite(secret, role, uses, not_after).await {
        Ok(true) => Ok(Invite {
            overlay_name: credentials.name.clone(),
            overlay: OverlayHint::of(credentials.overlay()),
            secret,
            addresses: addresses::select(&addresses),
            host: state.config().host().cloned(),
            relay,
        }),
        Ok(false) => {
            let message = format!("{INVITES_MAX} invites are still valid, which is the limit");
            Err(Failure::new(Kind::Busy, message).hint("wait until some have expired"))
        }
        Err(why) => Err(disk::failure("the invite could not be stored", why)),
    }
}

fn check_limits(uses: u32, ttl: Duration) -> Result<(), Failure> {
    if uses == 0 || uses > INVITE_USES_MAX {
        return Err(Failure::new(Kind::BadRequest, format!("an invite has 1 to {INVITE_USES_MAX} uses")));
    }
    if ttl < Duration::from_secs(1) || ttl > Duration::from_secs(INVITE_TTL_S_MAX) {
        let days = INVITE_TTL_S_MAX / (24 * 3_600);
        let message = format!("an invite must expire after 1 second to {days} days");
        return Err(Failure::new(Kind::BadRequest, message));
    }
    Ok(())
}

async fn check_may_invite(engine: &Engine, credentials: &Credentials) -> Result<(), Failure> {
    let role = engine.authorizer().grant().role();
    if role != Role::Admin {
        return Err(Failure::new(
            Kind::NotAdmin,
            format!("this member's role in {} is {role}", credentials.name),
        )
        .because("only an admin can invite"));
    }

    // Without the complete member list, this node and its invitee would assume that they are the only
    // members.
    if !engine.query(|node, _, _| node.membership().knows_all_members()).await? {
        return Err(Failure::new(Kind::Busy, "this daemon doesn't have the list of members yet")
            .hint(ACCEPT_LOSS_HINT));
    }

    // The invitee would take this node's keys for all, and this node would then count as repaired.
    // A new member has no such repair, and its invitee waits for the same keys.
    if engine.joining_problem().is_none() {
        reader::check_complete(engine).await?;
    }

    if !engine.authorizer().access_list().has_capacity() {
        return Err(Failure::new(Kind::Refused, format!("{} can't take more members", credentials.name))
            .because("its list of former members is full")
            .hint(
                "create a new overlay, and move the keys with chinwag data export and `chinwag data import`",
            ));
    }
    Ok(())
}
