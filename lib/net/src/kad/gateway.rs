//! The Kademlia gateway (`--open`): a separate swarm for libp2p programs that aren't members.
//!
//! The gateway has its own key, so that its peer id can't be mistaken for a member's. It serves only
//! identify, ping and Kademlia, and never dials.
//! Its routing table stays empty, so it reveals no members as closer peers.

use super::BlobStore;
use super::connection_limits::ConnectionLimits;
use super::no_dial::NoDialKad;
use super::refusals::Refusals;
use super::store::ReadOnlyStore;
use crate::transport::{AGENT, Listening, gateway_transport, libp2p_keypair};
use crate::{GatewayRefusal, Notification, Notifier};
use chinwag_api::{Failure, KadGatewayStatus, Kind};
use chinwag_base::limits::{ADDRESSES_MAX, GATEWAY_IDLE_MS_MAX, GATEWAY_STREAMS_MAX};
use chinwag_base::{Address, Keypair};
use chinwag_os::lock;
use futures::StreamExt;
use libp2p::swarm::{ListenError, NetworkBehaviour, Swarm, SwarmEvent};
use libp2p::{PeerId, Transport, identify, ping, swarm};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, watch};

/// Timeout for the encryption handshake.
const HANDSHAKE_MS_MAX: u64 = 5_000;
/// Interval at which failed listeners are opened again.
const REOPEN_INTERVAL: Duration = Duration::from_secs(30);

/// A running gateway. It stops on [`KadGateway::close`] or when dropped.
pub struct KadGateway {
    me: PeerId,
    refusals: Refusals,
    shared: Arc<Shared>,
    added: mpsc::Sender<Vec<Address>>,
    stop: watch::Sender<bool>,
}

/// State that the task updates and [`KadGateway::status`] reads.
struct Shared {
    listening: Mutex<Listening>,
    established: AtomicUsize,
}

/// `Limits` and `Ping` never send an event to their handlers. They are type parameters, because the derived
/// code forwards such events, and rustc reports it as unreachable if it sees that their type is `!`.
#[derive(NetworkBehaviour)]
struct Behaviour<Limits, Ping> {
    // The first field, so that the other behaviours create no handler for a refused connection.
    limits: Limits,
    identify: identify::Behaviour,
    ping: Ping,
    kad: NoDialKad,
}

type GatewaySwarm = Swarm<Behaviour<ConnectionLimits, ping::Behaviour>>;

struct Task {
    swarm: GatewaySwarm,
    refusals: Refusals,
    shared: Arc<Shared>,
}

impl KadGateway {
    /// Binds all listeners. Clients can connect once the caller spawns the returned task.
    /// `keypair` is the gateway's own, not the node's.
    ///
    /// # Errors
    /// If an address is taken. Nothing is left running.
    pub async fn open(
        keypair: &Keypair,
        listen: &[Address],
        blobs: Arc<dyn BlobStore>,
        notify: Notifier,
    ) -> Result<(Self, impl Future<Output = ()> + use<>), Failure> {
        let refusals = Refusals::new(notify.clone());
        let mut swarm = swarm(keypair, ReadOnlyStore::for_external_clients(blobs, refusals.clone()))
            .map_err(|why| {
                Failure::new(Kind::Internal, "the Kademlia gateway cannot be set up").because(why)
            })?;
        let me = *swarm.local_peer_id();
        let listening = Listening::bind(&mut swarm, listen).await.map_err(|(address, error)| {
            Failure::new(Kind::Taken, format!("the Kademlia gateway cannot listen on {address}"))
                .because(error.to_string())
        })?;
        let shared = Arc::new(Shared { listening: Mutex::new(listening), established: AtomicUsize::new(0) });
        let (stop, stopped) = watch::channel(false);
        let task = Task { swarm, refusals: refusals.clone(), shared: shared.clone() };
        let (added, to_add) = mpsc::channel(ADDRESSES_MAX);
        let gateway = KadGateway { me, refusals, shared, added, stop };
        notify(Notification::GatewayOpened { peer: me.to_base58(), addresses: gateway.status().addresses });
        Ok((gateway, task.run(to_add, stopped)))
    }

