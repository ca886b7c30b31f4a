//! Exponential back-off with jitter.

use std::time::Duration;

/// Delays that double up to a maximum. Each is shortened at random by up to a half, so that machines that
/// have failed together don't try again together.
#[derive(Debug)]
pub struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    pub fn new(first: Duration, max: Duration) -> Self {
        Backoff { next: first, max }
    }

    pub fn next_delay(&mut self) -> Duration {
        let delay = self.next.mul_f64(1.0 - rand::random::<f64>() / 2.0);
        self.next = (2 * self.next).min(self.max);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn delays_double_up_to_the_maximum_and_differ_between_machines() {
        let new = || Backoff::new(Duration::from_secs(2), Duration::from_secs(10));
        let mut backoff = new();
        for longest in [2, 4, 8, 10, 10].map(Duration::from_secs) {
            assert!((longest / 2..=longest).contains(&backoff.next_delay()));
        }
        assert!((0..100).map(|_| new().next_delay()).collect::<BTreeSet<_>>().len() > 50);
    }
}
