//! kill -9 while clients write: acknowledged writes survive, and all members converge after each round.
//!
//! There are three daemons with two writers each. In a round, each daemon takes a random number of writes, is
//! killed and restarted, independently of the others, so often two or all three are down at once.
//! Every second start is itself killed at a random moment, and repeated.

use super::workload::{Load, Uptime, history_of};
use super::writer::{Writer, state, state_filtered};
use crate::support::history::Answer;
use crate::support::recorder::Recorder;
use chinwag_harness::random::Rng;
use chinwag_harness::settings::is_long_run;
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, wait_converged};
use chinwag_sim::observation::Host;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The complete history is checked on all three daemons once in this many rounds, and in the last rounds.
const ROUNDS_BETWEEN_CHECKS: usize = 20;
const WRITERS_EACH: usize = 2;
/// Maximum delay between spawning a daemon and killing it during startup.
const STARTUP_KILL_DELAY_MAX: Duration = Duration::from_millis(60);

/// The times of one daemon's faults in one round.
struct KillPlan {
    uptime: Uptime,
    start: Option<Duration>,
}

impl KillPlan {
    fn random(rng: &mut Rng) -> Self {
        let start = Duration::from_micros(rng.number_below(STARTUP_KILL_DELAY_MAX.as_micros() as u64));
        KillPlan { uptime: Uptime::random(rng), start: (rng.number_below(2) == 0).then_some(start) }
    }

    fn kills(&self) -> usize {
        1 + usize::from(self.start.is_some())
    }
}

/// Runs a daemon under load, kills it, restarts it, and checks its state.
async fn kill_and_restart(
    daemon: &mut Daemon,
    writers: &mut Vec<Writer>,
    plan: &KillPlan,
    host: Host,
    recorder: &Recorder,
) {
    let load = Load::resume(std::mem::take(writers), daemon);
    load.run_for(&plan.uptime).await;
    daemon.kill_9();
    recorder.record_kill(host);
    *writers = load.stop().await;

    if let Some(start) = plan.start {
        recorder.record_start(host);
        daemon.respawn();
        tokio::time::sleep(start).await;
        daemon.kill_9();
        recorder.record_kill(host);
    }
    recorder.record_start(host);
    daemon.restart().await;
    for writer in writers {
        let own = state_filtered(daemon, |key| writer.owns(key)).await;
        let violations = writer.history().filter(|key| writer.owns(key)).violations(&own);
        assert!(violations.is_empty(), "{} after a kill: {violations:#?}", daemon.name);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn random_kills_of_all_members_lose_no_acknowledged_write() {
    let rounds = if is_long_run() { 102 } else { 4 };
    let mut rng = Rng::from_env();
    let env = TestEnv::new();
    let recorder = Recorder::default();
    let hosts = [Host(0), Host(1), Host(2)];
    hosts.iter().for_each(|host| recorder.record_start(*host));
    let mut daemons = env.overlay(["alpha", "beta", "gamma"]).await;
    let mut writers = hosts.map(|host| {
        let done = Arc::default();
        let daemon = &daemons[host.index()];
        let writer = |n| Writer::new(format!("{}{n}", daemon.name), daemon.client.clone(), Arc::clone(&done));
        (0..WRITERS_EACH).map(|n| writer(n).with_recorder(host, &recorder)).collect::<Vec<_>>()
    });
    let mut kills = 0;
    let mut slowest = Duration::ZERO;
    for round in 1..=rounds {
        let plans: [KillPlan; 3] = std::array::from_fn(|_| KillPlan::random(&mut rng));
        kills += plans.iter().map(KillPlan::kills).sum::<usize>();
        let [alpha, beta, gamma] = &mut daemons;
        let [a, b, c] = &mut writers;
        tokio::join!(
            kill_and_restart(alpha, a, &plans[0], hosts[0], &recorder),
            kill_and_restart(beta, b, &plans[1], hosts[1], &recorder),
            kill_and_restart(gamma, c, &plans[2], hosts[2], &recorder),
        );

        let started = Instant::now();
        wait_converged(&daemons.each_ref()).await;
        slowest = slowest.max(started.elapsed());
        if round == rounds || round % ROUNDS_BETWEEN_CHECKS == 0 {
            let history = history_of(writers.iter().flatten());
            for daemon in &daemons {
                let violations = history.violations(&state(daemon).await);
                assert!(violations.is_empty(), "{} in round {round}: {violations:#?}", daemon.name);
            }
        }
    }
    recorder.check(&daemons.each_ref(), &[], TIMEOUT).await;
    let history = history_of(writers.iter().flatten());
    let [acknowledged, refused, unanswered] =
        [Answer::Acknowledged, Answer::Refused, Answer::None].map(|a| history.count(a));
    eprintln!(
        "{kills} kills in {rounds} rounds; {acknowledged} writes acknowledged, {refused} refused, {unanswered} unanswered; all agreed \
         within {slowest:?} of the last start of each round"
    );
    assert!(
        kills >= 3 * rounds && acknowledged > rounds && unanswered > 0,
        "some kills must interrupt writes"
    );
}
