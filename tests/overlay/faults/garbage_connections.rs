//! Unauthenticated connections to the open ports while members write.

use super::workload::{Load, check_converged};
use crate::support::history::Answer;
use crate::support::recorder::Recorder;
use chinwag_base::address::Transport;
use chinwag_harness::random::random_bytes;
use chinwag_harness::{TIMEOUT, TestEnv, ensure, eventually};
use chinwag_sim::observation::Host;
use std::io::Write as _;
use std::net::TcpStream;
use std::time::Instant;

const CONNECTIONS: u64 = 1_000;
/// Minimum number of writes, so that every kind of operation occurs.
const WRITES_MIN: usize = 80;
/// Maximum growth of a daemon's memory.
const GROWTH_KIB_MAX: u64 = 200 * 1_024;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn garbage_connections_do_not_disrupt_writes() {
    // The connections take all the processor time that the daemon gets. With a small share of a core, its
    // acks are late, and its peers rightly suspect it.
    let env = TestEnv::new();
    let recorder = Recorder::default();
    (0..3).for_each(|host| recorder.record_start(Host(host)));
    let daemons = env.overlay(["alpha", "beta", "gamma"]).await;
    let before = daemons[0].resident_kib();
    let load = Load::begin("all", &daemons, &recorder);

    let at = daemons[0].listen_address(Transport::Tcp).await;
    let started = Instant::now();
    let connect_all = move || {
        let mut held = Vec::new();
        for seed in 0..CONNECTIONS {
            // The daemon may refuse or close the connection.
            let Ok(mut stream) = TcpStream::connect(at) else { continue };
            let _ = stream.write_all(&random_bytes(1 << (seed % 13), seed + 1));
            // Every third connection stays open, so that the open connections exceed the daemon's limit.
            if seed % 3 == 0 {
                held.push(stream);
            }
        }
        held
    };

    let held = tokio::task::spawn_blocking(connect_all).await.unwrap();
    let took = started.elapsed();
    let writes = load.done();

    // On a fast machine the connections end after a few writes,
    // but the checkers need some writes of each kind.
    let more = async || ensure(load.done() >= WRITES_MIN, || format!("{} writes", load.done()));
    eventually("the writers make progress", more).await;
    let history = load.stop_and_take_history().await;
    check_converged(&history, &daemons).await;
    drop(held);

    eprintln!("{CONNECTIONS} connections in {took:?}, and {writes} writes meanwhile");
    assert!(writes > 0 && history.count(Answer::None) == 0, "all are answered");
    recorder.check(&daemons.each_ref(), &[], TIMEOUT).await;
    for daemon in &daemons {
        assert_eq!(daemon.suspected(), [""; 0], "by {}", daemon.name);
    }
    if let (Some(before), Some(after)) = (before, daemons[0].resident_kib()) {
        assert!(after < before + GROWTH_KIB_MAX, "{before} KiB before, {after} KiB after");
    }
}
