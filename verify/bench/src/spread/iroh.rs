//! iroh-gossip's protocol core, in virtual time: HyParView chooses the neighbours,
//! and Plumtree broadcasts along a tree.
//!
//! It is driven like in its own `net` module: frames to a peer arrive in order, and closed connections are
//! reported. As in its own simulator, and as for chinwag here, each link has a constant latency.

use super::{
    DELIVERY_TIMEOUT, LATENCY_US, Options, VALUE_BYTES, WARM_UP_BROADCASTS, WRITE_GAP, run_of_write,
};
use crate::figures::Figures;
use crate::network::Network;
use anyhow::{Result, ensure};
use chinwag_base::Moment;
use chinwag_world::Queue;
use hyper::body::Bytes;
use iroh_gossip::TopicId;
use iroh_gossip::proto::state::MessageKind;
use iroh_gossip::proto::{Command, Config, Event, InEvent, Message, OutEvent, PeerData, Scope, State, Timer};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// A peer id, as long as iroh's ids, which are public keys.
type Peer = [u8; 32];
/// Time between the starts of two members.
const START_EVERY: Duration = Duration::from_millis(50);
/// Waiting time after the last start; members exchange neighbours once a minute.
const SETTLE_TIME: Duration = Duration::from_secs(120);
/// Number of members whose address a newcomer has.
const BOOTSTRAP_PEERS: usize = 3;

enum SimEvent {
    Arrive { from: usize, to: usize, message: Message<Peer> },
    Gone { of: usize, to: usize },
    Timer { at: usize, timer: Timer<Peer> },
}

struct World {
    now: Moment,
    /// The reading of iroh-gossip's clock at the start.
    origin: Instant,
    nodes: Vec<State<Peer, ChaCha8Rng>>,
    network: Network,
    queue: Queue<SimEvent>,
    /// The last arrival per direction, because a stream preserves the order.
    arrives: HashMap<(usize, usize), Moment>,
    topic: TopicId,
    /// The receivers of the measured broadcast, with the time.
    received: Vec<(usize, Moment)>,
    /// Number of messages received with a payload, and bytes of all messages sent.
    data: u64,
    bytes: u64,
}

fn peer(number: usize) -> Peer {
    let mut id = [7; 32];
    id[..8].copy_from_slice(&(number as u64).to_be_bytes());
    id
}

fn number(peer: &Peer) -> usize {
    let [a, b, c, d, e, f, g, h, ..] = *peer;
    u64::from_be_bytes([a, b, c, d, e, f, g, h]) as usize
}

impl World {
    fn new() -> Self {
        World {
            now: Moment::from_millis(1_000),
            origin: Instant::now(),
            nodes: Vec::new(),
            network: Network::of_links(LATENCY_US, 1, 0.0),
            queue: Queue::default(),
            arrives: HashMap::new(),
            topic: TopicId::from([1; 32]),
            received: Vec::new(),
            data: 0,
            bytes: 0,
        }
    }

    /// Adds a member that joins through the members in `joins`.
    fn add(&mut self, joins: Vec<usize>) -> Result<()> {
        let number = self.nodes.len();
        let rng = ChaCha8Rng::seed_from_u64(number as u64);
        self.nodes.push(State::new(peer(number), PeerData::default(), Config::default(), rng));
        let joins = joins.into_iter().map(peer).collect();
        self.handle(number, InEvent::Command(self.topic, Command::Join(joins)))
    }

    fn broadcast(&mut self, number: usize, content: Vec<u8>) -> Result<()> {
        self.received.clear();
        self.received.push((number, self.now));
        let command = Command::Broadcast(Bytes::from(content), Scope::Swarm);
        self.handle(number, InEvent::Command(self.topic, command))
    }

    fn handle(&mut self, at: usize, event: InEvent<Peer>) -> Result<()> {
        let now = self.origin + self.now.since(Moment::from_millis(1_000));
        let outputs: Vec<OutEvent<Peer>> = self.nodes[at].handle(event, now, None).collect();
        for output in outputs {
            match output {
                OutEvent::SendMessage(to, message) => {
                    self.bytes += message.size()? as u64;
                    self.send(at, number(&to), message);
                }
                OutEvent::ScheduleTimer(after, timer) => {
                    self.queue.put(self.now + after, SimEvent::Timer { at, timer });
                }
                OutEvent::EmitEvent(_, Event::Received(_)) => self.received.push((at, self.now)),
                OutEvent::DisconnectPeer(peer) => {
                    let to = number(&peer);
                    let takes = self.network.stream_between(at, to);
                    let arrives = self.ordered_arrival_time(at, to, takes);
                    self.queue.put(arrives, SimEvent::Gone { of: at, to });
                }
                OutEvent::EmitEvent(..) | OutEvent::PeerData(..) => {}
            }
        }
        Ok(())
    }

