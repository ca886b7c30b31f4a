//! A stranger on the local network leaves no trace. Skipped without root.

use chinwag_api::MemberState;
use chinwag_base::address::Transport;
use chinwag_base::auth::invite::Secret;
use chinwag_base::limits::{ADMISSIONS_MAX, GATEWAY_CONNECTIONS_PER_IP_MAX};
use chinwag_base::{Address, Invite, Keypair, NodeId};
use chinwag_harness::lan::Lan;
use chinwag_harness::namespace::Namespace;
use chinwag_harness::random::invalid_quic_initial;
use chinwag_harness::settings::{has_ipv6, has_programs, is_machine_idle};
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, process, set, wait_converged};
use chinwag_net::mdns::packet::{self, Announcement, Service};
use chinwag_net::transport::admission::RefusalReason;
use chinwag_net::transport::{DialFailure, RedeemError, redeem};
use std::net::{SocketAddr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const ADA: usize = 0;
const BOB: usize = 1;
const STRANGER: usize = 2;
const STRANGERS_IPV4: &str = "192.168.77.3";
const STRANGERS_IPV6: &str = "2001:db8:cafe::3";
const ON_THE_INTERNET: &str = "2001:db8:f::1";
/// Counts ada's packets to the ports that the stranger names, and lets her dials of them time out.
const COUNTERS: &str = "nft table inet watch {
    counter near {}; counter far {};
    chain leaving {
        type filter hook output priority filter;
        ip6 daddr 2001:db8:f::1 counter name far;
        meta l4proto { tcp, udp } th dport 9000-9999 counter name near;
    };
}";
const SILENCE: &str = "nft table inet silent {
    chain arriving { type filter hook input priority filter; meta l4proto { tcp, udp } th dport 9000-9999 drop; };
}";

/// A network with ada's daemon, bob's stopped one, and a stranger.
struct Cafe {
    ada: Daemon,
    bob: Daemon,
    bobs_id: NodeId,
    service: Service,
    envs: [TestEnv; 2],
    lan: Lan,
}

impl Cafe {
    async fn open() -> Option<Self> {
        let lan = Lan::new(3).filter(|_| has_programs(&["nft"]) && has_ipv6())?;
        for (n, machine) in lan.machines.iter().enumerate() {
            lan.address(n, &format!("192.168.77.{}/24", n + 1));
            lan.address(n, &format!("2001:db8:cafe::{}/64", n + 1));
            machine.run("ip route add default dev eth0").unwrap();
            machine.run("ip -6 route add default dev eth0").unwrap();
        }
        lan.machines[ADA].run(COUNTERS).unwrap();
        lan.machines[STRANGER].run(SILENCE).unwrap();

        // ada has the default log. bob doesn't announce himself, so she can't dial him after he has moved.
        let envs = [TestEnv::new(), TestEnv::new()];
        let flags = ["--port-mapping=off", "--log-format", "json", "--open", "0.0.0.0:7272"];
        let ada = envs[ADA].start_under(&lan.command_prefix(ADA), "ada", &flags, &["--init", "home"]).await;
        let flags = ["--port-mapping=off", "--mdns=off"];
        let join = ["--join", &ada.invite().await];
        let mut bob = envs[BOB].start_under(&lan.command_prefix(BOB), "bob", &flags, &join).await;
        wait_converged(&[&ada, &bob]).await;

        let status = bob.status().await;
        bob.shut_down().await;
        ada.wait_for_state("bob", MemberState::Stopped).await;
        let service = Service::of(status.overlay.unwrap().id);
        Some(Cafe { ada, bob, bobs_id: status.id, service, envs, lan })
    }

    /// The number of packets in one of the [`COUNTERS`].
    fn packets(&self, counter: &str) -> u64 {
        let [program, prefix @ ..] = self.lan.command_prefix(ADA);
        let list = ["nft", "--json", "list", "counter", "inet", "watch", counter];
        let output = process::command(program).args(prefix).args(list).output().unwrap();
        let listed: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        listed["nftables"][1]["counter"]["packets"].as_u64().unwrap()
    }

    async fn assert_no_dials_for(&self, time: Duration) {
        let before = self.packets("near");
        sleep(time).await;
        assert_eq!(self.packets("near"), before);
        assert_eq!(self.packets("far"), 0);
    }
}

/// Announces `peer` at a port of `ip`. Call it inside the stranger's namespace.
fn announce(service: &Service, peer: NodeId, ip: &str, port: u16) {
    let socket = SocketAddr::new(ip.parse().unwrap(), port);
    let addresses = vec![Address::new(Transport::Tcp, socket), Address::new(Transport::Quic, socket)];
    let bytes = packet::announcement(service, "stranger", &Announcement { peer, addresses });
    let (from, group) =
        if socket.is_ipv4() { (STRANGERS_IPV4, "224.0.0.251") } else { (STRANGERS_IPV6, "ff02::fb") };
    UdpSocket::bind((from, 0)).unwrap().send_to(&bytes, (group, 5353)).unwrap();
}

