//! Plans in which a laptop misses large writes, and returns behind one slow link that all its peers share.
//! Its disk may be full for minutes. No client is active meanwhile, so the checker for endless work applies.

use super::{BEGIN_MS, NOT_EMPTY, PlanBuilder};
use crate::checkers::endless_work::SETTLE_TIME;
use crate::observation::Host;
use crate::plan::{
    Action, DiskPlan, LaptopPlan, NetworkPlan, Plan, PlannedOp, StatePlan, Transport, WaitFor,
};
use chinwag_membership::Profile;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// One seed in this many draws such a plan.
const SEED_INTERVAL: u64 = 32;
const SEED_REMAINDER: u64 = 21;
/// The link carries the missed writes in this time, so it can't carry them twice in [`SETTLE_TIME`].
const MISSED_MS: u64 = 100_000;
/// The time to settle, and some more in which the checker would see further work.
const IDLE_MS: u64 = SETTLE_TIME.as_millis() as u64 + 30_000;

pub(super) fn is_drawn_by(seed: u64) -> bool {
    seed % SEED_INTERVAL == SEED_REMAINDER
}

pub(super) fn draw(seed: u64) -> Plan {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    rng.set_stream(40);
    let hosts = rng.random_range(2..=7);
    let laptop = Host(hosts - 1);
    let bytes_per_second = *[8_000, 16_000].choose(&mut rng).expect(NOT_EMPTY);
    let network = NetworkPlan {
        transport: if rng.random_bool(0.5) { Transport::Tcp } else { Transport::Quic },
        latency_us: (39_000, 41_000),
        bytes_per_second: Some(bytes_per_second),
        slow_host: Some(laptop),
        ..NetworkPlan::default()
    };

    let mut plan = Plan {
        seed,
        hosts,
        profile: Profile::Lan,
        // The steps are drawn first, and determine the end.
        heal_ms: u64::MAX,
        settle_ms: 4_000,
        network,
        disk: DiskPlan::default(),
        state: StatePlan::default(),
        never_restarted: Vec::new(),
        hostile: Vec::new(),
        laptops: LaptopPlan::default(),
        household: None,
        files: None,
        steps: Vec::new(),
    };
    if rng.random_bool(0.3) {
        plan.state.log_bytes = 200_000;
    }

    let mut builder = PlanBuilder { rng: &mut rng, plan: &mut plan, begin_ms: 2 * BEGIN_MS };
    let returns_at = builder.add_missed_writes(laptop, bytes_per_second * MISSED_MS / 1_000);
    plan.heal_ms = builder.add_return(laptop, returns_at) + IDLE_MS;
    plan
}

impl PlanBuilder<'_> {
    /// Stops the last host, and lets the others write about `bytes`. Returns when they have finished.
    fn add_missed_writes(&mut self, laptop: Host, bytes: u64) -> u64 {
        self.push(self.begin_ms, Action::Stop { host: laptop });
        let value_bytes = *[5_000, 20_000, 60_000].choose(self.rng).expect(NOT_EMPTY);
        let mut at = self.begin_ms + 3_000;
        for _ in 0..bytes / value_bytes as u64 {
            let host = Host(self.rng.random_range(0..laptop.0));
            self.push(
                at,
                Action::Write { host, ops: vec![PlannedOp::Large(value_bytes)], wait: WaitFor::Local },
            );
            at += 50;
        }
        at + 3_000
    }

    /// Starts the laptop among a few small writes. Returns the time of the last step.
    fn add_return(&mut self, laptop: Host, mut at: u64) -> u64 {
        self.push(at, Action::Start { host: laptop, damage: None });
        for _ in 0..10 {
            at += self.rng.random_range(100..2_000);
            let host = self.any_host();
            let ops = vec![self.draw_op(2)];
            self.push(at, Action::Write { host, ops, wait: WaitFor::Local });
        }
        if self.rng.random_bool(0.4) {
            self.push(at, Action::FullDisk { host: laptop });
            at += IDLE_MS;
            self.push(at, Action::GoodDisk { host: laptop });
        }
        at
    }
}
