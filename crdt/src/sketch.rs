//! Finding the difference of two large sets with a message as large as the difference: rateless invertible
//! Bloom lookup tables.
//!
//! For example, ada has the items 3, 5 and 9, and bob has 3 and 5. She sends only their sum 17 and their
//! number 3. He subtracts his own 8 and 2, and learns that he lacks one item, the 9. With more differences,
//! he needs further sums, each over another subset of the items.
//!
//! Yang, Gilad, Alizadeh: *Practical Rateless Set Reconciliation*, SIGCOMM 2024 (arXiv 2402.02668); sections
//! below refer to this paper. A set is encoded as an endless stream of *symbols*. Each item is part of the
//! first symbol, and of symbol i with probability 1 / (1 + i / 2), decided by its keyed hash (section 4, in
//! `mapping`). A symbol contains the sum of its items, the sum of their hashes, and their number. Subtracting
//! two streams symbol by symbol gives the stream of the difference, since common items cancel out.
//!
//! A symbol with a single item left reveals it. Removing that item from all its other symbols leaves single
//! items in some of those: *peeling*, in [`Decoder`]. A difference of d items needs d symbols for d = 1,
//! about 1.77 d on average for d = 5, the worst case, and 1.35 d for large d (section 5, and measured in the
//! tests). Neither side needs to know d: one sends symbols until the other has decoded the difference.
//!
//! # Departures
//!
//! - Our streams are finite. A [`Sketch`] is the beginning of a set's stream, updated as items are added and
//!   removed, instead of computed for each peer. A difference that needs more symbols isn't decoded.
//! - Symbols are sums modulo 2^64, where Yang et al. use exclusive ors. An item added twice by mistake stays
//!   visible. And among any 130 items, an attacker with the key finds some whose exclusive ors cancel out by
//!   linear algebra over bits, while sums require a search (Bellare, Micciancio: *A New Paradigm for
//!   Collision-Free Hashing*, 1997).
//!
//! # Malicious peers
//!
//! Hashes are keyed (section 4.3), so an attacker that chooses items without knowing the key can't choose
//! items that share their symbols and never decode. A malicious sender of symbols can make us compute any
//! difference, but with at most one item per symbol.

mod decoder;
mod mapping;

pub use decoder::{Decoder, Difference, SketchError};

use chinwag_base::limits::SKETCH_SYMBOLS_MAX;
use mapping::{KeyedHasher, indices};
use std::ops::{AddAssign, Neg, SubAssign};

/// The sum of some items of a set, or of the difference of two. All three sums wrap, so every value is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Symbol {
    pub sum: u64,
    /// The sum of the items' keyed hashes.
    pub check: u64,
    /// Number of items; in a difference, the peer's count minus the local count.
    pub count: i64,
}

impl Symbol {
    /// The symbol of no items.
    pub const EMPTY: Symbol = Symbol { sum: 0, check: 0, count: 0 };

    /// Truncates the count to the eight bits that are sent to peers. They suffice to decide which side has a
    /// remaining item; the hash shows whether only one item remains.
    pub fn truncated(self) -> Symbol {
        Symbol { count: i64::from(self.count as i8), ..self }
    }

    /// Whether no item is left. (Existing items add up to this with a probability of 2^-128.)
    pub fn is_empty(&self) -> bool {
        self.truncated() == Symbol::EMPTY
    }
}

impl AddAssign for Symbol {
    fn add_assign(&mut self, other: Symbol) {
        self.sum = self.sum.wrapping_add(other.sum);
        self.check = self.check.wrapping_add(other.check);
        self.count = self.count.wrapping_add(other.count);
    }
}

impl Neg for Symbol {
    type Output = Symbol;
    fn neg(self) -> Symbol {
        Symbol {
            sum: self.sum.wrapping_neg(),
            check: self.check.wrapping_neg(),
            count: self.count.wrapping_neg(),
        }
    }
}

impl SubAssign for Symbol {
    fn sub_assign(&mut self, other: Symbol) {
        *self += -other;
    }
}

/// The first symbols of a set of 64-bit items, which must be well-mixed hashes.
///
/// It doesn't store the items: the caller must insert each once, and remove only present ones.
/// Until it is corrected, a wrong item prevents decoding or appears as a difference. 24 bytes per symbol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sketch {
    keyed: KeyedHasher,
    symbols: Vec<Symbol>,
}

