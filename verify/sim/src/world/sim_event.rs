//! The events of a run.

use super::circuits::Carrier;
use super::mail::MailEvent;
use super::relays::RelayEvent;
use crate::observation::Host;
use chinwag_base::Lane;
use chinwag_crdt::{Checkpoint, Row};
use chinwag_dht::{Change, Id, LoadId};
use chinwag_gossip::BatchId;
use chinwag_membership::{DialFailure, DisconnectCause};
use std::time::Duration;

/// The number of a process, unique over all hosts of a run.
pub(crate) type ProcessId = u32;
pub(crate) type ConnectionId = u32;

#[derive(Debug)]
pub(crate) enum SimEvent {
    /// Executes the step of the plan with this number.
    Step(usize),
    /// The founder evicts a hostile member that still runs.
    Evict(Host),
    /// Ends all faults.
    Heal,
    /// Checks whether the run can enter its next stage.
    CheckProgress,
    /// Starts a process and gives it a seed address.
    Join(Host),
    /// A starting process has finished loading its replicated state.
    Recover(Host, ProcessId),
    /// A node's deadline is due.
    Tick(Host, ProcessId),
    /// Passes the wall-clock time to a node.
    Wall(Host, ProcessId),
    /// The client with this request number takes the next step of its put or undo of a file.
    FileStep(Host, ProcessId, u64),
    /// A frame arrives at the end `to` of a connection.
    Frame {
        connection: ConnectionId,
        to: u8,
        lane: Lane,
        bytes: Vec<u8>,
    },
    /// The next slice of a long frame has left the end `from`. The rest takes the time `left`.
    Slice {
        connection: ConnectionId,
        from: u8,
        lane: Lane,
        bytes: Vec<u8>,
        left: Duration,
    },
    /// A slice of a long frame arrives at the end `to`.
    PartialFrame {
        connection: ConnectionId,
        to: u8,
        lane: Lane,
        /// How much of the frame has arrived.
        bytes: usize,
    },
    /// Retransmits a lost packet of a stream.
    Retry {
        connection: ConnectionId,
        from: u8,
        stream: u8,
    },
    /// A link has finished transmitting and can take more frames.
    LinkFree {
        connection: ConnectionId,
        from: u8,
    },
    /// A dial reaches the other host.
    Dialled {
        from: Host,
        to: Host,
        dial: u64,
        attempt: u8,
    },
    /// Both ends have accepted each other's grants.
    Admitted {
        from: Host,
        to: Host,
        dial: u64,
        processes: (ProcessId, ProcessId),
    },
    DialFailed {
        host: Host,
        process: ProcessId,
        peer: Host,
        dial: u64,
        why: DialFailure,
    },
    /// The handshakes of a dial through a relay have ended.
    CircuitOpened {
        from: Host,
        relay: Carrier,
        to: Host,
        processes: (ProcessId, ProcessId),
    },
    /// Ends a relayed connection that has lost its relay or its other end.
    CheckCircuit(ConnectionId),
    /// Ends a dial through a relay server, if it is over.
    CheckServerDial {
        relay: usize,
        from: Host,
        to: Host,
    },
    /// An event of the relay server with this number.
    Relay(usize, RelayEvent),
    /// A job or a request to the folder ends.
    Mail(Host, ProcessId, MailEvent),
    /// A connection ended; informs the end `to`.
    Lost {
        connection: ConnectionId,
        to: u8,
        reason: DisconnectCause,
    },
    /// Checks a connection that may have been idle for too long.
    Idle {
        connection: ConnectionId,
    },
    /// The disk takes a commit, or is too full for that.
    LogWritten {
        host: Host,
        process: ProcessId,
        batch: BatchId,
    },
    /// A commit becomes durable, or is refused.
    LogSynced {
        host: Host,
        process: ProcessId,
        batch: BatchId,
        first: u64,
        rows: Vec<Row>,
    },
    /// A checkpoint was written or refused.
    CheckpointWritten {
        host: Host,
        process: ProcessId,
        checkpoint: Box<Checkpoint>,
        cut: u64,
    },
    RecordsWritten {
        host: Host,
        process: ProcessId,
        batch: chinwag_dht::BatchId,
        changes: Vec<(Id, Change)>,
    },
    Loaded {
        host: Host,
        process: ProcessId,
        load: LoadId,
        id: Id,
    },
    Measured {
        host: Host,
        process: ProcessId,
        load: LoadId,
        id: Id,
    },
    /// A snapshot of the members was written.
    MembersStored {
        host: Host,
        process: ProcessId,
        serial: u64,
    },
    /// A process that is leaving ends.
    Exit(Host, ProcessId),
    /// A process ends because of a fatal error.
    FatalError(Host, ProcessId),
    /// A process restarts its node with a generation above the given one, because its peers remember the
    /// given generation.
    Outdated(Host, ProcessId, chinwag_base::Generation),
}

impl SimEvent {
    /// A number that identifies the kind of event in the trace hash.
    pub(crate) fn tag(&self) -> u8 {
        match self {
            SimEvent::Step(_) => 0,
            SimEvent::Heal => 1,
            SimEvent::CheckProgress => 2,
            SimEvent::Join(_) => 3,
            SimEvent::Tick(..) => 4,
            SimEvent::Wall(..) => 5,
            SimEvent::Frame { .. } => 6,
            SimEvent::Retry { .. } => 7,
            SimEvent::LinkFree { .. } => 8,
            SimEvent::Dialled { .. } => 9,
            SimEvent::Admitted { .. } => 10,
            SimEvent::DialFailed { .. } => 11,
            SimEvent::Lost { .. } => 12,
            SimEvent::Idle { .. } => 13,
            SimEvent::LogWritten { .. } => 45,
            SimEvent::LogSynced { .. } => 14,
            SimEvent::CheckpointWritten { .. } => 46,
            SimEvent::RecordsWritten { .. } => 15,
            SimEvent::Loaded { .. } => 16,
            SimEvent::Measured { .. } => 44,
            SimEvent::MembersStored { .. } => 40,
            SimEvent::Exit(..) => 17,
            SimEvent::FatalError(..) => 18,
            SimEvent::Outdated(..) => 41,
            SimEvent::CircuitOpened { .. } => 42,
            SimEvent::CheckCircuit(_) => 43,
            SimEvent::Relay(..) => 60,
            SimEvent::CheckServerDial { .. } => 61,
            SimEvent::Mail(..) => 62,
            SimEvent::Evict(_) => 19,
            SimEvent::Recover(..) => 20,
            SimEvent::FileStep(..) => 21,
            SimEvent::Slice { .. } => 22,
            SimEvent::PartialFrame { .. } => 23,
        }
    }
}
