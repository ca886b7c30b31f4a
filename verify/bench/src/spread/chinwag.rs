//! chinwag's replicas, driven like by their daemons.
//!
//! The members are connected as in a daemon's overlay: a full mesh, or each with its successors on the rings.
//! Disks take no time, so that only the network is measured. A message counts with its size on the wire.

use super::{
    DELIVERY_TIMEOUT, LATENCY_US, Options, VALUE_BYTES, WARM_UP_BROADCASTS, WRITE_GAP, run_of_write,
};
use crate::figures::Figures;
use crate::network::Network;
use anyhow::Result;
use chinwag_base::limits::PUSH_PEERS_MAX;
use chinwag_base::rings::{RINGS, positions};
use chinwag_base::{
    Generation, Key, Keypair, Lane, MemberState, Moment, NodeId, OverlayId, ReplicaId, Role, Value, WallTime,
};
use chinwag_crdt::{Dot, Op, Signer};
use chinwag_gossip::{Config, Event, Gossip, Input, Member, Message, Output, Recovered, RequestId, Wait};
use chinwag_node::wire::{self, Frame};
use chinwag_world::{Hosts, World as _};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use std::collections::{BTreeSet, HashMap};

/// Members beyond which connections are bounded.
const MESH_MAX: usize = PUSH_PEERS_MAX + 1;
/// Connections that each member of a larger overlay opens.
const DIALS_PER_MEMBER: usize = 12;
/// The wall clock's reading at the start. It makes a generation as large as a daemon's.
const WALL_MS: u64 = 1_800_000_000_000;

struct World {
    hosts: Hosts<Gossip, Input>,
    network: Network,
    /// The last arrival per lane, because a stream preserves the order.
    arrives: HashMap<(usize, usize, Lane), Moment>,
    /// When each write became visible on each member.
    applied: HashMap<Dot, Vec<Moment>>,
    /// The number of entries and of bytes sent.
    entries: u64,
    bytes: u64,
}

impl World {
    fn new(options: &Options) -> Self {
        let mut world = World {
            hosts: Hosts::new(1, 0..0),
            network: Network::of_links(LATENCY_US, 1, options.loss),
            arrives: HashMap::new(),
            applied: HashMap::new(),
            entries: 0,
            bytes: 0,
        };
        let members: Vec<Member> = (0..options.nodes).map(|number| world.add(number)).collect();
        for number in 0..options.nodes {
            world.handle(number, Input::MembersChanged { members: members.clone(), gone: Vec::new() });
            world.handle(number, Input::PartialMesh(options.nodes > MESH_MAX));
        }
        for (a, b) in links(&members) {
            for (at, peer) in [(a, b), (b, a)] {
                world.handle(at, Input::PeerUp { peer: members[peer].node });
            }
        }
        world
    }

    fn add(&mut self, number: usize) -> Member {
        let node = NodeId::from_bytes(ChaCha8Rng::seed_from_u64(number as u64).random());
        let generation = Generation::next(None, WallTime::from_unix_ms(WALL_MS), number as u32);
        // One signer serves all writers, because signatures are checked before messages reach a `Gossip`.
        let signer = Signer::new(Keypair::from_secret([1; 32]), OverlayId::from_bytes([1; 16]));
        let me = ReplicaId { node, generation };
        let seed = self.network.rng().random();
        let now = self.hosts.now();
        self.hosts.add(node);
        self.start(number, Gossip::new(Config::default(), me, signer, Recovered::default(), seed, now));
        self.handle(number, Input::Wall(WallTime::from_unix_ms(WALL_MS + now.as_millis())));
        Member {
            node,
            state: MemberState::Alive,
            is_silent: false,
            is_metered: false,
            generation,
            role: Some(Role::Member),
        }
    }

    fn send(&mut self, from: usize, to: usize, lane: Lane, message: Message) {
        self.bytes += wire::encode(&Frame::Gossip(message.clone())).len() as u64;
        self.entries += message.bundles().iter().map(|bundle| bundle.entries().len() as u64).sum::<u64>();
        let at = self.hosts.now() + self.network.stream_between(from, to);
        let last = self.arrives.entry((from, to, lane)).or_default();
        *last = at.max(*last);
        self.hosts.put(*last, to, Input::Message { from: self.hosts.id(from), message });
    }
}

