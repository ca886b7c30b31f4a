//! A laptop returns behind one slow link with a round trip of 80 ms. Each missed byte must cross that link
//! about once. `gossip/src/tests/slow_links.rs` has the same situations in virtual time, with bounds on the
//! time too.

use crate::support::net::Net;
use chinwag_base::limits::VALUE_BYTES_MAX;
use chinwag_harness::disk::Tmpfs;
use chinwag_harness::lan::home_network;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, set, wait_converged};
use regex_lite::Regex;
use std::time::{Duration, Instant};

const LAPTOP: usize = 0;
/// With these flags a peer drops the missed writes from its log.
const SHORT_LOG: &[&str] = &["--catch-up-max", "64KiB"];

#[derive(Debug, Clone, Copy)]
struct Absence {
    kbit: u32,
    keys: usize,
    value_bytes: usize,
    /// Whether the peers have dropped the missed writes from their logs.
    needs_transfer: bool,
    /// The bound for all bytes on the link, as a multiple of the missed ones.
    copies_max: f64,
}

const IMPORT: Absence =
    Absence { kbit: 128, keys: 1_000, value_bytes: 1_000, needs_transfer: false, copies_max: 1.3 };

/// Returns the size of the keys and values, which is a little less than any message with them needs.
pub(super) async fn import(daemon: &Daemon, keys: usize, value_bytes: usize) -> usize {
    let value = "v".repeat(value_bytes);
    let keys: Vec<String> = (0..keys).map(|n| format!("settings/key-{n:05}")).collect();
    for batch in keys.chunks(200_000 / value_bytes) {
        daemon.write(batch.iter().map(|key| set(key, &value)).collect()).await.unwrap();
    }
    keys.len() * (keys[0].len() + value_bytes)
}

