//! Writes of all types on three daemons at once, while one is killed and one is paused.

use super::writer::{Writer, state};
use crate::support::history::{Answer, History};
use chinwag_harness::settings::is_long_run;
use chinwag_harness::{TIMEOUT, TestEnv, wait_converged};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// The number of writes, and the length of the pause.
struct Scale {
    writes: usize,
    writers_per_daemon: usize,
    pause: Duration,
    /// Time limit for convergence after the last write and fault.
    convergence_timeout: Duration,
}

impl Scale {
    fn from_env() -> Self {
        if is_long_run() {
            let pause = Duration::from_secs(20);
            let convergence_timeout = Duration::from_secs(5);
            Scale { writes: 20_000, writers_per_daemon: 16, pause, convergence_timeout }
        } else {
            let pause = Duration::from_secs(3);
            Scale { writes: 1_500, writers_per_daemon: 4, pause, convergence_timeout: TIMEOUT }
        }
    }
}

async fn wait_for_writes(done: &AtomicUsize, count: usize) {
    while done.load(Ordering::Relaxed) < count {
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn mixed_load_with_a_kill_and_a_pause_loses_no_acknowledged_write() {
    let scale = Scale::from_env();
    let env = TestEnv::new();
    let [alpha, beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    let done = Arc::new(AtomicUsize::new(0));
    let writers = 3 * scale.writers_per_daemon;
    let mut tasks = Vec::new();
    for daemon in [&alpha, &beta, &gamma] {
        for number in 0..scale.writers_per_daemon {
            let name = format!("{}{number}", daemon.name);
            let client = daemon.client.clone();
            let writer = Writer::new(name, client, done.clone());
            tasks.push(tokio::spawn(writer.run(scale.writes / writers)));
        }
    }

    let started = Instant::now();
    wait_for_writes(&done, scale.writes / 5).await;
    gamma.kill_9();
    wait_for_writes(&done, scale.writes * 3 / 10).await;
    gamma.restart().await;
    wait_for_writes(&done, scale.writes / 2).await;
    let before = done.load(Ordering::Relaxed);
    beta.pause();
    tokio::time::sleep(scale.pause).await;
    beta.resume();
    let during = done.load(Ordering::Relaxed) - before;
    assert!(during > 0, "the others went on while beta was paused");
    let mut history = History::default();
    for task in tasks {
        history.append(task.await.unwrap());
    }
    let quiet = Instant::now();
    wait_converged(&[&alpha, &beta, &gamma]).await;
    let converged_after = quiet.elapsed();

    let [acknowledged, refused, unanswered] =
        [Answer::Acknowledged, Answer::Refused, Answer::None].map(|a| history.count(a));
    eprintln!(
        "{acknowledged} acknowledged, {refused} refused, {unanswered} unanswered in {:?}, {during} of them while beta was paused; \
         all equal {converged_after:?} after the last",
        quiet - started,
    );
    assert!(acknowledged > scale.writes * 8 / 10, "most were acknowledged");
    assert!(converged_after < scale.convergence_timeout, "equal after {converged_after:?}");
    for daemon in [&alpha, &beta, &gamma] {
        let violations = history.violations(&state(daemon).await);
        assert!(violations.is_empty(), "{}: {violations:#?}", daemon.name);
    }
    gamma.assert_suspected_at_most(&["beta"]);
    beta.assert_suspected_at_most(&["gamma"]);
}
