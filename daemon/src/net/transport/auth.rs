//! The transport: TCP, QUIC and circuits, with admission as the last step.
//!
//! The swarm only receives connections to members. All failed dials are [`DialFailure`]s, so the layers above don't have to
//! search nested transport errors.

use super::CONNECTIONS_INBOUND_MAX;
use super::address::{from_multiaddr, peer_of, to_node, without_peer};
use super::admission::{Admission, RefusalReason};
use super::admission_queue::Queue;
use super::base::{Muxed, innermost_io};
use super::clocks::Clocks;
use super::close_timeout::Hasty;
use super::dialling::{Plans, Turn};
use super::exchange::{self, Introduced, Outcome};
use super::inbox::{EventSender, Told};
use super::{DIAL_MS_MAX, DialFailure, HANDSHAKE_MS_MAX, Happening};
use chinwag_base::NodeId;
use chinwag_base::address::Transport as Kind;
use chinwag_base::limits::{
    ADMISSION_LINGER_MS, ADMISSION_MS_MAX, ADMISSIONS_MAX, CONNECTIONS_MAX, MEMBERS_MAX,
};
use chinwag_os::{clock, lock};
use futures::FutureExt;
use futures::future::BoxFuture;
use libp2p::core::muxing::StreamMuxerBox;
use libp2p::core::transport::{Boxed, DialOpts, ListenerId, PortUse, TransportError, TransportEvent};
use libp2p::{Multiaddr, PeerId, Transport};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc::WeakSender;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

