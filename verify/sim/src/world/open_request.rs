//! What the simulator remembers of a client's request until the node replies.
//!
//! Each host keeps these records by request number. For example, the record of a file's put says which chunk
//! is being stored, so that the client can send the next one after the reply.

use crate::observation::{Request, WaitFor};
use chinwag_base::{Blob, FileName, Key};
use chinwag_crdt::{Dot, Op};
use chinwag_node::files::Upload;
use std::time::Duration;

/// A client's request that the node hasn't answered yet.
#[derive(Debug, Clone)]
pub(crate) enum OpenRequest {
    Write(Request, WaitFor),
    /// The barrier before this conditional write.
    Barrier(Op),
    /// The barrier before the removal of this key.
    RemovalBarrier(Key),
    Await {
        request: Request,
        token: Vec<Dot>,
    },
    Put(Request),
    File(Box<FileTransfer>),
    Leave(Leaving),
    Read(Key),
    /// A `reach` request, with the number of hosts that ran when it was sent.
    Reach {
        running: usize,
    },
}

/// A client's request that a node leave the overlay.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Leaving {
    pub(super) is_forced: bool,
    /// Number of disks that were damaged or abandoned before the request.
    pub(super) disks_lost: u64,
}

/// A running put or undo.
#[derive(Debug, Clone)]
pub(crate) struct FileTransfer {
    pub(super) key: Key,
    pub(super) name: FileName,
    pub(super) content: u32,
    pub(super) chunks: [Blob; 4],
    pub(super) ttl_ms: Option<u64>,
    pub(super) pause: Duration,
    /// Whether the chunks are read from the DHT.
    pub(super) is_undo: bool,
    /// Whether the name was put before.
    pub(super) is_repeat: bool,
    /// The request that is open, or is sent next.
    pub(super) step: TransferStep,
}

impl FileTransfer {
    /// The first step for the chunk at `position`, or the last write if there is no such chunk.
    pub(super) fn step_for(&self, upload: Upload, position: usize) -> TransferStep {
        match self.chunks.get(position) {
            None => TransferStep::Finish(upload),
            Some(_) if self.is_undo => TransferStep::Read(upload, position),
            Some(chunk) => TransferStep::Store(upload, position, chunk.clone()),
        }
    }
}

/// The steps of a [`FileTransfer`]. A number is the position of a chunk in the file.
#[derive(Debug, Clone)]
pub(super) enum TransferStep {
    Begin,
    Read(Upload, usize),
    Store(Upload, usize, Blob),
    Finish(Upload),
    Abort(Upload),
}
