//! Finds the writes that a recipient will have once it has read its mailbox, and packs the others into parcels.
//!
//! A sender stores nothing about its mail. Instead it *walks* its own parcels as their recipient would:
//!
//! 1. Begin with the recipient's row, and repeatedly take the newest parcel that it would apply.
//! 2. If the log lacks a write that is still missing, assume that another member brings it, and walk on.
//! 3. The rest of the log is still to be posted. The parcels that weren't taken are surplus.
//!
//! So a restart uploads no parcel again, unless a crash has lost the newest word of the row. A lost parcel, a restored
//! backup and a mismatched fold need no rule.
//!
//! Suppose that ada has the writes 1 to 9, and that bob's row shows 1 to 7. Her parcel *brings* 8 and 9, and *needs* 1
//! to 7. In general it needs her clock without the writes of this and the following parcels. So bob applies no write
//! before its causes, even if her row of him is wrong.

use super::letter::{Head, dots_of};
use super::needs::Needs;
use chinwag_base::limits::{MAILBOX_PARCEL_BYTES_MAX, PARCEL_BYTES_MAX};
use chinwag_base::mail::LetterName;
use chinwag_crdt::{Bundle, Clock, Replica};
use std::sync::Arc;

/// A parcel in a mailbox.
#[derive(Debug, Clone, Copy)]
pub(super) struct Parcel<'a> {
    pub(super) name: LetterName,
    pub(super) bytes: u32,
    pub(super) head: &'a Head,
}

impl Parcel<'_> {
    /// Whether a member with this clock applies the parcel.
    pub(super) fn applies_to(&self, clock: &Clock) -> bool {
        !clock.contains_all(&self.head.brings) && self.head.needs.are_met_by(clock)
    }
}

/// A parcel that is not posted yet.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) needs: Needs,
    pub(super) bundles: Vec<Arc<Bundle>>,
    /// The number of writes that no earlier parcel has.
    pub(super) new_writes: u64,
}

pub(super) struct Walk<'a> {
    replica: &'a Replica,
    row: Clock,
    /// Each parcel with the clock that the recipient has before it.
    taken: Vec<(Parcel<'a>, Clock)>,
    /// The writes that the recipient reaches without an assumption.
    certain: Clock,
    assumed: Clock,
    reached: Clock,
}

impl<'a> Walk<'a> {
    /// `parcels` has the newest first.
    pub(super) fn new(replica: &'a Replica, row: Clock, mut parcels: Vec<Parcel<'a>>) -> Self {
        let reached = row.clone();
        let mut walk =
            Walk { replica, row, taken: Vec::new(), certain: Clock::new(), assumed: Clock::new(), reached };
        walk.take(&mut parcels);
        walk.certain = walk.reached.clone();
        // A parcel may have the last copy of a write that can travel, so that write is assumed only if it stays missing.
        let mut waiting = Clock::new();
        parcels.iter().for_each(|parcel| waiting.merge(&parcel.head.brings));
        for spared in [waiting, Clock::new()] {
            if replica.first_unlogged(&walk.reached).is_some() {
                let logged = dots_of(&logged_beyond(replica, &walk.reached));
                walk.assumed.merge(&replica.clock().without(&walk.reached).without(&logged).without(&spared));
                walk.reached.merge(&walk.assumed);
                walk.take(&mut parcels);
            }
        }
        walk
    }

    fn take(&mut self, parcels: &mut Vec<Parcel<'a>>) {
        while let Some(at) = parcels.iter().position(|parcel| parcel.applies_to(&self.reached)) {
            let parcel = parcels.remove(at);
            self.taken.push((parcel, self.reached.clone()));
            self.reached.merge(&parcel.head.brings);
        }
    }

    pub(super) fn taken(&self) -> impl Iterator<Item = &Parcel<'a>> {
        self.taken.iter().map(|(parcel, _)| parcel)
    }

    pub(super) fn certain(&self) -> &Clock {
        &self.certain
    }

    pub(super) fn assumed(&self) -> &Clock {
        &self.assumed
    }

    pub(super) fn is_complete(&self) -> bool {
        self.reached.contains_all(self.replica.clock())
    }

    /// The size of the further parcels that the mailbox may have.
    pub(super) fn room(&self) -> u64 {
        MAILBOX_PARCEL_BYTES_MAX.saturating_sub(self.taken().map(|parcel| u64::from(parcel.bytes)).sum())
    }

    /// Packs the rest of the log, as far as the mailbox has room.
    pub(super) fn drafts(&self) -> Vec<Draft> {
        let bundles = self.with_small_parcels(logged_beyond(self.replica, &self.reached));
        let mut needs = self.replica.clock().without(&dots_of(&bundles));
        let mut most = self.reached.clone();
        most.merge(self.replica.clock());

        let mut drafts = Vec::new();
        let mut room = self.room();
        let mut rest = &bundles[..];
        while room > 0 && !rest.is_empty() {
            let (packed, later) = rest.split_at(count_fitting(rest));
            let brings = dots_of(packed);
            let new_writes = brings.count_minus(&self.reached);
            drafts.push(Draft {
                needs: Needs::new(&needs, &self.row, &most),
                bundles: packed.to_vec(),
                new_writes,
            });
            needs.merge(&brings);
            room = room.saturating_sub(bytes_of(packed) as u64);
            rest = later;
        }
        drafts
    }

    /// Takes in the previous parcel if that isn't larger, then the one before, and so on. As in a binary counter, a
    /// thousand small writes then leave ten parcels, and each write is uploaded ten times at most.
    fn with_small_parcels(&self, mut bundles: Vec<Arc<Bundle>>) -> Vec<Arc<Bundle>> {
        for (parcel, before) in self.taken.iter().rev() {
            let bytes = bytes_of(&bundles);
            if bytes == 0 || bytes >= PARCEL_BYTES_MAX {
                break;
            }
            let merged = logged_beyond(self.replica, before);
            let is_in_log = dots_of(&merged).contains_all(&parcel.head.brings.without(before));
            if !is_in_log || bytes_of(&merged) > PARCEL_BYTES_MAX.min(2 * bytes) {
                break;
            }
            bundles = merged;
        }
        bundles
    }
}

/// The logged bundles with a write that `clock` lacks, in the order of the log. They are usually at its end.
fn logged_beyond(replica: &Replica, clock: &Clock) -> Vec<Arc<Bundle>> {
    let mut missing = replica.clock().count_minus(clock);
    let mut bundles = Vec::new();
    for (_, bundle) in replica.bundles_after(0).rev() {
        if missing == 0 {
            break;
        }
        let new = bundle.dots().filter(|dot| !clock.covers(*dot)).count() as u64;
        if new > 0 {
            missing = missing.saturating_sub(new);
            bundles.push(bundle.clone());
        }
    }
    bundles.reverse();
    bundles
}

fn bytes_of(bundles: &[Arc<Bundle>]) -> usize {
    const SIGNATURE_BYTES: usize = 64;
    bundles.iter().map(|bundle| bundle.weight() + SIGNATURE_BYTES).sum()
}

/// The number of the first `bundles` that fit a parcel, which is at least one.
fn count_fitting(bundles: &[Arc<Bundle>]) -> usize {
    let mut bytes = 0;
    let fitting = bundles.chunks(1).take_while(|bundle| {
        bytes += bytes_of(bundle);
        bytes <= PARCEL_BYTES_MAX
    });
    fitting.count().max(1)
}
