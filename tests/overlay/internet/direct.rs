//! Direct connections through NATs.

use super::testbed::Internet;
use super::testbed::Site::{Easy, Hotel, Server};
use super::{DIRECT, all_agree, connected, figure, reach_says, under_load};
use crate::support::{eventually, so};
use std::time::{Duration, Instant};

#[tokio::test]
async fn laptops_behind_two_home_routers_connect_directly_ten_times_of_ten() {
    let mut slowest = Duration::ZERO;
    for _ in 0..10 {
        let Some(net) = Internet::new(&[Server, Easy, Easy]) else { return };
        let ada = net.found("ada", 0, &[]).await;
        let bob = net.join("bob", 1, &ada, &[]).await;
        let joins = async {
            let begun = Instant::now();
            let cyn = net.join("cyn", 2, &ada, &[]).await;
            connected(&[&ada, &bob, &cyn], &[DIRECT]).await;
            begun.elapsed()
        };
        slowest = slowest.max(under_load(&[&ada, &bob], 1, joins).await);
    }
    figure("easy NATs, from the start to a direct connection, slowest of 10", slowest, 5);
}

#[tokio::test]
async fn laptops_that_have_met_reconnect_without_a_public_member() {
    let Some(net) = Internet::new(&[Server, Easy, Easy]) else { return };
    let mut ada = net.found("ada", 0, &[]).await;
    let (mut bob, mut cyn) = (net.join("bob", 1, &ada, &[]).await, net.join("cyn", 2, &ada, &[]).await);
    connected(&[&ada, &bob, &cyn], &[DIRECT]).await;
    reach_says(&ada, "open: others connect to 203.0.113.1:7171").await;
    reach_says(&bob, "behind a NAT that opens when both sides dial").await;
    ada.type_in("grant bob --role admin").await.exits(0);
    let invite = eventually("bob may invite", async || {
        let told = bob.type_in("invite").await;
        so(told.code == 0, || told.err.clone()).map(|()| told)
    });
    invite.await.says("Works on this network only. For elsewhere, run `chinwag invite` on ada.");
    ada.kill_9();
    for later in [0, 7] {
        // The members file is written at most once a second.
        tokio::time::sleep(Duration::from_secs(3)).await;
        bob.kill_9();
        cyn.kill_9();
        (1..=2).for_each(|site| net.reset_nat(site));
        bob.start_again().await;
        tokio::time::sleep(Duration::from_secs(later)).await;
        let begun = Instant::now();
        cyn.start_again().await;
        connected(&[&bob, &cyn], &[DIRECT]).await;
        figure(&format!("both restart {later} s apart, without a public member"), begun.elapsed(), 5);
    }
}

#[tokio::test]
async fn a_laptop_that_moves_is_never_down() {
    let Some(net) = Internet::new(&[Server, Easy, Easy, Hotel]) else { return };
    let ada = net.found("ada", 0, &[]).await;
    let (bob, cyn) = (net.join("bob", 1, &ada, &[]).await, net.join("cyn", 2, &ada, &[]).await);
    let all = [&ada, &bob, &cyn];
    connected(&all, &[DIRECT]).await;
    let moves = async {
        for (site, place, route) in [
            (2, "the other home", DIRECT),
            (1, "its home", DIRECT),
            (3, "a hotel", "ada"),
            (1, "its home", DIRECT),
        ] {
            let (begun, before) = (Instant::now(), bob.told("network.changed").len());
            net.carry(&bob, site);
            eventually("bob notices", async || so(bob.told("network.changed").len() > before, String::new))
                .await;
            connected(&[&bob, &ada], &[DIRECT]).await;
            connected(&[&bob, &cyn], &[route]).await;
            figure(&format!("all connections after a move to {place}"), begun.elapsed(), 3);
            tokio::time::sleep(Duration::from_secs(4)).await;
        }
    };
    under_load(&all, 1, moves).await;
    all_agree(&all).await;
    all.iter().for_each(|host| assert_eq!(host.told("member.down").len(), 0, "{}", host.name));
}
