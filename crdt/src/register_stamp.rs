//! Identifies the writes whose values a register has, so that a history can check that it has missed none.

use crate::{Dot, Hlc, Sibling};
use serde::{Deserialize, Serialize};

/// Differs after each change of a register, even if an earlier value is written again. Only an empty register
/// always has the same stamp.
///
/// Unlike a key's version it reads no value, so each write can afford it. It is stored, so its computation
/// must not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegisterStamp(u64);

impl RegisterStamp {
    pub const EMPTY: RegisterStamp = RegisterStamp(0);

    pub fn of(siblings: &[Sibling]) -> Self {
        Self::of_writes(siblings.iter().map(|sibling| (sibling.dot, sibling.hlc)))
    }

    pub(crate) fn of_writes(writes: impl Iterator<Item = (Dot, Hlc)>) -> Self {
        /// Spreads a counter over all bits, so that it doesn't cancel a small difference of timestamps.
        const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
        let terms = writes.map(|(dot, hlc)| hlc.bits() ^ dot.counter.wrapping_mul(GOLDEN_RATIO));
        RegisterStamp(terms.fold(0, u64::wrapping_add))
    }
}
