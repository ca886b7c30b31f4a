//! Connections through a member. `daemon/src/net/transport/tests/relays.rs` has strangers, limits and the rate without delay.

use super::testbed::Site::{Easy, Hard, Hotel, Server};
use super::testbed::{Host, Internet};
use super::{DIRECT, all_agree, connected, figure, reach_says, under_load, via};
use crate::dht::noise;
use crate::support::{eventually_within, so};
use chinwag_api::client::file;
use chinwag_api::{DhtBlobQuery, MemberState};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The time from a newcomer's first connection to its first relayed one.
fn until_relayed(host: &Host) -> Duration {
    let opened = host.told("connection.opened");
    let relayed = opened.iter().find(|row| !row.field("relay").is_empty()).unwrap();
    Duration::from_millis(relayed.at_unix_ms - opened[0].at_unix_ms)
}

#[tokio::test]
async fn hard_nats_and_a_hotel_exchange_records_and_files_through_a_relay() {
    let Some(net) = Internet::new(&[Server, Hard, Hard, Hotel]) else { return };
    let ada = net.found("ada", 0, &[]).await;
    let bob = net.join("bob", 1, &ada, &[]).await;
    let joins = async {
        let (cyn, dan) = (net.join("cyn", 2, &ada, &[]).await, net.join("dan", 3, &ada, &[]).await);
        connected(&[&bob, &cyn, &dan], &["ada"]).await;
        (cyn, dan)
    };
    let (cyn, dan) = under_load(&[&ada, &bob], 1, joins).await;
    figure("hard NATs, relayed", until_relayed(&cyn), 2);
    figure("hotel, relayed", until_relayed(&dan), 2);

    reach_says(
        &bob,
        "behind a hard NAT, which changes ports · the router maps no port · cyn, dan through ada",
    )
    .await;
    reach_says(&dan, "UDP seems to be blocked").await;
    let members = bob.type_in("members").await.exits(0).out;
    assert!(members.contains(" VIA ") && members.contains(" ada     203.0.113.3:"), "{members}");
    let doctor = bob.type_in("doctor").await.out;
    assert!(doctor.contains("switch on PCP or UPnP in the router"), "{doctor}");

    bob.type_in("dht put colour blue --w 4").await.exits(0);
    assert_eq!(dan.type_in("dht get colour").await.exits(0).out.trim(), "blue");
    let (bytes, begun) = (noise(64 << 20, 1), Instant::now());
    let added = file::add(&bob.client, &mut &bytes[..], &DhtBlobQuery::default(), |_| {}).await.unwrap();
    let copy = dan.data.with_extension("copy");
    dan.type_in(&format!("dht cat {} -O {}", added.hash, copy.display())).await.exits(0);
    assert!(std::fs::read(copy).unwrap() == bytes);
    eprintln!("reach: a file of 64 MiB from a hard NAT to the hotel: {:.1?}", begun.elapsed());
}

#[tokio::test]
async fn a_relayed_connection_becomes_direct_under_load() {
    let Some(net) = Internet::new(&[Server, Easy, Easy]) else { return };
    net.cut(1, 2, true);
    let ada = net.found("ada", 0, &[]).await;
    let (bob, cyn) = (net.join("bob", 1, &ada, &[]).await, net.join("cyn", 2, &ada, &[]).await);
    connected(&[&bob, &cyn], &["ada"]).await;
    let upgrade = async {
        // Until the first dials have ended, so that only a knock can connect them.
        sleep(Duration::from_secs(13)).await;
        net.cut(1, 2, false);
        let is_direct = async || so(via(&bob, &cyn).await.as_deref() == Some(DIRECT), String::new);
        eventually_within(Duration::from_secs(60), "a knock connects them", is_direct).await;
        sleep(Duration::from_secs(3)).await;
    };
    under_load(&[&bob, &cyn], 1_000, upgrade).await;
    let knocks =
        [&bob, &cyn].into_iter().flat_map(|host| host.told("holepunch.sent")).map(|row| row.at_unix_ms);
    let direct = bob
        .told("connection.replaced")
        .into_iter()
        .find(|row| row.field("peer") == "cyn" && row.field("relay").is_empty());
    let direct = direct.unwrap().at_unix_ms;
    let knock = knocks.filter(|at| at + 10_000 > direct).min().unwrap();
    figure("from a knock to the direct connection", Duration::from_millis(direct - knock), 1);
    for host in [&ada, &bob, &cyn] {
        assert_eq!((host.accused(), host.told("connection.closed").len()), (vec![], 0), "{}", host.name);
    }
}

