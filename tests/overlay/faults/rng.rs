//! Seeded random numbers for the time and place of faults.

/// A simple generator (xorshift64*), sufficient for tests.
#[derive(Debug)]
pub(crate) struct Rng(u64);

impl Rng {
    pub(crate) fn new(seed: u64) -> Self {
        Rng(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// Creates a generator with the seed of this run, and prints it. A real run can't be repeated exactly,
    /// but its random choices can.
    pub(crate) fn from_env() -> Self {
        let seed = chinwag_harness::settings::seed();
        eprintln!("CHINWAG_SEED={seed}");
        Rng::new(seed)
    }

    /// A number below `bound`.
    pub(crate) fn number_below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        // The upper bits of xorshift64* are more random than the lower bits.
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 32) % bound
    }
}
