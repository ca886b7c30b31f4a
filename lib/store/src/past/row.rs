//! The rows of the file `past`, and the gaps between a key's values.
//!
//! Suppose that a key had `monday`, `tuesday` and now `mistake`, and that `tuesday` is not kept. Then `monday`
//! must not pass for the value before `mistake`. So each value has a [`Successor`], which becomes a *gap*:
//!
//! 1. when a later value isn't stored, because it had a lease, the room was short, or it was overwritten
//!    before it arrived;
//! 2. when a later value is dropped;
//! 3. when a state transfer changes the register, because a transfer skips writes;
//! 4. when a start finds other writes in the register than the file expects, because a crash, a full disk or
//!    damage has lost the file's last rows;
//! 5. if the key is deleted, after each transfer, and at a start whose replica has writes that the file hasn't
//!    seen. An empty register doesn't show whether it was written and deleted again.

use super::edits::Edit;
use super::values::PastValue;
use chinwag_base::{Digest, Key};
use chinwag_crdt::RegisterStamp;
use serde::{Deserialize, Serialize};

/// Memory for an unsaved row without a value, besides its key.
const ROW_OVERHEAD_BYTES: usize = 128;

/// What has followed a value, or its deletion.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Successor {
    /// No value is missing between this one and the register with this stamp. For a key's newest value, that
    /// is the present register.
    Register(RegisterStamp),
    /// Values may be missing.
    Gap,
    /// The value is from a file of version 1, which has recorded no gaps.
    Unrecorded,
}

/// A change of the earlier values. Applying a file's rows in order restores them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum PastRow {
    /// The newest value of its key.
    Value(PastValue, Successor),
    /// Another successor for the key's newest value.
    Successor(Key, Successor),
    /// Each deleted key gets a gap (rule 5).
    SkippedWrites,
    /// The rows so far cover all writes of the replica's clock with this digest.
    Covered(Digest),
    /// The newest edit of its key.
    Edit(Edit),
}

impl PastRow {
    /// The memory that the row takes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            PastRow::Value(value, _) => value.bytes(),
            PastRow::Edit(edit) => edit.bytes(),
            PastRow::Successor(key, _) => ROW_OVERHEAD_BYTES + key.as_str().len(),
            PastRow::SkippedWrites | PastRow::Covered(_) => ROW_OVERHEAD_BYTES,
        }
    }
}
