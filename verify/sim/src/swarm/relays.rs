//! Plans of laptops behind routers, which have no public member and meet at one or two relay servers.
//!
//! The servers stop, crash, freeze and lie, while the laptops sleep, restart and move.

use super::NOT_EMPTY;
use crate::checkers::relays::SETTLE_TIME;
use crate::observation::{Damage, Host};
use crate::plan::{
    Action, DiskPlan, HouseholdPlan, LaptopPlan, MailCarrier, NetworkPlan, Plan, PlannedOp, RelayMode,
    StatePlan, Step, Transport, WaitFor,
};
use chinwag_membership::Profile;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeMap;
use std::ops::Range;

/// Lower seeds draw no such plan, so that the fixed seeds of the tests and the gate keep their plans.
const FIRST_SEED: u64 = 1_799_220_000_000;
/// The same for the mail at the first server.
const FIRST_MAIL_SEED: u64 = 1_799_545_000_000;
/// One seed in this many draws such a plan. No other kind of plan has this remainder.
const SEED_INTERVAL: u64 = 16;
const SEED_REMAINDER: u64 = 1;
/// By this time all hosts have joined.
const BEGIN_MS: u64 = 12_000;
const FOUNDER: Host = Host(0);

const FAULTY_MODES: [RelayMode; 5] =
    [RelayMode::Stopped, RelayMode::Killed, RelayMode::Frozen, RelayMode::Dropping, RelayMode::Forging];

pub(super) fn is_drawn_by(seed: u64) -> bool {
    seed >= FIRST_SEED && seed % SEED_INTERVAL == SEED_REMAINDER
}

pub(super) fn draw(seed: u64) -> Plan {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(80);
    let hosts = *[2, 3, 3, 3, 4, 5].choose(&mut rng).expect(NOT_EMPTY);
    let hard_share = *[0.0, 0.7, 1.0].choose(&mut rng).expect(NOT_EMPTY);
    let relays = rng.random_range(1..=2);
    let household = HouseholdPlan {
        is_across_internet: true,
        firewalled: (0..hosts).map(Host).collect(),
        isolated: (0..hosts).map(Host).filter(|_| rng.random_bool(hard_share)).collect(),
        relays,
        mail: (seed >= FIRST_MAIL_SEED && rng.random_bool(0.7)).then_some(MailCarrier::Relay),
        ..HouseholdPlan::default()
    };
    let transport = if rng.random_bool(0.3) { Transport::Tcp } else { Transport::Quic };
    let plan = Plan {
        seed,
        hosts,
        profile: if rng.random_bool(0.3) { Profile::Wan } else { Profile::Lan },
        heal_ms: BEGIN_MS,
        settle_ms: 4_000,
        network: NetworkPlan { transport, latency_us: (10_000, 30_000), ..NetworkPlan::default() },
        disk: DiskPlan::default(),
        state: StatePlan::default(),
        never_restarted: Vec::new(),
        hostile: Vec::new(),
        laptops: LaptopPlan::default(),
        household: Some(household),
        files: None,
        steps: Vec::new(),
    };
    Travels { rng, plan, relays, away: BTreeMap::new(), evicted: None }.play()
}

/// Writes the steps in time order. The plan's `heal_ms` is the time of the next step.
struct Travels {
    rng: ChaCha8Rng,
    plan: Plan,
    relays: usize,
    /// The laptops that are asleep or off, each with the step that ends that.
    away: BTreeMap<Host, Action>,
    evicted: Option<Host>,
}

impl Travels {
    fn play(mut self) -> Plan {
        for _ in 0..self.rng.random_range(2..=4) {
            let relay = self.rng.random_range(0..self.relays);
            let mode = *FAULTY_MODES.choose(&mut self.rng).expect(NOT_EMPTY);
            let has_fault = self.rng.random_bool(0.8);
            if has_fault {
                self.push(Action::Relay { relay, mode });
            }

            for _ in 0..self.rng.random_range(0..4) {
                self.pass(200..8_000);
                self.change_a_laptop();
            }
            let rest_ms = if self.rng.random_bool(0.6) { 500..8_000 } else { 8_000..75_000 };
            self.pass(rest_ms);

            // A second server may stay faulty.
            if relay == 0 || self.rng.random_bool(0.7) {
                self.push(Action::Relay { relay, mode: RelayMode::Sound });
            }
            self.pass(1..10_000);
            if self.rng.random_bool(0.5) {
                self.calm();
            }
        }
        self.calm();
        self.plan
    }

    fn change_a_laptop(&mut self) {
        let host = Host(self.rng.random_range(0..self.plan.hosts));
        if let Some(comeback) = self.away.remove(&host) {
            self.push(comeback);
            self.pass(0..3_000);
            return self.push(Action::Plug { host });
        }

        self.write(host, WaitFor::Local);
        match self.rng.random_range(0..12) {
            0..3 => {
                self.push(Action::Unplug { host });
                self.push(Action::Pause { host });
                self.away.insert(host, Action::Wake { host });
            }
            3..6 => {
                let ends = [Action::Stop { host }, Action::Kill { host }, Action::PowerCut { host }];
                let end = ends.choose(&mut self.rng).expect(NOT_EMPTY).clone();
                self.push(end);
                self.pass(500..1_000);
                let damage = self.rng.random_bool(0.15).then_some(Damage::Corrupt);
                self.away.insert(host, Action::Start { host, damage });
            }
            6..9 => {
                self.push(Action::Unplug { host });
                self.pass(1_000..5_000);
                self.push(Action::Plug { host });
                self.push(Action::Move { host });
            }
            9..11 => self.push(Action::Renumber { host }),
            _ if host != FOUNDER && self.evicted.is_none() && !self.away.contains_key(&FOUNDER) => {
                self.evicted = Some(host);
                self.push(Action::Evict { host });
            }
            _ => {}
        }
    }

    /// No fault begins or ends for a while. Then each laptop writes.
    fn calm(&mut self) {
        self.plan.heal_ms += SETTLE_TIME.as_millis() as u64 + 2_000;
        if self.rng.random_bool(0.3) {
            self.pass(60_000..65_000);
        }
        for host in (0..self.plan.hosts).map(Host) {
            self.write(host, WaitFor::Online);
        }
        self.pass(1_000..3_000);
    }

    fn write(&mut self, host: Host, wait: WaitFor) {
        if !self.away.contains_key(&host) && self.evicted != Some(host) {
            self.push(Action::Write { host, ops: vec![PlannedOp::Add(0)], wait });
        }
    }

    fn push(&mut self, action: Action) {
        self.plan.steps.push(Step { at_ms: self.plan.heal_ms, action });
    }

    fn pass(&mut self, time_ms: Range<u64>) {
        self.plan.heal_ms += self.rng.random_range(time_ms);
    }
}
