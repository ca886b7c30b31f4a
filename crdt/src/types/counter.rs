//! The counter CRDT: per replica the running sum of its increments, and how much of that sum has been reset.
//!
//! For example, ada adds 5, and bob resets the counter. Before she learns of that, she adds 2. Her sum is now
//! 7, and his reset has recorded 5 of it, so the counter is 2 on both.
//!
//! A positive-negative counter whose resets remove only the increments that they have seen. One dot per
//! increment would grow without bound. A single sum per replica couldn't be reset, because a concurrent
//! increment and the reset would compete for one number. So each replica has a *run* of increments, a running
//! sum {start, last, plus, minus} that only it extends, and a reset records how far it has seen each run: the
//! run's *reset baseline*. The value is the sum over all runs of what exceeds the baseline.
//!
//! A replica whose run is at its reset baseline starts a new run with its next increment. Since it knows its
//! own run, a later start implies that everything earlier was reset. Hence the later of two runs (or
//! baselines) of one replica always replaces the earlier one, and a baseline of an earlier run doesn't affect
//! a later one. Runs and baselines are ordered by (start, last), and merging takes the maximum: commutative,
//! associative, idempotent.
//!
//! An import doesn't increment. It resets the counter, and gives it a [`base`], to which the runs add.

pub(crate) mod base;

use crate::compact_dot::Writer;
use crate::delta::{CellDelta, TermBuilder};
use crate::read::{KeyContent, Sibling};
use crate::sorted_list::SortedList;
use crate::{ChangeKind, Dot, IncrementRun};
use base::{Bases, StoredBase};
use chinwag_base::{Digest, Key, ReplicaId, Value};
use std::cmp::Ordering;
use std::collections::BTreeMap;

#[derive(Debug, Clone, Default)]
pub(crate) struct Counter {
    shares: SortedList<(Writer, Share)>,
    pub(crate) bases: Bases,
}

/// One replica's contribution to a counter: the running sum of its increments, and its reset baseline. Never
/// completely empty, and normalised: a run is kept only if it exceeds its baseline, and a baseline only while
/// it can still have an effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Share {
    pub(crate) run: Option<IncrementRun>,
    pub(crate) baseline: Option<IncrementRun>,
}

const SHARE_BYTES: usize = size_of::<Writer>() + size_of::<Share>();

impl Counter {
    /// Whether the counter has no runs of increments, no reset baselines and no base.
    pub(crate) fn is_empty(&self) -> bool {
        self.shares.is_empty() && self.bases.is_empty()
    }

    /// Whether the counter has a base, or increments that no reset has removed.
    pub(crate) fn is_live(&self) -> bool {
        !self.bases.is_empty() || self.shares.iter().any(|(_, share)| share.run.is_some())
    }

    /// The counter's value: its winning base, and all increments that no reset has removed.
    pub(crate) fn total(&self) -> i128 {
        self.total_with(self.bases.winner())
    }

    /// It can't overflow: the base and each share are below 2^65, and there are far fewer than 2^62 shares.
    fn total_with(&self, base: Option<&StoredBase>) -> i128 {
        let base = base.map_or(0, |stored| stored.base.count());
        self.shares.iter().map(|(_, share)| share.value()).fold(base, i128::saturating_add)
    }

    pub(crate) fn read(&self) -> Option<KeyContent> {
        self.is_live().then(|| KeyContent::Counter { total: self.total(), siblings: self.siblings() })
    }

    /// The total under each base, the winner first. Empty unless the bases differ.
    fn siblings(&self) -> Vec<Sibling> {
        if !self.bases.differ() {
            return Vec::new();
        }
        let sibling = |stored: &StoredBase| {
            let total = self.total_with(Some(stored)).to_string();
            let value = Value::new(total.as_bytes()).expect("a value, because it is a few digits");
            Sibling { value, hlc: stored.hlc, dot: stored.dot() }
        };
        self.bases.ranked().into_iter().map(sibling).collect()
    }

