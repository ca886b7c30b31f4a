//! Relayed connections. `lib/net/src/transport/tests/relays.rs` tests authorization,
//! limits and throughput.

use super::testbed::Site::{EasyNat, HardNat, Server, UdpBlocked};
use super::testbed::{Host, Internet};
use super::{
    DIRECT, report_time, route_to_peer, under_load, wait_all_converged, wait_connected, wait_for_reach_status,
};
use chinwag_api::{FilePutQuery, MemberState};
use chinwag_harness::random::random_bytes;
use chinwag_harness::{ensure, eventually, eventually_with_timeout};
use std::io::Cursor;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The time from the first connection of `host` to its first relayed connection.
fn time_to_relay(host: &Host) -> Duration {
    let opened = host.events("connection.opened");
    let relayed = opened.iter().find(|row| !row.field("relay").is_empty()).unwrap();
    Duration::from_millis(relayed.at_unix_ms - opened[0].at_unix_ms)
}

#[tokio::test]
#[ignore = "slow"]
async fn relay_carries_records_and_files_past_hard_nats_and_udp_blocks() {
    let Some(net) = Internet::new(&[Server, HardNat, HardNat, UdpBlocked]) else { return };
    let ada = net.init("ada", 0, &[]).await;
    let bob = net.join("bob", 1, &ada, &[]).await;
    let joins = async {
        let cyn = net.join("cyn", 2, &ada, &[]).await;
        let dan = net.join("dan", 3, &ada, &[]).await;
        wait_connected(&[&bob, &cyn, &dan], &["ada"]).await;
        (cyn, dan)
    };
    let (cyn, dan) = under_load(&[&ada, &bob], 1, joins).await;
    report_time("hard NATs, relayed", time_to_relay(&cyn), 2);
    report_time("hotel, relayed", time_to_relay(&dan), 2);

    wait_for_reach_status(
        &bob,
        "changes ports, maybe a hard one · the router maps no port · cyn and dan through ada",
    )
    .await;
    wait_for_reach_status(&dan, "UDP may be blocked").await;
    let members = bob.run("members").await.exits(0).out;
    let is_relayed = |row: &str| row.contains(" 203.0.113.3:") && row.ends_with(" ada");
    assert!(members.contains(" VIA\n") && members.lines().any(is_relayed), "{members}");
    assert_eq!(bob.run("ip cyn").await.exits(1).assert_stderr("only through a relay or a NAT").out, "");
    assert!(bob.run("ip ada").await.exits(0).out.starts_with("203.0.113."));
    let doctor = bob.run("doctor").await.out;
    assert!(doctor.contains("switch on PCP or NAT-PMP in the router"), "{doctor}");

    bob.run("dht put colour blue --wait 4").await.exits(0);
    assert_eq!(dan.run("dht get colour").await.exits(0).out.trim(), "blue");
    let bytes = random_bytes(64 << 20, 1);
    let started = Instant::now();
    let reader = Cursor::new(bytes.clone());
    let added = bob.client.put_file("film", reader, &FilePutQuery::default(), |_| {}).await.unwrap();
    let copy = dan.data.with_extension("copy");
    dan.run(&format!("file get {} -o {}", added.hash, copy.display())).await.exits(0);
    assert!(std::fs::read(copy).unwrap() == bytes);
    eprintln!("reach: a file of 64 MiB from a hard NAT to the hotel: {:.1?}", started.elapsed());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_relayed_connection_becomes_direct_under_load() {
    let Some(net) = Internet::new(&[Server, EasyNat, EasyNat]) else { return };
    net.cut(1, 2, true);
    let ada = net.init("ada", 0, &[]).await;
    let bob = net.join("bob", 1, &ada, &[]).await;
    let cyn = net.join("cyn", 2, &ada, &[]).await;
    wait_connected(&[&bob, &cyn], &["ada"]).await;

    let upgrade = async {
        // Waits until the first dials have timed out, so that only hole punching can connect bob and cyn.
        sleep(Duration::from_secs(13)).await;
        net.cut(1, 2, false);
        let is_direct =
            async || ensure(route_to_peer(&bob, &cyn).await.as_deref() == Some(DIRECT), String::new);
        eventually_with_timeout(Duration::from_secs(60), "hole punching connects them", is_direct).await;
        sleep(Duration::from_secs(3)).await;
    };
    under_load(&[&bob, &cyn], 1_000, upgrade).await;

    let punch_requests =
        [&bob, &cyn].into_iter().flat_map(|host| host.events("holepunch.sent")).map(|row| row.at_unix_ms);
    let direct = bob
        .events("connection.replaced")
        .into_iter()
        .find(|row| row.field("peer") == "cyn" && row.field("relay").is_empty());
    let direct = direct.unwrap().at_unix_ms;
    let punch_request = punch_requests.filter(|at| at + 10_000 > direct).min().unwrap();
    report_time(
        "from a hole-punch request to the direct connection",
        Duration::from_millis(direct - punch_request),
        1,
    );

    for host in [&ada, &bob, &cyn] {
        assert_eq!((host.suspected(), host.events("connection.closed").len()), (vec![], 0), "{}", host.name);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn relay_failure_causes_no_suspicion_of_other_members() {
    for end in ["kill -9", "a cut link"] {
        let Some(net) = Internet::new(&[Server, Server, HardNat, HardNat, HardNat, HardNat, UdpBlocked])
        else {
            return;
        };

        let mut ada = net.init("ada", 0, &[]).await;
        let mut laptops = Vec::new();
        for site in 2..7 {
            laptops.push(net.join(&format!("laptop{site}"), site, &ada, &[]).await);
        }
        let laptops: Vec<&Host> = laptops.iter().collect();
        wait_connected(&laptops, &["ada"]).await;

        let eve = net.join("eve", 1, &ada, &[]).await;
        for laptop in &laptops {
            wait_connected(&[laptop, &eve], &[DIRECT]).await;
        }

        let failover = async {
            sleep(Duration::from_secs(2)).await;
            let started = Instant::now();
            match end {
                "kill -9" => ada.kill_9(),
                _ => (1..7).for_each(|site| net.cut(0, site, true)),
            }
            wait_connected(&laptops, &["eve"]).await;
            report_time(&format!("five members through the second relay after {end}"), started.elapsed(), 5);
            eve.wait_for_state("ada", MemberState::Down).await;
            // Wait until the QUIC connections have timed out too.
            sleep(Duration::from_secs(10).saturating_sub(started.elapsed())).await;
        };
        under_load(&laptops, 1, failover).await;

        let rest = [&laptops[..], &[&eve]].concat();
        wait_all_converged(&rest).await;
        rest.iter().for_each(|host| assert_eq!(host.suspected(), ["ada"], "{}", host.name));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn saturated_link_causes_no_suspicion() {
    let Some(net) = Internet::new(&[Server, HardNat, HardNat]) else { return };
    net.site(1).run("tc qdisc replace dev wan root tbf rate 10mbit burst 16k latency 200ms").unwrap();
    let ada = net.init("ada", 0, &[]).await;
    let bob = net.join("bob", 1, &ada, &[]).await;
    let cyn = net.join("cyn", 2, &ada, &[]).await;
    wait_connected(&[&bob, &cyn], &["ada"]).await;

    let started = Instant::now();
    let mut sent = 0;
    let mut slowest = 0.0_f64;
    let is_running = || started.elapsed() < Duration::from_secs(60);
    let fill = async {
        while is_running() {
            sent += 4;
            let reader = Cursor::new(random_bytes(4 << 20, sent));
            bob.client.put_file("film", reader, &FilePutQuery::default(), |_| {}).await.unwrap();
        }
    };
    let watch = async {
        while is_running() {
            slowest = slowest.max(cyn.member("bob").await.unwrap().rtt_ms.unwrap_or_default());
            sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::join!(fill, watch);

    let what = format!(
        "highest smoothed round trip of relayed probes, beside {sent} MiB for two owners at 10 Mbit/s"
    );
    report_time(&what, Duration::from_millis(slowest as u64), 1);
    [&ada, &bob, &cyn].iter().for_each(|host| assert_eq!(host.suspected(), [""; 0], "{}", host.name));
}

#[tokio::test]
#[ignore = "slow"]
async fn doctor_reports_a_missing_relay() {
    let Some(net) = Internet::new(&[Server, HardNat, HardNat]) else { return };
    let ada = net.init("ada", 0, &["--relay=off"]).await;
    let bob = net.join("bob", 1, &ada, &["--port-mapping=off"]).await;
    let cyn = net.join("cyn", 2, &ada, &[]).await;
    wait_for_reach_status(&cyn, "the router maps no port · no connection to bob").await;
    eventually("bob's doctor names the missing connection", async || {
        let doctor = bob.run("doctor").await.out;
        ensure(doctor.contains("a hard one · no connection to cyn: it is alive, but neither"), || doctor)
    })
    .await;
    // State still replicates through ada.
    under_load(&[&bob, &cyn], 10, async {}).await;
}
