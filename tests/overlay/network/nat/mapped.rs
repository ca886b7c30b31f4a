//! Connections through ports that a router forwards.

use super::gateway::Gateway;
use super::testbed::Internet;
use super::testbed::Site::{EasyNat, HardNat, Server, UdpBlocked};
use super::{DIRECT, report_time, under_load, wait_connected, wait_for_reach_status};
use chinwag_harness::{ensure, eventually};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

#[tokio::test]
#[ignore = "slow"]
async fn port_mapping_connects_hard_nats_and_is_removed_on_stop() {
    for protocol in ["PCP", "NAT-PMP"] {
        let Some(net) = Internet::new(&[Server, HardNat, HardNat]) else { return };
        let gateway = Gateway::start(net.site(1), Internet::address(1), protocol);
        let ada = net.init("ada", 0, &[]).await;
        let bob = net.join("bob", 1, &ada, &[]).await;
        let started = Instant::now();
        let cyn = net.join("cyn", 2, &ada, &[]).await;
        let direct = async {
            wait_connected(&[&bob, &cyn], &[DIRECT]).await;
            report_time(&format!("hard NATs, direct by {protocol}"), started.elapsed(), 10);
        };
        under_load(&[&bob, &cyn], 1, direct).await;
        wait_for_reach_status(&bob, &format!("7171 · port mapped by {protocol}")).await;
        let is_renewed = async || ensure(matches!(gateway.requests()[..], [(2..), (2..)]), String::new);
        eventually("both ports are renewed", is_renewed).await;
        bob.run("down").await.exits(0);
        assert_eq!(gateway.requests(), [0; 0], "{protocol}");
    }
}

/// Any machine on the network could answer a search for a UPnP router.
#[tokio::test]
#[ignore = "slow"]
async fn a_router_without_pcp_causes_no_search_for_upnp() {
    let Some(net) = Internet::new(&[Server, HardNat, HardNat]) else { return };
    let searches = net.site(1).call_inside(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 1900)).unwrap());
    searches.join_multicast_v4(&Ipv4Addr::new(239, 255, 255, 250), &Ipv4Addr::new(192, 168, 1, 1)).unwrap();
    searches.set_nonblocking(true).unwrap();

    let ada = net.init("ada", 0, &[]).await;
    let bob = net.join("bob", 1, &ada, &[]).await;
    let cyn = net.join("cyn", 2, &ada, &[]).await;
    bob.wait_for_events("port.refused", 1).await;

    assert_eq!(searches.recv(&mut [0; 1_500]).map_err(|error| error.kind()), Err(ErrorKind::WouldBlock));
    wait_connected(&[&bob, &cyn], &["ada"]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn members_on_one_lan_request_no_port_mapping() {
    let Some(net) = Internet::new(&[EasyNat]) else { return };
    let gateway = Gateway::start(net.site(0), Internet::address(0), "PCP");
    let ada = net.init("ada", 0, &[]).await;
    let bob = net.join("bob", 0, &ada, &[]).await;
    let mut cyn = net.join("cyn", 0, &ada, &[]).await;
    wait_connected(&[&ada, &bob, &cyn], &[DIRECT]).await;
    cyn.kill_9();
    tokio::time::sleep(Duration::from_secs(7)).await;
    assert_eq!(
        (gateway.requests().len(), ada.events("holepunch.sent").len(), bob.events("holepunch.sent").len()),
        (0, 0, 0)
    );
    wait_for_reach_status(&ada, "local network, which is enough for members in it").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_announces_a_forwarded_port_invites_and_relays() {
    let Some(net) = Internet::new(&[HardNat, HardNat, UdpBlocked]) else { return };
    let forward = "nft add rule router mapped iifname wan meta l4proto { tcp, udp } th dport 443 dnat to 192.168.1.10:7171";
    net.site(0).run(forward).unwrap();
    let ada = net.init("ada", 0, &["--announce", "203.0.113.1:443"]).await;
    let bob = net.join("bob", 1, &ada, &[]).await;
    let dan = net.join("dan", 2, &ada, &[]).await;
    wait_connected(&[&bob, &dan], &["ada"]).await;
    wait_for_reach_status(&ada, "open: others connect to 203.0.113.1:443").await;
}
