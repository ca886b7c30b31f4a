//! The latest writes, each with the members that are known to have received it.

use crate::events::Reporter;
use chinwag_api::{AppliedOp, Change, LatestWrite, Writes};
use chinwag_base::limits::{LATEST_VALUE_BYTES_MAX, LATEST_WRITES_MAX};
use chinwag_base::{NodeId, WallTime};
use chinwag_crdt::{ChangeKind, Dot};
use chinwag_gossip::Gossip;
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
}

#[derive(Debug)]
struct TrackedWrite {
    dot: Dot,
    /// The write as the API returns it. Its fields `on`, `of` and `lacked_by` are filled in by `LatestWrites::list`.
    shown: LatestWrite,
    /// The time from the write until this node applied it.
    age_ms: u64,
    replication: Replication,
}

/// The replication state of a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Replication {
    /// The first member, in id order, that is not known to have the change.
    MissingOn(NodeId),
    /// All members have acknowledged the change.
    Complete {
        /// The number of members at that time, including this node.
        members: u64,
    },
}

impl LatestWrites {
    /// Adds a change that this node applied `age_ms` after it was written. `written` is the effect of the write itself.
    pub(crate) fn push(&mut self, dot: Dot, change: &Change, written: &ChangeKind, age_ms: u64) {
        // A watch gets the winner among concurrent values, which may be another member's.
        let (what, cut) = truncate_value(match (&change.what, written) {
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
            on: 0,
            of: 0,
            after_ms: None,
            lacked_by: Vec::new(),
        };
        self.changes.push_back(TrackedWrite {
            dot,
            shown,
            age_ms,
            replication: Replication::MissingOn(FIRST_ID),
        });
        if self.changes.len() > LATEST_WRITES_MAX {
            self.changes.pop_front();
            self.complete = self.complete.saturating_sub(1);
        }
    }

    /// Records which changes have reached all members. Call this when the members' acknowledged vector clocks may have changed.
    pub(crate) fn track_replication(&mut self, now: impl FnOnce() -> WallTime, gossip: &Gossip) {
        let is_complete = |change: &&TrackedWrite| matches!(change.replication, Replication::Complete { .. });
        self.complete += self.changes.range(self.complete..).take_while(is_complete).count();
        if self.complete == self.changes.len() {
            return;
        }
        let now = now();
        // A peer that lacks one change usually lacks the later ones too.
        let mut behind = None;
        let mut members = None;
        for change in self.changes.range_mut(self.complete..) {
            let Replication::MissingOn(first) = change.replication else { continue };
            if behind == Some(first) {
                continue;
            }
            if let Some((peer, _)) = gossip.holders(change.dot, first).find(|(_, has)| !has) {
                change.replication = Replication::MissingOn(peer);
                behind = Some(peer);
                continue;
            }
            let count_members = || 1 + gossip.holders(change.dot, FIRST_ID).count() as u64;
            change.replication =
                Replication::Complete { members: *members.get_or_insert_with(count_members) };
            let here_for_ms = now.unix_ms().saturating_sub(change.shown.at_unix_ms);
            change.shown.after_ms = Some(change.age_ms.saturating_add(here_for_ms));
        }
    }

    /// The newest changes, at most `limit`.
    pub(crate) fn list(&self, limit: usize, gossip: &Gossip, reporter: &Reporter) -> Writes {
        let shown = self.changes.iter().rev().take(limit).map(|change| {
            let (with, without): (Vec<_>, Vec<_>) =
                gossip.holders(change.dot, FIRST_ID).partition(|(_, has)| *has);
            let on = match change.replication {
                // `after_ms` is about the members of that time, so later removals and joins don't change the count.
                Replication::Complete { members } if without.is_empty() => members,
                _ => 1 + with.len() as u64,
            };
            LatestWrite {
                on,
                of: on + without.len() as u64,
                // A member may have joined, or lost its disk, since all members had the write.
                after_ms: change.shown.after_ms.filter(|_| without.is_empty()),
                lacked_by: without
                    .iter()
                    .take(LACKING_MEMBERS_LISTED_MAX)
                    .map(|(id, _)| reporter.name(id))
                    .collect(),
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
            Some(text) => {
                let end = (0..=LATEST_VALUE_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
                text[..end.unwrap_or(0)].into()
            }
            None => value.as_bytes()[..LATEST_VALUE_BYTES_MAX].to_vec().into(),
        };
    }
    (what, is_cut)
}
