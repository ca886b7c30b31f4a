//! One daemon is killed repeatedly while clients write: a thousand times with `CHINWAG_LONG=1`. Its store is checked
//! after each kill.

use super::rng::Luck;
use super::workload::{Life, Load, history_of};
use crate::support::Ground;
use crate::support::history::Answer;
use crate::support::settings::is_long;
use crate::support::writer::{Writer, state};
use std::sync::Arc;

const WRITERS: usize = 4;
/// Kills between two checks of the complete history. The store is checked after each kill.
const LIVES_BETWEEN_LOOKS: usize = 50;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_survives_kill_9_again_and_again_and_every_check_is_clean() {
    let lives = if is_long() { 1_000 } else { 10 };
    let mut luck = Luck::of_this_run();
    let ground = Ground::new();
    // Frequent checkpoints, so that some kills interrupt them.
    let mut daemon = ground.start_with("alpha", &["--checkpoint-every", "64"], &[]).await;
    let done = Arc::default();
    let writer = |n| Writer::new(format!("w{n}"), daemon.client.clone(), Arc::clone(&done));
    let mut writers: Vec<Writer> = (0..WRITERS).map(writer).collect();
    let data = daemon.data.display().to_string();
    for n in 1..=lives {
        let load = Load::resume(writers, &daemon);
        load.last(&Life::draw(&mut luck)).await;
        daemon.kill_9();
        writers = load.stop().await;
        let told = ground.cli(["check", "--data", &data]).await;
        assert_eq!(told.code, 0, "after kill {n}: {}{}", told.out, told.err);
        daemon.start_again().await;
        if n == lives || n % LIVES_BETWEEN_LOOKS == 0 {
            let violations = history_of(&writers).violations(&state(&daemon).await);
            assert!(violations.is_empty(), "after kill {n}: {violations:#?}");
            let check = daemon.client.check(&Default::default()).await.unwrap();
            assert!(check.healthy, "after kill {n}: {check:#?}");
        }
    }
    let history = history_of(&writers);
    let [yes, no, none] = [Answer::Acknowledged, Answer::Refused, Answer::None].map(|a| history.count(a));
    eprintln!(
        "{lives} kills; {yes} writes acknowledged, {no} refused, {none} unanswered; every check was clean"
    );
    assert!(yes > lives && none > 0, "the kills fell into writes");
}
