//! Waits until the members have the same keys, and the owners have their records and files.

use crate::engine::{Command, State};
use crate::ops::dht::room::rooms_of;
use crate::ops::files;
use crate::ops::keys::reader;
use crate::roster::Names;
use crate::shown_digest::shown_digest;
use chinwag_api::convergence::CONVERGENCE_WAIT_MS;
use chinwag_api::{Convergence, ConvergenceQuery, Failure, Room};
use chinwag_base::{Moment, NodeId};
use chinwag_gossip as gossip;
use chinwag_node::Node;
use chinwag_os::clock;
use std::time::Duration;
use tokio::time::sleep;

/// Polling starts fast, because most waits take a few round trips,
/// and slows down to a quarter of the time waited.
const POLL_INTERVAL_MIN_MS: u64 = 2;
const POLL_INTERVAL_MAX_MS: u64 = 100;

/// Asks all online members until they agree and have handed off their records.
/// A timeout is not an error: the reply lists the members that haven't. Missing copies end the wait unmet,
/// because a member may stay full or offline for weeks.
pub(crate) async fn wait(state: &State, query: ConvergenceQuery) -> Result<Convergence, Failure> {
    // Whole microseconds, which a client can pass back without loss.
    let began = query.began.unwrap_or(u64::MAX).min(clock::now().as_nanos() / 1_000);
    let since = Moment::from_nanos(began * 1_000);

    let mut reply = loop {
        let engine = state.overlay_engine().await?;
        engine.send(Command::input(gossip::Input::CompareAll { since }))?;
        // A member that lacks the removal of a file would report that it has no room for the next one.
        if !query.keys && engine.query(move |node, _, _| !do_keys_differ(node, since)).await? {
            engine.send(Command::input(chinwag_dht::Input::CheckHandoffs { since }))?;
        }

        let mut reply =
            engine.query(move |node, names, now| progress(node, names, query, since, now)).await?;
        if !query.online && !reply.missing.is_empty() {
            let offline = engine.query(|node, _, now| offline_members(node, now)).await?;
            engine.send(Command::input(chinwag_membership::Input::Wanted(offline)))?;
        }

        let has_timed_out = reply.after_ms >= query.timeout_ms.unwrap_or(CONVERGENCE_WAIT_MS);
        if reply.met {
            // A new or damaged member is ready a moment after it agrees with a peer, unless that one is
            // incomplete too.
            let is_completing = engine.is_incomplete() && reply.members > 1;
            if has_timed_out || !is_completing {
                reader::check_complete(&engine).await?;
            }
            reply.met = !engine.is_incomplete();
        }
        if reply.met || has_timed_out {
            break reply;
        }

        drop(engine);
        let interval_ms = (reply.after_ms / 4).clamp(POLL_INTERVAL_MIN_MS, POLL_INTERVAL_MAX_MS);
        sleep(Duration::from_millis(interval_ms)).await;
    };

    if reply.met && !query.keys {
        let timeout_ms = query.timeout_ms.unwrap_or(CONVERGENCE_WAIT_MS);
        let left = Duration::from_millis(timeout_ms.saturating_sub(reply.after_ms));
        add_missing_copies(state, &mut reply, since, left).await?;
        reply.met = !reply.lacks_copies();
    }
    Ok(reply)
}

/// Names the members that block copies and the files without a copy on the online members, and counts the
/// files that could not be checked.
async fn add_missing_copies(
    state: &State,
    reply: &mut Convergence,
    since: Moment,
    time_left: Duration,
) -> Result<(), Failure> {
    let engine = state.overlay_engine().await?;
    let refusing =
        engine.query(move |node, names, _| rooms_of(node, names, node.dht().refusing_since(since))).await?;
    drop(engine);
    // A handoff offers no chunk to a member without room, so it doesn't show whether that member lacks any.
    let (files, lacking) = files::check_copies(state, &reply.no_room.names(Room::Full), time_left).await?;

    let has_sole_copy = files.iter().any(|file| file.copies.is_none_or(|copies| copies < 2));
    for (name, room) in &reply.no_room.0 {
        let is_blocking = match room {
            Room::StoresNothing => false,
            // It lacks chunks by its user's choice, so a second copy anywhere is enough.
            Room::Metered => refusing.0.contains_key(name) || has_sole_copy,
            Room::Full => refusing.0.contains_key(name) || lacking.contains(name),
            _ => refusing.0.contains_key(name) || !files.is_empty(),
        };
        reply.blocking.extend(is_blocking.then(|| name.clone()));
    }
    for file in files {
        reply.unchecked += u64::from(file.copies.is_none());
        reply.unavailable.extend((file.copies == Some(0)).then_some(file.name));
    }
    reply.unavailable.dedup();
    Ok(())
}

fn offline_members(node: &Node, now: Moment) -> Vec<NodeId> {
    node.membership()
        .liveness(now)
        .filter(|member| !member.state.is_online())
        .map(|member| member.id)
        .collect()
}

fn do_keys_differ(node: &Node, since: Moment) -> bool {
    matches!(node.gossip().convergence_since(since), gossip::Convergence::Differing { .. })
}

fn progress(node: &Node, names: &Names, query: ConvergenceQuery, since: Moment, now: Moment) -> Convergence {
    let (met, differing, missing) = match node.gossip().convergence_since(since) {
        gossip::Convergence::All => (true, Vec::new(), Vec::new()),
        gossip::Convergence::Online { missing } => (query.online, Vec::new(), missing),
        gossip::Convergence::Differing { differing, missing } => (false, differing, missing),
    };

    let handoffs = if query.keys || !differing.is_empty() {
        Default::default()
    } else {
        node.dht().handoffs_since(since)
    };

    let sorted_names = |ids: &[NodeId]| {
        let mut labels: Vec<String> = ids.iter().map(|id| names.label(id)).collect();
        labels.sort();
        labels
    };
    let no_room = rooms_of(node, names, handoffs.full);
    let total = node.membership().liveness(now).count();
    let replica = reader::unchecked(node);
    Convergence {
        met: met && handoffs.unfinished.is_empty(),
        members: total.saturating_sub(differing.len() + missing.len()) as u64,
        of: total as u64,
        differing: sorted_names(&differing),
        missing: sorted_names(&missing),
        behind: node.gossip().missing_writes(),
        handing_off: sorted_names(&Vec::from_iter(handoffs.unfinished)),
        handed_off: handoffs.records,
        full: no_room.0.keys().cloned().collect(),
        metered: no_room.names(Room::Metered),
        no_room,
        blocking: Vec::new(),
        unavailable: Vec::new(),
        unchecked: 0,
        keys: replica.unreserved_len() as u64,
        digest: shown_digest(node, replica.digest()),
        began: since.as_nanos() / 1_000,
        after_ms: now.since(since).as_millis() as u64,
    }
}
