//! Rendezvous through a private BitTorrent DHT. The encryption is tested in `daemon/src/net/nat/rendezvous.rs`.

use super::testbed::Internet;
use super::testbed::Site::{Easy, Server};
use super::{DIRECT, connected, figure, under_load, via};
use crate::support::eventually_within;
use std::time::{Duration, Instant};

#[tokio::test]
async fn laptops_that_have_both_moved_meet_through_the_bittorrent_dht() {
    let Some(net) = Internet::new(&[Server, Easy, Easy, Easy]) else { return };
    let dht = net
        .site(0)
        .within(|| mainline::Testnet::builder(5).bind_address(Internet::address(0)).build().unwrap());
    let flags = ["--rendezvous", &dht.bootstrap.join(",")];
    let mut bob = net.found("bob", 1, &flags).await;
    let mut cyn = net.join("cyn", 1, &bob, &flags).await;
    connected(&[&bob, &cyn], &[DIRECT]).await;
    // So cyn remembers bob as left, and bob remembers cyn as alive.
    for (laptop, site) in [(&mut bob, 2), (&mut cyn, 3)] {
        laptop.terminate();
        laptop.ended().await;
        net.carry(laptop, site);
    }
    let begun = Instant::now();
    bob.start_again().await;
    cyn.start_again().await;
    let meet = async {
        let has_met = async || via(&bob, &cyn).await.ok_or_else(String::new);
        eventually_within(Duration::from_secs(180), "they meet", has_met).await;
        figure("both have moved, through rendezvous", begun.elapsed(), 90);
    };
    under_load(&[&bob, &cyn], 1, meet).await;
    assert!(!bob.told("rendezvous.found").is_empty() && !cyn.told("rendezvous.found").is_empty());
}
