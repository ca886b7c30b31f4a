//! Discovery by mDNS. Each member has a network namespace, and all share one switch. Skipped without root.

use chinwag_api::CheckStatus;
use chinwag_harness::lan::Lan;
use chinwag_harness::settings;
use chinwag_harness::settings::has_ipv6;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, register, set, wait_converged};
use std::time::{Duration, Instant};

/// Time to wait when no discovery may happen. It covers several of the initial mDNS queries.
const QUIET_PERIOD: Duration = Duration::from_secs(6);

/// Starts two members without mDNS and joins them.
/// Separate environments prevent discovery by runtime directory.
async fn start_pair(lan: &Lan, envs: [&TestEnv; 2]) -> [Daemon; 2] {
    envs[0].init("alpha", "home").await;
    let alpha = envs[0].start_under(&lan.command_prefix(0), "alpha", &["--mdns=off"], &[]).await;
    let token = alpha.invite().await;
    let beta =
        envs[1].start_under(&lan.command_prefix(1), "beta", &["--mdns=off"], &["--join", &token]).await;
    wait_converged(&[&alpha, &beta]).await;
    assert!(alpha.events("lan.opened").is_empty(), "mDNS is off");
    [alpha, beta]
}

fn discovered_peers(daemon: &Daemon) -> Vec<String> {
    let mut peers: Vec<String> =
        daemon.events("lan.found").iter().map(|event| event.field("peer").to_owned()).collect();
    peers.dedup();
    peers
}

#[tokio::test]
async fn mdns_finds_moved_members_and_ignores_other_overlays() {
    let Some(lan) = Lan::new(3) else { return };
    let here = TestEnv::new();
    let there = TestEnv::new();
    let elsewhere = TestEnv::new();
    for (machine, address) in ["10.73.0.1/24", "10.73.0.2/24", "10.73.0.3/24"].into_iter().enumerate() {
        lan.address(machine, address);
    }
    let [mut alpha, mut beta] = start_pair(&lan, [&here, &there]).await;
    let ids = [alpha.status().await.id.to_string(), beta.status().await.id.to_string()];
    alpha.kill_9();
    beta.kill_9();

    // A daemon on the same LAN that belongs to another overlay.
    elsewhere.init("gamma", "other").await;
    let gamma = elsewhere.start_under(&lan.command_prefix(2), "gamma", &[], &[]).await;
    let foreign_id = gamma.status().await.id.to_string();

    // Both members have moved, so their stored addresses are stale. Without mDNS they can't reconnect.
    lan.address(0, "10.73.0.11/24");
    lan.address(1, "10.73.0.22/24");
    let mut alpha = here.start_under(&lan.command_prefix(0), "alpha", &["--mdns=off"], &[]).await;
    let mut beta = there.start_under(&lan.command_prefix(1), "beta", &["--mdns", "off"], &[]).await;
    tokio::time::sleep(QUIET_PERIOD).await;
    assert_eq!((alpha.status().await.members.alive, beta.status().await.members.alive), (1, 1));
    alpha.kill_9();
    beta.kill_9();

    // With mDNS the members reconnect, even if one machine gets its address only after its daemon has
    // started.
    lan.machines[1].ip(&["addr", "flush", "dev", "eth0"]).unwrap();
    let alpha = here.start_under(&lan.command_prefix(0), "alpha", &[], &[]).await;
    let beta = there.start_under(&lan.command_prefix(1), "beta", &[], &[]).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    lan.address(1, "10.73.0.23/24");
    let plugged = Instant::now();
    wait_converged(&[&alpha, &beta]).await;
    eprintln!("found each other {:?} after the second one had an address", plugged.elapsed());
    alpha.write_everywhere(vec![set("from", "alpha")]).await;
    assert_eq!(beta.get("from").await, Ok(register("alpha")));

    // `doctor` reports working multicast on both members. A member that was dialled before it received any
    // mDNS packet needs the next query, some seconds later.
    for daemon in [&alpha, &beta] {
        eventually("multicast is seen to work", async || {
            let report = daemon.client.doctor().await.unwrap();
            let multicast: Vec<_> = report.findings.iter().filter(|f| f.check == "multicast").collect();
            assert!(multicast.iter().all(|f| f.status == CheckStatus::Good), "{multicast:?}");
            let is_heard = multicast.iter().any(|f| f.message.contains("other members were received"));
            ensure(is_heard, || format!("{multicast:?}"))
        })
        .await;
    }

    // There were no dials between the two overlays, and connected members aren't reported again.
    tokio::time::sleep(QUIET_PERIOD).await;
    assert!(discovered_peers(&gamma).is_empty(), "{:?}", discovered_peers(&gamma));
    for daemon in [&alpha, &beta] {
        assert!(
            discovered_peers(daemon).iter().all(|peer| ids.contains(peer)),
            "{:?}",
            discovered_peers(daemon)
        );
        assert!(!daemon.log().contains(&foreign_id), "{} logs the peer of another overlay", daemon.name);
        assert!(daemon.events("lan.found").len() <= 6, "{:?}", daemon.events("lan.found"));
    }
    assert!(
        !discovered_peers(&alpha).is_empty() || !discovered_peers(&beta).is_empty(),
        "they connected, but not by mDNS"
    );
    assert!(gamma.events("peers.refused").is_empty() && alpha.events("peers.refused").is_empty());
}

