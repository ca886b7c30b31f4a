//! Clients on several hosts that take turns to write, while a host drops out for a few seconds.
//!
//! The other writes of a plan are spread evenly, so few of them are in flight together. Here each write
//! follows the one before it closely, so a member that applies writes in the order of their arrival, or
//! writer by writer, shows them in the wrong order.

use super::{BEGIN_MS, NOT_EMPTY, PlanBuilder};
use crate::observation::Host;
use crate::plan::{Action, Plan, PlannedOp, WaitFor};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

/// One seed in this many has such clients.
const SEED_INTERVAL: u64 = 3;
/// The clients write around this many of the plan's steps at most.
const BURSTS_MAX: usize = 8;
const WRITES_PER_BURST: u64 = 16;

/// Adds dropouts, and bursts of writes around the moments at which a fault begins or ends. Uses a random
/// stream of its own, so that other draws stay the same.
pub(super) fn draw(plan: &mut Plan) {
    if plan.seed % SEED_INTERVAL != 1 || plan.hosts < 2 {
        return;
    }
    let mut rng = ChaCha8Rng::seed_from_u64(plan.seed);
    rng.set_stream(20);
    let mut builder = PlanBuilder { rng: &mut rng, plan, begin_ms: BEGIN_MS };
    for _ in 0..builder.rng.random_range(0..=2) {
        builder.add_dropout();
    }
    let faults = builder.plan.steps.iter().filter(|step| !step.action.is_client_op());
    let moments: Vec<u64> = faults.map(|step| step.at_ms).collect();
    for at_ms in moments.sample(builder.rng, BURSTS_MAX).copied().collect::<Vec<u64>>() {
        builder.add_turns(at_ms);
    }
}

impl PlanBuilder<'_> {
    /// Cuts a host off for long enough that its TCP connections are replaced.
    fn add_dropout(&mut self) {
        let side = vec![self.any_host()];
        let at = self.any_time();
        let lasts_ms = self.rng.random_range(2_000..6_000);
        self.push(at, Action::Partition { side });
        self.push(at + lasts_ms, Action::RestoreAll);
    }

    /// Lets three hosts write in turn, from shortly before `around_ms` on.
    fn add_turns(&mut self, around_ms: u64) {
        let writers: [Host; 3] = std::array::from_fn(|_| self.any_host());
        let spacing_ms = *[5, 30, 150].choose(self.rng).expect(NOT_EMPTY);
        let begin_ms = around_ms.saturating_sub(spacing_ms * WRITES_PER_BURST / 3).max(self.begin_ms);
        for turn in 0..WRITES_PER_BURST {
            let op = match self.rng.random_range(0..4) {
                0 => self.draw_op(2),
                1 => PlannedOp::Delete(0),
                _ => PlannedOp::Set(0),
            };
            let host = writers[turn as usize % writers.len()];
            self.push(
                begin_ms + turn * spacing_ms,
                Action::Write { host, ops: vec![op], wait: WaitFor::Local },
            );
        }
    }
}
