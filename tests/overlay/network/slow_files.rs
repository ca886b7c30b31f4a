//! A laptop gets and puts files behind one slow link with a round trip of 80 ms, where a chunk takes longer
//! than its timeout. Its two peers are on one LAN. `dht/src/tests/slow_chunks.rs` has the rules in virtual
//! time, with the bounds on time.

use crate::support::net::Net;
use chinwag_harness::lan::Lan;
use chinwag_harness::random::random_bytes;
use chinwag_harness::{CmdOutput, Daemon, TestEnv, ensure, eventually_with_timeout, run_to_exit_within};
use std::fs;
use std::time::{Duration, Instant};

const LAPTOP: usize = 0;
const PEERS: [usize; 2] = [1, 2];
const FILE_BYTES: usize = 1_100_000;
/// Far more than any of these commands needs.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(900);

struct Trip {
    laptop: Daemon,
    _peers: [Daemon; 2],
    env: TestEnv,
    net: Net,
}

impl Trip {
    /// Starts the three members, and writes the local file `photo`. The link is not slow yet.
    async fn start(laptop_flags: &[&str]) -> Option<Self> {
        let net = Net::with_machines(3, 1)?;
        net.change(&[LAPTOP], &PEERS, |link| link.delay = Duration::from_millis(40));
        net.change(&PEERS, &[LAPTOP], |link| link.delay = Duration::from_millis(40));
        let env = TestEnv::new();
        let home = env.start_on(net.command_prefix(PEERS[0]), "home", None, &[]).await;
        let nas = env.start_on(net.command_prefix(PEERS[1]), "nas", Some(&home), &[]).await;
        let laptop = env.start_on(net.command_prefix(LAPTOP), "laptop", Some(&home), laptop_flags).await;
        env.run("-n home wait").await.exits(0);
        // A far peer is moved from TCP to QUIC soon, and the new connection would repeat a running chunk.
        for peer in PEERS {
            wait_for_quic(&laptop, peer).await;
        }
        fs::write(env.path().join("photo"), random_bytes(FILE_BYTES, 1)).unwrap();
        Some(Trip { laptop, _peers: [home, nas], env, net })
    }

    /// Runs a command on the laptop, and checks the bytes on the slow line, as a multiple of the file's size.
    async fn assert_transfers(&self, command: &str, slow_line_bytes: fn(&Net) -> usize, copies_max: f64) {
        let began = Instant::now();
        let output = run_on_laptop(&self.env, command).await;

        // Copies that are still on their way count too.
        let mut carried = slow_line_bytes(&self.net);
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            let before = std::mem::replace(&mut carried, slow_line_bytes(&self.net));
            if carried - before < 20_000 || began.elapsed() > COMMAND_TIMEOUT {
                break;
            }
        }
        let copies = carried as f64 / FILE_BYTES as f64;
        eprintln!("{command}: {copies:.2} times the bytes in {:.0?}", output.took);
        assert!(output.code == 0 && copies <= copies_max, "{output:?}\n{}", self.laptop.log());
    }
}

async fn wait_for_quic(laptop: &Daemon, peer: usize) {
    let udp = format!("/{}/udp/", Net::address(peer));
    eventually_with_timeout(Duration::from_secs(120), &format!("a connection to {udp}"), async || {
        let events = [laptop.events("connection.opened"), laptop.events("connection.replaced")].concat();
        ensure(events.iter().any(|event| event.field("address").contains(&udp)), || format!("{events:?}"))
    })
    .await;
}

async fn run_on_laptop(env: &TestEnv, line: &str) -> CmdOutput {
    let mut command = env.chinwag();
    command.args(["-n", "laptop"]).args(line.split(' '));
    run_to_exit_within(COMMAND_TIMEOUT, command).await
}

fn assert_same_bytes(env: &TestEnv, original: &str, copy: &str) {
    let read = |name| fs::read(env.path().join(name)).unwrap();
    assert!(read(original) == read(copy), "{copy} differs from {original}");
}

