//! A dot: the identifier of one write.

use chinwag_base::ReplicaId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The identifier of one write: the replica that made it, and a counter starting at 1. No replica uses a counter twice,
/// because each process start has a new generation and is therefore a new replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dot {
    pub replica: ReplicaId,
    /// The number of the write, starting at 1.
    pub counter: u64,
}

impl Dot {
    /// The dot of `replica`'s `counter`-th write.
    pub const fn new(replica: ReplicaId, counter: u64) -> Self {
        Dot { replica, counter }
    }
}

/// Prints node, generation and counter: `12D3…q7Vf.19a0:7`.
impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}:{}", self.replica, self.counter)
    }
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