#[tokio::test]
async fn the_end_of_a_relay_accuses_no_other_member() {
    for end in ["kill -9", "a cut link"] {
        let Some(net) = Internet::new(&[Server, Server, Hard, Hard, Hard, Hard, Hotel]) else { return };
        let mut ada = net.found("ada", 0, &[]).await;
        let mut laptops = Vec::new();
        for site in 2..7 {
            laptops.push(net.join(&format!("laptop{site}"), site, &ada, &[]).await);
        }
        let laptops: Vec<&Host> = laptops.iter().collect();
        connected(&laptops, &["ada"]).await;
        let eve = net.join("eve", 1, &ada, &[]).await;
        for laptop in &laptops {
            connected(&[laptop, &eve], &[DIRECT]).await;
        }
        let failover = async {
            sleep(Duration::from_secs(2)).await;
            let begun = Instant::now();
            match end {
                "kill -9" => ada.kill_9(),
                _ => (1..7).for_each(|site| net.cut(0, site, true)),
            }
            connected(&laptops, &["eve"]).await;
            figure(&format!("five members through the second relay after {end}"), begun.elapsed(), 5);
            eve.comes_to_see("ada", MemberState::Down).await;
            // Until QUIC has timed out too.
            sleep(Duration::from_secs(10).saturating_sub(begun.elapsed())).await;
        };
        under_load(&laptops, 1, failover).await;
        let rest = [&laptops[..], &[&eve]].concat();
        all_agree(&rest).await;
        rest.iter().for_each(|host| assert_eq!(host.accused(), ["ada"], "{}", host.name));
    }
}

#[tokio::test]
async fn a_full_line_causes_no_suspicion() {
    let Some(net) = Internet::new(&[Server, Hard, Hard]) else { return };
    net.site(1).run("tc qdisc replace dev wan root tbf rate 10mbit burst 16k latency 200ms").unwrap();
    let ada = net.found("ada", 0, &[]).await;
    let (bob, cyn) = (net.join("bob", 1, &ada, &[]).await, net.join("cyn", 2, &ada, &[]).await);
    connected(&[&bob, &cyn], &["ada"]).await;
    let (begun, mut sent, mut slowest) = (Instant::now(), 0, 0.0_f64);
    let goes_on = || begun.elapsed() < Duration::from_secs(60);
    let fill = async {
        while goes_on() {
            sent += 4;
            file::add(&bob.client, &mut &noise(4 << 20, sent)[..], &DhtBlobQuery::default(), |_| {})
                .await
                .unwrap();
        }
    };
    let watch = async {
        while goes_on() {
            slowest = slowest.max(cyn.sees("bob").await.unwrap().rtt_ms.unwrap_or_default());
            sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::join!(fill, watch);
    let what = format!(
        "highest smoothed round trip of relayed probes, beside {sent} MiB for two owners at 10 Mbit/s"
    );
    figure(&what, Duration::from_millis(slowest as u64), 1);
    [&ada, &bob, &cyn].iter().for_each(|host| assert_eq!(host.accused(), [""; 0], "{}", host.name));
}

#[tokio::test]
async fn without_a_relay_the_doctor_says_what_to_do() {
    let Some(net) = Internet::new(&[Server, Hard, Hard]) else { return };
    let ada = net.found("ada", 0, &["--relay=off"]).await;
    let bob = net.join("bob", 1, &ada, &["--port-mapping=off"]).await;
    let cyn = net.join("cyn", 2, &ada, &[]).await;
    reach_says(&cyn, "the router maps no port · no connection to bob").await;
    let doctor = bob.type_in("doctor").await.out;
    assert!(doctor.contains("changes ports · no connection to cyn · no member relays"), "{doctor}");
    // State still travels by way of ada.
    under_load(&[&bob, &cyn], 10, async {}).await;
}
