//! A stranger floods a daemon's port. The daemon's memory stays bounded, and members still connect.

mod first_packets;
mod unread_data;

use chinwag_api::MemberState;
use chinwag_base::Address;
use chinwag_base::address::Transport;
use chinwag_harness::settings::is_machine_idle;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually};
use first_packets::FirstPackets;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::sleep;

/// The memory that a flood may add to that of the idle daemon.
const GROWTH_KIB_MAX: u64 = 60_000_000 / 1_024;
const FLOOD_TIME: Duration = Duration::from_secs(25);
const CONNECT_TIME_DURING_FLOOD: Duration = Duration::from_secs(5);
const CONNECT_TIME_AFTER_FLOOD: Duration = Duration::from_secs(10);
const ONLY_QUIC: &str = "/ip4/127.0.0.1/udp/0/quic-v1";

const UNPROVEN: FirstPackets =
    FirstPackets { per_second: 500, payload_bytes: 1_160, addresses: 1, answers_retry: false };
const PROVEN: FirstPackets = FirstPackets { per_second: 1_500, answers_retry: true, ..UNPROVEN };
const FAST: FirstPackets = FirstPackets { per_second: 8_000, ..UNPROVEN };
const LARGE: FirstPackets = FirstPackets { payload_bytes: 60_000, ..UNPROVEN };
const FROM_200_ADDRESSES: FirstPackets = FirstPackets { per_second: 500, addresses: 200, ..PROVEN };

#[derive(Clone, Copy)]
enum Flood {
    FirstPackets(FirstPackets),
    UnreadData,
}

/// A flood on a thread of its own. Dropping it stops the flood.
struct RunningFlood {
    stop: oneshot::Receiver<()>,
    connections: JoinHandle<u64>,
}

impl RunningFlood {
    fn start(flood: Flood, to: Address) -> Self {
        let (is_running, stop) = oneshot::channel();
        let connections = spawn_blocking(move || match flood {
            Flood::FirstPackets(packets) => packets.send(to.socket, || !is_running.is_closed()),
            Flood::UnreadData => unread_data::send(to, || !is_running.is_closed()),
        });
        RunningFlood { stop, connections }
    }

    /// Returns the number of connections that the stranger has begun.
    async fn stop(self) -> u64 {
        drop(self.stop);
        self.connections.await.unwrap()
    }
}

/// The flooded daemon ada, and bob, who is stopped between his visits.
struct Members {
    ada: Daemon,
    bob: Daemon,
    idle_kib: u64,
    _envs: [TestEnv; 2],
}

impl Members {
    /// ada can't dial bob, because he has another runtime directory, and a new port at each start.
    async fn start(adas_flags: &[&str]) -> Self {
        let envs = [TestEnv::new(), TestEnv::new()];
        let [ada] = envs[0].overlay_with(["ada"], adas_flags).await;
        let mut bob =
            envs[1].start_with("bob", &["--listen", ONLY_QUIC], &["--join", &ada.invite().await]).await;
        bob.wait_joined().await;
        bob.shut_down().await;
        ada.wait_for_state("bob", MemberState::Stopped).await;
        let idle_kib = ada.resident_kib().unwrap();
        Members { ada, bob, idle_kib, _envs: envs }
    }

    /// Starts bob, and stops him again once he is connected. The time includes the start of his process.
    async fn assert_bob_connects_within(&mut self, limit: Duration) {
        let started = Instant::now();
        self.bob.restart().await;
        eventually("bob is connected", async || {
            let ada = self.bob.member("ada").await.unwrap();
            ensure(ada.via.is_some(), || format!("{ada:?}"))
        })
        .await;
        let took = started.elapsed();
        eprintln!("bob has connected after {took:?}");
        assert!(took <= limit || !is_machine_idle(), "{took:?}");
        self.bob.shut_down().await;
    }

    fn assert_memory_is_bounded(&self) {
        let peak_kib = self.ada.peak_resident_kib().unwrap();
        eprintln!("ada had {} KiB when she was idle, and at most {peak_kib} KiB", self.idle_kib);
        assert!(peak_kib <= self.idle_kib + GROWTH_KIB_MAX);
    }
}

/// Floods ada's QUIC port, and lets bob connect in the middle of that and afterwards.
async fn check_flood(flood: Flood) {
    let mut members = Members::start(&["--listen", ONLY_QUIC]).await;
    let port = Address::new(Transport::Quic, members.ada.listen_address(Transport::Quic).await);

    let running = RunningFlood::start(flood, port);
    sleep(FLOOD_TIME / 2).await;
    members.assert_bob_connects_within(CONNECT_TIME_DURING_FLOOD).await;
    sleep(FLOOD_TIME / 2).await;
    assert_rate(flood, running.stop().await);

    members.assert_bob_connects_within(CONNECT_TIME_AFTER_FLOOD).await;
    members.assert_memory_is_bounded();
}

