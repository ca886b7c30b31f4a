//! Direct connections through NATs.

use super::testbed::Internet;
use super::testbed::Site::{EasyNat, Server, UdpBlocked};
use super::{DIRECT, report_time, under_load, wait_all_converged, wait_connected, wait_for_reach_status};
use chinwag_harness::{ensure, eventually};
use std::time::{Duration, Instant};

#[tokio::test]
#[ignore = "slow"]
async fn members_behind_port_preserving_nats_always_connect_directly() {
    let mut slowest = Duration::ZERO;
    for _ in 0..10 {
        let Some(net) = Internet::new(&[Server, EasyNat, EasyNat]) else { return };
        let ada = net.init("ada", 0, &[]).await;
        let bob = net.join("bob", 1, &ada, &[]).await;
        let joins = async {
            let started = Instant::now();
            let cyn = net.join("cyn", 2, &ada, &[]).await;
            wait_connected(&[&ada, &bob, &cyn], &[DIRECT]).await;
            started.elapsed()
        };
        slowest = slowest.max(under_load(&[&ada, &bob], 1, joins).await);
    }
    report_time("easy NATs, from the start to a direct connection, slowest of 10", slowest, 5);
}

#[tokio::test]
#[ignore = "slow"]
async fn members_behind_nats_reconnect_without_a_public_member() {
    let Some(net) = Internet::new(&[Server, EasyNat, EasyNat]) else { return };
    let mut ada = net.init("ada", 0, &[]).await;
    let mut bob = net.join("bob", 1, &ada, &[]).await;
    let mut cyn = net.join("cyn", 2, &ada, &[]).await;
    wait_connected(&[&ada, &bob, &cyn], &[DIRECT]).await;
    wait_for_reach_status(&ada, "open: others connect to 203.0.113.1:7171").await;
    wait_for_reach_status(&bob, "behind a NAT that should open when both sides dial").await;

    ada.run("grant bob --role admin").await.exits(0);
    let invite = eventually("bob may invite", async || {
        let output = bob.run("invite").await;
        ensure(output.code == 0, || output.err.clone()).map(|()| output)
    });
    invite.await.assert_stderr("Works on this network only. For elsewhere, run `chinwag invite` on ada.");

    ada.kill_9();
    for later in [0, 7] {
        // The members file is written at most once a second.
        tokio::time::sleep(Duration::from_secs(3)).await;
        bob.kill_9();
        cyn.kill_9();
        (1..=2).for_each(|site| net.reset_nat(site));

        bob.restart().await;
        tokio::time::sleep(Duration::from_secs(later)).await;
        let started = Instant::now();
        cyn.restart().await;
        wait_connected(&[&bob, &cyn], &[DIRECT]).await;
        report_time(&format!("both restart {later} s apart, without a public member"), started.elapsed(), 5);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn member_that_changes_networks_is_never_declared_down() {
    let Some(net) = Internet::new(&[Server, EasyNat, EasyNat, UdpBlocked]) else { return };
    let ada = net.init("ada", 0, &[]).await;
    let bob = net.join("bob", 1, &ada, &[]).await;
    let cyn = net.join("cyn", 2, &ada, &[]).await;
    let all = [&ada, &bob, &cyn];
    wait_connected(&all, &[DIRECT]).await;

    let moves = async {
        for (site, place, route) in [
            (2, "the other home", DIRECT),
            (1, "its home", DIRECT),
            (3, "a hotel", "ada"),
            (1, "its home", DIRECT),
        ] {
            let started = Instant::now();
            let before = bob.events("network.changed").len();
            net.move_to(&bob, site);
            eventually("bob notices", async || {
                ensure(bob.events("network.changed").len() > before, String::new)
            })
            .await;
            wait_connected(&[&bob, &ada], &[DIRECT]).await;
            wait_connected(&[&bob, &cyn], &[route]).await;
            report_time(&format!("all connections after a move to {place}"), started.elapsed(), 3);
            tokio::time::sleep(Duration::from_secs(4)).await;
        }
    };
    under_load(&all, 1, moves).await;

    wait_all_converged(&all).await;
    all.iter().for_each(|host| assert_eq!(host.events("member.down").len(), 0, "{}", host.name));
}
