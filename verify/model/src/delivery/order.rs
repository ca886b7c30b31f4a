//! The promise. It is judged from each write's true past, which no member knows.
//!
//! A member *skips* a write if it goes on without it. That has three causes:
//!
//! - Its disk has lost the write.
//! - A state transfer was to bring the write, and is still running or was aborted.
//! - It takes the rest of a log that lacks the write, because no peer can serve a state transfer.
//!
//! If the member then has a successor of the skipped write, it has a *gap*. Gaps spread: the member's log has
//! the successor without the skipped write, and a push names only the latest writes of its past. So the
//! exception belongs to the write that is missing, and not to a member or to the way that a bundle took. It
//! ends for each member when that member gets the missing write.

use super::MEMBERS;
use super::writes::{After, Bits, Bundle, WRITES_MAX, bit, numbers};

/// Which writes may be missing when a member applies a write that follows them. Only the first promise
/// holds with all faults. The counterexamples of the others show that the exception has to be this wide.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promise {
    /// The writes at which some member has had a gap, because it skipped them itself.
    ExceptGaps,
    /// Any write, unless the bundle was pushed, and neither its author nor the member has skipped a write.
    ExceptOnTheWay,
    NoException,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Order {
    /// For each write, all that its author had seen.
    pasts: [Bits; WRITES_MAX],
    skipped: [Bits; MEMBERS],
    gaps: Bits,
    is_broken: bool,
}

impl Order {
    pub(super) fn is_kept(&self) -> bool {
        !self.is_broken
    }

    pub(super) fn on_write(&mut self, number: usize, seen: Bits) {
        self.pasts[number] = seen;
    }

    pub(super) fn on_skip(&mut self, me: usize, writes: Bits) {
        self.skipped[me] |= writes;
    }

    /// Member `me` has lost a write, and `clock` is what remains.
    pub(super) fn on_loss(&mut self, me: usize, number: usize, clock: Bits) {
        self.on_skip(me, bit(number));
        self.gaps |= bit(number) & self.past_of(clock);
    }

    /// Judges a write that member `me` applies. `clock` is what the member had before.
    pub(super) fn on_apply(
        &mut self,
        promise: Promise,
        me: usize,
        author: usize,
        bundle: Bundle,
        clock: Bits,
    ) {
        let missing = self.pasts[bundle.number] & !clock;
        self.gaps |= missing & self.skipped[me];
        let is_excepted = match promise {
            Promise::ExceptGaps => missing & !self.gaps == 0,
            Promise::ExceptOnTheWay => {
                let may_be_fetched = bundle.after == After::NOTHING;
                may_be_fetched || self.skipped[me] != 0 || self.skipped[author] != 0
            }
            Promise::NoException => false,
        };
        self.is_broken |= missing != 0 && !is_excepted;
    }

    /// Judges the clock with which a state transfer ends. It may have only the gaps that exist already.
    pub(super) fn on_transfer(&mut self, clock: Bits) {
        let missing = self.past_of(clock) & !clock;
        self.is_broken |= missing & !self.gaps != 0;
    }

    /// A skipped write that has arrived can't be missing. Only one promise asks whether there ever was one.
    pub(super) fn forget_unused(&mut self, promise: Promise, me: usize, clock: Bits) {
        if promise != Promise::ExceptOnTheWay {
            self.skipped[me] &= !clock;
        }
    }

    fn past_of(&self, writes: Bits) -> Bits {
        numbers(writes).fold(0, |past, number| past | self.pasts[number])
    }
}
