//! Decides to which symbols of a [sketch](crate::sketch) an item is added.
//!
//! Each item is in symbol 0, and in ever fewer of the later ones: for example in 0, 1, 4, 11 and 60. So
//! however many items differ, some symbol is likely to contain just one of them. The indices are drawn from a
//! generator whose seed is the item's keyed hash, so every machine computes the same ones.

/// The keyed hash of an item: SipHash-2-4 (Aumasson, Bernstein: *SipHash: a fast short-input PRF*, 2012),
/// designed for short inputs and 128-bit keys, and used by Yang et al. 2024 too (section 4.3).
#[derive(Clone, Copy, PartialEq, Eq, derive_more::Debug)]
#[debug("Keyed(..)")] // The hash key must not appear in logs.
pub(super) struct KeyedHasher(u64, u64);

impl KeyedHasher {
    pub(super) fn new(key: [u8; 16]) -> Self {
        let key = u128::from_le_bytes(key);
        KeyedHasher(key as u64, (key >> 64) as u64)
    }

    /// SipHash-2-4 of the item's eight bytes, little-endian.
    pub(super) fn hash(&self, item: u64) -> u64 {
        const LENGTH_BLOCK: u64 = 8 << 56;
        let mut v = [
            self.0 ^ 0x736f_6d65_7073_6575,
            self.1 ^ 0x646f_7261_6e64_6f6d,
            self.0 ^ 0x6c79_6765_6e65_7261,
            self.1 ^ 0x7465_6462_7974_6573,
        ];
        for block in [item, LENGTH_BLOCK] {
            v[3] ^= block;
            for _ in 0..2 {
                sip_round(&mut v);
            }
            v[0] ^= block;
        }
        v[2] ^= 0xff;
        for _ in 0..4 {
            sip_round(&mut v);
        }
        v[0] ^ v[1] ^ v[2] ^ v[3]
    }
}

fn sip_round(v: &mut [u64; 4]) {
    v[0] = v[0].wrapping_add(v[1]);
    v[2] = v[2].wrapping_add(v[3]);
    v[1] = v[1].rotate_left(13) ^ v[0];
    v[3] = v[3].rotate_left(16) ^ v[2];
    v[0] = v[0].rotate_left(32);
    v[2] = v[2].wrapping_add(v[1]);
    v[0] = v[0].wrapping_add(v[3]);
    v[1] = v[1].rotate_left(17) ^ v[2];
    v[3] = v[3].rotate_left(21) ^ v[0];
    v[2] = v[2].rotate_left(32);
}

/// The indices below `len` of the symbols that contain an item with this hash, ascending. The first is 0, and
/// index i is included with probability 1 / (1 + i / 2), independently of the others:
/// about 2 ln(len) of them.
///
/// `len` is at most [`SKETCH_SYMBOLS_MAX`](chinwag_base::limits::SKETCH_SYMBOLS_MAX).
pub(super) fn indices(hash: u64, len: usize) -> impl Iterator<Item = usize> {
    // SplitMix64 (Steele, Lea, Flood: *Fast Splittable Pseudorandom Number Generators*, 2014). It needn't be
    // cryptographically secure: without the key, the seed is unknown.
    let mut state = hash;
    let mut random = move || {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    };
    let mut next = 0;
    std::iter::from_fn(move || {
        let index = next;
        if index >= len as u64 {
            return None;
        }
        next = next_index(index, random());
        Some(index as usize)
    })
}

/// Resolution of a random fraction in bits.
const FRACTION_BITS: u32 = 31;