/// Sends false announcements, invalid packets and a false invite, and holds idle connections. Each round has
/// a new key, and ends within the grace period of those connections.
fn attack(service: &Service, members: [NodeId; 2], invite: &Invite, goes_on: impl Fn() -> bool) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let udp = UdpSocket::bind("0.0.0.0:0").unwrap();
    let mut answers = 0;
    for round in (0..=u8::MAX).take_while(|_| goes_on()) {
        let key = Keypair::from_secret([round; 32]);
        for ip in [ON_THE_INTERNET, STRANGERS_IPV6, STRANGERS_IPV4] {
            for peer in [members[0], members[1], key.id()] {
                announce(service, peer, ip, 9_000 + u16::from(round));
            }
        }

        // Only some rounds do this, because the slots for admission are free meanwhile.
        if round < 5 {
            let redeemed = runtime.block_on(redeem(&key, invite, Duration::from_secs(20)));
            let unknown = DialFailure::Denied(RefusalReason::InviteUnknown);
            answers += usize::from(matches!(redeemed, Err(RedeemError::Failed(why)) if why == unknown));
        }

        let mut idle = Vec::new();
        // This exceeds each limit only just, because more would test the speed of ada's processor.
        for (port, limit) in [(7171, ADMISSIONS_MAX), (7272, GATEWAY_CONNECTIONS_PER_IP_MAX)] {
            for _ in 0..=limit {
                idle.extend(TcpStream::connect(("192.168.77.1", port)));
            }
            for number in 0..7 {
                udp.send_to(&invalid_quic_initial(number), ("192.168.77.1", port)).unwrap();
            }
        }
        std::thread::sleep(Duration::from_millis(700));
    }
    assert_eq!(answers, 5, "a refused stranger is told why");
}

#[tokio::test]
async fn an_attack_keeps_no_member_out_and_leaves_no_trace() {
    let Some(mut cafe) = Cafe::open().await else { return };
    cafe.lan.address(BOB, "192.168.77.50/24");
    cafe.lan.machines[BOB].run("ip -6 addr flush dev eth0").unwrap();
    let members = [cafe.ada.status().await.id, cafe.bobs_id];
    let mut invite: Invite = cafe.ada.invite().await.parse().unwrap();
    invite.secret = Secret::from_bytes([0; 10]);
    let lines_before = cafe.ada.log().lines().count();

    // The attack lasts for 30 s, and in any case until bob has connected.
    let stranger: Namespace = cafe.lan.machines.remove(STRANGER);
    let service = cafe.service.clone();
    let (waits_for_bob, bob_waiter) = tokio::sync::oneshot::channel::<()>();
    let end = Instant::now() + Duration::from_secs(30);
    let attacker = tokio::task::spawn_blocking(move || {
        let goes_on = || Instant::now() < end || !waits_for_bob.is_closed();
        stranger.call_inside(|| attack(&service, members, &invite, goes_on));
        stranger
    });
    sleep(Duration::from_secs(15)).await;
    cafe.bob.restart().await;
    wait_converged(&[&cafe.ada, &cafe.bob]).await;
    drop(bob_waiter);
    let _stranger = attacker.await.unwrap();
    assert!(cafe.packets("near") > 0, "ada has received the announcements");

    // An announcement lasts for 20 s. The other seconds are for a busy machine.
    sleep(Duration::from_secs(25)).await;
    cafe.assert_no_dials_for(Duration::from_secs(45)).await;
    let log = cafe.ada.log();
    let mut added = Vec::from_iter(log.lines().skip(lines_before));
    if !is_machine_idle() {
        // A daemon that waits for the processor logs its stalls, and may suspect its peer.
        added.retain(|line| !["\"self.", "\"member.", "\"converged"].iter().any(|name| line.contains(name)));
    }
    assert!(added.len() <= 3, "{added:#?}");
    assert_eq!(cafe.ada.events("peers.refused").len(), 1);
    cafe.bob.write_everywhere(vec![set("note", "hello")]).await;
}

#[tokio::test]
async fn a_laptop_that_changes_its_network_stops_dialling_an_announced_address() {
    let Some(cafe) = Cafe::open().await else { return };
    eventually("ada dials the stranger", async || {
        cafe.lan.machines[STRANGER].call_inside(|| {
            announce(&cafe.service, cafe.bobs_id, ON_THE_INTERNET, 9_000);
            announce(&cafe.service, cafe.bobs_id, STRANGERS_IPV6, 9_000);
        });
        ensure(cafe.packets("near") > 0, || "no packet".into())
    })
    .await;

    cafe.lan.address(ADA, "2001:db8:1::1/64");
    cafe.envs[ADA].wait_for_output("logs --level debug", "2001:db8:1::1, and dials the others again").await;
    sleep(Duration::from_secs(1)).await;
    cafe.assert_no_dials_for(Duration::from_secs(10)).await;
}
