//! The driver's inbox: events, and received frames with a queue for each peer.
//!
//! Probes come first, from any peer. Of the peers with other frames, the one that has recently cost the
//! driver least time is next, so a member that floods others delays mostly itself.
//! A lane whose queue is full isn't read: its frames wait at the peer, and none is dropped.

use super::connection::Peer;
use crate::transport::NetEvent;
use chinwag_base::limits::{INBOX_BYTES_MAX, INBOX_FRAMES_MAX, INBOX_PEER_BYTES_MAX};
use chinwag_base::{Lane, Moment, NodeId, OverlayId};
use chinwag_crdt::{Bundle, Verifier};
use chinwag_node::wire::{self, VerifiedFrame};
use chinwag_os::lock;
use chinwag_os::task::spawn_blocking;
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::Semaphore;

/// Capacity of the queue of events (connections, dial results, refusals).
/// When the queue is full, the swarm waits.
const INBOX_EVENTS_MAX: usize = 256;
/// Maximum number of probes delivered in a row while other frames wait, so that a flood of probes can't
/// starve the other lanes.
const PROBES_IN_A_ROW_MAX: u32 = 64;
/// The driver checks the signatures of a frame up to this size itself. They are 40 at most, and usually one,
/// which takes less time than two changes of thread.
const SMALL_FRAME_BYTES: usize = 4_096;
/// Threads that check larger frames.
const VERIFYING_THREADS_MAX: usize = 2;
/// Signatures in one frame from which a second thread is worth its start.
const SHARED_SIGNATURES_MIN: usize = 64;

/// An event from the swarm's task, with the peer that it connects or disconnects. The peer's frames are read
/// once the driver has received its `Connected`, and delivered before its `Disconnected`.
pub(in crate::transport) type QueuedEvent = (NetEvent, Option<Arc<Peer>>);

/// The result of [`FrameSender::prepare`].
pub(in crate::transport) type PendingFrame = BoxFuture<'static, Option<NetEvent>>;

/// The sending end for the swarm's events.
pub(in crate::transport) type EventSender = tokio::sync::mpsc::Sender<QueuedEvent>;

/// The frames of one peer.
struct Queue {
    peer: Arc<Peer>,
    /// The frames of each lane, with the bytes that they take.
    lanes: [VecDeque<(NetEvent, usize)>; 3],
    /// The total size of the peer's queued frames, not counting probes.
    bytes: usize,
    /// Whether the peer's connection has stopped reading a lane because a queue is full.
    is_waiting: bool,
    /// The time that the driver has spent on the peer's frames, halved every second.
    cost: Duration,
    /// Whether delivery is paused, for each lane.
    is_paused: [bool; 3],
}

impl Queue {
    fn new(peer: Arc<Peer>) -> Self {
        Queue {
            peer,
            lanes: Default::default(),
            bytes: 0,
            is_waiting: false,
            cost: Duration::ZERO,
            is_paused: [false; 3],
        }
    }

    fn can_deliver(&self, lane: Lane) -> bool {
        !(self.lanes[lane as usize].is_empty() || self.is_paused[lane as usize])
    }

    fn is_ready(&self) -> bool {
        Lane::ALL.into_iter().any(|lane| self.can_deliver(lane))
    }
}

#[derive(Default)]
struct Queues {
    peers: BTreeMap<NodeId, Queue>,
    /// The peers with frames that can be delivered.
    ready: BTreeSet<NodeId>,
    /// Bytes of all queued frames, without probes.
    bytes: usize,
    last_decay: Moment,
    is_closed: bool,
}

struct Shared {
    queues: Mutex<Queues>,
    driver: AtomicWaker,
    verifier: Verifier,
    overlay: OverlayId,
    verifying: Arc<Semaphore>,
}

/// The sending end, for the connections' tasks.
#[derive(Clone)]
pub(in crate::transport) struct FrameSender(Arc<Shared>);

/// The error that the inbox has been dropped.
pub(in crate::transport) struct Closed;