/// The next index after `index`, at most 65,535, whose symbol contains the item.
///
/// Testing each index would be slow, so Yang et al. draw the next one directly (section 4.2, inverse
/// transform sampling). Index x is skipped with probability 1 - 1 / (1 + x / 2) = x / (x + 2), so all of i +
/// 1 to x are skipped with (i + 1)(i + 2) / (x + 1)(x + 2): the product telescopes.
/// The next index is the smallest x at which this doesn't exceed a random fraction.
///
/// The decision uses integers, because two machines with different rounding would never agree. The closed
/// form of Yang et al. needs a power, whose last bit no standard defines; it is also only an approximation.
/// Here, a floating-point square root only gives the starting point of the search.
#[inline]
fn next_index(index: u64, random: u64) -> u64 {
    // An odd multiple of 2^-31: the middle of one of 2^30 equal parts of (0, 1), and never 0.
    let fraction = (random >> (u64::BITS - FRACTION_BITS)) | 1;
    let passed = (index + 1) * (index + 2);
    // `passed` is below 2^33, and the products near x are slightly above it, so all of them fit.
    let enough = passed << FRACTION_BITS;
    let is_enough = |x: u64| (x + 1) * (x + 2) * fraction >= enough;
    // (x + 1)(x + 2) is (x + 3/2)^2 - 1/4. A signed number converts to a float in one instruction.
    let root = (passed as i64 as f64 * (1_u64 << FRACTION_BITS) as f64 / fraction as f64 + 0.25).sqrt();
    // The margin is far above any rounding error, so the search never starts too high.
    let mut x = u64::from((root - 0.501) as u32);
    while !is_enough(x) {
        x += 1;
    }
    x
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::limits::SKETCH_SYMBOLS_MAX;
    use proptest::prelude::*;

    #[test]
    fn the_hash_is_siphash() {
        // From the appendix of the SipHash paper: the key 00 01 … 0f, the input 00 01 … 07.
        let keyed = KeyedHasher::new(std::array::from_fn(|i| i as u8));
        assert_eq!(keyed.hash(0x0706_0504_0302_0100), 0x93f5_f579_9a93_2462);
    }

    #[test]
    fn items_map_to_symbols_with_the_probabilities_of_the_rateless_iblt_paper() {
        const ITEMS: u32 = 4_000;
        const LEN: usize = 2_000;
        let keyed = KeyedHasher::new([1; 16]);
        let mut hits = vec![0_u32; LEN];
        (0..ITEMS).for_each(|item| indices(keyed.hash(item.into()), LEN).for_each(|index| hits[index] += 1));
        assert_eq!(hits[0], ITEMS, "everything is in the first symbol");
        // Each range expects hundreds of hits; the tolerance is five standard deviations.
        for range in [1..2, 2..3, 3..4, 4..8, 8..16, 16..64, 64..256, 256..1_000, 1_000..LEN] {
            let rho = |index: usize| 1.0 / (1.0 + index as f64 / 2.0);
            let expected = range.clone().map(rho).sum::<f64>() * f64::from(ITEMS);
            let variance = range.clone().map(|i| rho(i) * (1.0 - rho(i))).sum::<f64>() * f64::from(ITEMS);
            let found: u32 = hits[range.clone()].iter().sum();
            assert!(
                (f64::from(found) - expected).abs() < 5.0 * variance.sqrt(),
                "{range:?}: {found} {expected}"
            );
        }
    }

    proptest! {
        #[test]
        fn the_next_index_matches_exact_arithmetic(
            index in prop_oneof![0_u64..100, 0..SKETCH_SYMBOLS_MAX as u64],
            // Arbitrary random numbers, and numbers that give the smallest and the largest fractions.
            random in (any::<u64>(), 0_u32..3).prop_map(|(random, edge)| match edge {
                0 => random,
                1 => random >> 30,
                _ => random | !0 << 36,
            }),
        ) {
            let fraction = u128::from(random >> 33 | 1);
            let is_enough = |x: u64| {
                let product = |x: u64| u128::from(x + 1) * u128::from(x + 2);
                product(x) * fraction >= product(index) << 31
            };
            let next = next_index(index, random);
            prop_assert!(next > index && is_enough(next) && !is_enough(next - 1));
        }

        #[test]
        fn symbol_indices_ascend_from_zero_and_stay_below_the_sketch_length(hash: u64, len in 0..=SKETCH_SYMBOLS_MAX) {
            let all: Vec<usize> = indices(hash, len).collect();
            prop_assert!(all.is_sorted_by(|a, b| a < b));
            prop_assert_eq!(all.first(), (len > 0).then_some(&0));
            prop_assert!(all.iter().all(|&index| index < len));
        }
    }
}