/// Why a connection or a listener failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum DoorError {
    #[error("the connection failed: {0}")]
    Failed(#[from] DialFailure),
    #[error("cannot listen: {0}")]
    Listen(#[source] io::Error),
}

impl From<io::Error> for DialFailure {
    fn from(error: io::Error) -> Self {
        match innermost_io(&error).map(io::Error::kind) {
            Some(io::ErrorKind::ConnectionRefused) => DialFailure::Refused,
            Some(io::ErrorKind::TimedOut) => DialFailure::TimedOut,
            Some(
                io::ErrorKind::ConnectionReset
                | io::ErrorKind::ConnectionAborted
                | io::ErrorKind::BrokenPipe
                | io::ErrorKind::UnexpectedEof,
            ) => DialFailure::Reset,
            _ => DialFailure::Other(error.to_string()),
        }
    }
}

/// The door's state, shared with the behaviour and the handle.
pub(super) struct Shared {
    pub(super) admission: Arc<dyn Admission>,
    /// This process's random number, see [`Hello`](super::exchange::Hello).
    instance: u64,
    /// The number for each peer that has been connected.
    instances: Mutex<BTreeMap<NodeId, u64>>,
    /// Established connections.
    pub(super) connections: AtomicUsize,
    pub(super) plans: Plans,
    /// Results of the exchange, until the swarm reports the connection. By peer, whether we dialled, and address.
    introduced: Mutex<VecDeque<(Key, Introduced)>>,
    pub(super) clocks: Clocks,
    /// Peers that a lab has cut off, see [`Network::cut`](super::Network::cut).
    pub(super) cut: watch::Sender<BTreeSet<NodeId>>,
    queue: Queue,
    lingering: Arc<Semaphore>,
    /// Weak, because handles keep this struct alive and the inbox must end all the same.
    events: WeakSender<Told>,
}

type Key = (PeerId, bool, Multiaddr);

impl Shared {
    pub(super) fn new(admission: Arc<dyn Admission>, instance: u64, events: &EventSender) -> Arc<Self> {
        Arc::new(Shared {
            admission,
            instance,
            instances: Mutex::default(),
            connections: AtomicUsize::new(0),
            plans: Plans::default(),
            introduced: Mutex::default(),
            clocks: Clocks::default(),
            cut: watch::Sender::default(),
            queue: Queue::default(),
            lingering: Arc::new(Semaphore::new(ADMISSIONS_MAX)),
            events: events.downgrade(),
        })
    }

    fn instance(&self, peer: &NodeId) -> u64 {
        lock(&self.instances).get(peer).copied().unwrap_or(self.instance)
    }

    /// Sets the instance that further connections to `peer` show.
    pub(super) fn set_instance(&self, peer: NodeId, instance: u64) {
        let mut instances = lock(&self.instances);
        if instances.len() > MEMBERS_MAX {
            instances.pop_first();
        }
        instances.insert(peer, instance);
    }

    pub(super) fn is_cut(&self, peer: &NodeId) -> bool {
        self.cut.borrow().contains(peer)
    }

    /// Waits until a peer is no longer cut off. The caller's time limit ends the attempt before.
    async fn pass(&self, peer: &NodeId) {
        let mut cut = self.cut.subscribe();
        let _gone = cut.wait_for(|cut| !cut.contains(peer)).await;
    }

    /// Stores the result of the exchange with a peer until the swarm reports the connection.
    fn keep(&self, node: NodeId, key: Key, introduced: Introduced) {
        if let Some(reading) = introduced.clock {
            self.clocks.note(node, reading, clock::now());
        }
        let mut all = lock(&self.introduced);
        // If the swarm drops a connection before reporting it, its row stays.
        if all.len() >= CONNECTIONS_MAX {
            all.pop_front();
        }
        all.push_back((key, introduced));
    }

    /// Removes and returns the result of the exchange with a peer.
    pub(super) fn take(&self, peer: PeerId, dialled: bool, address: &Multiaddr) -> Option<Introduced> {
        let key = (peer, dialled, without_peer(address));
        let mut all = lock(&self.introduced);
        let at = all.iter().rposition(|(other, _)| *other == key)?;
        all.remove(at).map(|(_, introduced)| introduced)
    }

    /// Reports a refusal if the inbox has room.
    pub(super) fn refused(&self, address: &Multiaddr, peer: Option<NodeId>, why: RefusalReason) {
        let happening = Happening::Refused { address: from_multiaddr(address), peer, why };
        // Half of the inbox is reserved for members' events.
        if let Some(events) =
            self.events.upgrade().filter(|events| events.capacity() > events.max_capacity() / 2)
        {
            let _full = events.try_send((happening, None));
        }
    }

    /// The listener's side: admits the peer of an encrypted connection, or fails.
    async fn admit(
        self: Arc<Self>,
        peer: PeerId,
        mut muxer: StreamMuxerBox,
        from: Multiaddr,
    ) -> Result<Muxed, DialFailure> {
        let Some(node) = to_node(&peer) else {
            self.refused(&from, None, RefusalReason::Malformed);
            return Err(DialFailure::Denied(RefusalReason::Malformed));
        };
        let full = self.connections.load(Ordering::Relaxed) >= CONNECTIONS_INBOUND_MAX;
        let exchange = async {
            self.pass(&node).await;
            exchange::listen(&mut muxer, node, &*self.admission, self.instance(&node), full).await
        };
        let limit = Duration::from_millis(ADMISSION_MS_MAX);
        let refused = match timeout(limit, exchange).await {
            Ok(Ok((Outcome::Admitted(introduced), _stream))) => {
                self.keep(node, (peer, false, without_peer(&from)), introduced);
                return Ok((peer, Hasty::wrap(muxer)));
            }
            Ok(Ok((Outcome::Refused(why), stream))) => {
                self.linger(muxer, stream);
                why
            }
            Ok(Ok((Outcome::Issued, stream))) => {
                self.linger(muxer, stream);
                return Err(DialFailure::Other("the invite was redeemed".to_owned()));
            }
            Ok(Ok((Outcome::Stranger(why), _))) => why,
            Ok(Err(error)) => return Err(error.into()),
            Err(_elapsed) if self.is_cut(&node) => return Err(DialFailure::TimedOut),
            Err(_elapsed) => RefusalReason::TooSlow,
        };
        self.refused(&from, Some(node), refused);
        Err(DialFailure::Denied(refused))
    }

    /// Polls a connection until the peer has read our answer.
    fn linger(&self, muxer: StreamMuxerBox, stream: impl Send + 'static) {
        let Ok(permit) = self.lingering.clone().try_acquire_owned() else { return };
        tokio::spawn(async move {
            let _elapsed = timeout(Duration::from_millis(ADMISSION_LINGER_MS), exchange::linger(muxer)).await;
            drop((stream, permit));
        });
    }

    /// The dialler's side.
    async fn introduce(
        self: Arc<Self>,
        expected: Option<PeerId>,
        peer: PeerId,
        mut muxer: StreamMuxerBox,
        to: Multiaddr,
    ) -> Result<Muxed, DialFailure> {
        let node = to_node(&peer);
        let (Some(node), true) = (node, expected.is_none_or(|expected| expected == peer)) else {
            return Err(node.map_or(DialFailure::Denied(RefusalReason::Malformed), DialFailure::WrongPeer));
        };
        let introduced = exchange::dial(&mut muxer, node, &*self.admission, self.instance(&node)).await?;
        self.keep(node, (peer, true, without_peer(&to)), introduced);
        Ok((peer, Hasty::wrap(muxer)))
    }
}

/// Starts a dial.
pub(super) fn connect(
    transport: &Weak<Mutex<Boxed<Muxed>>>,
    to: Multiaddr,
    opts: DialOpts,
) -> Result<BoxFuture<'static, io::Result<Muxed>>, DialFailure> {
    let transport =
        transport.upgrade().ok_or_else(|| DialFailure::Other("the network has stopped".into()))?;
    lock(&transport).dial(to, opts).map_err(|error| match error {
        TransportError::Other(error) => error.into(),
        TransportError::MultiaddrNotSupported(to) => DialFailure::Other(format!("no transport for {to}")),
    })
}

