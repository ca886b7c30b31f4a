//! Waits until this member may restore: all other members have its state, and none of them restores.
//!
//! A member announces its restore by a write, and then waits until each other member has had exactly its
//! state. Of two members that do this at the same time, at least one sees the other's announcement, so they
//! never both write the same saved counter. If both see it, the member with the higher id steps back.

use super::restore::blocking;
use crate::data_dir::store_failure;
use crate::engine::{Command, State};
use crate::events::Reporter;
use crate::ops::reader;
use crate::ops::write::commit;
use chinwag_api::status::AWAITED_PROBLEM;
use chinwag_api::{Failure, Problem, on_member};
use chinwag_base::{Moment, NodeId};
use chinwag_crdt::restore::{announcement, other_announcer, withdrawal};
use chinwag_gossip::{self as gossip, Convergence, Wait};
use chinwag_node::Node;
use chinwag_os::clock;
use chinwag_store::salvaged;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

/// Time for the members to connect and compare, because the command often follows a start at once.
const TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const REPEAT_HINT: &str = "then again: chinwag data accept-loss";

/// The reason why this member may not restore now.
enum Obstacle {
    PartialList,
    Offline(Vec<NodeId>),
    Differing(Vec<NodeId>),
    Restoring(NodeId),
}

/// Returns `None` once this member may restore, or the reason why it may not. [`end_turn`] must follow.
pub(super) async fn wait_for_turn(state: &State) -> Result<Option<Problem>, Failure> {
    let engine = state.overlay_engine().await?;
    let me = engine.id();
    let mut since = clock::now();
    let mut deadline = since + TIMEOUT;
    let mut is_announced = false;
    loop {
        engine.send(Command::Input(gossip::Input::CompareAll { since }.into()))?;
        match engine.query(move |node, _, _| Obstacle::find(node, since)).await? {
            None if is_announced => return Ok(None),
            None => {
                commit(state, vec![announcement(me)], Wait::Local, None).await?;
                is_announced = true;
                since = clock::now();
                // The comparison begins anew, and so does its time.
                deadline = since + TIMEOUT;
            }
            Some(Obstacle::Restoring(other)) if is_announced && other < me => {
                end_turn(state).await?;
                is_announced = false;
            }
            Some(obstacle) if clock::now() >= deadline => {
                return Ok(Some(engine.query(move |_, reporter, _| obstacle.describe(reporter)).await?));
            }
            Some(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Withdraws this member's announcement, if it has one.
pub(super) async fn end_turn(state: &State) -> Result<(), Failure> {
    let me = state.engine().await?.id();
    commit(state, vec![withdrawal(me)], Wait::Local, None).await.map(drop)
}

/// The wait of a member that has lost the list of members together with its keys.
pub(super) fn members_lost() -> Problem {
    problem(
        "the list of members was lost too, so a member that this one doesn't know may have them".to_owned(),
        format!("start all other members, if there are any; {REPEAT_HINT}"),
    )
}

/// Returns the wait of a member that believes it is alone, although its damaged store had writes of a node
/// that has not left. Its list of members is outdated then, and no peer can tell it so.
pub(super) async fn check_writers_known(
    state: &State,
    stores: &[PathBuf],
) -> Result<Option<Problem>, Failure> {
    let mut writers = BTreeSet::new();
    for store in stores {
        let store = store.clone();
        let read = move || {
            let saved = salvaged::read_state(&store).map_err(store_failure)?;
            Ok(Vec::from_iter(saved.clock().replicas().map(|writer| writer.node)))
        };
        writers.extend(blocking(read).await?);
    }
    let find = move |node: &Node, _: &_, _| {
        let membership = node.membership();
        for record in membership.records().chain(membership.former_records()) {
            writers.remove(&record.id());
        }
        writers.pop_first().filter(|_| membership.records().count() == 1)
    };
    Ok(state.engine().await?.query(find).await?.map(|unknown| {
        problem(
            format!("the unknown member {} has written some, and may still have them", unknown.short()),
            format!("start all other members, and {REPEAT_HINT}    (if they are gone for good, add --force)"),
        )
    }))
}

impl Obstacle {
    fn find(node: &Node, since: Moment) -> Option<Self> {
        if !node.membership().knows_all_members() {
            return Some(Obstacle::PartialList);
        }
        if let Some(other) = other_announcer(reader::unchecked(node)) {
            return Some(Obstacle::Restoring(other));
        }
        match node.gossip().convergence_since(since) {
            Convergence::All => None,
            Convergence::Differing { differing, missing } if missing.is_empty() => {
                Some(Obstacle::Differing(differing))
            }
            Convergence::Differing { missing, .. } | Convergence::Online { missing } => {
                Some(Obstacle::Offline(missing))
            }
        }
    }

    fn describe(&self, reporter: &Reporter) -> Problem {
        let names = |members: &[NodeId]| {
            let mut names: Vec<String> = members.iter().map(|id| reporter.name(id)).collect();
            names.sort();
            names.join(", ")
        };
        match self {
            Obstacle::PartialList => members_lost(),
            Obstacle::Offline(members) => {
                let names = names(members);
                let evict = on_member("an admin", "chinwag evict NAME");
                problem(
                    format!("{names} may still have them, and can't be reached"),
                    format!("start {names}, and {REPEAT_HINT}    (if a member is gone for good: {evict})"),
                )
            }
            Obstacle::Differing(members) => problem(
                format!("this member is not in sync with {}", names(members)),
                format!("pause the clients that write, and {REPEAT_HINT}"),
            ),
            Obstacle::Restoring(member) => problem(
                format!("{} is restoring its own saved keys, which may be the same", reporter.name(member)),
                format!("wait until that has ended, and {REPEAT_HINT}"),
            ),
        }
    }
}

fn problem(reason: String, hint: String) -> Problem {
    let message = format!("the saved keys and files are not restored yet: {reason}");
    Problem { kind: AWAITED_PROBLEM.into(), message, hint: Some(hint) }
}
