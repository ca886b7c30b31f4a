//! Plans on a LAN with one kind of fault, which repeats or lasts. Only these runs are orderly enough for the
//! checkers of the failure detector's exact time limits.

use super::{BEGIN_MS, PlanBuilder, STALL_SPREAD_MS};
use crate::observation::Host;
use crate::plan::{
    Action, DiskPlan, LaptopPlan, NetworkPlan, Plan, PlannedOp, StatePlan, Transport, WaitFor,
};
use chinwag_membership::Profile;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// One seed in this many draws such a plan.
const SEED_INTERVAL: u64 = 8;
const END_MS: u64 = 180_000;

#[derive(Debug, Clone, Copy)]
pub(super) enum LanFault {
    Dropouts,
    PartialCuts,
    Vanishing,
    Stalls,
}

impl LanFault {
    pub(super) fn of_seed(seed: u64) -> Option<Self> {
        let all = [LanFault::Dropouts, LanFault::PartialCuts, LanFault::Vanishing, LanFault::Stalls];
        (seed % SEED_INTERVAL == SEED_INTERVAL - 1).then(|| all[(seed / SEED_INTERVAL) as usize % all.len()])
    }
}

pub(super) fn draw(seed: u64, fault: LanFault) -> Plan {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(10);
    let hosts_min = if matches!(fault, LanFault::PartialCuts) { 3 } else { 2 };
    let hosts_max = if rng.random_bool(0.7) { 5 } else { 14 };
    let hosts = rng.random_range(hosts_min..=hosts_max);
    let transport = if rng.random_bool(0.7) { Transport::Tcp } else { Transport::Quic };

    let mut plan = Plan {
        seed,
        hosts,
        profile: Profile::Lan,
        heal_ms: END_MS,
        settle_ms: 4_000,
        network: NetworkPlan { transport, latency_us: (200, 5_000), ..NetworkPlan::default() },
        disk: DiskPlan::default(),
        state: StatePlan::default(),
        never_restarted: Vec::new(),
        hostile: Vec::new(),
        laptops: LaptopPlan::default(),
        household: None,
        files: None,
        steps: Vec::new(),
    };

    let mut builder = PlanBuilder { rng: &mut rng, plan: &mut plan, begin_ms: 2 * BEGIN_MS };
    match fault {
        LanFault::Dropouts => builder.add_dropouts(),
        LanFault::PartialCuts => builder.add_partial_cuts(),
        LanFault::Vanishing => builder.add_vanishings(),
        LanFault::Stalls => builder.add_stalls(),
    }
    builder.add_waiting_clients(if matches!(fault, LanFault::PartialCuts) {
        WaitFor::All
    } else {
        WaitFor::Online
    });

    plan.steps.sort_by_key(|step| step.at_ms);
    plan
}

impl PlanBuilder<'_> {
    fn add_dropouts(&mut self) {
        let laptop = self.any_host();
        let longest_ms = self.rng.random_range(3_000..9_000).min(7_999);
        let mut at = self.begin_ms;
        while at < END_MS {
            self.push(at, Action::Partition { side: vec![laptop] });
            at += self.rng.random_range(longest_ms * 2 / 3..=longest_ms);
            self.push(at, Action::RestoreAll);
            at += self.rng.random_range(10_000..16_000);
        }
    }

    /// Cuts some paths for good, and restarts or meters a host, which may be a relay.
    fn add_partial_cuts(&mut self) {
        for _ in 0..self.rng.random_range(1..self.plan.hosts - 1) {
            let from = self.any_host();
            let to = Host((from.0 + self.rng.random_range(1..self.plan.hosts)) % self.plan.hosts);
            let at = self.begin_ms + self.rng.random_range(0..3) * 20_000;
            self.push(at, Action::Cut { from, to });
            if self.rng.random_bool(0.6) {
                self.push(at, Action::Cut { from: to, to: from });
            }
        }
        let host = self.any_host();
        let at = self.any_time();
        let action = match self.rng.random_range(0..3) {
            0 => Action::Kill { host },
            1 => Action::PowerCut { host },
            _ => Action::Meter { host, is_metered: true },
        };
        self.push(at, action);
        let off_ms = self.rng.random_range(500..20_000);
        self.push(at + off_ms, Action::Start { host, damage: None });
    }

    fn add_vanishings(&mut self) {
        for round in 0..3 {
            let host = self.any_host();
            let at = self.begin_ms + round * 55_000 + self.rng.random_range(0..5_000);
            if self.rng.random_bool(0.5) {
                self.push(at, Action::Pause { host });
                self.push(at + 35_000, Action::Resume { host });
            } else {
                let off_ms = self.rng.random_range(3_000..20_000);
                self.push(at, Action::PowerCut { host });
                self.push(at + off_ms, Action::Start { host, damage: None });
            }
        }
    }

    /// In the profile `fast`, where each of these pauses would cause a verdict if it were the first.
    fn add_stalls(&mut self) {
        self.plan.profile = Profile::Fast;
        let host = self.any_host();
        let mut at = self.begin_ms;
        for _ in 0..5 {
            self.push(at, Action::Pause { host });
            at += self.rng.random_range(3_000..4_000);
            self.push(at, Action::Resume { host });
            at += STALL_SPREAD_MS;
        }
        self.plan.heal_ms = at;
    }

    fn add_waiting_clients(&mut self, wait: WaitFor) {
        for n in 0..60 {
            let at = self.any_time();
            let host = self.any_host();
            let write = Action::Write { host, ops: vec![PlannedOp::Add(0)], wait };
            self.push(at, if n % 6 == 0 { Action::Put { host, record: n } } else { write });
        }
    }
}
