//! Per member, the number of records that it shares with this node, and the sum of their digests.
//!
//! Two members *share* the records that both must store. If ada and bob have the same sum, they have the same
//! versions of these records, so one small message compares them all. When a record changes, its old digest
//! is subtracted and the new one is added.
//!
//! When members join or leave, other records are shared, and all sums are computed again. This *recount*
//! takes a slice of the records at a time, so that it doesn't block the node.

use crate::distance::Id;
use crate::owner::{DigestChange, Store};
use chinwag_base::limits::SCAN_RECORDS_MAX;
use chinwag_base::{Digest, Moment, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Delay between a change of the placement and the recount (recomputation of all sums), because members often
/// join and leave in bursts.
const RECOUNT_DELAY_MIN: Duration = Duration::from_millis(500);
/// The delay for each member, because the joins of a crowd take longer to arrive, and each recount ends with
/// a message to every peer.
const RECOUNT_DELAY_PER_MEMBER: Duration = Duration::from_millis(40);
const RECOUNT_DELAY_MAX: Duration = Duration::from_secs(2);
/// Further changes postpone a recount for at most this long, so that constant churn doesn't stop the handoff.
const POSTPONEMENT_MAX: Duration = Duration::from_secs(10);

/// Number of shared records, and the sum of their digests.
pub(super) type DigestSum = (u64, Digest);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RecountState {
    /// The placement has changed, and a recount starts at this time.
    Outdated { recount_at: Moment, since: Moment },
    /// The sums cover the records up to `cursor`.
    Recounting { cursor: Option<Id> },
    /// The sums cover all records.
    Ready,
}

#[derive(Debug)]
pub(super) struct DigestSums {
    sums: BTreeMap<NodeId, DigestSum>,
    state: RecountState,
}

impl Default for DigestSums {
    fn default() -> Self {
        DigestSums { sums: BTreeMap::new(), state: RecountState::Recounting { cursor: None } }
    }
}

impl DigestSums {
    /// Whether the digest sums cover all records.
    pub(super) fn is_ready(&self) -> bool {
        self.state == RecountState::Ready
    }

    pub(super) fn shared_with(&self, member: &NodeId) -> DigestSum {
        self.sums.get(member).copied().unwrap_or_default()
    }

    /// The members that share at least one record with this node.
    pub(super) fn sharing_members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.sums.iter().filter(|(_, (records, _))| *records > 0).map(|(member, _)| *member)
    }

    /// Whether the sums already include the record `id`, so that a change of the record must be applied to
    /// them.
    pub(super) fn covers(&self, id: Id) -> bool {
        match self.state {
            RecountState::Outdated { .. } => false,
            RecountState::Recounting { cursor } => cursor.is_some_and(|cursor| id <= cursor),
            RecountState::Ready => true,
        }
    }

    pub(super) fn update(&mut self, member: NodeId, change: DigestChange) {
        let (records, digest) = self.sums.entry(member).or_default();
        if let Some(before) = change.before {
            *records = records.saturating_sub(1);
            *digest -= before;
        }
        if let Some(after) = change.after {
            *records += 1;
            *digest += after;
        }
    }

    pub(super) fn invalidate(&mut self, now: Moment, member_count: usize) {
        let delay =
            (RECOUNT_DELAY_PER_MEMBER * member_count as u32).clamp(RECOUNT_DELAY_MIN, RECOUNT_DELAY_MAX);
        let since = match self.state {
            RecountState::Outdated { since, .. } => since,
            RecountState::Recounting { .. } | RecountState::Ready => now,
        };
        self.state =
            RecountState::Outdated { recount_at: (now + delay).min(since + POSTPONEMENT_MAX), since };
    }

    pub(super) fn next_deadline(&self) -> Option<Moment> {
        match self.state {
            RecountState::Outdated { recount_at, .. } => Some(recount_at),
            RecountState::Recounting { .. } => Some(Moment::ZERO),
            RecountState::Ready => None,
        }
    }

    /// Resets the sums if a recount is due. Returns whether the recount has started.
    pub(super) fn start_recount_if_due(&mut self, now: Moment) -> bool {
        let is_due = matches!(self.state, RecountState::Outdated { recount_at, .. } if recount_at <= now);
        if is_due {
            *self = DigestSums::default();
        }
        is_due
    }

    /// Advances a running recount by a bounded number of records. Returns the records that the caller must
    /// add to the sums.
    pub(super) fn next_slice(&mut self, store: &Store) -> Option<Vec<DigestChange>> {
        let RecountState::Recounting { cursor } = self.state else { return None };
        let records = store.after(cursor).take(SCAN_RECORDS_MAX);
        let slice: Vec<DigestChange> = records
            .map(|(id, entry, digest)| DigestChange {
                id: *id,
                kind: entry.key.kind(),
                before: None,
                after: Some(digest),
            })
            .collect();
        self.state = match slice.last() {
            Some(last) if slice.len() == SCAN_RECORDS_MAX => {
                RecountState::Recounting { cursor: Some(last.id) }
            }
            _ => RecountState::Ready,
        };
        Some(slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_postpone_a_recount_longer_in_a_large_overlay_but_not_for_ever() {
        let at = Moment::from_millis;
        let mut sums = DigestSums::default();
        for (now_ms, member_count, due_ms) in [(0, 3, 500), (400, 100, 2_400), (9_000, 100, 10_000)] {
            sums.invalidate(at(now_ms), member_count);
            assert_eq!(sums.next_deadline(), Some(at(due_ms)));
        }
    }
}
