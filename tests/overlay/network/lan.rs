//! Discovery by mDNS. Each member has a network namespace, and all share one switch. Skipped without root.

use chinwag_api::CheckStatus;
use chinwag_harness::namespace::Namespace;
use chinwag_harness::settings;
use chinwag_harness::settings::has_ipv6;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, register, set, wait_converged};
use std::time::{Duration, Instant};

/// Time to wait when no discovery may happen. It covers several of the initial mDNS queries.
const QUIET_PERIOD: Duration = Duration::from_secs(6);

/// A switch, and machines plugged into it.
pub(crate) struct Lan {
    switch: Namespace,
    pub(crate) machines: Vec<Namespace>,
}

impl Lan {
    /// Creates a switch with this many machines, without addresses.
    /// Returns `None` and prints the reason if that fails.
    pub(crate) fn new(machines: usize) -> Option<Self> {
        let made = Self::build(machines);
        if let Err(why) = &made {
            settings::skip(&format!("no network can be built of namespaces: {why}"));
        }
        made.ok()
    }

    fn build(machines: usize) -> Result<Self, String> {
        let mut lan = Lan { switch: Namespace::new("switch")?, machines: Vec::new() };
        lan.switch.ip(&["link", "add", "br0", "type", "bridge"])?;
        lan.switch.ip(&["link", "set", "br0", "up"])?;
        for n in 0..machines {
            let machine = Namespace::new("machine")?;
            let port = format!("port{n}");
            let pair = ["type", "veth", "peer", "name", "eth0", "netns", machine.name()];
            lan.switch.ip(&[&["link", "add", &port], &pair[..]].concat())?;
            lan.switch.ip(&["link", "set", &port, "master", "br0", "up"])?;
            machine.ip(&["link", "set", "eth0", "up"])?;
            lan.machines.push(machine);
        }
        Ok(lan)
    }

    /// Replaces the addresses of a machine with `address`.
    pub(crate) fn address(&self, machine: usize, address: &str) {
        let namespace = &self.machines[machine];
        let family = if address.contains(':') { "-6" } else { "-4" };
        namespace.ip(&[family, "addr", "flush", "dev", "eth0", "scope", "global"]).unwrap();
        let mut add = vec!["addr", "add", address, "dev", "eth0"];
        if family == "-6" {
            add.push("nodad");
        }
        namespace.ip(&add).unwrap();
    }

    /// From now on the switch drops packets of more than `bytes` and reports nothing,
    /// as some VPN and PPPoE links do.
    fn drop_larger_than(&self, bytes: u32) {
        for (n, machine) in self.machines.iter().enumerate() {
            self.switch.ip(&["link", "set", &format!("port{n}"), "mtu", &bytes.to_string()]).unwrap();
            // Disables segmentation offload, so that packets have their real size.
            machine.ip(&["link", "set", "eth0", "gso_max_segs", "1"]).unwrap();
        }
    }

    /// Whether the switch forwards a machine's packets. The machine notices no change of its link.
    pub(crate) fn set_forwarding(&self, machine: usize, forwards: bool) {
        let master = if forwards { "master br0" } else { "nomaster" };
        self.switch.run(&format!("ip link set port{machine} {master}")).unwrap();
    }

    /// Limits all packets to a machine together, as a throttled mobile plan does.
    pub(crate) fn limit_downlink(&self, machine: usize, kbit: u64) {
        let limit = format!("tbf rate {kbit}kbit burst 3200 limit 18000");
        self.switch.run(&format!("tc qdisc replace dev port{machine} root {limit}")).unwrap();
    }

    /// Keeps a machine from reaching other isolated ones, like a client of a hotel's Wi-Fi.
    pub(crate) fn isolate(&self, machine: usize) {
        self.switch.run(&format!("bridge link set dev port{machine} isolated on")).unwrap();
    }

    pub(crate) fn command_prefix(&self, machine: usize) -> [&str; 4] {
        self.machines[machine].command_prefix()
    }
}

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

    // `doctor` lists the addresses that were tried, and suggests a new invite.
    let report = beta.client.doctor().await.unwrap();
    let finding = report.findings.iter().find(|finding| finding.check == "members").unwrap();
    assert!(finding.message.contains("alpha at 10.73.0.1:"), "{finding:?}");
    assert!(finding.tries.iter().any(|hint| hint.contains("`chinwag invite` on one of them")), "{finding:?}");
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
    laptop.terminate();
    laptop.wait_exit().await;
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
