//! Rendezvous through a private BitTorrent DHT. The encryption is tested in
//! `net/src/nat/rendezvous.rs`.

use super::testbed::Internet;
use super::testbed::Site::{EasyNat, Server};
use super::{DIRECT, report_time, route_to_peer, under_load, wait_connected};
use chinwag_harness::eventually_with_timeout;
use std::time::{Duration, Instant};

#[tokio::test]
#[ignore = "slow"]
async fn members_that_both_moved_reconnect_through_the_bittorrent_dht() {
    let Some(net) = Internet::new(&[Server, EasyNat, EasyNat, EasyNat]) else { return };
    let dht = net
        .site(0)
        .call_inside(|| mainline::Testnet::builder(5).bind_address(Internet::address(0)).build().unwrap());
    let flags = ["--rendezvous", &dht.bootstrap.join(",")];
    let mut bob = net.init("bob", 1, &flags).await;
    let mut cyn = net.join("cyn", 1, &bob, &flags).await;
    wait_connected(&[&bob, &cyn], &[DIRECT]).await;
    // Stop bob first, so that cyn remembers bob as stopped, while bob remembers cyn as alive.
    for (laptop, site) in [(&mut bob, 2), (&mut cyn, 3)] {
        laptop.terminate();
        laptop.wait_exit().await;
        net.move_to(laptop, site);
    }
    let started = Instant::now();
    bob.restart().await;
    cyn.restart().await;
    let meet = async {
        let has_met = async || route_to_peer(&bob, &cyn).await.ok_or_else(String::new);
        eventually_with_timeout(Duration::from_secs(180), "they meet", has_met).await;
        report_time("both have moved, through rendezvous", started.elapsed(), 90);
    };
    under_load(&[&bob, &cyn], 1, meet).await;
    assert!(!bob.events("rendezvous.found").is_empty() && !cyn.events("rendezvous.found").is_empty());
}