impl chinwag_world::World for World {
    type Core = Gossip;
    type Event = Input;

    fn hosts(&mut self) -> &mut Hosts<Gossip, Input> {
        &mut self.hosts
    }

    fn perform(&mut self, number: usize, output: Output) {
        let now = self.hosts.now();
        match output {
            Output::Send { to, lane, message } => {
                let to: Vec<usize> = to.iter().filter_map(|to| self.hosts.host_of(to)).collect();
                to.into_iter().for_each(|to| self.send(number, to, lane, message.clone()));
            }
            Output::Persist { batch, .. } => self.hosts.put(now, number, Input::Persisted { batch }),
            Output::Checkpoint { .. } => self.hosts.put(now, number, Input::Checkpointed),
            Output::Event(Event::Applied { change, .. }) => {
                if let Some(dot) = change.dot {
                    self.applied.entry(dot).or_default().push(now);
                }
            }
            Output::Event(_) | Output::Reply { .. } | Output::Connect { .. } | Output::Search => {}
        }
    }

    fn on_event(&mut self, number: usize, input: Input) {
        self.handle(number, input);
    }
}

/// The pairs of connected members.
fn links(members: &[Member]) -> BTreeSet<(usize, usize)> {
    let nodes = members.len();
    let dials = if nodes <= MESH_MAX { nodes - 1 } else { DIALS_PER_MEMBER };
    let at: Vec<_> = members.iter().map(|member| positions(&member.node)).collect();
    let mut links = BTreeSet::new();
    for a in 0..nodes {
        let mut others: BTreeSet<usize> = (0..nodes).filter(|b| *b != a).collect();
        for ring in (0..RINGS).cycle().take(dials) {
            let distance = |b: &usize| at[*b][ring].wrapping_sub(at[a][ring]);
            let Some(b) = others.iter().copied().min_by_key(distance) else { break };
            others.remove(&b);
            links.insert((a.min(b), a.max(b)));
        }
    }
    links
}

/// Measures `options.writes` writes. Packets can be lost from the start.
pub fn measure(options: &Options) -> Result<Figures> {
    let mut world = World::new(options);
    world.run(WRITE_GAP);
    let mut rng = ChaCha8Rng::seed_from_u64(2);
    let mut runs = Vec::new();
    for number in 0..WARM_UP_BROADCASTS + options.writes {
        let key: Key = format!("app/node-0000/key-{number:06}").parse()?;
        let ops = vec![Op::Set { key, value: Value::new(&[b'v'; VALUE_BYTES][..])? }];
        world.entries = 0;
        world.bytes = 0;
        world.applied = HashMap::new();
        let begun = world.hosts.now();
        let request = RequestId(number as u64);
        let write = Input::Write { request, ops, wait: Wait::Local, wait_until: None, has_undo: false };
        world.handle(rng.random_range(0..options.nodes), write);
        let complete = |world: &World| world.applied.values().find(|at| at.len() == options.nodes).cloned();
        world.try_run_until(DELIVERY_TIMEOUT, |world| complete(world).is_some());
        let arrivals = complete(&world).into_iter().flatten().map(|at| at.since(begun)).collect();
        world.run(WRITE_GAP);
        runs.push(run_of_write(options.nodes, arrivals, world.entries, world.bytes));
    }
    Ok(Figures::of(&runs[WARM_UP_BROADCASTS..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_reaches_all_members_in_full_partial_and_lossy_meshes() {
        for (nodes, loss) in [(8, 0.0), (200, 0.0), (8, 0.1)] {
            let figures = measure(&Options { nodes, writes: 2, loss }).unwrap();
            let median = |name| figures.spread(name).unwrap().median;
            assert_eq!(figures.sum("complete_runs"), Some(2.0), "{figures:?}");
            assert!(median("all_have_it_ms") >= 10.0, "{figures:?}");
            assert!(median("duplicates_per_message") >= 0.0, "{figures:?}");
            assert!(median("bytes_per_node_until_calm") > VALUE_BYTES as f64, "{figures:?}");
        }
    }
}
