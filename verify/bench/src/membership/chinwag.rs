//! chinwag's `Membership` on the simulated network, driven like by its daemon: connections are dialled, break
//! and are refused, each has three lanes, and timers are slightly late.

mod connection;
mod frame;
mod identity;

pub use self::identity::Identities;

use self::connection::{ConnectionEnd, PartitionedFrames};
use super::ledger::{Belief, Ledger};
use super::options::{Delivery, Setting};
use super::{Overlay, Suspicions, Traffic};
use crate::network::Network;
use chinwag_base::{Lane, Moment, NodeId};
use chinwag_membership::{
    Config, DialFailure, DisconnectCause, Event, Input, Membership, Message, Output, RecordPool,
    StoredMembers,
};
use chinwag_world::{Due, Hosts};
use rand::RngExt as _;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The reading of [`Hosts`]' virtual clock when a simulation starts.
const EPOCH: Moment = Moment::from_millis(1_000);
/// Delay of the timers of a real process, in microseconds.
const TIMER_LATE_US: std::ops::Range<u64> = 50..1_000;

/// An overlay of chinwag members.
pub struct Chinwag {
    hosts: Hosts<Membership, Arrival>,
    identities: Rc<Identities>,
    config: Config,
    delivery: Delivery,
    network: Network,
    nodes: Vec<Node>,
    /// Serial number of connections and dials.
    serial: u64,
    /// Frames that a partition has blocked, and that will be retransmitted.
    held: BTreeMap<(usize, usize), PartitionedFrames>,
    ledger: Ledger,
    traffic: Traffic,
    /// Whether messages are encoded to count their bytes.
    measures: bool,
}

/// A member's connections and dials.
#[derive(Default)]
struct Node {
    ends: BTreeMap<usize, ConnectionEnd>,
    dials: BTreeMap<usize, u64>,
    /// The member's host is gone: nothing answers.
    has_vanished: bool,
    paused_at: Moment,
}

/// A delayed event at a member.
pub enum Arrival {
    /// A frame of an open connection.
    Frame { from: usize, connection: u64, message: Box<Message> },
    /// A peer has connected.
    Dial { from: usize, dial: u64 },
    /// A connection has ended.
    Ended { peer: usize, connection: u64, reason: DisconnectCause },
    /// A dial has failed.
    DialFailed { peer: usize, dial: u64, why: DialFailure },
    /// A check whether the connection has been idle for too long.
    Idle { peer: usize, connection: u64 },
}

impl Chinwag {
    /// An overlay without members.
    pub fn new(setting: &Setting, identities: Rc<Identities>, seed: u64) -> Self {
        // One pool per run: in other runs, members sign different records with the same version.
        let pool = RecordPool::shared();
        let config = Config { profile: setting.profile, pool, ..Config::new(identities.overlay()) };
        Chinwag {
            hosts: Hosts::new(seed, TIMER_LATE_US),
            identities,
            config,
            delivery: setting.delivery,
            network: Network::new(seed, setting.loss),
            nodes: Vec::new(),
            serial: 0,
            held: BTreeMap::new(),
            ledger: Ledger::new(setting.nodes),
            traffic: Traffic::default(),
            measures: false,
        }
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    fn elapsed(&self) -> Duration {
        self.hosts.now().since(EPOCH)
    }

    fn id(&self, member: usize) -> NodeId {
        self.hosts.id(member)
    }

    fn input(&mut self, n: usize, input: Input) {
        chinwag_world::World::handle(self, n, input);
    }

    fn note(&mut self, by: usize, event: &Event) {
        let (id, belief) = match event {
            Event::Alive { id, .. } => (id, Belief::Alive),
            Event::Suspect { id, .. } => (id, Belief::Suspect),
            Event::Down { id, .. } | Event::Stopped { id, .. } => (id, Belief::Down),
            Event::Evicted { id, .. } => (id, Belief::Unknown),
            _ => return,
        };
        if let Some(of) = self.hosts.host_of(id) {
            self.ledger.note(self.elapsed(), by, of, belief);
        }
    }

    fn each_connection(&self, n: usize) -> Vec<(usize, u64)> {
        self.nodes[n].ends.iter().map(|(peer, end)| (*peer, end.connection)).collect()
    }
}

impl Overlay for Chinwag {
    fn start(&mut self) {
        let me = self.identities.identity(self.nodes.len());
        let n = self.hosts.add(me.keypair.id());
        self.nodes.push(Node::default());
        let seed = self.network.rng().random();
        let now = self.hosts.now();
        let membership = Membership::new(self.config.clone(), me, StoredMembers::default(), seed, now);
        chinwag_world::World::start(self, n, membership);
        let first = self.identities.identity(0);
        match n {
            0 => self.input(n, Input::Tick),
            _ => self.input(n, Input::Seed { peer: first.keypair.id(), addresses: first.addresses }),
        }
    }

    fn now(&self) -> Duration {
        self.elapsed()
    }

    fn run(&mut self, time: Duration) {
        chinwag_world::World::run(self, time);
    }

    fn vanish(&mut self, member: usize) {
        self.hosts.stop(member);
        self.nodes[member].has_vanished = true;
        self.ledger.mark_dead(member);
        for (peer, connection) in self.each_connection(member) {
            self.schedule_idle_check(peer, member, connection);
        }
    }