impl FrameSender {
    /// Ready if the peer's lane may queue a frame. Otherwise the peer's connections are woken when the queue
    /// has capacity again.
    pub(in crate::transport) fn poll_ready(&self, peer: &Peer, lane: Lane) -> Poll<Result<(), Closed>> {
        let queues = &mut *lock(&self.0.queues);
        if queues.is_closed {
            return Poll::Ready(Err(Closed));
        }
        // The peer has no queue after its `Disconnected` event, so no more of its frames are read.
        let Some(queue) = queues.peers.get_mut(&peer.id()) else { return Poll::Pending };
        let is_large = queue.bytes >= INBOX_PEER_BYTES_MAX || queues.bytes >= INBOX_BYTES_MAX;
        if queue.lanes[lane as usize].len() >= INBOX_FRAMES_MAX || lane != Lane::Probe && is_large {
            queue.is_waiting = true;
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    /// Makes the event for a frame. The signatures of a large frame are checked, and its blob is hashed, on
    /// another thread first. `None` if that thread has failed.
    pub(in crate::transport) fn prepare(&self, peer: NodeId, lane: Lane, bytes: Vec<u8>) -> PendingFrame {
        if bytes.len() <= SMALL_FRAME_BYTES || !wire::may_be_signed(&bytes) {
            return std::future::ready(Some(NetEvent::Frame { peer, lane, bytes })).boxed();
        }
        let shared = self.0.clone();
        let slot = self.0.verifying.clone().acquire_owned();
        let verify = move || match shared.verify_ahead(lane, &bytes) {
            Some(frame) => NetEvent::DecodedFrame { peer, lane, frame: Box::new(frame), len: bytes.len() },
            None => NetEvent::Frame { peer, lane, bytes },
        };
        let verified = slot.then(|slot| spawn_blocking(move || (verify(), slot)));
        verified.map(|done| Some(done.ok()?.0)).boxed()
    }

    /// Queues a frame. [`Self::poll_ready`] must have returned `Ready` before.
    pub(in crate::transport) fn put(&self, event: NetEvent) {
        let Some((peer, lane, mut len)) = event.frame_header() else { return };
        if let NetEvent::DecodedFrame { frame, .. } = &event {
            len += frame.frame().bundles().iter().map(|bundle| bundle.memory_bytes()).sum::<usize>();
        }
        let queues = &mut *lock(&self.0.queues);
        let Some(queue) = queues.peers.get_mut(&peer) else { return };
        if lane != Lane::Probe {
            queue.bytes += len;
            queues.bytes += len;
        }
        queue.lanes[lane as usize].push_back((event, len));
        if queue.is_ready() {
            queues.ready.insert(peer);
            self.0.driver.wake();
        }
    }
}

impl Shared {
    /// Does the costly checks of a received frame in advance, off the node's thread.
    ///
    /// A frame may take many times its size when decoded. So it is returned only if it has a blob or writes,
    /// whose memory is known and bounded. The node decodes any other frame again, and finds the results for
    /// its signatures in the verifier's cache.
    fn verify_ahead(&self, lane: Lane, bytes: &[u8]) -> Option<VerifiedFrame> {
        let frame = wire::decode(lane, bytes).ok()?;
        if frame.bundles().len() >= SHARED_SIGNATURES_MIN {
            self.verify_side_by_side(frame.bundles());
        }
        let is_kept = frame.blob().is_some() || !frame.bundles().is_empty();
        frame.into_verified(lane, &self.verifier, self.overlay).ok().filter(|_| is_kept)
    }

    /// A catch-up has one chunk on its way at a time, and much of its time goes into signatures. So an idle
    /// thread checks the second half of the bundles. The results are in the verifier's cache afterwards.
    fn verify_side_by_side(&self, bundles: &[Arc<Bundle>]) {
        let Ok(_slot) = self.verifying.try_acquire() else { return };
        let (first_half, second_half) = bundles.split_at(bundles.len() / 2);
        std::thread::scope(|scope| {
            let verify = || self.verifier.verify_all(second_half, self.overlay);
            if std::thread::Builder::new().spawn_scoped(scope, verify).is_ok() {
                self.verifier.verify_all(first_half, self.overlay);
            }
        });
    }
}

impl Queues {
    /// Removes the next frame to deliver. Frames of the peer `first` come first, then probes (or other
    /// frames, if `probes` is false); ties go to the peer whose frames have taken the driver least time.
    fn pop(&mut self, first: Option<NodeId>, probes: bool) -> Option<(Lane, NetEvent)> {
        let urgency = |id: &NodeId| {
            let queue = &self.peers[id];
            let is_urgent =
                Lane::ALL.into_iter().any(|lane| (lane == Lane::Probe) == probes && queue.can_deliver(lane));
            (first != Some(*id), !is_urgent, queue.cost)
        };
        let id = self.ready.iter().copied().min_by_key(urgency)?;
        let queue = self.peers.get_mut(&id)?;

        let order = if probes {
            [Lane::Probe, Lane::Gossip, Lane::Bulk]
        } else {
            [Lane::Gossip, Lane::Bulk, Lane::Probe]
        };
        let lane = order.into_iter().find(|lane| queue.can_deliver(*lane))?;
        let (event, len) = queue.lanes[lane as usize].pop_front()?;

        let counted = if lane == Lane::Probe { 0 } else { len };
        queue.bytes -= counted;
        if !queue.is_ready() {
            self.ready.remove(&id);
        }
        if std::mem::take(&mut queue.is_waiting) {
            queue.peer.wake();
        }
        self.free(counted);
        Some((lane, event))
    }

    /// Subtracts `bytes` from the size of the queued frames, and wakes the waiting connections if the inbox
    /// is no longer full.
    fn free(&mut self, bytes: usize) {
        let was_full = self.bytes >= INBOX_BYTES_MAX;
        self.bytes -= bytes;
        if was_full && self.bytes < INBOX_BYTES_MAX {
            for queue in self.peers.values_mut().filter(|queue| queue.is_waiting) {
                queue.is_waiting = false;
                queue.peer.wake();
            }
        }
    }

    fn remove(&mut self, peer: &NodeId) {
        self.ready.remove(peer);
        if let Some(queue) = self.peers.remove(peer) {
            self.free(queue.bytes);
        }
    }
}

/// The driver's end of the inbox. A peer's frames are delivered between its `Connected` and `Disconnected`
/// events.
pub struct Inbox {
    events: tokio::sync::mpsc::Receiver<QueuedEvent>,
    frames: Arc<Shared>,
    /// A `Disconnected` event that is delayed until the peer's last frames have been delivered.
    pending_disconnect: Option<(NodeId, NetEvent)>,
    probes_in_a_row: u32,
}

pub(in crate::transport) fn inbox(
    verifier: Verifier,
    overlay: OverlayId,
) -> (EventSender, FrameSender, Inbox) {
    let (sender, events) = tokio::sync::mpsc::channel(INBOX_EVENTS_MAX);
    let verifying = Arc::new(Semaphore::new(VERIFYING_THREADS_MAX));
    let frames = Arc::new(Shared {
        queues: Mutex::default(),
        driver: AtomicWaker::default(),
        verifier,
        overlay,
        verifying,
    });
    (
        sender,
        FrameSender(frames.clone()),
        Inbox { events, frames, pending_disconnect: None, probes_in_a_row: 0 },
    )
}

impl Inbox {
    /// The next event or frame: events first, then probes, then other frames.
    /// `None` when the network has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<NetEvent> {
        std::future::poll_fn(|cx| self.poll_next(cx)).await
    }

    /// The next event or frame that has already arrived.
    pub fn try_next(&mut self) -> Option<NetEvent> {
        self.next().now_or_never().flatten()
    }

    /// Adds `took`, the time spent on one of `peer`'s frames, to the peer's cost.
    /// Peers with a lower cost are served first.
    pub fn charge(&mut self, peer: &NodeId, now: Moment, took: Duration) {
        let queues = &mut *lock(&self.frames.queues);
        let seconds = now.since(queues.last_decay).as_secs().min(31) as u32;
        if seconds > 0 {
            queues.last_decay = now;
            queues.peers.values_mut().for_each(|queue| queue.cost /= 1 << seconds);
        }
        if let Some(queue) = queues.peers.get_mut(peer) {
            queue.cost += took;
        }
    }

    /// Pauses or resumes the delivery of frames from one lane of `peer`. Paused frames are dropped if the
    /// peer disconnects.
    pub fn pause(&mut self, peer: NodeId, lane: Lane, is_paused: bool) {
        let queues = &mut *lock(&self.frames.queues);
        let Some(queue) = queues.peers.get_mut(&peer) else { return };
        queue.is_paused[lane as usize] = is_paused;
        if queue.is_ready() {
            queues.ready.insert(peer);
        } else {
            queues.ready.remove(&peer);
        }
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<NetEvent>> {
        let mut has_ended = false;
        if self.pending_disconnect.is_none() {
            match self.events.poll_recv(cx) {
                Poll::Ready(Some((event @ NetEvent::Disconnected { .. }, Some(peer)))) => {
                    self.pending_disconnect = Some((peer.id(), event));
                }
                Poll::Ready(Some((event, peer))) => {
                    if let Some(peer) = peer {
                        lock(&self.frames.queues).peers.insert(peer.id(), Queue::new(peer.clone()));
                        peer.activate();
                    }
                    return Poll::Ready(Some(event));
                }
                Poll::Ready(None) => has_ended = true,
                Poll::Pending => {}
            }
        }

        self.frames.driver.register(cx.waker());
        match self.next_frame() {
            Some(event) => Poll::Ready(Some(event)),
            None if has_ended => Poll::Ready(None),
            None => Poll::Pending,
        }
    }

    /// Takes the next frame, or the delayed `Disconnected` event once its peer has no frame left to deliver.
    fn next_frame(&mut self) -> Option<NetEvent> {
        let queues = &mut *lock(&self.frames.queues);
        if let Some((peer, event)) = self.pending_disconnect.take_if(|(peer, _)| !queues.ready.contains(peer))
        {
            queues.remove(&peer);
            return Some(event);
        }

        let ending = self.pending_disconnect.as_ref().map(|(peer, _)| *peer);
        let (lane, event) = queues.pop(ending, self.probes_in_a_row < PROBES_IN_A_ROW_MAX)?;
        self.probes_in_a_row = if lane == Lane::Probe { self.probes_in_a_row + 1 } else { 0 };
        Some(event)
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        let queues = &mut *lock(&self.frames.queues);
        queues.is_closed = true;
        queues.peers.values().for_each(|queue| queue.peer.wake());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::{Grant, Keypair, Role};

    fn grant() -> Box<Grant> {
        let root = Keypair::from_secret([1; 32]);
        Box::new(Grant::by_root(&root, root.id(), Role::Member))
    }

    /// An inbox with these connected peers.
    fn inbox_with_peers<const N: usize>() -> (FrameSender, Inbox, [Arc<Peer>; N], EventSender) {
        let (events, frames, mut inbox) = inbox(Verifier::default(), OverlayId::from_bytes([1; 16]));
        let peers = std::array::from_fn(|n| Peer::new(NodeId::from_bytes([n as u8; 32]), false));
        for peer in &peers {
            let address = "/ip4/127.0.0.1/tcp/1".parse().ok();
            let event = NetEvent::Connected {
                peer: peer.id(),
                path: crate::transport::Path {
                    route: chinwag_membership::Route::Local,
                    address,
                    dialled: true,
                },
                grant: grant(),
            };
            assert!(events.try_send((event, Some(Arc::clone(peer)))).is_ok());
            assert!(matches!(inbox.try_next(), Some(NetEvent::Connected { .. })));
        }
        (frames, inbox, peers, events)
    }

    fn put(frames: &FrameSender, peer: &Peer, lane: Lane, bytes: Vec<u8>) {
        frames.put(NetEvent::Frame { peer: peer.id(), lane, bytes });
    }

    /// Sends frames until the lane is full. Returns their number.
    fn fill_lane(frames: &FrameSender, peer: &Peer, lane: Lane, bytes: usize) -> usize {
        let put =
            || frames.poll_ready(peer, lane).is_ready().then(|| put(frames, peer, lane, vec![0; bytes]));
        std::iter::from_fn(put).count()
    }

    fn next(inbox: &mut Inbox) -> Option<(NodeId, Lane)> {
        match inbox.try_next()? {
            NetEvent::Frame { peer, lane, .. } => Some((peer, lane)),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_flood_of_frames_does_not_delay_frames_of_other_peers() {
        let (frames, mut inbox, [quiet, flood], _events) = inbox_with_peers();
        let now = Moment::from_millis(10_000);
        for _ in 0..10 {
            assert!(fill_lane(&frames, &flood, Lane::Gossip, 100) > 0);
            assert_eq!(next(&mut inbox), Some((flood.id(), Lane::Gossip)));
            inbox.charge(&flood.id(), now, Duration::from_millis(1));
            put(&frames, &quiet, Lane::Gossip, vec![1]);
            put(&frames, &quiet, Lane::Bulk, vec![1]);
            assert_eq!(
                [next(&mut inbox), next(&mut inbox)],
                [Lane::Gossip, Lane::Bulk].map(|lane| Some((quiet.id(), lane)))
            );
        }
        // The cost decays over time.
        inbox.charge(&quiet.id(), now + Duration::from_secs(30), Duration::from_millis(1));
        put(&frames, &quiet, Lane::Gossip, vec![1]);
        assert_eq!(next(&mut inbox), Some((flood.id(), Lane::Gossip)));
    }

    #[tokio::test]
    async fn only_a_large_frame_is_decoded_before_the_driver_gets_it() {
        let (frames, _inbox, [peer], _events) = inbox_with_peers();
        let prepare = |len| {
            let record = chinwag_dht::Record::blob(vec![7; len], peer.id(), chinwag_os::clock::wall());
            let put = chinwag_dht::Message::Put { rpc: chinwag_dht::RpcId(1), record, forwarded: false };
            let put = wire::Frame::Dht(put);
            (frames.prepare(peer.id(), Lane::Bulk, wire::encode(&put)), put)
        };
        assert!(matches!(prepare(5).0.now_or_never(), Some(Some(NetEvent::Frame { .. }))));
        let (event, put) = prepare(SMALL_FRAME_BYTES);
        assert!(matches!(event.await, Some(NetEvent::DecodedFrame { frame, .. }) if *frame.frame() == put));
    }

    /// Encodes gossip's message `Latest` with 100 deletes, each of this many values.
    fn signed_writes(removed: u64, overlay: OverlayId) -> Vec<u8> {
        use chinwag_base::{Generation, Keypair, PROTOCOL_VERSION, ReplicaId, codec};
        use chinwag_crdt::{Dot, Effect, Entry, Hlc, Signer};

        #[derive(serde::Serialize)]
        struct Latest(#[serde(with = "chinwag_crdt::packed::bundles")] Vec<Arc<Bundle>>);

        let keypair = Keypair::from_secret([1; 32]);
        let writer = ReplicaId { node: keypair.id(), generation: Generation::new(1) };
        let delete = |n| Entry {
            dot: Dot::new(writer, removed + n),
            hlc: Hlc::ZERO,
            key: "k".parse().unwrap(),
            effect: Effect::Delete,
            removed: (1..=removed).map(|counter| Dot::new(writer, counter)).collect(),
        };
        let bundles =
            Signer::new(keypair, overlay).sign(&Vec::from_iter((1..=100).map(delete).map(Arc::new)));
        codec::encode(&([PROTOCOL_VERSION as u8, 1, 8], Latest(bundles)))
    }

    #[tokio::test]
    async fn writes_stay_decoded_only_if_they_are_signed_and_then_count_with_their_memory() {
        let (frames, inbox, [peer], _events) = inbox_with_peers();
        let prepare = |overlay| {
            let bytes = signed_writes(100, overlay);
            let frame = wire::decode(Lane::Bulk, &bytes).unwrap();
            let lane = Lane::ALL.into_iter().find(|lane| frame.is_allowed_on(*lane)).unwrap();
            frames.prepare(peer.id(), lane, bytes)
        };
        let overlay = inbox.frames.overlay;
        let other_overlay = OverlayId::of_root(&NodeId::from_bytes([9; 32]));
        assert!(matches!(prepare(other_overlay).await, Some(NetEvent::Frame { .. })));

        let decoded = prepare(overlay).await.unwrap();
        assert!(matches!(decoded, NetEvent::DecodedFrame { len, .. } if len < 20_000));
        frames.put(decoded);
        assert!(lock(&inbox.frames.queues).bytes > 100_000);
    }

    #[test]
    fn a_paused_bulk_lane_delays_no_other_lane() {
        let (frames, mut inbox, [peer], _events) = inbox_with_peers();
        put(&frames, &peer, Lane::Bulk, vec![1]);
        inbox.pause(peer.id(), Lane::Bulk, true);
        Lane::ALL.into_iter().for_each(|lane| put(&frames, &peer, lane, vec![1]));
        let lanes = |inbox: &mut Inbox| std::iter::from_fn(|| Some(next(inbox)?.1)).collect::<Vec<_>>();
        assert_eq!(lanes(&mut inbox), [Lane::Probe, Lane::Gossip]);
        inbox.pause(peer.id(), Lane::Bulk, false);
        assert_eq!(lanes(&mut inbox), [Lane::Bulk, Lane::Bulk]);
    }

    #[test]
    fn probes_have_priority_but_do_not_starve_gossip() {
        let (frames, mut inbox, [one, other], _events) = inbox_with_peers();
        put(&frames, &one, Lane::Gossip, vec![1]);
        fill_lane(&frames, &other, Lane::Probe, 10);
        fill_lane(&frames, &one, Lane::Probe, 10);
        let order: Vec<_> = std::iter::from_fn(|| next(&mut inbox)).collect();
        assert_eq!(order.len(), 2 * INBOX_FRAMES_MAX + 1);
        let gossip = order.iter().position(|(_, lane)| *lane == Lane::Gossip);
        assert_eq!(gossip, Some(PROBES_IN_A_ROW_MAX as usize));
    }

    #[test]
    fn frame_queues_are_bounded_per_peer_and_in_total() {
        let (frames, mut inbox, peers, _events) = inbox_with_peers::<80>();
        assert_eq!(fill_lane(&frames, &peers[0], Lane::Gossip, 100), INBOX_FRAMES_MAX);
        let large = INBOX_PEER_BYTES_MAX;
        let of_each: Vec<usize> =
            peers.iter().map(|peer| fill_lane(&frames, peer, Lane::Bulk, large)).collect();
        assert_eq!(of_each.iter().sum::<usize>(), INBOX_BYTES_MAX / large);
        assert!(of_each.iter().all(|frames| *frames <= 1));
        while next(&mut inbox).is_some() {}
        assert_eq!(fill_lane(&frames, &peers[79], Lane::Bulk, large), 1, "the queues have capacity again");
    }

    #[test]
    fn a_peers_last_frames_are_delivered_before_its_disconnected_event() {
        let (frames, mut inbox, [one, other], events) = inbox_with_peers();
        put(&frames, &other, Lane::Gossip, vec![1]);
        put(&frames, &one, Lane::Bulk, vec![1]);
        inbox.charge(&one.id(), Moment::from_millis(1), Duration::from_secs(1));
        let reason = crate::transport::DisconnectReason::Reset;
        assert!(
            events.try_send((NetEvent::Disconnected { peer: one.id(), reason }, Some(one.clone()))).is_ok()
        );
        assert_eq!(next(&mut inbox), Some((one.id(), Lane::Bulk)));
        assert!(matches!(inbox.try_next(), Some(NetEvent::Disconnected { .. })));
        assert_eq!(next(&mut inbox), Some((other.id(), Lane::Gossip)));
        assert!(frames.poll_ready(&one, Lane::Gossip).is_pending(), "nothing comes after it");
    }
}
