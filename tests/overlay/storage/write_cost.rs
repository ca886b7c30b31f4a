//! What a write costs in an overlay whose members have often been restarted.

use chinwag_harness::{Daemon, TestEnv, set};
use std::time::Duration;

/// The members' acknowledged clocks are saved within ten seconds of a write.
const BOOKKEEPING_TIME: Duration = Duration::from_secs(13);

/// The bytes that the daemon has passed to `write` and its relatives.
fn written_bytes(daemon: &Daemon) -> u64 {
    let counters = std::fs::read_to_string(format!("/proc/{}/io", daemon.pid())).unwrap();
    counters.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse().unwrap()
}

/// What `receiver` writes for one small write of `writer`.
async fn cost_of_one_write(writer: &Daemon, receiver: &Daemon) -> u64 {
    writer.write_everywhere(vec![set("ready", "yes")]).await;
    tokio::time::sleep(BOOKKEEPING_TIME).await;
    let before = written_bytes(receiver);
    writer.write_everywhere(vec![set("note", "hello")]).await;
    tokio::time::sleep(BOOKKEEPING_TIME).await;
    written_bytes(receiver) - before
}

#[tokio::test]
#[ignore = "slow"]
async fn a_write_costs_no_more_on_the_disk_after_two_hundred_starts() {
    let env = TestEnv::new();
    let [writer, receiver, mut restarted, _others @ ..] =
        env.overlay(["a", "b", "c", "d", "e", "f", "g", "h"]).await;
    let at_first = cost_of_one_write(&writer, &receiver).await;
    for _ in 0..200 {
        restarted.kill_9();
        restarted.restart().await;
        restarted.write(vec![set("started", "yes")]).await.unwrap();
    }
    let at_last = cost_of_one_write(&writer, &receiver).await;
    eprintln!("one write: {at_first} bytes in the new overlay, and {at_last} after 200 starts");
    assert!(at_last <= 2 * at_first + 20_000);
}