impl Sketch {
    /// The first `len` symbols of the empty set, at most [`SKETCH_SYMBOLS_MAX`]. Only sketches with equal
    /// keys can be compared. The key must be unknown to an attacker that can choose items.
    pub fn new(key: [u8; 16], len: usize) -> Self {
        // `repeat` copies blocks. In an unoptimised build `vec!` clones each symbol.
        Sketch { keyed: KeyedHasher::new(key), symbols: [Symbol::EMPTY].repeat(len.min(SKETCH_SYMBOLS_MAX)) }
    }

    /// Adds an item. O(log len): one hash, and about 2 ln(len) symbols.
    pub fn insert(&mut self, item: u64) {
        let check = self.keyed.hash(item);
        self.add(Symbol { sum: item, check, count: 1 }, check);
    }

    /// Removes an item, at the cost of [`Sketch::insert`].
    pub fn remove(&mut self, item: u64) {
        let check = self.keyed.hash(item);
        self.add(-Symbol { sum: item, check, count: 1 }, check);
    }

    /// Adds and removes many items, each with a count of 1 or -1. An item that is both added and removed
    /// costs nothing.
    pub(crate) fn update(&mut self, mut items: Vec<(u64, i64)>) {
        items.sort_unstable_by_key(|(item, _)| *item);
        let mut cursors = Vec::with_capacity(items.len());
        for same in items.chunk_by(|one, next| one.0 == next.0) {
            let item = same[0].0;
            let count = same.iter().map(|(_, count)| count).sum::<i64>();
            if count != 0 {
                let hash = self.keyed.hash(item);
                let sum = item.wrapping_mul(count as u64);
                let check = hash.wrapping_mul(count as u64);
                cursors.push((Symbol { sum, check, count }, indices(hash, self.symbols.len())));
            }
        }

        // Advance all items one index at a time, in turn. Each step depends on the same item's previous step,
        // so interleaving items lets the processor overlap them.
        while !cursors.is_empty() {
            // The loop runs backwards, so that `swap_remove` only moves an item that has had its turn.
            for at in (0..cursors.len()).rev() {
                let (term, indices) = &mut cursors[at];
                match indices.next() {
                    Some(index) => self.symbols[index] += *term,
                    None => {
                        let _ended = cursors.swap_remove(at);
                    }
                }
            }
        }
    }

    /// Adds all items of another sketch with the same key and length.
    pub(crate) fn append(&mut self, other: &Sketch) {
        debug_assert!(self.keyed == other.keyed && self.symbols.len() == other.symbols.len());
        for (ours, theirs) in self.symbols.iter_mut().zip(&other.symbols) {
            *ours += *theirs;
        }
    }

    fn add(&mut self, term: Symbol, hash: u64) {
        for index in indices(hash, self.symbols.len()) {
            self.symbols[index] += term;
        }
    }

    /// The symbols, in the order in which a [`Decoder`] takes them. The first one counts all items.
    pub fn symbols(&self) -> &[Symbol] {
        &self.symbols
    }

