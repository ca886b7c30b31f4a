//! One daemon is killed repeatedly while clients write: a thousand times with `CHINWAG_LONG=1`.
//! Its store is checked after each kill.

use super::workload::{Load, Uptime, history_of};
use super::writer::{Writer, state};
use crate::support::history::Answer;
use chinwag_harness::TestEnv;
use chinwag_harness::random::Rng;
use chinwag_harness::settings::is_long_run;
use std::sync::Arc;

const WRITERS: usize = 4;
/// Kills between two checks of the complete history. The store is checked after each kill.
const KILLS_BETWEEN_CHECKS: usize = 50;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn store_passes_check_after_each_of_many_kills() {
    let kills = if is_long_run() { 1_000 } else { 10 };
    let mut rng = Rng::from_env();
    let env = TestEnv::new();
    // Frequent checkpoints, so that some kills interrupt them.
    let mut daemon = env
        .start_with("alpha", &["--listen", "127.0.0.1:0", "--checkpoint-every", "64"], &["--init", "home"])
        .await;
    let done = Arc::default();
    let writer = |n| Writer::new(format!("w{n}"), daemon.client.clone(), Arc::clone(&done));
    let mut writers: Vec<Writer> = (0..WRITERS).map(writer).collect();
    let data = daemon.data.display().to_string();

    for n in 1..=kills {
        let load = Load::resume(writers, &daemon);
        load.run_for(&Uptime::random(&mut rng)).await;
        daemon.kill_9();
        writers = load.stop().await;

        let output = env.cli(["doctor", "--store", "--data", &data]).await;
        assert_eq!(output.code, 0, "after kill {n}: {}{}", output.out, output.err);

        daemon.restart().await;
        if n == kills || n % KILLS_BETWEEN_CHECKS == 0 {
            let violations = history_of(&writers).violations(&state(&daemon).await);
            assert!(violations.is_empty(), "after kill {n}: {violations:#?}");
            let check = daemon.client.check(&Default::default()).await.unwrap();
            assert!(check.healthy, "after kill {n}: {check:#?}");
        }
    }

    let history = history_of(&writers);
    let [acknowledged, refused, unanswered] =
        [Answer::Acknowledged, Answer::Refused, Answer::None].map(|a| history.count(a));
    eprintln!(
        "{kills} kills; {acknowledged} writes acknowledged, {refused} refused, {unanswered} unanswered; every check was clean"
    );
    assert!(acknowledged > kills && unanswered > 0, "some kills must interrupt writes");
}