    /// Also listens on these addresses, as soon as they can be bound.
    /// Returns false if too many requests are queued.
    pub fn listen(&self, addresses: Vec<Address>) -> bool {
        self.added.try_send(addresses).is_ok()
    }

    /// The gateway's part of `GET /v1/status`.
    pub fn status(&self) -> KadGatewayStatus {
        let listening = lock(&self.shared.listening);
        let usable = listening.addresses().filter(|address| address.is_usable());
        KadGatewayStatus {
            peer: self.me.to_base58(),
            addresses: usable.map(|address| format!("{address}/p2p/{}", self.me)).collect(),
            connections: self.shared.established.load(Ordering::Relaxed) as u64,
            refused: self.refusals.counts(),
        }
    }

    /// Closes all connections and listeners.
    pub async fn close(&self) {
        self.stop.send_replace(true);
        self.stop.closed().await;
    }
}

fn swarm(keypair: &Keypair, store: ReadOnlyStore) -> Result<GatewaySwarm, String> {
    let key = libp2p_keypair(keypair).map_err(|e| e.to_string())?;
    let me = key.public().to_peer_id();
    let transport = gateway_transport(keypair).map_err(|e| e.to_string())?;
    // Without a timeout, a silent client would keep its connection slot.
    let transport = libp2p::core::transport::timeout::TransportTimeout::new(
        transport,
        Duration::from_millis(HANDSHAKE_MS_MAX),
    );
    let identify = identify::Config::new("/chinwag/gateway/1".to_owned(), key.public())
        .with_agent_version(AGENT.to_owned())
        .with_cache_size(0);
    let behaviour = Behaviour {
        limits: ConnectionLimits::default(),
        identify: identify::Behaviour::new(identify),
        ping: ping::Behaviour::default(),
        kad: NoDialKad::for_gateway(me, store),
    };
    let config = swarm::Config::with_tokio_executor()
        .with_idle_connection_timeout(Duration::from_millis(GATEWAY_IDLE_MS_MAX))
        .with_max_negotiating_inbound_streams(GATEWAY_STREAMS_MAX);
    Ok(Swarm::new(transport.boxed(), behaviour, me, config))
}

impl Task {
    async fn run(mut self, mut to_add: mpsc::Receiver<Vec<Address>>, mut stopped: watch::Receiver<bool>) {
        let mut reopen = tokio::time::interval(REOPEN_INTERVAL);
        loop {
            tokio::select! {
                event = self.swarm.select_next_some() => self.on_event(event),
                Some(addresses) = to_add.recv() => lock(&self.shared.listening).add(&mut self.swarm, &addresses),
                _ = reopen.tick() => lock(&self.shared.listening).open_missing(&mut self.swarm),
                // Also resolves when the handle is dropped.
                _ = stopped.wait_for(|stop| *stop) => return,
            }
        }
    }

    fn on_event(&mut self, event: SwarmEvent<BehaviourEvent<ConnectionLimits, ping::Behaviour>>) {
        lock(&self.shared.listening).on_swarm_event(&event);
        match event {
            SwarmEvent::IncomingConnectionError {
                send_back_addr,
                error: ListenError::Denied { cause },
                ..
            } => {
                if let Ok(reason) = cause.downcast::<GatewayRefusal>() {
                    self.refusals.report(send_back_addr, reason);
                }
            }
            SwarmEvent::ConnectionEstablished { .. } | SwarmEvent::ConnectionClosed { .. } => {
                self.shared
                    .established
                    .store(self.swarm.behaviour().limits.established_count(), Ordering::Relaxed);
            }
            _ => {}
        }
    }
}
