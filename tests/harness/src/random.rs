//! Seeded random numbers for the time and place of faults, and seeded bytes.

/// A simple generator (xorshift64*), sufficient for tests.
#[derive(Debug)]
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Self {
        Rng(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// Creates a generator with the seed of this run, and prints it. A real run can't be repeated exactly,
    /// but its random choices can.
    pub fn from_env() -> Self {
        let seed = crate::settings::seed();
        eprintln!("CHINWAG_SEED={seed}");
        Rng::new(seed)
    }

    /// A number below `bound`.
    pub fn number_below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        // The upper bits of xorshift64* are more random than the lower bits.
        (self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 32) % bound
    }
}

/// Bytes that depend only on `seed`, and that don't compress.
pub fn random_bytes(len: usize, seed: u64) -> Vec<u8> {
    let mut x = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut bytes = Vec::with_capacity(len + 8);
    while bytes.len() < len {
        x ^= x << 13;
        x ^= x >> 7;
        x ^= x << 17;
        bytes.extend_from_slice(&x.to_le_bytes());
    }
    bytes.truncate(len);
    bytes
}

/// A packet with the header of QUIC's first one (RFC 9000, section 17.2.2), and a random body.
pub fn invalid_quic_initial(seed: u64) -> Vec<u8> {
    let connection_id = random_bytes(8, seed);
    let length = (0x4000_u16 + 1_200).to_be_bytes();
    [&[0xc0, 0, 0, 0, 1, 8][..], &connection_id, &[0, 0], &length, &random_bytes(1_200, seed)].concat()
}
