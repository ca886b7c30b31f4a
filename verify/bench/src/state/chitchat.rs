//! Two chitchat servers on a simulated link, each with the states of many nodes.
//!
//! These are chitchat's own servers, under tokio's paused clock. The states are loaded with its function for catching
//! up ([`Chitchat::reset_node_state_if_update`]). A server's time per message is the processor time from receiving it
//! to sending the answer, without encoding and decoding, which take place in a `ChannelTransport` and are counted
//! separately.

use super::workload::{self, Workload};
use crate::cost;
use crate::membership::network::Network;
use ::chitchat::transport::{ChannelTransport, RecvOutcome, SendOutcome, Socket, Transport};
use ::chitchat::{
    Chitchat, ChitchatConfig, ChitchatEnvelope, ChitchatHandle, ChitchatId, ChitchatMessage, DeletionStatus,
    FailureDetectorConfig, ProtocolVersion, VersionedValue, spawn_chitchat,
};
use anyhow::{Context as _, Result};
use async_trait::async_trait;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;

/// Maximum size of a datagram; chitchat respects it.
const DATAGRAM_BYTES_MAX: usize = 65_507;
/// Prevents chitchat from removing nodes or collecting garbage during a measurement.
const RETENTION_TIME: Duration = Duration::from_secs(7 * 24 * 3_600);
/// Gossip interval of a server that should exchange only on request.
pub const ON_REQUEST_INTERVAL: Duration = Duration::from_secs(24 * 3_600);

/// Messages sent and their cost, by kind of message.
#[derive(Debug, Clone, Default)]
pub struct CostCounters {
    /// Number of messages and their total size.
    pub sent: BTreeMap<&'static str, (u64, u64)>,
    /// Processing time until an answer of this kind; `nothing` without an answer.
    pub answering: BTreeMap<&'static str, Vec<Duration>>,
    /// Encoding and decoding.
    pub codec: Duration,
}

impl CostCounters {
    /// Bytes of all messages.
    pub fn bytes(&self) -> u64 {
        self.sent.values().map(|(_, bytes)| bytes).sum()
    }

    /// All processor time.
    pub fn work(&self) -> Duration {
        self.answering.values().flatten().sum::<Duration>() + self.codec
    }
}

struct State {
    network: Network,
    ports: BTreeMap<SocketAddr, UnboundedSender<RecvOutcome>>,
    tally: CostCounters,
    /// Whether answers to a first message arrive.
    answers_arrive: bool,
}

#[derive(Clone)]
struct Link {
    state: Arc<Mutex<State>>,
    codec: ChannelTransport,
}

impl Link {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Transport for Link {
    async fn open(&self, address: SocketAddr) -> Result<Box<dyn Socket>> {
        let codec = self.codec.open(address).await?;
        let (sender, inbox) = unbounded_channel();
        self.state().ports.insert(address, sender);
        Ok(Box::new(SimSocket { address, link: self.clone(), inbox, codec, took: None }))
    }
}

struct SimSocket {
    address: SocketAddr,
    link: Link,
    inbox: UnboundedReceiver<RecvOutcome>,
    codec: Box<dyn Socket>,
    /// When the current message was received, in processor time.
    took: Option<Duration>,
}

impl SimSocket {
    fn record_answer_time(&mut self, with: &'static str) {
        if let Some(took) = self.took.take() {
            let time = cost::thread_cpu() - took;
            self.link.state().tally.answering.entry(with).or_default().push(time);
        }
    }
}

fn name(message: &ChitchatMessage) -> &'static str {
    match message {
        ChitchatMessage::Syn { .. } => "syn",
        ChitchatMessage::SynAck { .. } => "syn_ack",
        ChitchatMessage::Ack { .. } => "ack",
        ChitchatMessage::BadCluster => "bad_cluster",
    }
}

#[async_trait]
impl Socket for SimSocket {
    fn local_addr(&self) -> Result<SocketAddr> {
        Ok(self.address)
    }

