//! The writes of a run. A write's number is its place in the script, and stands for its dot.

/// A member remembers its recent clocks with one bit for each set of writes, in a `u16`.
pub(super) const WRITES_MAX: usize = 4;

/// A set of writes, by their numbers.
pub(super) type Bits = u8;

pub(super) fn bit(number: usize) -> Bits {
    1 << number
}

pub(super) fn contains(set: Bits, subset: Bits) -> bool {
    subset & !set == 0
}

pub(super) fn numbers(set: Bits) -> impl Iterator<Item = usize> {
    (0..WRITES_MAX).filter(move |number| contains(set, bit(*number)))
}

/// An operation, with its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Op {
    Set(char),
    Delete(char),
}

/// What a pushed bundle follows, besides its writer's previous dot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum After {
    Writes(Bits),
    /// The digest of the author's clock. A receiver can only compare it for equality.
    Clock(Bits),
}

impl After {
    pub(super) const NOTHING: After = After::Writes(0);
}

/// One write, as a member receives it. A fetched bundle has an empty `after`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Bundle {
    pub(super) number: usize,
    /// The writer's previous dot, or the empty set for the first write of a generation.
    pub(super) previous: Bits,
    pub(super) after: After,
}

/// The dot that write `number` removes at an author with this clock: the last set of its key, unless a delete
/// follows it. Only a mutant needs this, so concurrent values are left out.
pub(super) fn removed_by(script: &[(usize, Op)], number: usize, clock: Bits) -> Bits {
    let (Op::Set(key) | Op::Delete(key)) = script[number].1;
    let mut values = 0;
    for earlier in numbers(clock) {
        match script[earlier].1 {
            Op::Set(other) if other == key => values = bit(earlier),
            Op::Delete(other) if other == key => values = 0,
            _ => {}
        }
    }
    values
}
