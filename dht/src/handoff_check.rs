//! Checks, for a client that waits, that all online members have copied their records to the owners.
//!
//! For example, ada puts a file and runs `chinwag wait`, because she wants to switch her laptop off. The
//! owners compare their records regularly ([`crate::handoff`]), but their last comparison may be older than
//! the put. It also leaves out records on members that don't own them, and never shows a full owner as equal.
//!
//! So ada sends each online member a [`HandoffQuery`]. That member offers its records to each of their online
//! owners, in one *session* each. It has *finished* once all these sessions began after the start of the wait
//! and have ended. When all members have finished, each record that they held at the start is on all its
//! online owners, unless an owner has refused it or its holder can't read it.
//!
//! - Later puts don't delay the result.
//! - A change of the owners starts the check again. So a report counts only if its sender sees the same
//!   members online.
//! - An asked member keeps no state for a wait, because the query says how long ago the wait began.
//! - Nothing is sent unless a client waits.
//! - In a large overlay, ada isn't connected to every member. The query is then *flooded*: each member passes
//!   it to its peers, and each report returns along its query's path.

use crate::context::Context;
use crate::members::Members;
use crate::message::{HandoffProgress, HandoffQuery, HandoffReport, Message};
use chinwag_base::limits::FLOOD_HOPS_MAX;
use chinwag_base::{Digest, Moment, NodeId, codec};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Time until an unanswered query is repeated. More queries would fill a bulk lane that is busy with chunks.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct HandoffCheck {
    /// This node, and the members that it has asked.
    members: BTreeMap<NodeId, Answers>,
    /// For each waiting node, the time until which its flooded queries are dropped as duplicates.
    flooded: BTreeMap<NodeId, Moment>,
}

#[derive(Debug, Default)]
struct Answers {
    /// No query is sent before this time.
    ask_at: Moment,
    /// The start of the latest wait for which the member has finished.
    finished: Option<Moment>,
    /// See [`HandoffProgress::records`].
    records: u64,
    /// The owners that refused records when the member last finished.
    refusing: BTreeSet<NodeId>,
}

impl Answers {
    /// Records the member's own progress for the wait that began at `since`.
    fn record(&mut self, members: &Members, since: Moment, progress: HandoffProgress, has_same_view: bool) {
        self.ask_at = Moment::ZERO;
        self.records = progress.records;
        if progress.unfinished.is_empty() && has_same_view {
            self.finished = self.finished.max(Some(since));
            self.refusing = progress.full.into_iter().filter(|id| members.can_own(id)).collect();
        }
    }
}

impl HandoffCheck {
    /// Records this node's own progress, and asks the other members that haven't finished.
    pub(crate) fn ask(&mut self, cx: &mut Context, members: &Members, since: Moment, own: HandoffProgress) {
        let me = members.me();
        let now = cx.now();
        self.members.retain(|member, _| members.get(member).is_some());
        self.members.entry(me).or_default().record(members, since, own, true);
        let query = HandoffQuery {
            since_ns: since.as_nanos(),
            age_ns: now.since(since).as_nanos() as u64,
            path: Vec::new(),
        };
        for member in self.progress(members, since).unfinished.into_iter().filter(|id| *id != me) {
            let answers = self.members.entry(member).or_default();
            if !members.is_connected(&member) {
                self.flood(cx, members, &query, RETRY_DELAY);
            } else if answers.ask_at <= now {
                answers.ask_at = now + RETRY_DELAY;
                cx.send(member, Message::HandoffQuery(query.clone()));
            }
        }
    }

    /// Passes a query on to the peers, unless one of the same waiting node has passed within `spacing`.
    /// Returns whether it is new.
    fn flood(
        &mut self,
        cx: &mut Context,
        members: &Members,
        query: &HandoffQuery,
        spacing: Duration,
    ) -> bool {
        let origin = query.path.first().copied().unwrap_or(members.me());
        let now = cx.now();
        self.flooded.retain(|_, until| *until > now);
        if self.flooded.contains_key(&origin) || members.get(&origin).is_none() {
            return false;
        }
        self.flooded.insert(origin, now + spacing);
        let query = HandoffQuery { path: [&query.path[..], &[members.me()]].concat(), ..*query };
        for peer in members.peers().filter(|peer| !query.path.contains(peer)) {
            cx.send(peer, Message::HandoffQuery(query.clone()));
        }
        true
    }