    /// Estimates how many symbols to request from a peer after `theirs` failed to decode: more than
    /// `theirs.len()`, and at most about three times as many.
    ///
    /// For a difference of d items, symbol i contains none with a probability of about exp(-2 d / i). So the
    /// fraction of later symbols that equal the local symbols gives d.
    /// If none is equal, far more symbols are needed.
    pub fn estimate_symbols_needed(&self, theirs: &[Symbol]) -> usize {
        /// Symbols needed per differing item: slightly above the average for a large difference.
        const SYMBOLS_PER_ITEM: f64 = 1.45;
        let half = theirs.len() / 2;
        let later = theirs.iter().zip(&self.symbols).skip(half);
        let equal = later.filter(|(theirs, ours)| theirs.truncated() == ours.truncated()).count();
        let least = theirs.len() + theirs.len() / 8 + 4;
        let most = 3 * theirs.len() + 8;
        if equal == 0 {
            return most;
        }
        let share = equal as f64 / (theirs.len() - half) as f64;
        // The harmonic mean of the indices of the compared symbols.
        let index = 0.72 * theirs.len() as f64;
        let items = -share.ln() * index / 2.0;
        ((items * SYMBOLS_PER_ITEM) as usize).clamp(least, most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    const KEY: [u8; 16] = *b"chinwag's sketch";

    /// Daemons of different versions compare their symbols, so the pinned values must never change.
    #[test]
    fn symbols_match_their_pinned_values() {
        let mut sketch = Sketch::new(KEY, SKETCH_SYMBOLS_MAX);
        (0..1_000).for_each(|i| sketch.insert(KeyedHasher::new([7; 16]).hash(i)));
        let symbol = |sum, check, count| Symbol { sum, check, count };
        let expected = [
            (0, symbol(0xddef_5129_d488_e237, 0x16d8_f5f8_f193_d35f, 1_000)),
            (1, symbol(0x5d4f_6ae9_83cf_3092, 0x4432_0db0_b98f_5d5f, 656)),
            (2, symbol(0x717c_7e9c_24a4_e6af, 0x8e16_4f2c_ec7f_b8b2, 504)),
            (100, symbol(0xb0a8_16eb_4d70_aa95, 0x0aaa_1da9_a39d_7b1e, 22)),
        ];
        for (index, symbol) in expected {
            assert_eq!(sketch.symbols()[index], symbol, "symbol {index}");
        }
        // Summing the running totals pins every symbol and its position.
        let mut total = Symbol::EMPTY;
        let mut of_totals = Symbol::EMPTY;
        for &symbol in sketch.symbols() {
            total += symbol;
            of_totals += total;
        }
        assert_eq!(total, symbol(0xda51_e6ce_4c14_f752, 0x6c95_7c16_efe8_074b, 21_469));
        assert_eq!(of_totals, symbol(0xdca1_3a5a_5972_890f, 0x2b1a_7318_b545_5f32, 0x4baa_e9b5));
    }

    #[test]
    fn the_length_of_a_sketch_is_bounded() {
        let len = |len| Sketch::new(KEY, len).symbols().len();
        assert_eq!([0, 1, 1_000, usize::MAX].map(len), [0, 1, 1_000, SKETCH_SYMBOLS_MAX]);
        let mut none = Sketch::new(KEY, 0);
        none.insert(1);
        assert_eq!(none.symbols(), []);
    }

    #[test]
    fn debug_output_hides_the_key() {
        assert!(format!("{:?}", Sketch::new(KEY, 1)).contains("keyed: Keyed(..)"));
    }

    proptest! {
        #[test]
        fn a_sketch_depends_only_on_its_set_of_items(
            steps in vec((0_u64..40, any::<bool>()), 0..200),
            len in 0_usize..600,
        ) {
            let mut present = std::collections::BTreeSet::new();
            let mut sketch = Sketch::new(KEY, len);
            for (item, is_insert) in steps {
                if is_insert && present.insert(item) {
                    sketch.insert(item);
                } else if !is_insert && present.remove(&item) {
                    sketch.remove(item);
                }
            }

            let mut afresh = Sketch::new(KEY, len);
            present.iter().for_each(|&item| afresh.insert(item));
            prop_assert_eq!(&sketch, &afresh);

            // One update replaces an item, and adds and removes another item.
            let old = present.pop_first();
            let new = 50;
            if let Some(old) = old {
                sketch.update(vec![(old, -1), (51, 1), (51, -1), (new, 1)]);
                present.insert(new);
                afresh = Sketch::new(KEY, len);
                present.iter().for_each(|&item| afresh.insert(item));
                prop_assert_eq!(&sketch, &afresh);
            }

            // One bulk update equals single inserts.
            let mut at_once = Sketch::new(KEY, len);
            at_once.update(present.iter().map(|item| (*item, 1)).collect());
            prop_assert_eq!(&at_once, &afresh);

            // Appending the sketches of two halves equals the sketch of the whole set.
            let mut halves = [Sketch::new(KEY, len), Sketch::new(KEY, len)];
            present.iter().for_each(|&item| halves[(item % 2) as usize].insert(item));
            let [mut one, other] = halves;
            one.append(&other);
            prop_assert_eq!(&one, &afresh);

            // A shorter sketch is the beginning of a longer one.
            let mut shorter = Sketch::new(KEY, len / 2);
            present.iter().for_each(|&item| shorter.insert(item));
            prop_assert_eq!(shorter.symbols(), &sketch.symbols()[..len / 2]);

            present.iter().for_each(|&item| sketch.remove(item));
            prop_assert!(sketch.symbols().iter().all(Symbol::is_empty));
        }
    }
}