#[tokio::test]
async fn new_invite_reconnects_moved_members_without_mdns() {
    let Some(lan) = Lan::new(2) else { return };
    let here = TestEnv::new();
    let there = TestEnv::new();
    lan.address(0, "10.73.0.1/24");
    lan.address(1, "10.73.0.2/24");
    let [mut alpha, mut beta] = start_pair(&lan, [&here, &there]).await;
    alpha.kill_9();
    beta.kill_9();
    lan.address(0, "10.73.0.11/24");
    lan.address(1, "10.73.0.22/24");
    let alpha = here.start_under(&lan.command_prefix(0), "alpha", &["--mdns=off"], &[]).await;
    let beta = there.start_under(&lan.command_prefix(1), "beta", &["--mdns=off"], &[]).await;

    // `doctor` lists the addresses that were tried, and suggests `connect`. An invite has the address too.
    let report = beta.client.doctor().await.unwrap();
    let finding = report.findings.iter().find(|finding| finding.check == "members").unwrap();
    assert!(finding.message.contains("alpha at 10.73.0.1:"), "{finding:?}");
    assert!(finding.tries.iter().any(|hint| hint.ends_with("chinwag connect ADDRESS")), "{finding:?}");
    there.run(&format!("join {}", alpha.invite().await)).await.exits(0);
    wait_converged(&[&alpha, &beta]).await;
}

#[tokio::test]
async fn mdns_finds_members_on_an_ipv6_only_network() {
    if !has_ipv6() {
        return;
    }
    find_each_other_after_moving(["fd73::1/64", "fd73::2/64"], ["fd73::11/64", "fd73::22/64"]).await;
}

/// Two laptops and a cable: without DHCP each laptop takes an address of 169.254.0.0/16.
#[tokio::test]
async fn mdns_finds_members_on_link_local_addresses() {
    let moved = ["169.254.11.1/16", "169.254.22.2/16"];
    find_each_other_after_moving(["10.73.0.1/24", "10.73.0.2/24"], moved).await;
}

async fn find_each_other_after_moving(before: [&str; 2], after: [&str; 2]) {
    let Some(lan) = Lan::new(2) else { return };
    let here = TestEnv::new();
    let there = TestEnv::new();
    lan.address(0, before[0]);
    lan.address(1, before[1]);
    let [mut alpha, mut beta] = start_pair(&lan, [&here, &there]).await;
    alpha.kill_9();
    beta.kill_9();
    lan.address(0, after[0]);
    lan.address(1, after[1]);
    let alpha = here.start_under(&lan.command_prefix(0), "alpha", &[], &[]).await;
    let beta = there.start_under(&lan.command_prefix(1), "beta", &[], &[]).await;
    let started = Instant::now();
    wait_converged(&[&alpha, &beta]).await;
    eprintln!("found each other after {:?}", started.elapsed());
    eventually("one of them was found by multicast", async || {
        ensure(!discovered_peers(&alpha).is_empty() || !discovered_peers(&beta).is_empty(), || {
            "no peer was discovered".into()
        })
    })
    .await;
}

#[tokio::test]
async fn the_address_of_a_default_route_that_appears_later_is_announced_first() {
    let Some(lan) = Lan::new(1) else { return };
    lan.address(0, "10.73.0.1/24");
    lan.machines[0].run("ip addr add 192.168.1.7/24 dev eth0").unwrap();
    let env = TestEnv::new();
    let alpha = env.start_under(&lan.command_prefix(0), "alpha", &["--mdns=off"], &["--init", "home"]).await;
    let wait_until_first = async |ip: &str| {
        eventually(&format!("{ip} comes first"), async || {
            let addresses = alpha.status().await.addresses;
            ensure(addresses[0].socket.ip().to_string() == ip, || format!("{addresses:?}"))
        })
        .await
    };
    for (ip, router) in [("192.168.1.7", "192.168.1.1"), ("10.73.0.1", "10.73.0.254")] {
        lan.machines[0].run(&format!("ip route replace default via {router}")).unwrap();
        wait_until_first(ip).await;
    }
}

