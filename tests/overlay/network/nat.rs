//! Members behind routers, in an internet of network namespaces. Skipped without root and nftables.
//!
//! The tests assert routes, data and suspicions. They print each measured duration beside its target;
//! `membership/src/tests/nat.rs` asserts times, in virtual time, and `relay_server` on an idle machine.
//!
//! ```text
//! cargo test-overlay-slow network::nat:: --no-capture
//! ```

mod day;
mod direct;
mod gateway;
mod mapped;
mod metered;
mod moving;
mod relay_server;
mod relayed;
mod testbed;

use chinwag_api::{RelayState, Via};
use chinwag_harness::{ensure, eventually, incr, wait_converged};
use std::cell::Cell;
use std::time::Duration;
use testbed::Host;

const DIRECT: &str = "direct";

/// The route to a peer, as in the VIA column of `members`.
async fn route_to_peer(host: &Host, peer: &Host) -> Option<String> {
    let member = host.member(&peer.name).await?;
    if member.via? == Via::Direct { Some(DIRECT.into()) } else { member.relay }
}

/// Waits until all pairs of these hosts are connected by one of these routes.
async fn wait_connected(hosts: &[&Host], routes: &[&str]) {
    for host in hosts {
        for peer in hosts.iter().filter(|peer| peer.name != host.name) {
            eventually(&format!("{} reaches {} by {routes:?}", host.name, peer.name), async || {
                let via = route_to_peer(host, peer).await;
                ensure(via.as_deref().is_some_and(|via| routes.contains(&via)), || format!("{via:?}"))
            })
            .await;
        }
    }
}

/// Waits until a member is connected to `count` relay servers.
async fn wait_for_relays(host: &Host, count: usize) {
    eventually(&format!("{} is connected to {count} relays", host.name), async || {
        let relays = host.client.relays().await.unwrap().relays;
        let connected = relays.iter().filter(|relay| relay.state == RelayState::Connected);
        ensure(connected.count() == count, || format!("{relays:?}"))
    })
    .await;
}

/// Waits until the line of `status` about this machine's reachability contains `words`.
async fn wait_for_reach_status(host: &Host, words: &str) {
    eventually(&format!("{} says {words:?}", host.name), async || {
        let out = host.run("status").await.out;
        ensure(out.lines().any(|line| line.starts_with("reach ") && line.contains(words)), || out)
    })
    .await;
}

/// Runs `scenario` while clients of all hosts write, and checks that every write arrives everywhere.
async fn under_load<T>(hosts: &[&Host], writes_min: u64, scenario: impl Future<Output = T>) -> T {
    let is_over = Cell::new(false);
    let scenario = async { (scenario.await, is_over.set(true)).0 };
    let write = async {
        let mut writes = 0;
        while !is_over.get() || writes < writes_min {
            hosts[writes as usize % hosts.len()].write(vec![incr("load", 1)]).await.unwrap();
            writes += 1;
            tokio::time::sleep(Duration::from_millis(2 * hosts.len().pow(2) as u64)).await;
        }
        writes
    };
    let (result, writes) = tokio::join!(scenario, write);
    for host in hosts {
        eventually(&format!("{} has {writes} writes", host.name), async || {
            let out = host.run("get load").await.out;
            ensure(out.trim() == writes.to_string(), || out)
        })
        .await;
    }
    result
}

async fn wait_all_converged(hosts: &[&Host]) {
    wait_converged(&hosts.iter().map(|host| &***host).collect::<Vec<_>>()).await;
}

fn report_time(what: &str, took: Duration, goal_s: u64) {
    let verdict = if took <= Duration::from_secs(goal_s) { "met" } else { "MISSED" };
    eprintln!("reach: {what}: {:.2} s (goal {goal_s} s, {verdict})", took.as_secs_f64());
}
