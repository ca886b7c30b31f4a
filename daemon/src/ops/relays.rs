//! Adds, lists and removes the overlay's relay servers. [`chinwag_node::relays`] describes their keys.

use crate::engine::{Command, Engine, State};
use crate::ops::keys::reader;
use crate::ops::keys::write::commit;
use crate::ops::members::connect::is_invite;
use crate::roster::Names;
use chinwag_api::{Failure, Kind, Relay, RelayQuery, RelayState, Relays};
use chinwag_base::key::printable;
use chinwag_base::limits::RELAYS_MAX;
use chinwag_base::relay::{RelayAddress, RelayCode};
use chinwag_base::{Key, NodeId, Value};
use chinwag_crdt::Op;
use chinwag_gossip::Wait;
use chinwag_membership::{Input, Route};
use chinwag_net::transport::DialFailure;
use chinwag_node::Node;
use chinwag_node::relays::{self, ListedRelay};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time that a client waits for the dials that it has caused.
const DIAL_WAIT: Duration = Duration::from_secs(2);
/// Bounds the work of one request, if a member keeps writing such keys.
const STRAY_BATCHES_MAX: usize = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A relay, and why its last dial has failed.
pub(crate) struct ExaminedRelay {
    pub(crate) relay: Relay,
    pub(crate) address: RelayAddress,
    pub(crate) failure: Option<DialFailure>,
}

pub(crate) async fn list(state: &State) -> Result<Relays, Failure> {
    let engine = state.overlay_engine().await?;
    dial(&engine).await?;
    Ok(Relays { relays: examine(&engine).await?.into_iter().map(|examined| examined.relay).collect() })
}

pub(crate) async fn add(state: &State, address: &str, query: RelayQuery) -> Result<Relay, Failure> {
    // All members would store an invite that is taken for a name, and send it to their resolvers.
    if is_invite(address) {
        let message = "this looks like an invite or a code, and not like the address of a server";
        return Err(Failure::new(Kind::BadRequest, message).hint("chinwag relay add HOST"));
    }
    let address = parse(address)?;
    let engine = state.overlay_engine().await?;
    let _guard = state.locks().relays.lock().await;

    delete_strays(state, &engine).await?;
    let wanted = address.clone();
    if let Some(value) = engine.query(move |node, _, _| value_to_write(node, &wanted, query.mail)).await?? {
        commit(state, vec![Op::Set { key: relays::key(&address), value }], Wait::Local, None).await?;
    }
    let added = find(&engine, &address).await?;
    added.ok_or_else(|| Failure::new(Kind::Conflict, format!("another member has just removed {address}")))
}

/// Deletes the keys with which a malicious member has hidden the relays.
async fn delete_strays(state: &State, engine: &Engine) -> Result<(), Failure> {
    for _ in 0..STRAY_BATCHES_MAX {
        let strays = engine.query(|node, _, _| relays::strays(reader::unchecked(node))).await?;
        if strays.is_empty() {
            break;
        }
        commit(state, strays.into_iter().map(deletion).collect(), Wait::Local, None).await?;
    }
    Ok(())
}

fn deletion(key: Key) -> Op {
    Op::IfPresent { op: Box::new(Op::Delete { key, kind: Some(chinwag_crdt::Kind::Register) }) }
}

/// `None` if the relay's key can stay. That of a former member is written again, so that this member stands for it.
fn value_to_write(
    node: &Node,
    address: &RelayAddress,
    has_mail: Option<bool>,
) -> Result<Option<Value>, Failure> {
    let listed = relays::listed(reader::unchecked(node));
    if let Some(relay) = listed.iter().find(|relay| relay.address == *address) {
        let has_mail = has_mail.unwrap_or(relay.has_mail);
        let is_by_members = relay.added_by.iter().all(|author| node.membership().is_member(author));
        return Ok((!is_by_members || has_mail != relay.has_mail).then(|| relays::value(has_mail)));
    }
    if listed.len() >= RELAYS_MAX {
        return Err(Failure::new(Kind::Refused, format!("an overlay has at most {RELAYS_MAX} relays"))
            .because("each member stays connected to all of them")
            .hint("chinwag relay list    shows them, and `chinwag relay remove` makes room"));
    }
    // A member that lacks keys may be repairing a known relay, which must not get mail by that.
    let is_new = reader::unchecked(node).integrity().may_read_all();
    Ok(Some(relays::value(has_mail.unwrap_or(is_new))))
}

pub(crate) async fn remove(state: &State, address: &str) -> Result<Relay, Failure> {
    let address = parse(address)?;
    let engine = state.overlay_engine().await?;
    // A removal deletes only the values that this member has.
    reader::check_complete(&engine).await?;
    let Some(relay) = find(&engine, &address).await?.filter(|relay| !relay.added_by.is_empty()) else {
        let message = format!("{address} is not a relay of this overlay");
        return Err(Failure::new(Kind::NoSuchKey, message).hint("chinwag relay list"));
    };
    commit(state, vec![deletion(relays::key(&address))], Wait::Local, None).await?;
    Ok(Relay { state: RelayState::Unused, connected_at: None, rtt_ms: None, why: None, ..relay })
}