/// A daemon that listens on loopback has no socket for multicast at all.
#[tokio::test]
async fn daemon_on_loopback_does_not_use_mdns() {
    let env = TestEnv::new();
    let [alpha] = env.overlay(["alpha"]).await;
    assert!(alpha.events("lan.opened").is_empty() && alpha.events("lan.unusable").is_empty());
    let lone = TestEnv::new();
    let beta = lone.start_with("beta", &[], &[]).await;
    assert!(beta.events("lan.opened").is_empty(), "a standalone daemon doesn't use mDNS");
}

#[tokio::test]
async fn state_arrives_over_a_path_that_drops_large_packets() {
    let Some(lan) = Lan::new(2) else { return };
    lan.address(0, "10.73.0.1/24");
    lan.address(1, "10.73.0.2/24");
    lan.drop_larger_than(1_300);
    let large = "0123456789abcdef".repeat(2_500);

    for listen in ["/ip4/0.0.0.0/tcp/7171", "/ip4/0.0.0.0/udp/7171/quic-v1"] {
        let here = TestEnv::new();
        let there = TestEnv::new();
        let flags = ["--mdns=off", "--listen", listen];
        here.init("alpha", "home").await;
        let alpha = here.start_under(&lan.command_prefix(0), "alpha", &flags, &[]).await;
        alpha.write(vec![set("theirs", &large)]).await.unwrap();

        let token = alpha.invite().await;
        let beta = there.start_under(&lan.command_prefix(1), "beta", &flags, &["--join", &token]).await;
        wait_converged(&[&alpha, &beta]).await;
        assert_eq!(beta.get("theirs").await, Ok(register(&large)), "{listen}");

        beta.write_everywhere(vec![set("ours", &large)]).await;
        if listen.contains("quic") {
            let report = alpha.client.doctor().await.unwrap();
            let mtu =
                report.findings.iter().find(|finding| finding.check == "mtu").expect("the path is named");
            assert!(mtu.message.contains("beta") && mtu.status == CheckStatus::Unknown, "{mtu:?}");
        }
    }
}

/// The laptop accepts no connections, so it has to find the server's address in the server's record.
#[tokio::test]
async fn bridge_interface_addresses_do_not_displace_a_servers_reachable_address() {
    let Some(lan) = Lan::new(2) else { return };
    let here = TestEnv::new();
    let there = TestEnv::new();
    lan.address(0, "192.168.1.10/24");
    lan.address(1, "192.168.1.20/24");
    for n in 1..=8 {
        lan.machines[0].ip(&["link", "add", &format!("podman{n}"), "up", "type", "bridge"]).unwrap();
        lan.machines[0]
            .ip(&["addr", "add", &format!("10.89.{n}.1/24"), "dev", &format!("podman{n}")])
            .unwrap();
    }
    let firewall = "nft add table inet f ; add chain inet f i { type filter hook input priority 0 ; } ; \
                    add rule inet f i iifname eth0 ct state new drop";
    if let Err(why) = lan.machines[1].run(firewall) {
        return settings::skip(&format!("there is no firewall: {why}"));
    }
    let [server, mut laptop] = start_pair(&lan, [&here, &there]).await;
    laptop.shut_down().await;
    server.write(vec![set("meanwhile", "v")]).await.unwrap();
    laptop.restart().await;
    wait_converged(&[&server, &laptop]).await;
}

#[tokio::test]
async fn a_stranger_at_an_invites_address_does_not_hide_the_inviter_for_ever() {
    let Some(lan) = Lan::new(2) else { return };
    let [here, there, elsewhere] = [(); 3].map(|()| TestEnv::new());
    lan.address(0, "10.73.0.1/24");
    lan.address(1, "10.73.0.2/24");
    let [mut alpha, mut beta] = start_pair(&lan, [&here, &there]).await;
    alpha.kill_9();
    beta.kill_9();

    // Both members move, so only the new invite can bring them together.
    lan.address(0, "10.73.0.11/24");
    lan.address(1, "10.73.0.22/24");
    alpha.restart().await;
    let join = ["--join", &alpha.invite().await];
    alpha.kill_9();

    let flags = ["--mdns=off"];
    let mut stranger =
        elsewhere.start_under(&lan.command_prefix(0), "gamma", &flags, &["--init", "other"]).await;
    let beta = there.start_under(&lan.command_prefix(1), "beta", &flags, &join).await;
    stranger.wait_for_events("peers.refused", 1).await;
    stranger.kill_9();

    alpha.restart().await;
    wait_converged(&[&alpha, &beta]).await;
    assert!(beta.events("grant.refused").is_empty());
}
