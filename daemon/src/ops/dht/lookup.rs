//! Decides when a request needs a Kademlia lookup, and lists the members' positions and the k-buckets.
//!
//! With a current member list, the owners of a record are computed, and a request takes one hop.
//! A lookup runs
//!
//! - before a request, if the client asks for one;
//! - before a request, while no exchange of views has finished since the start;
//! - before a miss is reported, if not all members are connected. The request is then repeated.
//!
//! A lookup connects to the members nearest to the key, and a connection adds a member to the list. The
//! request then goes to the nearest members of that list. So a lookup can only add owners: if it fails to
//! reach one, the quorum still counts that owner.

use crate::engine::{Engine, State, stopping};
use crate::events::{LogEvent, LogLine};
use crate::roster::Names;
use chinwag_api::event::Level;
use chinwag_api::{
    DhtBucket, DhtBucketMember, DhtBuckets, DhtLookup, DhtLookupStep, DhtPosition, DhtPositions, Failure,
    Kind, LookupCause,
};
use chinwag_base::limits::MEMBER_WAIT_MS;
use chinwag_base::{Moment, NodeId};
use chinwag_dht::{Id, OWNERS_DEFAULT, RecordKey};
use chinwag_net::kad::Lookup;
use chinwag_node::Node;
use chinwag_os::clock;
use std::collections::BTreeSet;
use std::time::Duration;

/// Default time for a request, with its lookup: longer than a verdict takes, and shorter than the CLI's
/// timeout for the daemon.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(8);
/// Time from the start of a request after which it no longer waits for a lookup that the client didn't ask
/// for.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(MEMBER_WAIT_MS - 500);
/// Time for the members that a lookup has found to send their member records,
/// which they do as soon as they connect.
const HELLO_TIMEOUT: Duration = Duration::from_secs(1);
const HELLO_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// How one request finds the owners of its record: its deadline, and at most one lookup.
pub(crate) struct Routing {
    key: RecordKey,
    started: Moment,
    deadline: Moment,
    has_looked_up: bool,
    /// `None` if no lookup ran, or it didn't finish.
    lookup: Option<DhtLookup>,
}

impl Routing {
    /// Starts a request's clock, and runs a lookup if one is requested or the member list is incomplete.
    ///
    /// # Errors
    /// `timeout` if a requested lookup doesn't finish. After any other unfinished lookup, the request uses
    /// the list as it is.
    pub(crate) async fn start(
        engine: &Engine,
        key: RecordKey,
        is_requested: bool,
        timeout_ms: Option<u64>,
    ) -> Result<Self, Failure> {
        let started = clock::now();
        let deadline = started + timeout_ms.map_or(DEFAULT_TIMEOUT, Duration::from_millis);
        let mut routing = Routing { key, started, deadline, has_looked_up: false, lookup: None };
        if is_requested {
            routing.look_up(engine, LookupCause::Requested).await?;
            if routing.lookup.is_none() {
                return Err(Failure::new(Kind::Timeout, "the lookup did not finish")
                    .because("members answer slowly or can't be reached; no owner was asked")
                    .hint("a longer --timeout, of which a lookup may use half")
                    .hint("chinwag members"));
            }
        } else if !engine.has_exchanged_views() && engine.query(|node, _, _| may_find_members(node)).await? {
            routing.look_up(engine, LookupCause::IncompleteList).await?;
        }
        Ok(routing)
    }

    /// Runs a lookup, unless one has run, no time is left, or all members are connected.
    /// Returns whether the request should be repeated.
    pub(super) async fn look_up_after_miss(&mut self, engine: &Engine) -> Result<bool, Failure> {
        let is_useful =
            |node: &Node, _: &Names, _| may_find_members(node) && !are_all_members_connected(node);
        if self.has_looked_up || self.time_for_lookup().is_zero() || !engine.query(is_useful).await? {
            return Ok(false);
        }
        self.look_up(engine, LookupCause::Miss).await?;
        Ok(self.lookup.as_ref().is_none_or(|lookup| lookup.steps.iter().any(|step| step.answered)))
    }

    pub(super) fn deadline(&self) -> Moment {
        self.deadline
    }

    pub(super) fn elapsed(&self) -> Duration {
        clock::now().since(self.started)
    }

    pub(super) fn into_parts(self) -> (RecordKey, Option<DhtLookup>) {
        (self.key, self.lookup)
    }

    /// Half of the remaining time, so that the owners have the other half.
    fn time_for_lookup(&self) -> Duration {
        self.deadline.since(clock::now()) / 2
    }

