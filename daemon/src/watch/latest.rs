//! The latest writes, each with the members that are known to have received it.

mod stages;

use crate::roster::Names;
use chinwag_api::{AppliedOp, Change, LatestWrite, Writes};
use chinwag_base::limits::{LATEST_VALUE_BYTES_MAX, LATEST_WRITES_MAX};
use chinwag_base::{Key, NodeId, WallTime};
use chinwag_crdt::{ChangeKind, Dot};
use chinwag_gossip::Gossip;
use stages::{SampleBudget, Spread, Stages};
use std::collections::VecDeque;

/// Maximum number of members that `lacked_by` names. The counts `on` and `of` cover all members.
const LACKING_MEMBERS_LISTED_MAX: usize = 8;
const FIRST_ID: NodeId = NodeId::from_bytes([0; 32]);

/// The latest changes, oldest first.
#[derive(Debug, Default)]
pub(crate) struct LatestWrites {
    changes: VecDeque<TrackedWrite>,
    /// The length of the prefix of `changes` that has reached all members.
    complete: usize,
    /// The first member, in id order, that wasn't known to have the change after that prefix.
    lacking: Option<NodeId>,
    budget: SampleBudget,
}

/// A bulk job replaces all of these many times before a client lists them, so building one allocates nothing.
#[derive(Debug)]
struct TrackedWrite {
    dot: Dot,
    key: Key,
    what: AppliedOp,
    /// Whether the value in `what` is truncated.
    is_cut: bool,
    is_transferred: bool,
    /// When this node applied the write.
    at_unix_ms: u64,
    /// The time from the write until this node applied it.
    age_ms: u64,
    completion: Option<Completion>,
    stages: Stages,
}

/// The moment at which all members had acknowledged a write.
#[derive(Debug, Clone, Copy)]
struct Completion {
    /// The number of members then, including this node.
    members: u64,
    /// The time since the write.
    after_ms: u64,
}

impl LatestWrites {
    /// Adds the write `dot`, of which a watch has shown `seen`. `written` is the effect of the write itself.
    pub(crate) fn push(&mut self, dot: Dot, seen: &Change, written: &chinwag_crdt::Change) {
        // A watch gets the winner among concurrent values, which may be another member's.
        let (what, is_cut) = truncate_value(match (&seen.what, &written.what) {
            (AppliedOp::Merge { .. }, ChangeKind::Set { value, concurrent: false, .. }) => {
                AppliedOp::Set { value: value.into() }
            }
            (AppliedOp::Merge { .. }, ChangeKind::Set { value, .. }) => {
                AppliedOp::Merge { value: value.into() }
            }
            (AppliedOp::Merge { .. }, _) => AppliedOp::Del {},
            (what, _) => what.clone(),
        });

        self.changes.push_back(TrackedWrite {
            dot,
            key: written.key.clone(),
            what,
            is_cut,
            is_transferred: seen.transferred_from.is_some(),
            at_unix_ms: seen.at_unix_ms,
            age_ms: seen.age_ms,
            completion: None,
            stages: Stages::default(),
        });

        if self.changes.len() > LATEST_WRITES_MAX {
            self.changes.pop_front();
            self.complete = self.complete.saturating_sub(1);
            self.lacking = None;
        }
    }

    /// Records which changes have reached all members. Call this when the members' acknowledged vector clocks
    /// may have changed.
    ///
    /// It stops at the first change that a member lacks, because that member usually lacks the later ones
    /// too.
    pub(crate) fn track_replication(&mut self, now: impl Fn() -> WallTime, gossip: &Gossip) {
        while let Some(change) = self.changes.get_mut(self.complete) {
            let mut holders = gossip.holders(change.dot, self.lacking.unwrap_or(FIRST_ID));
            self.lacking = holders.find(|(_, has)| !has).map(|(peer, _)| peer);
            if self.lacking.is_some() {
                return;
            }
            let members = 1 + gossip.holders(change.dot, FIRST_ID).count() as u64;
            let here_for_ms = now().unix_ms().saturating_sub(change.at_unix_ms);
            change.completion =
                Some(Completion { members, after_ms: change.age_ms.saturating_add(here_for_ms) });
            self.complete += 1;
        }
    }

    /// Records how far each change has spread, until all members have it. Call this once a second.
    pub(crate) fn sample(&mut self, now: WallTime, gossip: &Gossip) {
        let repeats = self.budget.begin_second();
        for change in self.changes.iter_mut().filter(|change| change.stages.needs_sample(repeats)) {
            let spread = Spread::new(gossip.holders(change.dot, FIRST_ID));
            self.budget.count(&spread);
            change.stages.record(change.at_unix_ms, now.unix_ms(), spread);
        }
    }

    /// The newest changes, at most `limit`.
    pub(crate) fn list(&self, limit: usize, gossip: &Gossip, names: &Names) -> Writes {
        let shown = self.changes.iter().rev().take(limit).map(|change| {
            let (with, without): (Vec<_>, Vec<_>) =
                gossip.holders(change.dot, FIRST_ID).partition(|(_, has)| *has);
            // A member may have joined, or lost its disk, since all members had the write.
            let completion = change.completion.filter(|_| without.is_empty());
            // `after_ms` is about the members of that time,
            // so later removals and joins don't change the count.
            let on = completion.map_or(1 + with.len() as u64, |completion| completion.members);
            LatestWrite {
                at_unix_ms: change.at_unix_ms,
                key: change.key.root_str().to_owned(),
                field: change.key.fields().map(str::to_owned).collect(),
                what: change.what.clone(),
                cut: change.is_cut,
                origin: names.label(&change.dot.replica.node),
                transferred: change.is_transferred,
                on,
                of: on + without.len() as u64,
                after_ms: completion.map(|completion| completion.after_ms),
                lacked_by: without
                    .iter()
                    .take(LACKING_MEMBERS_LISTED_MAX)
                    .map(|(id, _)| names.label(id))
                    .collect(),
                stages: change.stages.list(&Spread::new(gossip.holders(change.dot, FIRST_ID)), names),
            }
        });
        Writes { writes: shown.collect() }
    }
}

/// Truncates a change's value to [`LATEST_VALUE_BYTES_MAX`]. Also returns whether it was longer.
fn truncate_value(mut what: AppliedOp) -> (AppliedOp, bool) {
    let (AppliedOp::Set { value }
    | AppliedOp::Merge { value }
    | AppliedOp::Add { value }
    | AppliedOp::Rm { value }) = &mut what
    else {
        return (what, false);
    };
    let is_cut = value.as_bytes().len() > LATEST_VALUE_BYTES_MAX;
    if is_cut {
        *value = match value.as_text() {
            Some(text) => text[..text.floor_char_boundary(LATEST_VALUE_BYTES_MAX)].into(),
            None => value.as_bytes()[..LATEST_VALUE_BYTES_MAX].into(),
        };
    }
    (what, is_cut)
}