/// The transport that the swarm uses.
pub(super) struct Door {
    /// Shared with the dials, which use it when their turn comes. Most never do, and a QUIC dial allocates 3 MB at once.
    bare: Arc<Mutex<Boxed<Muxed>>>,
    shared: Arc<Shared>,
}

impl Door {
    pub(super) fn new(bare: Boxed<Muxed>, shared: Arc<Shared>) -> Self {
        Door { bare: Arc::new(Mutex::new(bare)), shared }
    }
}

impl Transport for Door {
    type Output = Muxed;
    type Error = DoorError;
    type ListenerUpgrade = BoxFuture<'static, Result<Muxed, DoorError>>;
    type Dial = BoxFuture<'static, Result<Muxed, DoorError>>;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<DoorError>> {
        lock(&self.bare).listen_on(id, addr).map_err(|error| error.map(DoorError::Listen))
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        lock(&self.bare).remove_listener(id)
    }

    fn dial(&mut self, addr: Multiaddr, mut opts: DialOpts) -> Result<Self::Dial, TransportError<DoorError>> {
        // A dial from the listening port opens a NAT for the peer's dial to that port. TCP always takes a new one: two dials between
        // the same ports would be one connection with two diallers and no listener.
        let opens_nat = from_multiaddr(&addr).is_some_and(|to| to.transport == Kind::Quic && to.is_public());
        opts.port_use = if opens_nat { PortUse::Reuse } else { PortUse::New };
        let bare = Arc::downgrade(&self.bare);
        let turn = self.shared.plans.turn(&addr);
        let shared = self.shared.clone();
        Ok(async move {
            let expected = peer_of(&addr);
            let attempt = async {
                if let Some(peer) = expected.as_ref().and_then(to_node) {
                    shared.pass(&peer).await;
                }
                let (peer, muxer) = connect(&bare, addr.clone(), opts)?.await?;
                shared.introduce(expected, peer, muxer, addr).await
            };
            let limit = Duration::from_millis(DIAL_MS_MAX);
            let attempt = async { timeout(limit, attempt).await.unwrap_or(Err(DialFailure::TimedOut)) };
            Ok(Turn::take(turn, attempt).await?)
        }
        .boxed())
    }

    fn poll(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, DoorError>> {
        let event = std::task::ready!(Pin::new(&mut *lock(&self.bare)).poll(cx));
        Poll::Ready(match event {
            TransportEvent::Incoming { listener_id, upgrade, local_addr, send_back_addr } => {
                let (shared, from) = (self.shared.clone(), send_back_addr.clone());
                let ticket = shared.queue.enter();
                let upgrade = async move {
                    let Some(mut ticket) = ticket else {
                        shared.refused(&from, None, RefusalReason::Busy);
                        return Err(DialFailure::Denied(RefusalReason::Busy).into());
                    };
                    let entering = async {
                        let (peer, muxer) = timeout(Duration::from_millis(HANDSHAKE_MS_MAX), upgrade)
                            .await
                            .map_err(|_| DialFailure::TimedOut)??;
                        shared.clone().admit(peer, muxer, from.clone()).await
                    };
                    tokio::select! {
                        entered = entering => Ok(entered?),
                        _ = &mut ticket => {
                            shared.refused(&from, None, RefusalReason::TooSlow);
                            Err(DialFailure::Denied(RefusalReason::TooSlow).into())
                        }
                    }
                }
                .boxed();
                TransportEvent::Incoming { listener_id, upgrade, local_addr, send_back_addr }
            }
            other => other
                .map_upgrade(|_| unreachable!("incoming connections are matched above"))
                .map_err(DoorError::Listen),
        })
    }
}
