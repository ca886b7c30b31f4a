//! Plans of laptops that are awake together only to join, and otherwise have a carrier of mail.
//!
//! The laptops take turns, while the carrier drops, delays, damages and resurrects letters. A laptop may return with a
//! restored backup or a wrong clock, a new one may join, and one may be evicted. At the end they take quiet turns, in
//! which the mail alone must make them converge.

use super::NOT_EMPTY;
use super::laptops::{DAY_MS, HOUR_MS};
use crate::checkers::mail::TURN;
use crate::observation::{Damage, Host};
use crate::plan::{
    Action, CarrierMode, DiskPlan, FileOp, FilePlan, HouseholdPlan, LaptopPlan, MailCarrier, NetworkPlan,
    Newcomer, Plan, PlannedOp, RelayMode, StatePlan, Step, Transport, WaitFor,
};
use chinwag_membership::Profile;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::ops::Range;

/// By this time all hosts have joined, and have left their first notes.
pub(crate) const BEGIN_MS: u64 = 12_000;
const FOUNDER: Host = Host(0);
const QUIET_ROUNDS: usize = 7;
const FAULTY_MODES: [CarrierMode; 9] = {
    use CarrierMode::{
        Absent, Damaging, Delaying, Dropping, Erased, Hanging, Resurrecting, Swapping, Unreadable,
    };
    [Dropping, Delaying, Damaging, Resurrecting, Swapping, Unreadable, Erased, Absent, Hanging]
};

/// A plan without steps.
pub(crate) fn household(seed: u64, hosts: u32, carrier: MailCarrier) -> Plan {
    let relays = usize::from(carrier == MailCarrier::Relay);
    Plan {
        seed,
        hosts,
        profile: Profile::Lan,
        heal_ms: BEGIN_MS,
        settle_ms: 4_000,
        network: NetworkPlan { latency_us: (10_000, 30_000), ..NetworkPlan::default() },
        disk: DiskPlan::default(),
        state: StatePlan::default(),
        never_restarted: Vec::new(),
        hostile: Vec::new(),
        laptops: LaptopPlan::default(),
        household: Some(HouseholdPlan { relays, mail: Some(carrier), ..HouseholdPlan::default() }),
        files: None,
        steps: Vec::new(),
    }
}

pub(super) fn draw(seed: u64, carrier: MailCarrier, has_files: bool) -> Plan {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(90);
    let mut plan = household(seed, rng.random_range(2..=4), carrier);
    if rng.random_bool(0.7) {
        plan.network.transport = Transport::Quic;
    }
    if rng.random_bool(0.15) {
        plan.state.log_bytes = 2_000;
    }
    plan.laptops.read_ms = if rng.random_bool(0.3) { 500 } else { 0 };
    let owners = chinwag_dht::Config::default().owners;
    plan.files = has_files.then_some(FilePlan { owners, chunks_max: None, chunk_bytes: None });
    let has_faults = rng.random_bool(0.75);
    Turns { rng, plan, has_faults, away: BTreeMap::new(), clock_errors: BTreeMap::new() }.play()
}

/// Writes the steps in time order. The plan's `heal_ms` is the time of the next step.
struct Turns {
    rng: ChaCha8Rng,
    plan: Plan,
    has_faults: bool,
    /// The laptops that will return, each with whether it sleeps.
    away: BTreeMap<Host, bool>,
    clock_errors: BTreeMap<Host, i64>,
}

impl Turns {
    fn play(mut self) -> Plan {
        for host in (0..self.plan.hosts).map(Host) {
            self.work(host);
            self.push(Action::Snapshot { host });
            self.go(host);
        }
        for _ in 0..self.rng.random_range(6..20) {
            let hosts = Vec::from_iter(self.away.keys().copied());
            let host = *hosts.choose(&mut self.rng).expect("a laptop, because two are never evicted");
            self.come(host, self.has_faults);
            if self.rng.random_bool(0.3) {
                let choice = self.rng.random_range(0..3);
                self.push(Action::SetDefault { host, choice });
            }
            for _ in 0..self.rng.random_range(0..5) {
                self.work(host);
                self.change_something(host);
            }
            self.go(host);
        }

        self.push(Action::Carrier { mode: CarrierMode::Sound });
        for _ in 0..QUIET_ROUNDS {
            let mut hosts = Vec::from_iter(self.away.keys().copied());
            hosts.shuffle(&mut self.rng);
            for host in hosts {
                self.come(host, false);
                self.plan.heal_ms += TURN.as_millis() as u64;
                self.pass(6_000..8_000);
                self.go(host);
            }
        }
        for (host, by_ms) in std::mem::take(&mut self.clock_errors) {
            self.push(Action::Clock { host, by_ms: -by_ms });
        }
        self.pass(1..2);
        self.plan
    }

