//! SIGSTOP and SIGCONT while clients write, as on a suspended laptop or a machine that swaps.

use super::workload::{Load, check_converged, logged_down_declarations};
use crate::support::history::Answer;
use crate::support::recorder::{Recorder, assert_causal_order};
use chinwag_harness::random::Rng;
use chinwag_harness::settings::is_long_run;
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, del, set, wait_converged};
use chinwag_sim::observation::Host;
use std::cell::Cell;
use std::time::{Duration, Instant};

/// Maximum length of a pause: long enough for the paused member to be declared down.
const PAUSE_MS_MAX: u64 = 4_000;
/// Maximum time between two pauses.
const RUN_MS_MAX: u64 = 1_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn repeated_pauses_lose_no_write_and_no_running_member_is_declared_down() {
    let mut rng = Rng::from_env();
    let env = TestEnv::new();
    let recorder = Recorder::default();
    (0..3).for_each(|host| recorder.record_start(Host(host)));
    let daemons = env.overlay(["alpha", "beta", "gamma"]).await;
    let load = Load::begin("all", &daemons, &recorder);

    let duration = Duration::from_secs(if is_long_run() { 40 } else { 8 });
    let started = Instant::now();
    let mut pauses = 0;
    while started.elapsed() < duration {
        // Never pause the first daemon: it runs throughout, so no member may declare it down.
        let one = 1 + rng.number_below(2) as usize;
        recorder.record_pause(Host(one as u32));
        daemons[one].pause();
        tokio::time::sleep(Duration::from_millis(rng.number_below(PAUSE_MS_MAX))).await;
        recorder.record_resume(Host(one as u32));
        daemons[one].resume();
        tokio::time::sleep(Duration::from_millis(rng.number_below(RUN_MS_MAX))).await;
        pauses += 1;
    }

    let history = load.stop_and_take_history().await;
    let converged_after = check_converged(&history, &daemons).await;
    recorder.check(&daemons.each_ref(), &[], TIMEOUT).await;

    let writes = history.count(Answer::Acknowledged);
    let dead = logged_down_declarations(&daemons);
    eprintln!(
        "{writes} writes in {pauses} pauses, equal {converged_after:?} after the last; declared dead: {dead:?}"
    );
    assert!(writes > 0 && pauses > 0);
    assert!(dead.iter().all(|(_, member)| member != "alpha"), "{dead:?}");
}

/// Reads and writes the keys that all members share, until `is_over`.
async fn read_and_write(daemon: &Daemon, is_over: &Cell<bool>) {
    let mut step = 0;
    while !is_over.get() {
        step += 1;
        let key = format!("shared/{}", step % 5);
        let exists = daemon.get(&key).await.is_ok();
        let op =
            if exists && step % 7 == 0 { del(key) } else { set(key, &format!("{}-{step}", daemon.name)) };
        // A request to a paused daemon may time out, and another member may have deleted the key.
        let _may_fail = daemon.write(vec![op]).await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn busy_members_that_are_paused_at_random_show_each_write_after_its_past() {
    let mut rng = Rng::from_env();
    let env = TestEnv::new();
    let daemons = env.overlay(["alpha", "beta", "gamma", "delta"]).await;
    let is_over = Cell::new(false);
    let pause_at_random = async {
        let duration = Duration::from_secs(if is_long_run() { 60 } else { 12 });
        let started = Instant::now();
        while started.elapsed() < duration {
            let paused = &daemons[rng.number_below(4) as usize];
            paused.pause();
            tokio::time::sleep(Duration::from_millis(rng.number_below(2 * PAUSE_MS_MAX))).await;
            paused.resume();
            tokio::time::sleep(Duration::from_millis(rng.number_below(RUN_MS_MAX))).await;
        }
        is_over.set(true);
    };
    let [alpha, beta, gamma, delta] = daemons.each_ref().map(|daemon| read_and_write(daemon, &is_over));
    tokio::join!(pause_at_random, alpha, beta, gamma, delta);
    wait_converged(&daemons.each_ref()).await;
    assert!(assert_causal_order(&daemons.each_ref()) > 0);
}