    async fn send(&mut self, to: SocketAddr, envelope: ChitchatEnvelope) -> Result<SendOutcome> {
        let name = name(&envelope.message);
        self.record_answer_time(name);
        let begun = cost::thread_cpu();
        let SendOutcome { num_bytes_sent } = self.codec.send(self.address, envelope).await?;
        let coded = self.codec.recv().await?;
        let mut state = self.link.state();
        state.tally.codec += cost::thread_cpu() - begun;
        let sent = state.tally.sent.entry(name).or_default();
        *sent = (sent.0 + 1, sent.1 + num_bytes_sent as u64);
        let takes = state.network.latency();
        let arrives = state.answers_arrive || name == "syn";
        let port = state.ports.get(&to).filter(|_| arrives).cloned();
        drop(state);
        if let Some(port) = port {
            tokio::spawn(async move {
                tokio::time::sleep(takes).await;
                // A stopped server receives nothing.
                let _ = port.send(coded);
            });
        }
        Ok(SendOutcome { num_bytes_sent })
    }

    async fn recv(&mut self) -> Result<RecvOutcome> {
        self.record_answer_time("nothing");
        let received = self.inbox.recv().await.context("the link is gone")?;
        self.took = Some(cost::thread_cpu());
        Ok(received)
    }
}

/// Two servers with the states of other nodes.
pub struct Pair {
    runtime: Runtime,
    link: Link,
    servers: [ChitchatHandle; 2],
    began: Instant,
}

fn address(number: usize) -> SocketAddr {
    let [.., high, low] = (number as u32).to_be_bytes();
    (Ipv4Addr::new(10, 0, high, low), 7_171).into()
}

/// The name of a writing node, with a realistic length.
fn writer_id(writer: usize) -> ChitchatId {
    ChitchatId::new(format!("node-{writer:04}"), workload::WALL_MS, address(writer + 2))
}

fn config(number: usize, every: Duration, seeds: bool) -> ChitchatConfig {
    ChitchatConfig {
        chitchat_id: ChitchatId::new(format!("server-{number}"), workload::WALL_MS, address(number)),
        cluster_id: "bench".to_owned(),
        gossip_interval: every,
        listen_addr: address(number),
        seed_nodes: if seeds { vec![address(1 - number).to_string()] } else { Vec::new() },
        failure_detector_config: FailureDetectorConfig {
            dead_node_grace_period: RETENTION_TIME,
            ..FailureDetectorConfig::default()
        },
        marked_for_deletion_grace_period: RETENTION_TIME,
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    }
}

impl Pair {
    /// Two servers with this gossip interval; [`ON_REQUEST_INTERVAL`] for exchanges on request only.
    ///
    /// # Errors
    /// If the runtime can't be created.
    pub fn new(every: Duration, latency_us: std::ops::Range<u64>, seed: u64) -> Result<Self> {
        let runtime = Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .context("cannot start a tokio runtime")?;
        let state = State {
            network: Network::between(latency_us, seed, 0.0),
            ports: BTreeMap::new(),
            tally: CostCounters::default(),
            answers_arrive: true,
        };
        let codec = ChannelTransport::with_mtu(DATAGRAM_BYTES_MAX);
        let link = Link { state: Arc::new(Mutex::new(state)), codec };
        let began = runtime.block_on(async { Instant::now() });
        let seeds = every != ON_REQUEST_INTERVAL;
        let spawn =
            |number| runtime.block_on(spawn_chitchat(config(number, every, seeds), Vec::new(), &link));
        let servers = [spawn(0)?, spawn(1)?];
        let mut pair = Pair { runtime, link, servers, began };
        // The servers' initial gossip.
        pair.run(Duration::from_millis(200));
        pair.take_cost_counters();
        Ok(pair)
    }

