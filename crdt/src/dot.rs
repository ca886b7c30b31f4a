//! A dot: the identifier of one write.
//!
//! For example, the third write since ada's daemon has started has the dot (ada, this run, 3). A value is
//! stored with its dot, and a later write replaces the value by naming that dot.

use chinwag_base::ReplicaId;
use serde::{Deserialize, Serialize};

/// The identifier of one write: the replica that made it, and a counter starting at 1. No replica uses a
/// counter twice, because each process start has a new generation and is therefore a new replica.
#[derive(
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    derive_more::Display,
    derive_more::Debug,
)]
#[display("{replica:?}:{counter}")]
#[debug("{self}")]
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