/// Checks that the flood was about as strong as it should be, since a weak one would prove nothing.
fn assert_rate(flood: Flood, connections: u64) {
    let per_second = match flood {
        Flood::FirstPackets(packets) => packets.per_second,
        Flood::UnreadData => unread_data::CONNECTIONS_PER_SECOND,
    };
    let planned = u64::from(per_second) * FLOOD_TIME.as_secs();
    eprintln!("the stranger has begun {connections} connections, of {planned} planned");
    assert!(connections >= planned * 3 / 4 || !is_machine_idle());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_flood_of_500_first_packets_a_second_is_harmless() {
    check_flood(Flood::FirstPackets(UNPROVEN)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_flood_of_1500_first_packets_a_second_is_harmless() {
    check_flood(Flood::FirstPackets(FirstPackets { per_second: 1_500, ..UNPROVEN })).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_flood_of_8000_first_packets_a_second_is_harmless() {
    check_flood(Flood::FirstPackets(FAST)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_flood_of_first_datagrams_of_60_kb_is_harmless() {
    check_flood(Flood::FirstPackets(LARGE)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_flood_of_handshakes_with_unread_data_is_harmless() {
    check_flood(Flood::UnreadData).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_flood_that_answers_each_retry_from_one_address_is_harmless() {
    check_flood(Flood::FirstPackets(PROVEN)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_flood_that_answers_each_retry_from_eight_addresses_is_harmless() {
    check_flood(Flood::FirstPackets(FirstPackets { addresses: 8, ..PROVEN })).await;
}

/// The stranger has more addresses than the admission queue has slots, so it may keep members out meanwhile.
#[tokio::test]
#[ignore = "slow"]
async fn a_flood_from_200_addresses_has_no_effect_after_its_end() {
    let mut members = Members::start(&["--listen", ONLY_QUIC]).await;
    let port = Address::new(Transport::Quic, members.ada.listen_address(Transport::Quic).await);
    let flood = Flood::FirstPackets(FROM_200_ADDRESSES);

    let running = RunningFlood::start(flood, port);
    sleep(FLOOD_TIME).await;
    assert_rate(flood, running.stop().await);

    members.assert_bob_connects_within(CONNECT_TIME_AFTER_FLOOD).await;
    members.assert_memory_is_bounded();
}

#[tokio::test]
#[ignore = "slow"]
async fn a_flood_of_tiny_frames_over_tcp_takes_little_memory() {
    let mut members = Members::start(&["--listen", "127.0.0.1:0"]).await;
    let port = Address::new(Transport::Tcp, members.ada.listen_address(Transport::Tcp).await);

    let running = RunningFlood::start(Flood::UnreadData, port);
    sleep(FLOOD_TIME).await;
    assert!(running.stop().await > 0);

    members.assert_bob_connects_within(CONNECT_TIME_AFTER_FLOOD).await;
    members.assert_memory_is_bounded();
}

#[tokio::test]
#[ignore = "slow"]
async fn floods_of_a_relay_take_little_memory_and_keep_no_member_out() {
    let env = TestEnv::new();
    let mut ada = env.start_founder("ada").await;
    let localhost = std::net::Ipv4Addr::LOCALHOST.into();
    let socket = std::net::SocketAddr::new(localhost, chinwag_net::transport::free_port(localhost).unwrap());
    let code = env.add_relay("ada", &socket.to_string()).await;
    let relay = env.start_relay(&[], "relay", &[&code, "--listen", &socket.to_string()]).await;
    let idle_kib = relay.resident_kib().unwrap();

    let first_packets = [UNPROVEN, FAST, LARGE, PROVEN].map(|it| (Flood::FirstPackets(it), Transport::Quic));
    let unread_data = [Transport::Quic, Transport::Tcp].map(|transport| (Flood::UnreadData, transport));
    for (flood, transport) in first_packets.into_iter().chain(unread_data) {
        ada.shut_down().await;
        let running = RunningFlood::start(flood, Address::new(transport, socket));
        let end = sleep(FLOOD_TIME);
        sleep(FLOOD_TIME / 4).await;

        let started = Instant::now();
        ada.restart().await;
        env.wait_for_output("-n ada relay list", "connected by").await;
        let took = started.elapsed();
        assert!(took <= CONNECT_TIME_DURING_FLOOD || !is_machine_idle(), "{took:?}");

        // On a busy machine the stranger needs many seconds to get through its first handshakes.
        end.await;
        let connections = running.stop().await;
        assert!(connections > 0);
        assert_rate(flood, connections);
    }

    let peak_kib = relay.peak_resident_kib().unwrap();
    eprintln!("the relay had {idle_kib} KiB when it was idle, and at most {peak_kib} KiB");
    assert!(peak_kib <= idle_kib + GROWTH_KIB_MAX);
}

#[tokio::test]
#[ignore = "slow"]
async fn floods_of_the_gateway_take_little_memory_and_keep_no_member_out() {
    let mut members = Members::start(&["--listen", ONLY_QUIC, "--open", ONLY_QUIC]).await;
    let gateway = members.ada.status().await.gateway.unwrap();
    let (port, _peer) = gateway.addresses[0].split_once("/p2p/").unwrap();

    let first_packets = [UNPROVEN, FAST, LARGE, PROVEN, FROM_200_ADDRESSES].map(Flood::FirstPackets);
    for flood in first_packets.into_iter().chain([Flood::UnreadData]) {
        let running = RunningFlood::start(flood, port.parse().unwrap());
        sleep(FLOOD_TIME / 4).await;
        members.assert_bob_connects_within(CONNECT_TIME_DURING_FLOOD).await;
        assert!(running.stop().await > 0);
    }
    members.assert_memory_is_bounded();
}
