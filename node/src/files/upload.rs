//! The writes of one put, or of one undo.

use super::version::{Phase, key_of};
use super::{delete, remove};
use chinwag_base::{BlobHash, FileAttributes, FileName, Key};
use chinwag_crdt::{Condition, Dot, LeaseDuration, Op, Replica};

/// A running put of one file. Its steps:
///
/// 1. Write [`Upload::begin`]. The dot of that write is the pin.
/// 2. Put *every* blob of the file with that pin ([`chinwag_dht::RecordOp::PutChunk`]). A blob that the
///    owners already have needs the pin too, because its other pins may be released at any time.
/// 3. Once all blobs are stored, write [`Upload::finish`]. After any failure, write [`Upload::abort`].
///
/// If the process ends before step 3, a later process of the node ends the upload, once all other members
/// have been in sync.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Upload {
    name: FileName,
    key: Key,
    pin: Dot,
}

impl Upload {
    /// The batch that begins an upload. `nonce` is a random number,
    /// which keeps concurrent uploads of one name apart.
    pub fn begin(name: &FileName, nonce: u64) -> Vec<Op> {
        let set = Op::Set { key: key_of(name, nonce), value: Phase::Uploading.encode() };
        vec![Op::If { condition: Condition::Absent, op: Box::new(set) }]
    }

    /// The upload that [`Upload::begin`] has begun with these arguments. `pin` is the dot of that write.
    pub fn new(name: FileName, nonce: u64, pin: Dot) -> Self {
        Upload { key: key_of(&name, nonce), name, pin }
    }

    /// The pin for the file's blobs.
    pub fn pin(&self) -> Dot {
        self.pin
    }

    /// The batch that names the file, and removes the versions of that name that `replica` has.
    /// It is refused with [`OpError::Unmet`](chinwag_crdt::OpError::Unmet) if the upload has ended.
    pub fn finish(
        &self,
        replica: &Replica,
        hash: BlobHash,
        size: u64,
        attributes: FileAttributes,
        ttl_ms: Option<u64>,
    ) -> Vec<Op> {
        let value = Phase::Named { pin: self.pin, hash, size, attributes }.encode();
        let set = Op::Set { key: self.key.clone(), value };
        let set = match ttl_ms {
            Some(ms) => Op::Leased { term: LeaseDuration::Ms(ms), op: Box::new(set) },
            None => set,
        };
        std::iter::once(if_uploading(set)).chain(remove(replica, &self.name)).collect()
    }

    /// The batch that releases the pin. It is refused with [`OpError::Unmet`](chinwag_crdt::OpError::Unmet)
    /// if the upload has finished, so it is safe to write when the result of [`Upload::finish`] is unknown.
    pub fn abort(&self) -> Vec<Op> {
        vec![abort(self.key.clone())]
    }
}

pub(super) fn abort(key: Key) -> Op {
    if_uploading(delete(key))
}

fn if_uploading(op: Op) -> Op {
    Op::If { condition: Condition::Value(Phase::Uploading.encode()), op: Box::new(op) }
}
