//! Ports that a router forwards.

use super::gateway::Gateway;
use super::testbed::Internet;
use super::testbed::Site::{Easy, Hard, Hotel, Server};
use super::{DIRECT, connected, figure, reach_says, under_load};
use crate::support::{eventually, so};
use std::time::{Duration, Instant};

#[tokio::test]
async fn a_port_mapping_connects_hard_nats_and_ends_with_the_daemon() {
    for protocol in ["PCP", "NAT-PMP", "UPnP"] {
        let Some(net) = Internet::new(&[Server, Hard, Hard]) else { return };
        let gateway = Gateway::start(net.site(1), Internet::address(1), protocol);
        let ada = net.found("ada", 0, &[]).await;
        let bob = net.join("bob", 1, &ada, &[]).await;
        let begun = Instant::now();
        let cyn = net.join("cyn", 2, &ada, &[]).await;
        let direct = async {
            connected(&[&bob, &cyn], &[DIRECT]).await;
            figure(&format!("hard NATs, direct by {protocol}"), begun.elapsed(), 10);
        };
        under_load(&[&bob, &cyn], 1, direct).await;
        reach_says(&bob, &format!("7171 · port mapped by {protocol}")).await;
        if protocol != "UPnP" {
            let is_renewed = async || so(matches!(gateway.requests()[..], [(2..), (2..)]), String::new);
            eventually("both ports are renewed", is_renewed).await;
        }
        bob.type_in("stop").await.exits(0);
        assert_eq!(gateway.requests(), [0; 0], "{protocol}");
    }
}

#[tokio::test]
async fn members_of_one_lan_ask_their_router_for_nothing() {
    let Some(net) = Internet::new(&[Easy]) else { return };
    let gateway = Gateway::start(net.site(0), Internet::address(0), "PCP");
    let ada = net.found("ada", 0, &[]).await;
    let (bob, mut cyn) = (net.join("bob", 0, &ada, &[]).await, net.join("cyn", 0, &ada, &[]).await);
    connected(&[&ada, &bob, &cyn], &[DIRECT]).await;
    cyn.kill_9();
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert_eq!(
        (gateway.requests().len(), ada.told("holepunch.sent").len(), bob.told("holepunch.sent").len()),
        (0, 0, 0)
    );
    reach_says(&ada, "no member outside this network is connected").await;
}

#[tokio::test]
async fn a_member_that_announces_a_forwarded_port_invites_and_relays() {
    let Some(net) = Internet::new(&[Hard, Hard, Hotel]) else { return };
    let forward = "nft add rule router mapped iifname wan meta l4proto { tcp, udp } th dport 443 dnat to 192.168.1.10:7171";
    net.site(0).run(forward).unwrap();
    let ada = net.found("ada", 0, &["--announce", "203.0.113.1:443"]).await;
    let (bob, dan) = (net.join("bob", 1, &ada, &[]).await, net.join("dan", 2, &ada, &[]).await);
    connected(&[&bob, &dan], &["ada"]).await;
    reach_says(&ada, "open: others connect to 203.0.113.1:443").await;
}
