//! What a write costs on the network as the overlay grows.

use chinwag_harness::http::{get, send_request};
use chinwag_harness::{Daemon, TestEnv, set, wait_converged};
use std::time::Duration;
use tokio::time::sleep;

const WRITES: u64 = 30;
/// Long enough for the members to agree between two writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(300);
/// Time for the traffic that follows a start.
const SETTLE_TIME: Duration = Duration::from_secs(12);

/// The bytes of all frames that the daemon has received.
fn received_bytes(daemon: &Daemon) -> u64 {
    let metrics = send_request(daemon.client.socket(), &get("/metrics"));
    let bytes = metrics.lines().find_map(|line| line.strip_prefix("chinwag_received_bytes_total "));
    bytes.unwrap().parse().unwrap()
}

/// The bytes that one write of the first member costs each of the others, with the pings of that time.
async fn bytes_per_write<const N: usize>(names: [&str; N]) -> u64 {
    let env = TestEnv::new();
    let daemons = env.overlay(names).await;
    let (writer, receivers) = daemons.split_first().unwrap();
    writer.write_everywhere(vec![set("ready", "yes")]).await;
    sleep(SETTLE_TIME).await;

    let before: u64 = receivers.iter().map(received_bytes).sum();
    for n in 0..WRITES {
        writer.write(vec![set(format!("k{n}"), "v")]).await.unwrap();
        sleep(WRITE_INTERVAL).await;
    }
    let after: u64 = receivers.iter().map(received_bytes).sum();

    wait_converged(&Vec::from_iter(&daemons)).await;
    (after - before) / WRITES / receivers.len() as u64
}

#[tokio::test]
#[ignore = "slow"]
async fn a_lone_write_costs_each_of_12_members_at_most_twice_as_much_as_each_of_3() {
    let few = bytes_per_write(["a", "b", "c"]).await;
    let many = bytes_per_write(["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"]).await;
    eprintln!("one write: {few} bytes for each receiver among 3 members, and {many} among 12");
    assert!(many <= 2 * few);
}
