//! foca on the simulated network: its state machine with its own `Runtime`, its timers in the virtual queue.
//!
//! With foca's published configuration: `Config::new_lan` for the size of the overlay (one probe a second,
//! 500 ms until other members are asked, gossip to three members every 200 ms while there are updates,
//! packets of 1,400 bytes, announcements to one member every 30 s and to two down members every 65 s). `fast`
//! divides all times by five, `wan` is `Config::new_wan`. Identities are those of foca's example agent (a
//! socket address and an increasing number), and are renewed after the member was declared down. A member
//! without peers repeats its announcement to the first member every second, which any program must do if
//! packets can be lost.

use super::ledger::{Belief, Ledger};
use super::options::Setting;
use super::{Overlay, Suspicions, Traffic};
use crate::network::Network;
use ::foca::{
    Config, Foca, Identity, NoCustomBroadcast, Notification, PeriodicParams, PostcardCodec, Runtime, Timer,
};
use chinwag_base::Moment;
use chinwag_membership::Profile;
use chinwag_world::Queue;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::time::Duration;

/// Speed of `fast` relative to `lan`.
const FAST_PROFILE_SPEEDUP: u32 = 5;
/// Interval at which a member without peers repeats its announcement.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// foca's example uses the seconds since 1970; a number of this size takes five bytes.
const FIRST_IDENTITY_VERSION: u64 = 1_700_000_000;
const PORT: u16 = 7_171;

/// The identity of a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Id {
    addr: SocketAddr,
    bump: u64,
}

impl Id {
    fn new(member: usize) -> Self {
        let [.., high, low] = (member as u32).to_be_bytes();
        Id { addr: (Ipv4Addr::new(10, 0, high, low), PORT).into(), bump: FIRST_IDENTITY_VERSION }
    }

    fn member(&self) -> usize {
        match self.addr {
            SocketAddr::V4(addr) => (u32::from(*addr.ip()) & 0xffff) as usize,
            SocketAddr::V6(_) => 0,
        }
    }
}

impl Identity for Id {
    type Addr = SocketAddr;

    fn renew(&self) -> Option<Self> {
        Some(Id { addr: self.addr, bump: self.bump + 1 })
    }

    fn addr(&self) -> SocketAddr {
        self.addr
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.bump > adversary.bump
    }
}

/// The result of one call of foca.
#[derive(Default)]
struct FocaOutputs {
    sent: Vec<(usize, Vec<u8>)>,
    timers: Vec<(Duration, Timer<Id>)>,
    beliefs: Vec<(usize, Belief)>,
    suspects: Vec<usize>,
}

impl Runtime<Id> for FocaOutputs {
    fn notify(&mut self, notification: Notification<'_, Id>) {
        match notification {
            Notification::MemberUp(id) => self.beliefs.push((id.member(), Belief::Alive)),
            Notification::MemberDown(id) => self.beliefs.push((id.member(), Belief::Down)),
            Notification::ProbeFailed(_, id) => self.suspects.push(id.member()),
            _ => {}
        }
    }

    fn send_to(&mut self, to: Id, data: &[u8]) {
        self.sent.push((to.member(), data.to_vec()));
    }

    fn submit_after(&mut self, event: Timer<Id>, after: Duration) {
        self.timers.push((after, event));
    }
}

type Member = Foca<Id, PostcardCodec, ChaCha8Rng, NoCustomBroadcast>;

struct Node {
    foca: Member,
    machine: Machine,
    inbox: Vec<Vec<u8>>,
    /// Timers that expired while the member was paused.
    late: Vec<(Moment, SimEvent)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Machine {
    Runs,
    Paused,
    Gone,
}

enum SimEvent {
    Data(Vec<u8>),
    Timer(Timer<Id>),
    Announce,
}

/// An overlay of foca members.
pub struct FocaOverlay {
    now: Moment,
    config: Config,
    network: Network,
    nodes: Vec<Node>,
    queue: Queue<(usize, SimEvent)>,
    ledger: Ledger,
    traffic: Traffic,
}

/// foca's configuration for this number of members.
fn config(profile: Profile, nodes: usize) -> Config {
    let size = NonZeroU32::new(nodes as u32).unwrap_or(NonZeroU32::MIN);
    let lan = Config::new_lan(size);
    match profile {
        Profile::Lan => lan,
        Profile::Wan => Config::new_wan(size),
        Profile::Fast => {
            let faster = |params: Option<PeriodicParams>| {
                params.map(|params| PeriodicParams {
                    frequency: params.frequency / FAST_PROFILE_SPEEDUP,
                    ..params
                })
            };
            Config {
                probe_period: lan.probe_period / FAST_PROFILE_SPEEDUP,
                probe_rtt: lan.probe_rtt / FAST_PROFILE_SPEEDUP,
                suspect_to_down_after: lan.suspect_to_down_after / FAST_PROFILE_SPEEDUP,
                periodic_announce: faster(lan.periodic_announce),
                periodic_announce_to_down_members: faster(lan.periodic_announce_to_down_members),
                periodic_gossip: faster(lan.periodic_gossip),
                ..lan
            }
        }
    }
}

impl FocaOverlay {
    /// An overlay without members.
    pub fn new(setting: &Setting, seed: u64) -> Self {
        FocaOverlay {
            now: Moment::ZERO,
            config: config(setting.profile, setting.nodes),
            network: Network::new(seed, setting.loss),
            nodes: Vec::new(),
            queue: Queue::default(),
            ledger: Ledger::new(setting.nodes),
            traffic: Traffic::default(),
        }
    }