fn parse(text: &str) -> Result<RelayAddress, Failure> {
    text.parse().map_err(|why| {
        Failure::new(Kind::BadRequest, format!("{} is not the address of a relay", printable(text)))
            .because(format!("{why}"))
    })
}

async fn find(engine: &Engine, address: &RelayAddress) -> Result<Option<Relay>, Failure> {
    let found = examine(engine).await?.into_iter().find(|examined| examined.address == *address);
    Ok(found.map(|examined| examined.relay))
}

/// Dials the relays that aren't connected, and waits for the results for [`DIAL_WAIT`] at most.
pub(crate) async fn dial(engine: &Engine) -> Result<(), Failure> {
    engine.send(Command::input(Input::RelaysWanted))?;
    let is_pending = |node: &Node, _: &Names, _| {
        let membership = node.membership();
        let awaits_pong =
            |id| membership.route(&id).is_some() && membership.shortest_round_trip(&id).is_none();
        membership.relays().any(|relay| relay.is_dialling || awaits_pong(relay.id))
    };
    let deadline = Instant::now() + DIAL_WAIT;
    while engine.query(is_pending).await? && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The relay for an invite: the nearest connected one, or else the first.
pub(super) async fn choose_for_invite(engine: &Engine) -> Result<Option<ExaminedRelay>, Failure> {
    let mut relays = examine(engine).await?;
    if !relays.is_empty() && relays.iter().all(|examined| examined.relay.state != RelayState::Connected) {
        dial(engine).await?;
        relays = examine(engine).await?;
    }
    relays.retain(|examined| examined.relay.state != RelayState::Unused);
    Ok(relays.into_iter().min_by_key(|it| (it.relay.state != RelayState::Connected, it.relay.rtt_ms)))
}

/// The addresses of the relays that `member` has added.
pub(super) async fn added_by(engine: &Engine, member: NodeId) -> Result<Vec<String>, Failure> {
    let listed = engine.query(|node, _, _| relays::listed(reader::unchecked(node))).await?;
    let added = listed.into_iter().filter(|relay| relay.added_by.contains(&member));
    Ok(added.map(|relay| relay.address.to_string()).collect())
}

/// The relays and the connections to them, without a dial.
pub(crate) async fn examine(engine: &Engine) -> Result<Vec<ExaminedRelay>, Failure> {
    let found = engine.query(|node, names, _| {
        let mut listed = relays::listed(reader::unchecked(node));
        for address in node.remembered_relays().iter().chain(node.invited_relay()) {
            if listed.iter().all(|relay| relay.address != *address) {
                listed.push(ListedRelay { address: address.clone(), added_by: Vec::new(), has_mail: false });
            }
        }
        Vec::from_iter(listed.into_iter().map(|listed| describe(node, names, listed)))
    });
    let found = found.await?;

    let gauges = engine.gauges();
    let mut relays = Vec::new();
    for (id, address, mut relay) in found {
        let mut failure = None;
        match gauges.relays.get(&id) {
            Some(Ok(path)) if relay.state == RelayState::Connected => relay.connected_at = path.address,
            Some(Err(why)) if relay.state == RelayState::Unreachable => failure = Some(why.clone()),
            _ => {}
        }
        relay.why = failure.as_ref().map(DialFailure::describe_for_relay);
        relays.push(ExaminedRelay { relay, address, failure });
    }
    Ok(relays)
}

fn describe(node: &Node, names: &Names, listed: ListedRelay) -> (NodeId, RelayAddress, Relay) {
    let ListedRelay { address, added_by, has_mail } = listed;
    let membership = node.membership();
    let id = address.keypair(membership.overlay()).id();
    let state = match membership.relays().find(|relay| relay.id == id).map(|relay| relay.state) {
        Some(chinwag_membership::RelayState::Connected) => RelayState::Connected,
        Some(chinwag_membership::RelayState::Connecting) => RelayState::Connecting,
        Some(chinwag_membership::RelayState::Unreachable) => RelayState::Unreachable,
        None => RelayState::Unused,
    };
    let sorted_labels = |ids: Vec<NodeId>| {
        let mut labels = Vec::from_iter(ids.iter().map(|id| names.label(id)));
        labels.sort();
        labels.dedup();
        labels
    };
    let carried = membership.connected().filter(|peer| membership.route(peer) == Some(Route::Relay(id)));
    let rtt = membership.round_trip(&id).or(membership.shortest_round_trip(&id));

    let relay = Relay {
        address: address.to_string(),
        code: RelayCode { overlay: membership.overlay(), address: address.clone() }.to_string(),
        added_by_evicted: added_by.iter().any(|id| membership.access_list().eviction(id).is_some()),
        added_by: sorted_labels(added_by),
        mail: has_mail,
        state,
        connected_at: None,
        rtt_ms: rtt.map(|rtt| rtt.as_millis() as u64),
        carries: sorted_labels(carried.collect()),
        why: None,
    };
    (id, address, relay)
}
