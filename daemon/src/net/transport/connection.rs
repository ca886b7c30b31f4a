//! State shared by a connection's task, the [`Network`](super::Network) handle and the behaviour: the queues of outgoing frames
//! and a few flags. With it the driver hands frames to the connection's task directly, without the swarm.

use super::relay_stream::{Leg, LegKind};
use super::{DisconnectReason, SendError};
use chinwag_base::{Lane, NodeId};
use chinwag_node::lanes::{BulkFull, LaneQueues};
use chinwag_os::lock;
use futures::task::AtomicWaker;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::oneshot;

/// Whether a connection is being closed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Leaving {
    /// It stays open.
    No,
    /// Another connection to the same peer replaces it. It closes after a moment, when both ends know the other one.
    Retired,
    /// It closes as soon as all queued frames and a goodbye are written.
    Now,
}

/// A leg to open, and the task that waits for it.
pub(super) type LegRequest = (LegKind, oneshot::Sender<Leg>);

/// The shared part of a connection.
pub(super) struct Connection {
    /// At most one for each circuit that is being dialled or relayed.
    legs: Mutex<Vec<LegRequest>>,
    leaving: Mutex<Leaving>,
    /// Set once all lanes are open.
    peer: OnceLock<Arc<Peer>>,
    /// Why it ended, if the task knows more than the transport.
    verdict: Mutex<Option<DisconnectReason>>,
    task: AtomicWaker,
}

impl Connection {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Connection {
            legs: Mutex::default(),
            leaving: Mutex::new(Leaving::No),
            peer: OnceLock::new(),
            verdict: Mutex::new(None),
            task: AtomicWaker::new(),
        })
    }

    /// The next frame to write. A retired connection leaves the frames to its successor.
    pub(super) fn pop(&self, lane: Lane) -> Option<Vec<u8>> {
        let peer = self.peer.get()?;
        let is_used = lock(&peer.connections).first().is_some_and(|used| std::ptr::eq(&**used, self));
        is_used.then(|| lock(&peer.queues).pop(lane))?
    }

    /// The next leg to open.
    pub(super) fn pop_leg(&self) -> Option<LegRequest> {
        lock(&self.legs).pop()
    }

    pub(super) fn leave(&self, how: Leaving) {
        let mut leaving = lock(&self.leaving);
        *leaving = how.max(*leaving);
        drop(leaving);
        self.task.wake();
    }

    pub(super) fn leaving(&self) -> Leaving {
        *lock(&self.leaving)
    }

    /// Sets the verdict, unless there is one.
    pub(super) fn judge(&self, reason: DisconnectReason) {
        lock(&self.verdict).get_or_insert(reason);
    }

    pub(super) fn verdict(&self) -> Option<DisconnectReason> {
        lock(&self.verdict).clone()
    }

    pub(super) fn belong_to(&self, peer: Arc<Peer>) {
        let _already = self.peer.set(peer);
        self.task.wake();
    }

    /// The peer, once the driver has received its `Connected` and expects frames.
    pub(super) fn reading_for(&self) -> Option<&Arc<Peer>> {
        self.peer.get().filter(|peer| peer.active.load(Ordering::Acquire))
    }

    /// Whether nothing may be written or read.
    pub(super) fn is_cut(&self) -> bool {
        self.peer.get().is_some_and(|peer| peer.cut.load(Ordering::Acquire))
    }

    pub(super) fn register(&self, waker: &std::task::Waker) {
        self.task.register(waker);
    }
}

impl std::fmt::Debug for Peer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.id.fmt(f)
    }
}

/// A connected peer, from the driver's `Connected` to its `Disconnected`.
pub(super) struct Peer {
    pub(super) id: NodeId,
    /// Whether the driver has received `Connected`.
    active: AtomicBool,
    /// Whether a lab has cut it off: nothing is written to it or read from it.
    cut: AtomicBool,
    /// The connections whose lanes are open. Frames are written to the first.
    connections: Mutex<Vec<Arc<Connection>>>,
    /// They belong to the peer, so that no frame is lost when another connection takes over.
    queues: Mutex<LaneQueues>,
}

impl Peer {
    pub(super) fn new(id: NodeId, is_cut: bool) -> Arc<Self> {
        Arc::new(Peer {
            id,
            active: AtomicBool::new(false),
            cut: AtomicBool::new(is_cut),
            connections: Mutex::default(),
            queues: Mutex::default(),
        })
    }

    pub(super) fn activate(&self) {
        self.active.store(true, Ordering::Release);
        self.wake();
    }

    /// Lets its connections go on.
    pub(super) fn wake(&self) {
        lock(&self.connections).iter().for_each(|connection| connection.task.wake());
    }

    pub(super) fn set_cut(&self, is_cut: bool) {
        self.cut.store(is_cut, Ordering::Release);
        self.wake();
    }

    pub(super) fn set_connections(&self, connections: Vec<Arc<Connection>>) {
        *lock(&self.connections) = connections;
        self.wake();
    }

    pub(super) fn push(&self, lane: Lane, slot: u8, frame: Vec<u8>) -> Result<(), SendError> {
        self.used().ok_or(SendError::NotConnected)?;
        lock(&self.queues).push(lane, slot, frame).map_err(|BulkFull| SendError::BulkFull)?;
        self.wake();
        Ok(())
    }

    /// Opens a leg on the connection in use. The receiver fails if that is relayed itself, or has too many.
    pub(super) fn open_leg(&self, kind: LegKind) -> Option<oneshot::Receiver<Leg>> {
        let connection = self.used()?;
        let (sender, leg) = oneshot::channel();
        lock(&connection.legs).push((kind, sender));
        connection.task.wake();
        Some(leg)
    }

    fn used(&self) -> Option<Arc<Connection>> {
        lock(&self.connections).first().filter(|used| used.leaving() != Leaving::Now).cloned()
    }

    pub(super) fn leave(&self) {
        lock(&self.connections).iter().for_each(|connection| connection.leave(Leaving::Now));
    }
}
