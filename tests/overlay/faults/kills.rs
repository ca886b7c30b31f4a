//! kill -9 while clients write: acknowledged writes survive, and all members converge after each round.
//!
//! There are three daemons with two writers each. In a round, each daemon takes a random number of writes, is killed
//! and restarted, independently of the others, so often two or all three are down at once. Every second start is itself
//! killed at a random moment, and repeated.

use super::recorder::Witness;
use super::rng::Luck;
use super::workload::{Life, Load, history_of};
use crate::support::history::Answer;
use crate::support::settings::is_long;
use crate::support::writer::{Writer, state, state_under};
use crate::support::{Daemon, Ground, PATIENCE, agree};
use chinwag_sim::observation::Host;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The complete history is checked on all three in the last rounds, and in every n-th one.
const ROUNDS_BETWEEN_LOOKS: usize = 20;
const WRITERS_EACH: usize = 2;
/// Maximum time until a start is killed.
const START_MAX: Duration = Duration::from_millis(60);

/// The times of one daemon's faults in one round.
struct Fate {
    life: Life,
    start: Option<Duration>,
}

impl Fate {
    fn draw(luck: &mut Luck) -> Self {
        let start = Duration::from_micros(luck.below(START_MAX.as_micros() as u64));
        Fate { life: Life::draw(luck), start: (luck.below(2) == 0).then_some(start) }
    }

    fn kills(&self) -> usize {
        1 + usize::from(self.start.is_some())
    }
}

/// Runs a daemon under load, kills it, restarts it, and checks its state.
async fn live(daemon: &mut Daemon, writers: &mut Vec<Writer>, fate: &Fate, host: Host, witness: &Witness) {
    let load = Load::resume(std::mem::take(writers), daemon);
    load.last(&fate.life).await;
    daemon.kill_9();
    witness.killed(host);
    *writers = load.stop().await;

    if let Some(start) = fate.start {
        witness.starts(host);
        daemon.spawn_again();
        tokio::time::sleep(start).await;
        daemon.kill_9();
        witness.killed(host);
    }
    witness.starts(host);
    daemon.start_again().await;
    for writer in writers {
        let own = state_under(daemon, |key| writer.owns(key)).await;
        let violations = writer.history().under(|key| writer.owns(key)).violations(&own);
        assert!(violations.is_empty(), "{} after a kill: {violations:#?}", daemon.name);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_of_all_members_at_random_moments_loses_nothing_that_was_acknowledged() {
    let rounds = if is_long() { 102 } else { 4 };
    let mut luck = Luck::of_this_run();
    let (ground, witness, hosts) = (Ground::new(), Witness::default(), [Host(0), Host(1), Host(2)]);
    hosts.iter().for_each(|host| witness.starts(*host));
    let mut daemons = ground.overlay(["alpha", "beta", "gamma"]).await;
    let mut writers = hosts.map(|host| {
        let done = Arc::default();
        let daemon = &daemons[host.index()];
        let writer = |n| Writer::new(format!("{}{n}", daemon.name), daemon.client.clone(), Arc::clone(&done));
        (0..WRITERS_EACH).map(|n| writer(n).watched(host, &witness)).collect::<Vec<_>>()
    });
    let (mut kills, mut slowest) = (0, Duration::ZERO);
    for round in 1..=rounds {
        let fates: [Fate; 3] = std::array::from_fn(|_| Fate::draw(&mut luck));
        kills += fates.iter().map(Fate::kills).sum::<usize>();
        let [alpha, beta, gamma] = &mut daemons;
        let [a, b, c] = &mut writers;
        tokio::join!(
            live(alpha, a, &fates[0], hosts[0], &witness),
            live(beta, b, &fates[1], hosts[1], &witness),
            live(gamma, c, &fates[2], hosts[2], &witness),
        );

        let begun = Instant::now();
        agree(&daemons.each_ref()).await;
        slowest = slowest.max(begun.elapsed());
        if round == rounds || round % ROUNDS_BETWEEN_LOOKS == 0 {
            let history = history_of(writers.iter().flatten());
            for daemon in &daemons {
                let violations = history.violations(&state(daemon).await);
                assert!(violations.is_empty(), "{} in round {round}: {violations:#?}", daemon.name);
            }
        }
    }
    witness.judges(&daemons.each_ref(), &[], PATIENCE).await;
    let history = history_of(writers.iter().flatten());
    let [yes, no, none] = [Answer::Acknowledged, Answer::Refused, Answer::None].map(|a| history.count(a));
    eprintln!(
        "{kills} kills in {rounds} rounds; {yes} writes acknowledged, {no} refused, {none} unanswered; all agreed \
         within {slowest:?} of the last start of each round"
    );
    assert!(kills >= 3 * rounds && yes > rounds && none > 0, "the kills fell into writes");
}
