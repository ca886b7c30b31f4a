//! Connections through ports that a router forwards.

use super::gateway::Gateway;
use super::testbed::Internet;
use super::testbed::Site::{EasyNat, HardNat, Server, UdpBlocked};
use super::{DIRECT, report_time, under_load, wait_connected, wait_for_reach_status};
use chinwag_harness::{ensure, eventually};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, UdpSocket};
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

#[tokio::test]
#[ignore = "slow"]
async fn a_router_maps_the_port_again_after_a_dropout_and_after_a_crash() {
    let Some(net) = Internet::new(&[Server, HardNat]) else { return };
    let _gateway = Gateway::start(net.site(1), Internet::address(1), "PCP");
    let mut ada = net.init("ada", 0, &[]).await;
    let mut bob = net.join("bob", 1, &ada, &[]).await;
    wait_connected(&[&ada, &bob], &[DIRECT]).await;
    // Without a connection to the member in the other network, bob asks his router for a port.
    ada.kill_9();
    wait_for_reach_status(&bob, "port mapped by PCP").await;

    bob.unplug();
    eventually("bob forgets the mapping", async || {
        let status = bob.run("status").await.out;
        ensure(!status.contains("port mapped"), || status)
    })
    .await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    net.plug(&bob, 1);
    wait_for_reach_status(&bob, "port mapped by PCP").await;

    bob.kill_9();
    bob.restart().await;
    wait_for_reach_status(&bob, "port mapped by PCP").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_service_behind_a_forwarded_port_is_checked_and_listed_at_its_lan_address() {
    let Some(net) = Internet::new(&[EasyNat, EasyNat]) else { return };
    net.forward(0, 7171, "192.168.1.10:7171");
    let pi = net.init("pi", 0, &["--announce", "203.0.113.1"]).await;
    let neighbour = net.join("ada", 0, &pi, &[]).await;
    let elsewhere = net.join("bob", 1, &pi, &[]).await;
    let _web = pi.machine().call_inside(|| TcpListener::bind((Ipv4Addr::UNSPECIFIED, 8080)).unwrap());

    pi.run("services add web --port 8080 --check tcp").await.exits(0);
    for (host, address) in [(&pi, "192.168.1.10"), (&neighbour, "192.168.1.10"), (&elsewhere, "203.0.113.1")]
    {
        eventually(&format!("{} lists the service at {address}", host.name), async || {
            let listed = host.run("services web").await;
            ensure(listed.code == 0 && listed.out.contains(&format!(" {address}:8080 ")), || listed.out)
        })
        .await;
        assert_eq!(host.run("ip pi").await.exits(0).out.trim(), address);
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
    net.forward(0, 443, "192.168.1.10:7171");
    let ada = net.init("ada", 0, &["--announce", "203.0.113.1:443"]).await;
    let bob = net.join("bob", 1, &ada, &[]).await;
    let dan = net.join("dan", 2, &ada, &[]).await;
    wait_connected(&[&bob, &dan], &["ada"]).await;
    wait_for_reach_status(&ada, "open: others connect to 203.0.113.1:443").await;
}
