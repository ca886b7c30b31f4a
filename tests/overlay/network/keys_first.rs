//! A laptop returns behind one slow link, and lacks both keys and a file. The keys must not wait for the
//! file. `verify/sim/src/tests/keys_first.rs` has more situations, in virtual time.

use super::catch_up::import;
use crate::support::net::Net;
use chinwag_api::file::CHUNK_BYTES;
use chinwag_harness::random::random_bytes;
use chinwag_harness::settings::is_machine_idle;
use chinwag_harness::{TestEnv, ensure, eventually_with_timeout, set};
use std::time::{Duration, Instant};

const LAPTOP: usize = 0;
const FILE_BYTES: usize = 30_000_000;

#[derive(Debug, Clone, Copy)]
struct Absence {
    kbit: u32,
    round_trip: Duration,
    /// The number of missed keys, each of 1,000 bytes.
    keys: usize,
}

const TRAVEL: Absence = Absence { kbit: 256, round_trip: Duration::from_millis(80), keys: 500 };

/// What it took until the laptop had all missed keys.
#[derive(Debug)]
struct Cost {
    time: Duration,
    /// All bytes on the link, with headers and pings.
    bytes: usize,
}

fn link_time(bytes: usize, kbit: u32) -> Duration {
    Duration::from_millis(8) * bytes as u32 / kbit
}

/// Lets the laptop miss the keys, and a file if its size is given. Returns `None` without root.
async fn catch_up(absence: Absence, file_bytes: Option<usize>) -> Option<Cost> {
    let net = Net::with_machines(3, 1)?;
    let env = TestEnv::new();
    let home = env.start_on(net.command_prefix(1), "home", None, &[]).await;
    let _office = env.start_on(net.command_prefix(2), "office", Some(&home), &[]).await;
    let mut laptop = env.start_on(net.command_prefix(LAPTOP), "laptop", Some(&home), &[]).await;
    laptop.write_everywhere(vec![set("before", "v")]).await;

    laptop.shut_down().await;
    if let Some(bytes) = file_bytes {
        std::fs::write(env.path().join("film"), random_bytes(bytes, 1)).unwrap();
        env.run("-n home file put film").await.exits(0);
    }
    import(&home, absence.keys, 1_000).await;
    env.run("-n home wait --online").await.exits(0);
    let keys = home.status().await.keys;
    net.change(&[LAPTOP], &[1, 2], |link| link.delay = absence.round_trip / 2);
    net.change(&[1, 2], &[LAPTOP], |link| link.delay = absence.round_trip / 2);
    net.limit_downlink(LAPTOP, absence.kbit);

    let returned = Instant::now();
    laptop.restart().await;
    let has_keys = async || ensure(laptop.status().await.keys == keys, || laptop.log());
    eventually_with_timeout(Duration::from_secs(300), "the laptop has the keys", has_keys).await;
    let cost = Cost { time: returned.elapsed(), bytes: net.downlink_bytes() };

    if file_bytes.is_some() {
        let is_receiving = async || ensure(!laptop.status().await.receiving.is_empty(), || laptop.log());
        eventually_with_timeout(Duration::from_secs(120), "the file follows", is_receiving).await;
    }
    Some(cost)
}

async fn assert_keys_go_first(absence: Absence) {
    let Some(alone) = catch_up(absence, None).await else { return };
    let Some(beside_file) = catch_up(absence, Some(FILE_BYTES)).await else { return };
    eprintln!("{absence:?}: {beside_file:.1?} beside the file, {alone:.1?} without it");

    assert!(beside_file.bytes <= alone.bytes + 2 * CHUNK_BYTES);
    if is_machine_idle() {
        assert!(beside_file.time <= alone.time + link_time(2 * CHUNK_BYTES, absence.kbit));
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn missed_keys_overtake_a_missed_file_at_256_kbit() {
    assert_keys_go_first(TRAVEL).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn missed_keys_overtake_a_missed_file_at_1_mbit() {
    assert_keys_go_first(Absence { kbit: 1_000, ..TRAVEL }).await;
}

/// The keys take so long that the handoff would always begin before their end.
#[tokio::test]
#[ignore = "slow"]
async fn a_megabyte_of_keys_overtakes_a_missed_file_from_near_peers() {
    assert_keys_go_first(Absence { kbit: 1_000, round_trip: Duration::ZERO, keys: 1_000 }).await;
}
