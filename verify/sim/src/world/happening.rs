//! The events of a run.

use crate::observation::Host;
use chinwag_base::Lane;
use chinwag_crdt::{Checkpoint, Row};
use chinwag_dht::{Change, Id, LoadId};
use chinwag_gossip::BatchId;
use chinwag_membership::{DialFailure, DisconnectCause};

/// The number of a process life, over all hosts of a run.
pub(crate) type Life = u32;
/// The number of a connection.
pub(crate) type ConnectionId = u32;

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum Happening {
    /// Executes the step of the plan with this number.
    Step(usize),
    /// The founder evicts a hostile member that still runs.
    Evict(Host),
    /// Ends all faults.
    Heal,
    /// Checks the hosts.
    Look,
    /// Starts a process and gives it a seed address.
    Join(Host),
    /// A process has read its keys.
    Recover(Host, Life),
    /// A node's deadline is due.
    Tick(Host, Life),
    /// Passes the wall-clock time to a node.
    Wall(Host, Life),
    /// A frame arrives at the end `to` of a connection.
    Frame { connection: ConnectionId, to: u8, lane: Lane, bytes: Vec<u8> },
    /// Retransmits a lost packet of a stream.
    Retry { connection: ConnectionId, from: u8, group: u8 },
    /// A link has transmitted its accepted frames.
    Free { connection: ConnectionId, from: u8 },
    /// A dial reaches the other host.
    Dialled { from: Host, to: Host, dial: u64, attempt: u8 },
    /// Both ends have accepted each other's grants.
    Admitted { from: Host, to: Host, dial: u64, lives: (Life, Life) },
    /// A dial failed.
    DialFailed { host: Host, life: Life, peer: Host, dial: u64, why: DialFailure },
    /// A connection ended; informs the end `to`.
    Lost { connection: ConnectionId, to: u8, reason: DisconnectCause },
    /// Checks a connection that may have been idle for too long.
    Idle { connection: ConnectionId },
    /// A log batch was written.
    Logged { host: Host, life: Life, batch: BatchId, first: u64, rows: Vec<Row> },
    /// A checkpoint was written or refused.
    WrittenDown { host: Host, life: Life, checkpoint: Box<Checkpoint>, cut: u64 },
    /// A record batch was written.
    Recorded { host: Host, life: Life, batch: chinwag_dht::BatchId, changes: Vec<(Id, Change)> },
    /// A blob was read.
    Loaded { host: Host, life: Life, load: LoadId, id: Id },
    /// A snapshot of the members was written.
    MembersStored { host: Host, life: Life, serial: u64 },
    /// A process that is leaving ends.
    Gone(Host, Life),
    /// A process ends because of a fatal error.
    Fails(Host, Life),
    /// A process restarts its node above this generation, which its peers remember.
    Outdated(Host, Life, chinwag_base::Generation),
}

impl Happening {
    /// A number per kind of event.
    pub(crate) fn tag(&self) -> u8 {
        match self {
            Happening::Step(_) => 0,
            Happening::Heal => 1,
            Happening::Look => 2,
            Happening::Join(_) => 3,
            Happening::Tick(..) => 4,
            Happening::Wall(..) => 5,
            Happening::Frame { .. } => 6,
            Happening::Retry { .. } => 7,
            Happening::Free { .. } => 8,
            Happening::Dialled { .. } => 9,
            Happening::Admitted { .. } => 10,
            Happening::DialFailed { .. } => 11,
            Happening::Lost { .. } => 12,
            Happening::Idle { .. } => 13,
            Happening::Logged { .. } => 14,
            Happening::WrittenDown { .. } => 17,
            Happening::Recorded { .. } => 15,
            Happening::Loaded { .. } => 16,
            Happening::MembersStored { .. } => 40,
            Happening::Gone(..) => 17,
            Happening::Fails(..) => 18,
            Happening::Outdated(..) => 41,
            Happening::Evict(_) => 19,
            Happening::Recover(..) => 20,
        }
    }
}
