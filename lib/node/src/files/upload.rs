//! Builds the writes with which a put of a file begins and ends. Undoing a removal is such a put too.
//!
//! For example, a put of `notes.txt` first sets the key `_files/notes.txt/NONCE` to "uploading". The id of
//! that write is the *pin*, which makes other members keep the file's chunks (see [`crate::files`]). When all
//! chunks are stored, a second write sets the same key to the file's hash, and readers see the file.

use super::version::{Phase, interrupted_prefix_of, key_of};
use super::{delete, delete_if_present, interrupted_puts, remove, surplus_versions};
use chinwag_base::limits::{BATCH_OPS_MAX, INTERRUPTED_PUT_TTL_MS};
use chinwag_base::{BlobHash, FileAttributes, FileName, Key, WallTime};
use chinwag_crdt::{Condition, Dot, LeaseDuration, Op, Replica};

/// The registers that one put deletes at most, so that its write stays small.
const DELETIONS_MAX: usize = 64;

/// A running put of one file. Its steps:
///
/// 1. Write [`Upload::begin`]. The dot of that write is the pin.
/// 2. Put *every* blob of the file with that pin ([`chinwag_dht::RecordOp::PutChunk`]). A blob that the
///    owners already have needs the pin too, because its other pins may be released at any time.
/// 3. Once all blobs are stored, write [`Upload::finish`]. After a failure, write [`Upload::abort`], or
///    [`Upload::interrupt`] if the client may repeat the put.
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

    /// The batch that names the file, and removes the versions of that name that `replica` has. It also
    /// deletes the oldest replaced versions, and what interrupted puts have left.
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
        let mut ops = vec![if_uploading(set)];
        ops.extend(remove(replica, &self.name));
        let mut obsolete = surplus_versions(replica, &self.name, hash);
        obsolete.extend(interrupted_puts(replica, &self.name));
        // The next put deletes the rest.
        obsolete.truncate(DELETIONS_MAX);
        ops.extend(obsolete.into_iter().map(delete_if_present));
        ops.truncate(BATCH_OPS_MAX);
        ops
    }

    /// Like [`Upload::abort`], but the owners keep the blobs for a day as those of a removed file, so that a
    /// repetition of the put needn't send them again.
    pub fn interrupt(&self) -> Vec<Op> {
        let nonce = self.key.as_str().rsplit('/').next().unwrap_or_default();
        let key =
            (interrupted_prefix_of(&self.name) + nonce).parse().expect("a key, because the upload's is one");
        // Only the pin matters. The put has no manifest yet, and no listing shows this key.
        let hash = BlobHash::from_bytes([0; 32]);
        let added = WallTime::from_unix_ms(0);
        let value =
            Phase::Removed { pin: self.pin, hash, size: 0, attributes: FileAttributes::default(), added }
                .encode();
        let keep = Op::Leased {
            term: LeaseDuration::Ms(INTERRUPTED_PUT_TTL_MS),
            op: Box::new(Op::Set { key, value }),
        };
        vec![abort(self.key.clone()), keep]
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