    /// Loads the states of the writing nodes: all keys with their first values, except the keys in `newer`, which have
    /// a later value and the highest version.
    pub fn fill(&mut self, server: usize, workload: &Workload, value_bytes: usize, newer: &[usize]) {
        let (writers, keys) = (workload.writers(), workload.keys());
        let mut versions: Vec<Vec<(String, VersionedValue)>> = vec![Vec::new(); writers];
        let newer: std::collections::BTreeSet<usize> = newer.iter().copied().collect();
        let (older, newer): (Vec<usize>, Vec<usize>) = (0..keys).partition(|n| !newer.contains(n));
        for (n, is_newer) in older.into_iter().map(|n| (n, false)).chain(newer.into_iter().map(|n| (n, true)))
        {
            let of_writer = &mut versions[n % writers];
            let version = of_writer.len() as u64 + 1 + if is_newer { keys as u64 } else { 0 };
            let value = workload::value(n, 1 + u64::from(is_newer), value_bytes);
            let value = VersionedValue { value, version, status: DeletionStatus::Set };
            of_writer.push((workload::key_name(writers, n), value));
        }
        let reset = |chitchat: &mut Chitchat| {
            for (writer, values) in versions.iter().enumerate() {
                let last = values.last().map_or(0, |(_, value)| value.version);
                chitchat.reset_node_state_if_update(&writer_id(writer), values.iter().cloned(), last, 0);
            }
        };
        self.runtime.block_on(self.servers[server].with_chitchat(reset));
    }

    /// Performs an exchange that the first server starts with the second. If answers don't arrive, the first server
    /// doesn't change, and the second gives the same answer again.
    ///
    /// # Errors
    /// If the server has ended.
    pub fn exchange(&mut self, answers_arrive: bool) -> Result<()> {
        self.link.state().answers_arrive = answers_arrive;
        self.servers[0].gossip(address(1))?;
        self.run(Duration::from_millis(200));
        Ok(())
    }

    /// Number of keys of which a server has the newest version.
    pub fn known(&self, server: usize, writers: usize) -> usize {
        let count = |chitchat: &mut Chitchat| {
            let states = (0..writers).filter_map(|writer| chitchat.node_state(&writer_id(writer)));
            states.map(|state| state.num_key_values()).sum()
        };
        self.runtime.block_on(self.servers[server].with_chitchat(count))
    }

    /// Whether both servers have the same state of the writing nodes.
    pub fn are_equal(&self, writers: usize) -> bool {
        let versions = |server: usize| -> Vec<Option<(u64, usize)>> {
            let of = |chitchat: &mut Chitchat| {
                let state = |writer| chitchat.node_state(&writer_id(writer));
                (0..writers).map(|w| state(w).map(|s| (s.max_version(), s.num_key_values()))).collect()
            };
            self.runtime.block_on(self.servers[server].with_chitchat(of))
        };
        versions(0) == versions(1)
    }

    /// Virtual time since the start.
    pub fn now(&self) -> Duration {
        self.runtime.block_on(async { self.began.elapsed() })
    }

    /// Lets virtual time pass.
    pub fn run(&mut self, time: Duration) {
        // The sleep itself needs the runtime's clock.
        self.runtime.block_on(async move { tokio::time::sleep(time).await });
    }

    /// Returns the counters and resets them.
    pub fn take_cost_counters(&mut self) -> CostCounters {
        std::mem::take(&mut self.link.state().tally)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exchange_transfers_missing_keys() {
        let mut pair = Pair::new(ON_REQUEST_INTERVAL, 1_000..50_000, 1).unwrap();
        let workload = Workload::new(3, 300, 16);
        pair.fill(0, &workload, 16, &[]);
        pair.fill(1, &workload, 16, &[1, 2, 3]);
        assert!(!pair.are_equal(3));
        for _ in 0..2 {
            pair.exchange(false).unwrap();
        }
        let tally = pair.take_cost_counters();
        assert_eq!(tally.answering["syn_ack"].len(), 2);
        assert!(!pair.are_equal(3), "answers were lost");
        pair.exchange(true).unwrap();
        assert!(pair.are_equal(3));
        assert_eq!(pair.known(0, 3), 300);
        let sent = pair.take_cost_counters().sent;
        assert_eq!(["syn", "syn_ack", "ack"].map(|name| sent[name].0), [1, 1, 1]);
    }
}