async fn assert_metered_get(kbit: u32) {
    let Some(trip) = Trip::start(&["--metered", "on"]).await else { return };
    trip.env.run("-n home file put photo").await.exits(0);
    trip.env.run("-n home wait").await.exits(0);
    trip.net.limit_downlink(LAPTOP, kbit);
    trip.assert_transfers("file get photo -o copy", Net::downlink_bytes, 1.5).await;
    assert_same_bytes(&trip.env, "photo", "copy");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_get_crosses_64_kbit_once() {
    assert_metered_get(64).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_get_crosses_128_kbit_once() {
    assert_metered_get(128).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_put_crosses_96_kbit_once() {
    let Some(trip) = Trip::start(&[]).await else { return };
    trip.net.limit_uplink(LAPTOP, 96);
    trip.assert_transfers("file put photo", Net::uplink_bytes, 1.6).await;
    trip.env.run("-n nas file get photo -o copy").await.exits(0);
    assert_same_bytes(&trip.env, "photo", "copy");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_folder_crosses_64_kbit_once() {
    let Some(trip) = Trip::start(&["--metered", "on"]).await else { return };
    fs::create_dir(trip.env.path().join("album")).unwrap();
    for n in 0..20 {
        fs::write(trip.env.path().join(format!("album/{n}")), random_bytes(FILE_BYTES / 20, n)).unwrap();
    }
    trip.env.run("-n home file put album").await.exits(0);
    trip.env.run("-n home wait").await.exits(0);
    trip.net.limit_downlink(LAPTOP, 64);
    trip.assert_transfers("file get album -o copy", Net::downlink_bytes, 1.5).await;
    assert_same_bytes(&trip.env, "album/19", "copy/19");
}

/// The get doesn't wait for the handoff, so each of the two may bring a chunk.
#[tokio::test]
#[ignore = "slow"]
async fn a_get_succeeds_beside_the_handoff_of_its_file() {
    let Some(trip) = Trip::start(&[]).await else { return };
    trip.env.run("-n laptop config set metered on").await.exits(0);
    trip.env.run("-n home wait").await.exits(0);
    trip.env.run("-n home file put photo").await.exits(0);
    trip.env.run("-n home wait").await.exits(0);
    trip.net.limit_downlink(LAPTOP, 128);
    trip.env.run("-n laptop config set metered off").await.exits(0);
    eventually_with_timeout(Duration::from_secs(120), "the handoff runs", async || {
        ensure(trip.net.downlink_bytes() > 100_000, String::new)
    })
    .await;
    trip.assert_transfers("file get photo -o copy", Net::downlink_bytes, 2.5).await;
    assert_same_bytes(&trip.env, "photo", "copy");
}

#[tokio::test]
async fn a_get_whose_bytes_stop_names_the_timeout_and_the_silent_owner() {
    let env = TestEnv::new();
    // With this profile, the verdict comes long after the command has ended.
    let [home, _laptop] = env.overlay_with(["home", "laptop"], &["--profile", "wan"]).await;
    env.run("-n laptop config set metered on").await.exits(0);
    env.run("-n home wait").await.exits(0);
    fs::write(env.path().join("photo"), "picture").unwrap();
    env.run("-n home file put photo").await.exits(0);
    env.run("-n laptop wait --keys").await.exits(0);
    home.pause();
    let output = env.run("-n laptop file get photo -o copy --timeout 200ms").await;
    output.assert_stderr("no progress for 200 ms").assert_stderr("--timeout").assert_stderr("home: ");
}

/// A throttle adds no delay to an idle link, so the peers count as near, and are reached by TCP.
async fn assert_throttled_get(kbit: u64, laptop_flags: &[&str]) {
    let Some(lan) = Lan::new(3) else { return };
    for machine in 0..3 {
        lan.address(machine, &format!("192.168.77.{}/24", machine + 1));
    }
    let env = TestEnv::new();
    let home = env.start_on(lan.command_prefix(1), "home", None, &[]).await;
    let _nas = env.start_on(lan.command_prefix(2), "nas", Some(&home), &[]).await;
    let laptop = env.start_on(lan.command_prefix(LAPTOP), "laptop", Some(&home), laptop_flags).await;
    env.run("-n home wait").await.exits(0);
    fs::write(env.path().join("photo"), random_bytes(FILE_BYTES, 1)).unwrap();
    env.run("-n home file put photo").await.exits(0);
    // A metered laptop is an owner that lacks its copy, and one without room is no owner.
    let lacks_a_copy = laptop_flags.contains(&"--metered");
    env.run("-n home wait").await.exits(lacks_a_copy.into());

    lan.limit_downlink(LAPTOP, kbit);
    let (received_before, _) = laptop.received_and_sent("eth0");
    run_on_laptop(&env, "file get photo -o copy").await.exits(0);
    assert_same_bytes(&env, "photo", "copy");
    let copies = (laptop.received_and_sent("eth0").0 - received_before) as f64 / FILE_BYTES as f64;
    eprintln!("{kbit} kbit/s, {laptop_flags:?}: {copies:.2} times the bytes");
    // Runs take 1.1 to 1.2. A second copy of one chunk adds 0.5.
    assert!(copies <= 1.5, "{copies:.2} times the bytes\n{}", laptop.log());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_metered_get_crosses_a_throttle_once() {
    assert_throttled_get(64, &["--metered", "on"]).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn an_unmetered_get_crosses_a_throttle_once() {
    // Without room for files, the laptop is sent no chunk before its get.
    let flags = ["--storage-max", "0"];
    tokio::join!(assert_throttled_get(64, &flags), assert_throttled_get(128, &flags));
}
