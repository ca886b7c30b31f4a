//! Peeling: decoding the difference of two sets from a peer's symbols and our own (Yang et al. 2024,
//! section 4).
//!
//! A [`Symbol`] is the sum of some items of a set ([`crate::sketch`]). Subtracting ours from the peer's
//! leaves only the items that differ. For example, symbol 0 then contains a and b, and symbol 1 only b. So b
//! is known, and subtracting it from symbol 0 reveals a. All symbols are now empty, which shows that the
//! difference is complete.

use super::mapping::{KeyedHasher, indices};
use super::{Sketch, Symbol};

/// The difference of two sets: each item once, ascending.
///
/// With an untrusted peer the result is untrusted too: it may list items that we have as missing,
/// and vice versa.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Difference {
    /// Items that we have and the peer lacks.
    pub ours_only: Vec<u64>,
    /// Items that the peer has and we lack.
    pub theirs_only: Vec<u64>,
}

/// Why decoding failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SketchError {
    /// The peer sent more symbols than the local sketch has.
    #[error("our sketch has no more than {len} symbols")]
    Beyond {
        /// The length of our sketch.
        len: usize,
    },
    /// The received symbols contradict each other: no set produces them.
    #[error("the symbols contradict each other")]
    Inconsistent,
    /// More symbols are needed. If the two sketches have different keys, decoding never succeeds.
    #[error("the symbols do not decode yet")]
    Undecoded,
}

/// Takes a peer's symbols in order, until the difference is known.
///
/// Yang et al. keep the next index of each decoded item in a heap, because their stream is endless. This
/// stream is finite, so a decoded item is removed from all symbols at once, received or not.
/// 24 bytes per symbol of our sketch.
#[derive(Debug, Clone)]
pub struct Decoder {
    keyed: KeyedHasher,
    /// The peer's symbols minus the local symbols, minus the decoded items.
    /// From index `received` on, the peer's symbols are not added yet.
    symbols: Vec<Symbol>,
    received: usize,
    /// Number of received symbols that aren't empty.
    open: usize,
    is_inconsistent: bool,
    difference: Difference,
}

impl Decoder {
    /// A decoder for our current set. O(len), because it copies the sketch.
    pub fn new(ours: &Sketch) -> Self {
        Decoder {
            keyed: ours.keyed,
            symbols: ours.symbols.iter().map(|&symbol| -symbol).collect(),
            received: 0,
            open: 0,
            is_inconsistent: false,
            difference: Difference::default(),
        }
    }

    /// Takes the peer's next symbol. Once the difference is known, further symbols are ignored.
    ///
    /// All symbols together cost O(d log len) for d decoded items, which are at most one per symbol.
    ///
    /// # Errors
    /// [`SketchError::Beyond`], without any change; [`SketchError::Inconsistent`], which is final.
    pub fn push(&mut self, theirs: &Symbol) -> Result<(), SketchError> {
        if self.is_inconsistent {
            return Err(SketchError::Inconsistent);
        }
        if self.is_decoded() {
            return Ok(());
        }
        let index = self.received;
        let len = self.symbols.len();
        let symbol = self.symbols.get_mut(index).ok_or(SketchError::Beyond { len })?;
        *symbol += *theirs;
        self.received += 1;
        self.open += usize::from(!symbol.is_empty());
        let peeled = self.peel(index);
        self.is_inconsistent = peeled.is_err();
        peeled
    }

    /// Takes the peer's next symbols, in order.
    ///
    /// # Errors
    /// As for [`Decoder::push`]; the symbols before the one that fails are taken.
    pub fn extend<'a>(&mut self, theirs: impl IntoIterator<Item = &'a Symbol>) -> Result<(), SketchError> {
        theirs.into_iter().try_for_each(|symbol| self.push(symbol))
    }

    /// Number of the peer's symbols that were used, not counting those received after the difference was
    /// known.
    pub fn received(&self) -> usize {
        self.received
    }

    /// Whether the difference is known: at least one symbol was received, and all are empty. (Yang et al.
    /// check only the first one, which contains all items.
    /// Checking all costs nothing, and a peer may send anything.)
    pub fn is_decoded(&self) -> bool {
        self.received > 0 && self.open == 0 && !self.is_inconsistent
    }

    /// The difference. O(d log d), for sorting.
    ///
    /// # Errors
    /// [`SketchError::Undecoded`] or [`SketchError::Inconsistent`].
    pub fn finish(self) -> Result<Difference, SketchError> {
        if self.is_inconsistent {
            return Err(SketchError::Inconsistent);
        }
        if !self.is_decoded() {
            return Err(SketchError::Undecoded);
        }
        let mut difference = self.difference;
        difference.ours_only.sort_unstable();
        difference.theirs_only.sort_unstable();
        Ok(difference)
    }

    /// Decodes the item in the symbol at `first`, and all items that this reveals.
    ///
    /// It terminates on every input, because an empty symbol stays empty: an empty symbol of a set contains
    /// none of the remaining items, so an item that should be in it is a contradiction. Each decoded item
    /// therefore empties the symbol in which it was found permanently. So there are at most as many items as
    /// symbols, and none is decoded twice, because it would contradict the symbol that it emptied the first
    /// time.
    fn peel(&mut self, first: usize) -> Result<(), SketchError> {
        let mut suspects = vec![first];
        while let Some(found_at) = suspects.pop() {
            let found = self.symbols[found_at];
            let Some((item, hash)) = self.sole_item_of(found) else { continue };

            for index in indices(hash, self.symbols.len()) {
                let symbol = &mut self.symbols[index];
                let is_received = index < self.received;
                if is_received && symbol.is_empty() {
                    return Err(SketchError::Inconsistent);
                }
                *symbol -= found;
                if is_received && symbol.is_empty() {
                    self.open -= 1;
                } else if is_received {
                    suspects.push(index);
                }
            }
            if !self.symbols[found_at].is_empty() {
                return Err(SketchError::Inconsistent); // The item doesn't belong into this symbol.
            }

            let Difference { ours_only, theirs_only } = &mut self.difference;
            if found.truncated().count == 1 { theirs_only.push(item) } else { ours_only.push(item) }
        }
        Ok(())
    }

    /// The item and its hash, if a symbol of the difference contains a single one.
    /// The hash of a sum of several items equals the sum of their hashes by chance once in 2^64.
    fn sole_item_of(&self, symbol: Symbol) -> Option<(u64, u64)> {
        let (item, hash) = match symbol.truncated().count {
            1 => (symbol.sum, symbol.check),
            -1 => (symbol.sum.wrapping_neg(), symbol.check.wrapping_neg()),
            _ => return None,
        };
        (self.keyed.hash(item) == hash).then_some((item, hash))
    }
}

#[cfg(test)]
mod tests;