    fn work(&mut self, host: Host) {
        use PlannedOp::{Add, Delete, Increment, Large, Remove, Set};
        self.pass(1..3_000);
        if self.plan.files.is_some() && self.rng.random_bool(0.5) {
            let put = FileOp::Put { content: self.rng.random_range(0..12), ttl_ms: None, pause_ms: 10 };
            let op = *[put, put, put, FileOp::Remove, FileOp::Undo { pause_ms: 10 }]
                .choose(&mut self.rng)
                .expect(NOT_EMPTY);
            let name = self.rng.random_range(0..3);
            self.push(Action::File { host, name, op });
            return self.pass(1..3_000);
        }
        let key = self.rng.random_range(0..3);
        let kinds = [Set(key), Set(key), Delete(key), Add(key), Remove(key), Increment(key), Large(60_000)];
        let op = *kinds.choose(&mut self.rng).expect(NOT_EMPTY);
        for _ in 0..if self.rng.random_bool(0.2) { 6 } else { 1 } {
            self.push(Action::Write { host, ops: vec![op], wait: WaitFor::Local });
            self.pass(1..300);
        }
        if self.rng.random_bool(0.3) {
            self.push(Action::AwaitSent { host });
            self.pass(1..1_500);
        }
    }

    fn change_something(&mut self, host: Host) {
        match self.rng.random_range(0..30) {
            0 if self.plan.hosts < 5 => self.join(),
            1..3 => self.push(Action::Snapshot { host }),
            _ if !self.has_faults => {}
            3..9 => {
                let mode = *FAULTY_MODES.choose(&mut self.rng).expect(NOT_EMPTY);
                self.push(Action::Carrier { mode });
            }
            9..12 => self.push(Action::Carrier { mode: CarrierMode::Sound }),
            12 if self.plan.relays() > 0 => {
                self.push(Action::Relay { relay: 0, mode: RelayMode::Killed });
                self.pass(1..5_000);
                self.push(Action::Relay { relay: 0, mode: RelayMode::Sound });
            }
            13 => {
                let by_ms =
                    *[10_000, 2 * HOUR_MS, 400 * DAY_MS].choose(&mut self.rng).expect(NOT_EMPTY) as i64;
                let by_ms = if self.rng.random_bool(0.5) { by_ms } else { -by_ms };
                *self.clock_errors.entry(host).or_default() += by_ms;
                self.push(Action::Clock { host, by_ms });
            }
            14..16 if host == FOUNDER && self.away.len() > 1 => {
                let (laptop, _) = self.away.pop_last().expect(NOT_EMPTY);
                self.pass(1_000..2_000);
                self.push(Action::Evict { host: laptop });
            }
            _ => {}
        }
    }

    /// A new laptop joins through the one that is awake, and goes again.
    fn join(&mut self) {
        let host = Host(self.plan.hosts);
        self.plan.hosts += 1;
        self.plan.laptops.newcomers.push(Newcomer { host, name_of: None });
        self.pass(1_000..2_000);
        self.push(Action::Start { host, damage: None });
        self.pass(6_000..9_000);
        self.push(Action::Snapshot { host });
        self.work(host);
        self.go_at_once(host);
    }

    fn go(&mut self, host: Host) {
        self.go_at_once(host);
        if self.away.len() == self.plan.hosts as usize && self.rng.random_bool(0.3) {
            let ms = self.rng.random_range(HOUR_MS..DAY_MS);
            self.push(Action::Skip { ms });
        }
    }

    fn go_at_once(&mut self, host: Host) {
        self.pass(1..2_000);
        let end = self.rng.random_range(0..10);
        match end {
            0..5 => {
                self.push(Action::Unplug { host });
                self.push(Action::Pause { host });
            }
            5..8 => self.push(Action::Stop { host }),
            8 => self.push(Action::Kill { host }),
            _ => self.push(Action::PowerCut { host }),
        }
        self.away.insert(host, end < 5);
        self.pass(3_000..4_000);
    }

    fn come(&mut self, host: Host, may_restore: bool) {
        if self.away.remove(&host) == Some(true) {
            self.push(Action::Plug { host });
            self.push(Action::Wake { host });
        } else {
            let damage = (may_restore && self.rng.random_bool(0.1)).then_some(Damage::RolledBack);
            self.push(Action::Start { host, damage });
        }
    }

    fn push(&mut self, action: Action) {
        self.plan.steps.push(Step { at_ms: self.plan.heal_ms, action });
    }

    fn pass(&mut self, time_ms: Range<u64>) {
        self.plan.heal_ms += self.rng.random_range(time_ms);
    }
}
