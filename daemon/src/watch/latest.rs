//! The latest writes, each with the members that are known to have received it.

mod stages;

use crate::roster::Names;
use chinwag_api::{AppliedOp, Change, LatestWrite, Writes};
use chinwag_base::limits::{LATEST_VALUE_BYTES_MAX, LATEST_WRITES_MAX};
use chinwag_base::{NodeId, WallTime};
use chinwag_crdt::{ChangeKind, Dot};
use chinwag_gossip::Gossip;
use stages::{Spread, Stages};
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
}

#[derive(Debug)]
struct TrackedWrite {
    dot: Dot,
    /// The write as the API returns it. Its fields `on`, `of`, `lacked_by` and `stages` are filled in by
    /// `LatestWrites::list`.
    shown: LatestWrite,
    /// The time from the write until this node applied it.
    age_ms: u64,
    /// The number of members, including this node, when all had acknowledged the change.
    members: Option<u64>,
    stages: Stages,
}

impl LatestWrites {
    /// Adds a change that this node applied `age_ms` after it was written.
    /// `written` is the effect of the write itself.
    pub(crate) fn push(&mut self, dot: Dot, change: &Change, written: &ChangeKind, age_ms: u64) {
        // A watch gets the winner among concurrent values, which may be another member's.
        let (what, cut) = truncate_value(match (&change.what, written) {
            (AppliedOp::Merge { .. }, ChangeKind::Set { value, concurrent: false, .. }) => {
                AppliedOp::Set { value: value.into() }
            }
            (AppliedOp::Merge { .. }, ChangeKind::Set { value, .. }) => {
                AppliedOp::Merge { value: value.into() }
            }
            (AppliedOp::Merge { .. }, _) => AppliedOp::Del {},
            (what, _) => what.clone(),
        });

        let shown = LatestWrite {
            at_unix_ms: change.at_unix_ms,
            key: change.key.clone(),
            field: change.field.clone(),
            what,
            cut,
            origin: change.origin.clone(),
            transferred: change.transferred_from.is_some(),
            on: 0,
            of: 0,
            after_ms: None,
            lacked_by: Vec::new(),
            stages: Vec::new(),
        };
        self.changes.push_back(TrackedWrite { dot, shown, age_ms, members: None, stages: Stages::default() });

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
            change.members = Some(1 + gossip.holders(change.dot, FIRST_ID).count() as u64);
            let here_for_ms = now().unix_ms().saturating_sub(change.shown.at_unix_ms);
            change.shown.after_ms = Some(change.age_ms.saturating_add(here_for_ms));
            self.complete += 1;
        }
    }

    /// Records how far each change has spread, until all members have it. Call this once a second.
    pub(crate) fn sample(&mut self, now: WallTime, gossip: &Gossip) {
        for change in self.changes.iter_mut().filter(|change| !change.stages.is_complete()) {
            let spread = Spread::new(gossip.holders(change.dot, FIRST_ID));
            change.stages.record(change.shown.at_unix_ms, now.unix_ms(), spread);
        }
    }

    /// The newest changes, at most `limit`.
    pub(crate) fn list(&self, limit: usize, gossip: &Gossip, names: &Names) -> Writes {
        let shown = self.changes.iter().rev().take(limit).map(|change| {
            let (with, without): (Vec<_>, Vec<_>) =
                gossip.holders(change.dot, FIRST_ID).partition(|(_, has)| *has);
            // `after_ms` is about the members of that time,
            // so later removals and joins don't change the count.
            let on = change.members.filter(|_| without.is_empty()).unwrap_or(1 + with.len() as u64);
            LatestWrite {
                on,
                of: on + without.len() as u64,
                // A member may have joined, or lost its disk, since all members had the write.
                after_ms: change.shown.after_ms.filter(|_| without.is_empty()),
                lacked_by: without
                    .iter()
                    .take(LACKING_MEMBERS_LISTED_MAX)
                    .map(|(id, _)| names.label(id))
                    .collect(),
                stages: change.stages.list(&Spread::new(gossip.holders(change.dot, FIRST_ID)), names),
                ..change.shown.clone()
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
            None => value.as_bytes()[..LATEST_VALUE_BYTES_MAX].to_vec().into(),
        };
    }
    (what, is_cut)
}