    fn handle(&mut self, n: usize, event: SimEvent) {
        let node = &mut self.nodes[n];
        let mut outcome = FocaOutputs::default();
        // Errors concern refused packets; foca's example ignores them too.
        let _ = match event {
            SimEvent::Data(bytes) => node.foca.handle_data(&bytes, &mut outcome),
            SimEvent::Timer(timer) => node.foca.handle_timer(timer, &mut outcome),
            SimEvent::Announce if node.foca.num_members() == 0 => {
                self.queue.put(self.now + ANNOUNCE_INTERVAL, (n, SimEvent::Announce));
                node.foca.announce(Id::new(0), &mut outcome)
            }
            SimEvent::Announce => Ok(()),
        };

        for (after, timer) in outcome.timers {
            self.queue.put(self.now + after, (n, SimEvent::Timer(timer)));
        }
        for (to, bytes) in outcome.sent {
            self.traffic.messages += 1;
            self.traffic.bytes += bytes.len() as u64;
            if let Some(takes) = self.network.datagram(n, to) {
                self.queue.put(self.now + takes, (to, SimEvent::Data(bytes)));
            }
        }

        for of in outcome.suspects {
            self.ledger.note_suspicion(self.now(), n, of);
        }
        for (of, belief) in outcome.beliefs {
            self.ledger.note(self.now(), n, of, belief);
        }
    }

    fn on_event(&mut self, n: usize, event: SimEvent) {
        match (self.nodes[n].machine, event) {
            (Machine::Runs, event) => self.handle(n, event),
            (Machine::Paused, SimEvent::Data(bytes)) => self.nodes[n].inbox.push(bytes),
            (Machine::Paused, timer) => self.nodes[n].late.push((self.now, timer)),
            (Machine::Gone, _) => {}
        }
    }
}

impl Overlay for FocaOverlay {
    fn start(&mut self) {
        let n = self.nodes.len();
        let seed = self.network.rng().random();
        let foca = Foca::new(Id::new(n), self.config.clone(), ChaCha8Rng::seed_from_u64(seed), PostcardCodec);
        self.nodes.push(Node { foca, machine: Machine::Runs, inbox: Vec::new(), late: Vec::new() });
        if n > 0 {
            self.handle(n, SimEvent::Announce);
        }
    }

    fn now(&self) -> Duration {
        self.now.since(Moment::ZERO)
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(at) = self.queue.next_at().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            if let Some((_, (n, event))) = self.queue.pop() {
                self.on_event(n, event);
            }
        }
        self.now = end;
    }

    fn vanish(&mut self, member: usize) {
        self.nodes[member].machine = Machine::Gone;
        self.ledger.mark_dead(member);
    }

    /// With a datagram transport, a killed process looks like a vanished host.
    fn kill(&mut self, member: usize) {
        self.vanish(member);
    }

    fn pause(&mut self, member: usize) {
        self.nodes[member].machine = Machine::Paused;
    }

    /// The queued packets come first, then the expired timers in order.
    fn resume(&mut self, member: usize) {
        let node = &mut self.nodes[member];
        node.machine = Machine::Runs;
        let inbox = std::mem::take(&mut node.inbox);
        let mut late = std::mem::take(&mut node.late);
        for bytes in inbox {
            self.handle(member, SimEvent::Data(bytes));
        }
        late.sort_by(|(a, first), (b, second)| match (first, second) {
            (SimEvent::Timer(first), SimEvent::Timer(second)) => a.cmp(b).then_with(|| first.cmp(second)),
            _ => a.cmp(b),
        });
        for (_, timer) in late {
            self.handle(member, timer);
        }
    }

    fn partition(&mut self, boundary: usize) {
        self.network.set_partition(Some(boundary));
    }

    fn heal(&mut self) {
        self.network.set_partition(None);
    }

    fn suspicions(&self) -> Suspicions {
        Suspicions::Found
    }

    fn ledger(&self) -> &Ledger {
        &self.ledger
    }

    fn measure(&mut self) {
        self.traffic = Traffic::default();
    }

    fn traffic(&self) -> &Traffic {
        &self.traffic
    }
}

#[cfg(test)]
mod tests {
    use super::super::options::tests::setting;
    use super::*;

    #[test]
    fn a_crash_is_suspected_then_confirmed_deterministically() {
        let run_seed = |seed| {
            let mut overlay = FocaOverlay::new(&setting(16), seed);
            (0..16).for_each(|_| overlay.start());
            overlay.run(Duration::from_secs(60));
            assert!(overlay.ledger.is_complete());
            overlay.vanish(3);
            overlay.run(Duration::from_secs(60));
            assert_eq!(overlay.ledger.down_verdict_count(3), 15);
            overlay.ledger.accusations().to_vec()
        };
        assert_eq!(run_seed(1), run_seed(1));
        assert_eq!(run_seed(1)[0].belief, Belief::Suspect);
    }

    #[test]
    fn ids_map_to_member_indices() {
        assert!([0, 1, 255, 256, 4_095].iter().all(|n| Id::new(*n).member() == *n));
        let renewed = Id::new(7).renew().unwrap();
        assert!(renewed.win_addr_conflict(&Id::new(7)) && renewed.member() == 7);
    }
}