    fn kill(&mut self, member: usize) {
        self.hosts.stop(member);
        self.ledger.mark_dead(member);
        for (peer, connection) in self.each_connection(member) {
            self.transmit_frame(
                member,
                peer,
                Lane::Bulk,
                Arrival::Ended { peer: member, connection, reason: DisconnectCause::Reset },
            );
        }
        self.nodes[member].ends.clear();
    }

    fn pause(&mut self, member: usize) {
        self.nodes[member].paused_at = self.hosts.now();
        self.hosts.suspend(member);
    }

    /// The member first measures its stall and receives the queued frames, in either order,
    /// and then its timers.
    fn resume(&mut self, member: usize) {
        let lasted = self.hosts.now().since(self.nodes[member].paused_at);
        let mut due = self.hosts.resume(member);
        let at = if self.network.rng().random_bool(0.5) { 0 } else { due.len() };
        due.insert(at, Due::Input(Input::Stalled { lasted }));
        due.into_iter().for_each(|due| chinwag_world::World::execute(self, member, due));
    }

    fn partition(&mut self, boundary: usize) {
        self.network.set_partition(Some(boundary));
        for n in 0..self.nodes.len() {
            for (peer, connection) in self.each_connection(n) {
                if self.network.is_cut(n, peer) {
                    self.schedule_idle_check(n, peer, connection);
                }
            }
        }
    }

    fn heal(&mut self) {
        self.network.set_partition(None);
        self.retransmit_partitioned_frames();
    }

    fn suspicions(&self) -> Suspicions {
        Suspicions::All
    }

    fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    fn measure(&mut self) {
        self.measures = true;
        self.traffic = Traffic::default();
    }

    fn traffic(&self) -> &Traffic {
        &self.traffic
    }
}

impl chinwag_world::World for Chinwag {
    type Core = Membership;
    type Event = Arrival;

    fn hosts(&mut self) -> &mut Hosts<Membership, Arrival> {
        &mut self.hosts
    }

    fn perform(&mut self, n: usize, output: Output) {
        match output {
            Output::Send { to, lane, message } => self.send(n, to, lane, message),
            Output::Dial { peer, .. } => self.dial(n, peer),
            // These connections are like QUIC, and no experiment cuts only some paths of a member.
            Output::DialDiscovered { .. } | Output::Redial { .. } | Output::DialThrough { .. } => {}
            Output::DialRelay { .. } | Output::SendToRelay { .. } => {}
            Output::Close { peer } => self.close(n, peer),
            Output::Event(event) => self.note(n, &event),
            Output::Store { .. } | Output::AccessChanged | Output::ShutdownReady | Output::Reply { .. } => {}
        }
    }

    fn on_event(&mut self, n: usize, arrival: Arrival) {
        self.arrive(n, arrival);
    }
}

#[cfg(test)]
mod tests {
    use super::super::options::tests::setting;
    use super::*;
    use chinwag_base::MemberState;

    fn converged_overlay(nodes: usize, seed: u64) -> Chinwag {
        let setting = setting(nodes);
        let identities = Rc::new(Identities::new(nodes));
        let mut overlay = Chinwag::new(&setting, identities, seed);
        (0..nodes).for_each(|_| overlay.start());
        overlay.run(Duration::from_secs(30));
        overlay
    }

    /// The ledger is computed from events; this compares it with the members' views.
    fn assert_ledger_matches_views(overlay: &Chinwag) {
        for by in overlay.hosts.up() {
            let membership = overlay.hosts.core(by).unwrap();
            for of in (0..overlay.nodes.len()).filter(|of| *of != by) {
                let state =
                    membership.member(overlay.hosts.now(), &overlay.id(of)).map(|member| member.state);
                let shown = match state {
                    None => Belief::Unknown,
                    Some(MemberState::Connecting | MemberState::Alive) => Belief::Alive,
                    Some(MemberState::Suspect) => Belief::Suspect,
                    Some(MemberState::Down | MemberState::Stopped) => Belief::Down,
                    Some(other) => panic!("the ledger doesn't know the state {other}"),
                };
                assert_eq!(overlay.ledger.belief(by, of), shown, "{by} of {of}");
            }
        }
    }

    #[test]
    fn recorded_beliefs_match_the_members_views_through_crashes_and_a_partition() {
        let mut overlay = converged_overlay(24, 1);
        assert_ledger_matches_views(&overlay);
        assert!(overlay.ledger.is_complete());
        overlay.vanish(3);
        overlay.kill(4);
        overlay.run(Duration::from_millis(1_700));
        assert_ledger_matches_views(&overlay);
        overlay.run(Duration::from_secs(10));
        assert_ledger_matches_views(&overlay);
        assert_eq!([3, 4].map(|dead| overlay.ledger.down_verdict_count(dead)), [22, 22]);
        overlay.partition(8);
        overlay.run(Duration::from_secs(20));
        assert_ledger_matches_views(&overlay);
        assert!(overlay.ledger.wrong_belief_count() > 0);
        overlay.heal();
        overlay.run(Duration::from_secs(60));
        assert_ledger_matches_views(&overlay);
        assert_eq!(overlay.ledger.wrong_belief_count(), 0);
    }

    #[test]
    fn equal_seeds_give_equal_accusations_and_message_counts() {
        let accusations = |seed| {
            let mut overlay = converged_overlay(16, seed);
            overlay.vanish(2);
            overlay.run(Duration::from_secs(10));
            (overlay.ledger.accusations().to_vec(), overlay.traffic.messages)
        };
        assert_eq!(accusations(7), accusations(7));
        assert_ne!(accusations(7), accusations(8));
    }
}
