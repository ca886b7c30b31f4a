//! Laptops that move to other networks.

use super::testbed::Internet;
use super::testbed::Site::{EasyNat, Server};
use super::{DIRECT, report_time, wait_all_converged, wait_connected, wait_for_reach_status};
use chinwag_api::JoinRequest;
use chinwag_harness::{ensure, eventually, set};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const CAFE_SUBNET: &str = "10.20.0";

/// After one second, the dials that began without a route are still running.
#[tokio::test]
#[ignore = "slow"]
async fn laptops_that_were_all_offline_for_a_second_connect_directly() {
    let Some(net) = Internet::new(&[Server, EasyNat, EasyNat, EasyNat, EasyNat]) else { return };
    let ada = net.init("ada", 0, &[]).await;
    let bob = net.join("bob", 1, &ada, &[]).await;
    let cyn = net.join("cyn", 2, &ada, &[]).await;
    wait_connected(&[&ada, &bob, &cyn], &[DIRECT]).await;

    for site in [3, 1, 3, 1] {
        bob.unplug();
        cyn.unplug();
        sleep(Duration::from_secs(1)).await;
        (site..=site + 1).for_each(|site| net.reset_nat(site));
        net.plug(&bob, site);
        net.plug(&cyn, site + 1);

        let started = Instant::now();
        wait_connected(&[&ada, &bob, &cyn], &[DIRECT]).await;
        report_time("direct after all have moved", started.elapsed(), 5);
        for laptop in ["bob", "cyn"] {
            let addresses = ada.member(laptop).await.unwrap().addresses;
            assert!(addresses.iter().all(|at| at.socket.port() == 7171), "{addresses:?}");
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_laptop_that_has_left_home_is_told_what_is_missing_and_connects_to_a_forwarded_port() {
    let Some(net) = Internet::new(&[EasyNat, EasyNat]) else { return };
    let pi = net.init("pi", 0, &[]).await;
    let ada = net.join("ada", 0, &pi, &[]).await;
    wait_all_converged(&[&pi, &ada]).await;

    net.move_to(&ada, 1);
    wait_for_reach_status(&ada, "no member answers in it, and none has a public address; `chinwag relay add")
        .await;
    ada.unplug();
    net.plug_with_subnet(&ada, 1, CAFE_SUBNET);
    wait_for_reach_status(&ada, "pi seems to be in another network").await;

    let doctor = ada.run("doctor").await.out;
    assert!(
        doctor.contains("chinwag relay add HOST") && doctor.contains("chinwag connect ADDRESS"),
        "{doctor}"
    );
    assert!(!doctor.contains("is enough") && !doctor.contains("invite"), "{doctor}");
    let join = JoinRequest { token: pi.invite().await, timeout_ms: Some(1_000) };
    let hints = ada.client.join(&join).await.unwrap_err().tries.join("\n");
    assert!(hints.contains("chinwag relay add HOST") && hints.contains("chinwag connect ADDRESS"), "{hints}");

    ada.write(vec![set("late", "yes")]).await.unwrap();
    net.forward(0, 443, "192.168.1.10:7171");
    let connected = ada.run("connect 203.0.113.1:443").await.exits(0);
    assert_eq!(connected.out, "✓ connected to pi at 203.0.113.1:443\n");
    connected.assert_stderr("config set announce 203.0.113.1:443");
    wait_all_converged(&[&pi, &ada]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_move_runs_the_hook_on_both_sides() {
    let Some(net) = Internet::new(&[EasyNat]) else { return };
    let dir = tempfile::tempdir().unwrap();
    let told = dir.path().join("told");
    let hook = format!("echo $CHINWAG_NAME $CHINWAG_EVENT $CHINWAG_MEMBER >> {}", told.display());
    let pi = net.init("pi", 0, &["--on-member", &hook]).await;
    let ada = net.join("ada", 0, &pi, &["--on-member", &hook]).await;
    // The addresses of a start settle in three seconds.
    sleep(Duration::from_secs(5)).await;

    ada.unplug();
    net.plug_with_subnet(&ada, 0, CAFE_SUBNET);
    eventually("both hooks have run", async || {
        let told = std::fs::read_to_string(&told).unwrap_or_default();
        let mut moves = Vec::from_iter(told.lines().filter(|line| line.contains("member.moved")));
        moves.sort_unstable();
        ensure(moves == ["ada member.moved ada", "pi member.moved ada"], || told.clone())
    })
    .await;
    assert_eq!(pi.run("ip ada").await.exits(0).out.trim(), "10.20.0.11");
}