    /// Each replica's last increment that the total includes. A replica that has applied these writes has all
    /// increments of the total, because each carries its writer's running sum.
    pub(crate) fn last_increments(&self) -> impl Iterator<Item = Dot> + '_ {
        self.shares().filter_map(|(replica, share)| Some(Dot::new(replica, share.run?.last)))
    }

    /// Returns the writer's run of increments after the write `dot` adds `by`; starts a new run if the
    /// previous run was completely reset. `None` if the sum exceeds 64 bits.
    pub(crate) fn run_after_increment(&self, dot: Dot, by: i64) -> Option<IncrementRun> {
        let fresh = IncrementRun { start: dot.counter, last: dot.counter, plus: 0, minus: 0 };
        let mut run = self.share(dot.replica).and_then(|share| share.run).unwrap_or(fresh);
        run.last = dot.counter;
        let sum = if by < 0 { &mut run.minus } else { &mut run.plus };
        *sum = sum.checked_add(by.unsigned_abs())?;
        Some(run)
    }

    /// The reset baselines that a reset would record now: the current state of each live run of increments.
    pub(crate) fn baselines(&self) -> BTreeMap<ReplicaId, IncrementRun> {
        self.shares.iter().filter_map(|(writer, share)| share.run.map(|run| (writer.id(), run))).collect()
    }

    pub(crate) fn join_run(&mut self, replica: ReplicaId, run: IncrementRun, delta: &mut CellDelta<'_>) {
        self.join(replica, Share { run: Some(run), baseline: None }, delta);
    }

    pub(crate) fn join_reset_baseline(
        &mut self,
        replica: ReplicaId,
        baseline: IncrementRun,
        delta: &mut CellDelta<'_>,
    ) {
        self.join(replica, Share { run: None, baseline: Some(baseline) }, delta);
    }

    /// Each replica's contribution to the counter, ascending by replica.
    pub(crate) fn shares(&self) -> impl Iterator<Item = (ReplicaId, Share)> + '_ {
        self.shares.iter().map(|(writer, share)| (writer.id(), *share))
    }

    /// Whether some replica's share has a reset baseline but no increments above it.
    pub(crate) fn has_baselines_without_run(&self) -> bool {
        self.shares.iter().any(|(_, share)| share.run.is_none())
    }

    pub(crate) fn share(&self, replica: ReplicaId) -> Option<Share> {
        self.shares.get(order_by_writer(replica)).map(|(_, share)| *share)
    }

    /// Removes a replica's share. Use it only if the share no longer affects the total and no future entry
    /// can restore it.
    pub(crate) fn forget(&mut self, replica: ReplicaId, delta: &mut CellDelta<'_>) {
        if let Some((_, share)) = self.shares.remove(order_by_writer(replica)) {
            delta.subtract(|key| share.term(key, replica), SHARE_BYTES);
        }
    }

    pub(crate) fn join(&mut self, replica: ReplicaId, other: Share, delta: &mut CellDelta<'_>) {
        let before = self.share(replica);
        let after = before.unwrap_or_default().joined(other);
        if before == Some(after) {
            return;
        }
        if let Some(before) = before {
            delta.subtract(|key| before.term(key, replica), SHARE_BYTES);
        }
        delta.add(|key| after.term(key, replica), SHARE_BYTES);
        match self.shares.get_mut(order_by_writer(replica)) {
            Some((_, share)) => *share = after,
            None => drop(self.shares.insert(order_by_writer(replica), (delta.writer(replica), after))),
        }
    }

    /// Recomputes the counter's digest from its bases and all replicas' shares.
    pub(crate) fn digest(&self, key: &Key) -> Digest {
        self.shares
            .iter()
            .fold(self.bases.digest(key), |sum, (writer, share)| sum + share.term(key, writer.id()))
    }
}

/// The change that readers see between two totals. `None` stands for no counter, which differs from a total of
/// zero. `is_reset` means that a reset is known to have caused the change.
pub(crate) fn counter_change(before: Option<i128>, after: Option<i128>, is_reset: bool) -> ChangeKind {
    if before == after {
        return ChangeKind::NoEffect;
    }
    let total = after.unwrap_or(0);
    let by = total.saturating_sub(before.unwrap_or(0));
    if is_reset || after.is_none() {
        ChangeKind::Reset { taken: by.saturating_neg(), total }
    } else {
        ChangeKind::Incremented { by, total }
    }
}

fn order_by_writer(replica: ReplicaId) -> impl Fn(&(Writer, Share)) -> Ordering {
    move |(writer, _)| writer.id().cmp(&replica)
}

impl Share {
    /// Merges two shares: takes the later run of increments and the later reset baseline.
    /// Drops the run if the baseline resets all of it, and the baseline if it belongs to an earlier run.
    fn joined(self, other: Share) -> Share {
        let mut joined = Share { run: self.run.max(other.run), baseline: self.baseline.max(other.baseline) };
        if let (Some(run), Some(baseline)) = (joined.run, joined.baseline) {
            if run.start > baseline.start {
                joined.baseline = None;
            } else if !run.is_after(&baseline) {
                joined.run = None;
            }
        }
        joined
    }

    fn value(&self) -> i128 {
        let Some(run) = self.run else { return 0 };
        let (plus, minus) = self.baseline.map_or((0, 0), |baseline| (baseline.plus, baseline.minus));
        (i128::from(run.plus) - i128::from(plus)) - (i128::from(run.minus) - i128::from(minus))
    }

    /// The share's contribution to the digest. A reset baseline without a run of increments contributes
    /// nothing, because readers can't see it and each replica drops it at a different time.
    fn term(&self, key: &Key, replica: ReplicaId) -> Digest {
        if self.run.is_none() {
            return Digest::EMPTY;
        }
        let mut item = TermBuilder::of_key("chinwag counter", key).replica(replica);
        for part in [self.run, self.baseline] {
            item = match part {
                Some(run) => item.number(1).run(run),
                None => item.number(0),
            };
        }
        item.digest()
    }
}