    /// Passes a flooded query on. Returns whether this node must answer the query.
    pub(crate) fn on_query(&mut self, cx: &mut Context, members: &Members, query: &HandoffQuery) -> bool {
        let is_flooded = !query.path.is_empty();
        if !is_flooded {
            return true;
        }
        if query.path.len() > FLOOD_HOPS_MAX {
            return false;
        }
        // Duplicates are dropped for only half the delay, because the next flood may travel faster than this
        // one.
        self.flood(cx, members, query, RETRY_DELAY / 2)
    }

    /// Records a report for a wait of this node, or passes it on towards the waiting node.
    pub(crate) fn on_report(
        &mut self,
        cx: &mut Context,
        members: &Members,
        from: NodeId,
        mut report: HandoffReport,
    ) {
        if let Some(next) = report.path.pop() {
            if members.is_connected(&next) && report.path.len() < FLOOD_HOPS_MAX {
                cx.send(next, Message::HandoffReport(report));
            }
            return;
        }
        // A peer may report for another member only if this node can't ask that member itself.
        let can_ask_directly = report.member == members.me() || members.is_connected(&report.member);
        if report.member != from && can_ask_directly {
            return;
        }
        let Some(answers) = self.members.get_mut(&report.member) else { return };
        let has_same_view = report.view == view_digest(members);
        answers.record(members, Moment::from_nanos(report.since_ns), report.progress, has_same_view);
    }

    /// The members that the finished ones have named: owners that have refused a record, and holders that
    /// can't read one, or withhold it because they are metered.
    pub(crate) fn refusing(&self, members: &Members, since: Moment) -> BTreeSet<NodeId> {
        let answers = online(members).filter_map(|member| self.members.get(&member));
        let finished = answers.filter(|answers| answers.finished.is_some_and(|finished| finished >= since));
        finished.flat_map(|answers| &answers.refusing).copied().collect()
    }

    pub(crate) fn progress(&self, members: &Members, since: Moment) -> HandoffProgress {
        let mut all = HandoffProgress::default();
        for member in online(members) {
            if members.can_own(&member) && (members.is_full(&member) || members.is_metered(&member)) {
                all.full.insert(member);
            }
            let Some(answers) = self.members.get(&member) else {
                all.unfinished.insert(member);
                continue;
            };
            if answers.finished.is_some_and(|finished| finished >= since) {
                all.full.extend(&answers.refusing);
            } else {
                all.unfinished.insert(member);
                all.records = all.records.saturating_add(answers.records);
            }
        }
        all
    }
}

/// Builds this node's answer to `query`, for the member that has sent or forwarded it.
pub(crate) fn report_for(query: HandoffQuery, members: &Members, progress: HandoffProgress) -> HandoffReport {
    let HandoffQuery { since_ns, mut path, .. } = query;
    // The path ends with the receiver of the report, which needs only the members before it.
    path.pop();
    HandoffReport { member: members.me(), since_ns, view: view_digest(members), progress, path }
}

/// A digest of the online members. It includes leaving members, because only their peers know that they
/// leave.
fn view_digest(members: &Members) -> Digest {
    let online: Vec<NodeId> = online(members).collect();
    Digest::of("chinwag dht members", &codec::encode(&online))
}

fn online(members: &Members) -> impl Iterator<Item = NodeId> + '_ {
    members
        .ids()
        .filter(|id| *id == members.me() || members.get(id).is_some_and(|member| member.state.is_online()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Member;
    use chinwag_base::MemberState::{Alive, Down};
    use chinwag_base::Role;

    #[test]
    fn the_digest_of_the_members_is_that_of_the_first_release() {
        let id = |n| NodeId::from_bytes([n; 32]);
        let member = |(n, state, role)| Member {
            node: id(n),
            state,
            is_silent: false,
            role: Some(role),
            rtt: None,
            is_metered: false,
        };
        let all = [(1, Alive, Role::Admin), (2, Alive, Role::Member), (4, Down, Role::Member)];
        let mut members = Members::new(id(2), 5);
        members.update(all.map(member).into(), &[]);
        assert_eq!(view_digest(&members).to_string(), "1d4af868f783fffee27071e04351b4ba");
    }
}