    fn ordered_arrival_time(&mut self, from: usize, to: usize, takes: Duration) -> Moment {
        let last = self.arrives.entry((from, to)).or_default();
        *last = (*last).max(self.now + takes);
        *last
    }

    fn send(&mut self, from: usize, to: usize, message: Message<Peer>) {
        let takes = self.network.stream_between(from, to);
        let at = self.ordered_arrival_time(from, to, takes);
        self.queue.put(at, SimEvent::Arrive { from, to, message });
    }

    /// Runs until the condition holds or the time limit is reached. Returns whether it holds.
    fn run_until(&mut self, limit: Duration, holds: impl Fn(&World) -> bool) -> Result<bool> {
        let end = self.now + limit;
        while !holds(self) {
            let Some(at) = self.queue.next_at().filter(|at| *at <= end) else {
                self.now = end;
                return Ok(false);
            };
            self.now = self.now.max(at);
            match self.queue.pop().map(|(_, event)| event) {
                Some(SimEvent::Arrive { from, to, message }) => {
                    self.data += u64::from(matches!(message.kind(), MessageKind::Data));
                    self.handle(to, InEvent::RecvMessage(peer(from), message))?;
                }
                Some(SimEvent::Gone { of, to }) => self.handle(to, InEvent::PeerDisconnected(peer(of)))?,
                Some(SimEvent::Timer { at, timer }) => self.handle(at, InEvent::TimerExpired(timer))?,
                None => {}
            }
        }
        Ok(true)
    }

    fn run(&mut self, time: Duration) -> Result<()> {
        self.run_until(time, |_| false).map(drop)
    }
}

/// Measures `options.writes` broadcasts. No frame is lost before the tree exists.
pub fn measure(options: &Options) -> Result<Figures> {
    let mut world = World::new();
    let mut rng = ChaCha8Rng::seed_from_u64(2);
    for number in 0..options.nodes {
        let known = (0..BOOTSTRAP_PEERS.min(number)).map(|_| rng.random_range(0..number)).collect();
        world.add(known)?;
        world.run(START_EVERY)?;
    }
    world.run(SETTLE_TIME)?;

    let mut runs = Vec::new();
    for round in 0..WARM_UP_BROADCASTS + options.writes {
        let is_counted = round >= WARM_UP_BROADCASTS;
        if round == WARM_UP_BROADCASTS {
            world.network = Network::of_links(LATENCY_US, 2, options.loss);
        }

        let writer = rng.random_range(0..options.nodes);
        let mut content = vec![b'v'; VALUE_BYTES];
        // Each payload is different, because iroh identifies messages by their hash.
        content[..8].copy_from_slice(&(round as u64).to_be_bytes());

        world.data = 0;
        world.bytes = 0;
        let begun = world.now;
        world.broadcast(writer, content)?;
        let is_everywhere =
            world.run_until(DELIVERY_TIMEOUT, |world| world.received.len() >= options.nodes)?;
        ensure!(is_everywhere || is_counted, "a broadcast before any loss has not reached all members");

        let arrivals = world.received.iter().map(|(_, at)| at.since(begun)).collect();
        world.run(WRITE_GAP)?;
        runs.push(run_of_write(options.nodes, arrivals, world.data, world.bytes));
    }

    Ok(Figures::of(&runs[WARM_UP_BROADCASTS..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn figures(nodes: usize, loss: f64) -> Figures {
        measure(&Options { nodes, writes: 5, loss }).unwrap()
    }

    #[test]
    fn a_broadcast_reaches_all_members_along_a_tree() {
        let of = figures(60, 0.0);
        assert_eq!(of.sum("complete_runs"), Some(5.0), "{of:?}");
        assert!(of.spread("all_have_it_ms").unwrap().median >= 50.0, "{of:?}");
        assert!(of.spread("duplicates_per_message").unwrap().median < 1.5, "{of:?}");
    }

    #[test]
    fn packet_loss_delays_a_broadcast() {
        let all = |loss| figures(40, loss).spread("all_have_it_ms").unwrap().median;
        let without = all(0.0);
        let with = all(0.3);
        assert!(with > without + 150.0, "{without} ms, then {with} ms");
    }
}