    async fn look_up(&mut self, engine: &Engine, cause: LookupCause) -> Result<(), Failure> {
        self.has_looked_up = true;
        let key = self.key.clone();
        let list_owners = engine.query(move |node, _, _| node.dht().owners_of(&key)).await?;
        let listed = engine
            .query(|node, _, _| BTreeSet::from_iter(node.membership().records().map(|it| it.id())))
            .await?;

        let timeout = match cause {
            LookupCause::Requested => self.time_for_lookup(),
            _ => self.time_for_lookup().min(LOOKUP_TIMEOUT.saturating_sub(self.elapsed())),
        };
        let lookup = match engine.network() {
            Some(network) => network.lookup(self.key.to_bytes(), cause.to_string(), timeout).await,
            None => Some(Lookup { steps: Vec::new(), nearest: vec![engine.id()] }),
        };
        if let Some(lookup) = &lookup {
            self.wait_until_listed(engine, &lookup.nearest).await?;
        }

        let after_ms = self.elapsed().as_millis() as u64;
        let report = engine
            .query(move |_, names, _| lookup.map(|lookup| describe(names, cause, &lookup, &list_owners)));
        self.lookup = report.await?;
        engine.events().emit(log_event(self.key.to_string(), cause, self.lookup.as_ref(), &listed, after_ms));
        Ok(())
    }

    /// Waits until these nodes are connected members.
    /// An answer to `FIND_NODE` can overtake its sender's member record.
    async fn wait_until_listed(&self, engine: &Engine, nodes: &[NodeId]) -> Result<(), Failure> {
        let until = clock::now() + self.time_for_lookup().min(HELLO_TIMEOUT);
        loop {
            let nodes = nodes.to_vec();
            let are_listed = engine.query(move |node, _, _| {
                let membership = node.membership();
                let is_listed = |id: &NodeId| membership.is_member(id) && membership.is_connected(id);
                nodes.iter().all(|id| *id == membership.me() || is_listed(id))
            });
            if are_listed.await? || clock::now() >= until {
                return Ok(());
            }
            tokio::time::sleep(HELLO_POLL_INTERVAL).await;
        }
    }
}

/// The default log has the lookups that a client has requested, and those that found a member beyond
/// `listed`.
fn log_event(
    key: String,
    cause: LookupCause,
    lookup: Option<&DhtLookup>,
    listed: &BTreeSet<NodeId>,
    after_ms: u64,
) -> LogLine {
    let steps = lookup.map_or(&[][..], |lookup| &lookup.steps);
    let new = steps.iter().filter(|step| step.answered && !listed.contains(&step.id));
    let found = Vec::from_iter(new.map(|step| step.name.clone()));
    let level = if cause == LookupCause::Requested { Level::Info } else { Level::Debug };
    let event = LogEvent::RecordLookup {
        key,
        cause: cause.to_string(),
        finished: lookup.is_some(),
        asked: lookup.map(|_| steps.len()),
        peer: steps.iter().map(|step| step.name.clone()).collect(),
        found,
        after_ms,
    };
    LogLine::at(level, event)
}

/// Whether a lookup has any member to ask.
fn may_find_members(node: &Node) -> bool {
    let membership = node.membership();
    membership.is_connecting() || !membership.knows_all_members() || membership.alive_peers().next().is_some()
}

fn are_all_members_connected(node: &Node) -> bool {
    let membership = node.membership();
    membership
        .records()
        .map(|record| record.id())
        .all(|id| id == membership.me() || membership.is_connected(&id))
}

fn describe(names: &Names, cause: LookupCause, lookup: &Lookup, list_owners: &[NodeId]) -> DhtLookup {
    let steps = lookup.steps.iter().map(|step| DhtLookupStep {
        name: names.label(&step.node),
        id: step.node,
        distance_log2: step.distance_log2,
        after_us: step.after.as_micros() as u64,
        dialled: step.needed_dial,
        answered: step.has_answered,
    });
    DhtLookup {
        cause,
        steps: steps.collect(),
        found_owners: lookup.nearest.iter().take(OWNERS_DEFAULT).map(|id| names.label(id)).collect(),
        list_owners: list_owners.iter().map(|id| names.label(id)).collect(),
    }
}

/// Lists all members in the order of their positions in the id space.
pub(crate) async fn positions(state: &State) -> Result<DhtPositions, Failure> {
    let engine = state.read_engine().await?;
    let reply = engine.query(|node, names, now| {
        let members = node.membership().liveness(now).map(|member| DhtPosition {
            name: names.label(&member.id),
            id: member.id,
            state: member.state,
            position: Id::of_node(&member.id).to_string(),
        });
        let mut members = Vec::from_iter(members);
        members.sort_by(|a, b| a.position.cmp(&b.position));
        DhtPositions { members }
    });
    Ok(reply.await?)
}

/// Lists the members in this node's k-buckets.
pub(crate) async fn buckets(state: &State) -> Result<DhtBuckets, Failure> {
    let engine = state.read_engine().await?;
    let buckets = match engine.network() {
        Some(network) => network.buckets().await.ok_or_else(stopping)?,
        None => Vec::new(),
    };
    let reply = engine.query(move |node, names, _| {
        let member = |id: &NodeId| DhtBucketMember {
            name: names.label(id),
            id: *id,
            connected: node.membership().is_connected(id),
        };
        let buckets = buckets.iter().rev().map(|bucket| {
            let mut members: Vec<DhtBucketMember> = bucket.members.iter().map(member).collect();
            members.sort_by(|a, b| a.name.cmp(&b.name));
            DhtBucket { index: bucket.index, members }
        });
        DhtBuckets { buckets: buckets.collect() }
    });
    Ok(reply.await?)
}