async fn assert_catches_up(peer_count: usize, absence: Absence) {
    let Some(net) = Net::with_machines(1 + peer_count, 1) else { return };
    let env = TestEnv::new();
    let flags = if absence.needs_transfer { SHORT_LOG } else { &[] };
    let mut peers = Vec::new();
    for machine in 1..=peer_count {
        peers.push(
            env.start_on(net.command_prefix(machine), &format!("peer{machine}"), peers.first(), flags).await,
        );
    }
    let mut laptop = env.start_on(net.command_prefix(LAPTOP), "laptop", peers.first(), flags).await;
    laptop.write_everywhere(vec![set("before", "v")]).await;

    laptop.shut_down().await;
    let needed = import(&peers[0], absence.keys, absence.value_bytes).await;
    env.run("-n peer1 wait --online").await.exits(0);
    net.change_all(|link| link.delay = Duration::from_millis(40));
    net.limit_downlink(LAPTOP, absence.kbit);

    let link_time = Duration::from_millis(8) * needed as u32 / absence.kbit;
    let returned = Instant::now();
    laptop.clear_log();
    laptop.restart().await;
    let wait_for_keys = async |missed: usize| {
        while laptop.status().await.keys <= missed as u64 {
            assert!(returned.elapsed() < 4 * link_time, "{}", laptop.log());
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        returned.elapsed()
    };
    let first_key = wait_for_keys(1).await;
    let slowdown = wait_for_keys(absence.keys).await.div_duration_f64(link_time);

    // Copies that are still on their way count too.
    tokio::time::sleep(Duration::from_secs(5)).await;
    let copies = net.downlink_bytes() as f64 / needed as f64;
    eprintln!(
        "{peer_count} peers, {absence:?}: {copies:.2} times the bytes, {slowdown:.2} times the time, a key after {first_key:.1?}"
    );
    assert!(copies <= absence.copies_max, "{}", laptop.log());
    assert_eq!(laptop.events("transfer.done").len(), usize::from(absence.needs_transfer));
}

async fn assert_catches_up_from_any_number_of_peers(absence: Absence) {
    // With six peers, runs vary around 1.3 times the bytes, so that bound holds only in virtual time.
    let with_six_peers = Absence { copies_max: 1.4, ..absence };
    tokio::join!(
        assert_catches_up(1, absence),
        assert_catches_up(3, absence),
        assert_catches_up(6, with_six_peers)
    );
}

/// Pings and handshakes take twice the share of this link, so the bound of 1.3 holds only in virtual time.
#[tokio::test]
#[ignore = "slow"]
async fn an_import_crosses_64_kbit_once() {
    assert_catches_up(3, Absence { kbit: 64, keys: 600, copies_max: 1.5, ..IMPORT }).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn an_import_crosses_128_kbit_once() {
    assert_catches_up_from_any_number_of_peers(IMPORT).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_largest_values_cross_128_kbit_once() {
    assert_catches_up_from_any_number_of_peers(Absence { keys: 16, value_bytes: VALUE_BYTES_MAX, ..IMPORT })
        .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_state_transfer_crosses_128_kbit_once() {
    assert_catches_up_from_any_number_of_peers(Absence { needs_transfer: true, ..IMPORT }).await;
}

#[tokio::test]
async fn a_member_that_is_behind_says_so_and_is_healthy() {
    let Some(net) = Net::with_machines(2, 1) else { return };
    let env = TestEnv::new();
    let home = env.start_on(net.command_prefix(1), "home", None, &[]).await;
    let mut laptop = env.start_on(net.command_prefix(LAPTOP), "laptop", Some(&home), &[]).await;
    laptop.shut_down().await;
    // The link needs two minutes for these, so the laptop stays behind for the whole test.
    import(&home, 500, 4_000).await;
    net.limit_downlink(LAPTOP, 128);
    laptop.restart().await;

    // `top --once` and `wait` exit with 1 whenever the members differ.
    let behind = Regex::new(r"behind by [1-9]\d* writes").unwrap();
    for (command, exit_code) in [("status", 0), ("top --once", 1), ("wait --timeout 1s", 1)] {
        eventually(&format!("`{command}` shows the missing writes"), async || {
            let output = env.run(&format!("-n laptop {command}")).await;
            let says_so = behind.is_match(&output.out) || behind.is_match(&output.err);
            ensure(says_so && output.code == exit_code, || format!("{output:?}"))
        })
        .await;
    }
    eventually("its own row has the missing writes", async || {
        let row = laptop.member("laptop").await.unwrap();
        let is_behind = row.behind.is_some_and(|writes| (1..=500).contains(&writes));
        ensure(is_behind && row.health.is_none(), || format!("{row:?}"))
    })
    .await;
    assert_eq!(home.status().await.behind, 0);
}

#[derive(Debug, Clone, Copy)]
enum Interruption {
    Lid,
    Restart,
}

async fn start_two_peers(env: &TestEnv, net: &Net) -> [Daemon; 2] {
    let first = env.start_on(net.command_prefix(1), "peer1", None, SHORT_LOG).await;
    let second = env.start_on(net.command_prefix(2), "peer2", Some(&first), SHORT_LOG).await;
    [first, second]
}

fn slow_down_to_200_kbit(net: &Net) {
    net.change(&[LAPTOP], &[1, 2], |link| link.delay = Duration::from_millis(40));
    net.change(&[1, 2], &[LAPTOP], |link| link.delay = Duration::from_millis(40));
    net.limit_downlink(LAPTOP, 200);
}

/// Interrupts the laptop's state transfer after half of the `needed` bytes, and waits for its end.
async fn assert_transfer_outlasts(
    interruption: Interruption,
    net: &Net,
    laptop: &mut Daemon,
    peers: &[Daemon; 2],
    needed: usize,
) {
    let started = Instant::now();
    let wait_a_moment = async || {
        assert!(started.elapsed() < Duration::from_secs(240), "{interruption:?}: the transfer doesn't end");
        tokio::time::sleep(Duration::from_millis(200)).await;
    };
    while net.downlink_bytes() < needed / 2 {
        wait_a_moment().await;
    }
    assert!(laptop.status().await.transfer.is_some(), "{}", laptop.log());

    match interruption {
        Interruption::Lid => {
            laptop.pause();
            tokio::time::sleep(Duration::from_secs(15)).await;
            laptop.resume();
        }
        Interruption::Restart => {
            laptop.kill_9();
            laptop.restart().await;
        }
    }
    while laptop.events("transfer.done").is_empty() {
        wait_a_moment().await;
    }
    wait_converged(&[laptop, &peers[0], &peers[1]]).await;

    let copies = net.downlink_bytes() as f64 / needed as f64;
    eprintln!("{interruption:?}: {copies:.2} times the bytes, in {:.0?}", started.elapsed());
    assert!(copies <= 2.0, "{interruption:?}: {copies:.2} times the bytes\n{}", laptop.log());
    for peer in peers {
        assert!(peer.events("sync.stuck").is_empty(), "{}", peer.log());
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn an_interrupted_return_copies_only_the_missing_keys() {
    let scene = async |interruption| {
        let Some(net) = Net::with_machines(3, 1) else { return };
        let env = TestEnv::new();
        let peers = start_two_peers(&env, &net).await;
        import(&peers[0], 3_000, 1_000).await;
        let mut laptop = env.start_on(net.command_prefix(LAPTOP), "laptop", Some(&peers[0]), SHORT_LOG).await;
        wait_converged(&[&laptop, &peers[0], &peers[1]]).await;

        laptop.shut_down().await;
        let needed = import(&peers[0], 500, 1_000).await;
        env.run("-n peer1 wait --online").await.exits(0);
        slow_down_to_200_kbit(&net);
        laptop.clear_log();
        laptop.restart().await;
        assert_transfer_outlasts(interruption, &net, &mut laptop, &peers, needed).await;
    };
    tokio::join!(scene(Interruption::Lid), scene(Interruption::Restart));
}

#[tokio::test]
#[ignore = "slow"]
async fn an_interrupted_join_goes_on_where_it_was() {
    let scene = async |interruption| {
        let Some(net) = Net::with_machines(3, 1) else { return };
        let env = TestEnv::new();
        let peers = start_two_peers(&env, &net).await;
        let needed = import(&peers[0], 500, 1_000).await;
        env.run("-n peer1 wait").await.exits(0);

        slow_down_to_200_kbit(&net);
        let flags = ["--mdns=off", "--port-mapping=off"];
        let join = ["--join", &peers[0].invite().await];
        let mut laptop = env.spawn_under(&net.command_prefix(LAPTOP), "laptop", &flags, &join);
        laptop.expect_ready().await;
        assert_transfer_outlasts(interruption, &net, &mut laptop, &peers, needed).await;
    };
    tokio::join!(scene(Interruption::Lid), scene(Interruption::Restart));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_with_a_full_disk_downloads_nothing_until_it_has_room() {
    let Some(lan) = home_network() else { return };
    let env = TestEnv::new();
    let Some(_disk) = Tmpfs::mount(&env.data_dir("laptop"), "64m") else { return };
    let home = env.start_on(lan.command_prefix(0), "home", None, &[]).await;
    let laptop = env.start_on(lan.command_prefix(1), "laptop", Some(&home), &[]).await;
    let filler = laptop.data.join("filler");
    std::fs::write(&filler, vec![0; 64 << 20]).unwrap_err();

    let (received_before, _) = laptop.received_and_sent("eth0");
    let needed = import(&home, 3_000, 1_000).await as u64;
    laptop.wait_for_problem(Some("storage")).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    let received = laptop.received_and_sent("eth0").0 - received_before;
    assert!(received < needed * 13 / 10, "{received} bytes for {needed}");

    std::fs::remove_file(filler).unwrap();
    wait_converged(&[&home, &laptop]).await;
}
