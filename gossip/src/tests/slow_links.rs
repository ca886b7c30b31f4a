//! A laptop returns behind one slow link, which all its peers share. Each missed byte must cross that link
//! about once.

use super::downlink::Downlink;
use super::world::*;
use crate::{Config, Event, Input, Message};
use chinwag_base::limits::{CHUNK_ENTRIES_MAX, VALUE_BYTES_MAX};
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const LAPTOP: usize = 0;
const WRITER: usize = 1;
const PEER_COUNTS: [usize; 3] = [1, 3, 6];

/// A connected overlay with round trips of 80 ms.
fn overlay(peers: usize, config: Config) -> World {
    let mut world = World::with(1 + peers, 1, config);
    world.conditions.latency_us = 40_000..=40_000;
    world.connect_all();
    world.run(SECOND);
    world
}

fn without_log() -> Config {
    Config { log_bytes_max: 1_000, ..Config::default() }
}

/// Writes `count` keys, `batch` at a time. Returns the size of the keys and values, which is a little less
/// than any message with them needs.
fn import(world: &mut World, count: usize, value_bytes: usize, batch: usize) -> usize {
    let value = "v".repeat(value_bytes);
    let keys: Vec<String> = (0..count).map(|n| format!("settings/key-{n:05}")).collect();
    for keys in keys.chunks(batch) {
        world.write(WRITER, keys.iter().map(|key| set(key, &value)).collect());
        world.run(10 * MS);
    }
    world.run(2 * SECOND);
    count * (keys[0].len() + value_bytes)
}

/// Like [`import`], while the laptop is away.
fn miss(world: &mut World, count: usize, value_bytes: usize, batch: usize) -> usize {
    world.partition(&[LAPTOP]);
    import(world, count, value_bytes, batch)
}

fn downlink(world: &World) -> &Downlink {
    world.nodes[LAPTOP].downlink.as_ref().unwrap()
}

fn assert_catches_up(world: &mut World, link: Downlink, needed: usize) {
    assert_catches_up_while(world, link, needed, |_, _| {});
}

/// Lets the laptop return. `each_second` gets the seconds since then.
fn assert_catches_up_while(
    world: &mut World,
    link: Downlink,
    needed: usize,
    each_second: impl Fn(&mut World, u32),
) {
    let peers = world.nodes.len() - 1;
    let time_max = link.time_for(needed).mul_f64(1.5);
    let missed = world.gossip(WRITER).replica().clock().clone();
    let old_state = world.gossip(LAPTOP).replica().digest();
    world.nodes[LAPTOP].downlink = Some(link);
    world.connect_all();

    let mut seconds = 0;
    while !world.gossip(LAPTOP).replica().clock().contains_all(&missed) {
        each_second(world, seconds);
        world.run(SECOND);
        seconds += 1;
        let has_a_key = world.gossip(LAPTOP).replica().digest() != old_state;
        assert!(has_a_key || seconds < 25, "{peers} peers: no key after 25 s");
        assert!(seconds * SECOND <= time_max, "{peers} peers: still behind after {time_max:?}");
    }

    // Copies that are still on their way count too.
    world.run(20 * SECOND);
    let copies = downlink(world).carried_bytes() as f64 / needed as f64;
    let slowdown = (seconds * SECOND).div_duration_f64(downlink(world).time_for(needed));
    println!("{peers} peers: {copies:.2} times the bytes, {slowdown:.2} times the link's time");
    assert!(copies <= 1.3, "{peers} peers: {copies:.2} times the needed bytes");
    assert_eq!(world.digests().len(), 1);
}

#[test]
fn an_import_crosses_64_kbit_once() {
    for peers in PEER_COUNTS {
        let mut world = overlay(peers, Config::default());
        let needed = miss(&mut world, 600, 1_000, 200);
        assert_catches_up(&mut world, Downlink::new(64), needed);
    }
}

#[test]
fn small_bundles_cross_128_kbit_once() {
    for peers in PEER_COUNTS {
        let mut world = overlay(peers, Config::default());
        let needed = miss(&mut world, 500, 2_000, 2);
        assert_catches_up(&mut world, Downlink::new(128), needed);
    }
}

#[test]
fn the_largest_values_cross_128_kbit_once() {
    for peers in PEER_COUNTS {
        let mut world = overlay(peers, Config::default());
        let needed = miss(&mut world, 16, VALUE_BYTES_MAX, 1);
        assert_catches_up(&mut world, Downlink::new(128), needed);
    }
}

/// Each record takes longer than `turn_timeout`, so every peer seems to be silent at first.
#[test]
fn bytes_that_arrive_in_bursts_cross_the_link_once() {
    for peers in PEER_COUNTS {
        let mut world = overlay(peers, Config::default());
        let needed = miss(&mut world, 16, 60_000, 1);
        assert_catches_up(&mut world, Downlink::new(64).with_records_of(16 * 1024), needed);
    }
}

/// Each push is held back, which is a reason to ask its sender without a turn.
#[test]
fn peers_that_write_meanwhile_do_not_all_send_the_missed_writes() {
    for peers in PEER_COUNTS {
        let mut world = overlay(peers, Config::default());
        let needed = miss(&mut world, 10, 60_000, 1);
        assert_catches_up_while(&mut world, Downlink::new(64), needed, |world, second| {
            if second % 10 == 0 {
                for peer in 1..=peers {
                    world.write(peer, vec![increment("beats", 1)]);
                }
            }
        });
    }
}

#[test]
fn a_transfer_of_all_cells_crosses_a_slow_link_once() {
    for (peers, kbit) in [(1, 128), (3, 128), (6, 128), (3, 64)] {
        let mut world = overlay(peers, without_log());
        let needed = miss(&mut world, 250, 4_000, 50);
        assert_catches_up(&mut world, Downlink::new(kbit), needed);
        assert!(world.traffic.by_name.contains_key("next-slice"));
    }
}

/// The laptop has twice `count` keys, and misses a change of half of them.
fn overlay_with_differing_cells(peers: usize, count: usize, value_bytes: usize) -> (World, usize) {
    let mut world = overlay(peers, without_log());
    let batch = count.div_ceil(16);
    import(&mut world, 2 * count, value_bytes, batch);
    let needed = miss(&mut world, count, value_bytes, batch);
    (world, needed)
}

#[test]
fn a_transfer_of_differing_cells_crosses_128_kbit_once() {
    for (peers, count, value_bytes) in [(1, 1_000, 1_000), (3, 16, VALUE_BYTES_MAX), (6, 100, 10_000)] {
        let (mut world, needed) = overlay_with_differing_cells(peers, count, value_bytes);
        assert_catches_up(&mut world, Downlink::new(128), needed);
        assert_eq!(world.count(|event| matches!(event, Event::TransferDone { .. })), 1);
    }
}

/// A far peer's connection moves from TCP to QUIC soon after it has opened.
#[test]
fn a_transfer_of_differing_cells_continues_on_a_new_connection() {
    let (mut world, needed) = overlay_with_differing_cells(1, 100, 10_000);
    assert_catches_up_while(&mut world, Downlink::new(128), needed, |world, second| {
        if second == 10 {
            world.handle(LAPTOP, Input::ConnectionReplaced { peer: id(WRITER) });
        }
    });
}

#[derive(Debug, Clone, Copy)]
enum Interruption {
    /// The laptop sleeps, and its connections stay open.
    ShortSleep,
    /// The laptop sleeps, and finds its connections closed when it wakes.
    LongSleep,
    Outage,
    Restart,
}

const INTERRUPTIONS: [Interruption; 4] =
    [Interruption::ShortSleep, Interruption::LongSleep, Interruption::Outage, Interruption::Restart];

fn interrupt(world: &mut World, interruption: Interruption) {
    match interruption {
        Interruption::ShortSleep => {
            world.stop(LAPTOP);
            world.run(15 * SECOND);
            world.resume(LAPTOP);
        }
        Interruption::LongSleep => {
            world.stop(LAPTOP);
            world.run(120 * SECOND);
            world.resume(LAPTOP);
            world.partition(&[LAPTOP]);
        }
        Interruption::Outage => {
            world.partition(&[LAPTOP]);
            world.run(120 * SECOND);
        }
        Interruption::Restart => {
            world.crash(LAPTOP);
            world.start(LAPTOP);
            world.run(120 * SECOND);
        }
    }
    world.connect_all();
}

/// Interrupts the laptop's transfer of `needed` bytes after a quarter of them, and again after three.
fn assert_interruptions_cost_little(world: &mut World, needed: usize, interruption: Interruption) {
    world.nodes[LAPTOP].downlink = Some(Downlink::new(200));
    world.connect_all();
    for bytes in [needed / 4, needed * 3 / 4] {
        world.run_until(30 * SECOND, "more has arrived", |w| downlink(w).carried_bytes() > bytes);
        assert!(world.gossip(LAPTOP).replica().session().is_some());
        interrupt(world, interruption);
    }
    world.run_until(300 * SECOND, "it has caught up", |w| w.is_settled() && w.digests().len() == 1);

    let copies = downlink(world).carried_bytes() as f64 / needed as f64;
    println!("{interruption:?}: {copies:.2} times the bytes");
    assert!(copies <= 1.5, "{interruption:?}: {copies:.2} times the needed bytes");
}

#[test]
fn an_interrupted_transfer_of_differing_cells_does_not_copy_the_others() {
    for interruption in INTERRUPTIONS {
        let mut world = overlay(2, without_log());
        import(&mut world, 600, 5_000, 20);
        let needed = miss(&mut world, 100, 5_000, 20);
        assert_interruptions_cost_little(&mut world, needed, interruption);
        assert!(!world.traffic.by_name.contains_key("next-slice"));
    }
}

#[test]
fn an_interrupted_transfer_begins_again_with_the_admin() {
    for admin in 1..=3 {
        let mut world = overlay(3, without_log());
        world.admin = Some(admin);
        world.send_members();
        import(&mut world, 120, 5_000, 20);
        miss(&mut world, 40, 5_000, 20);
        world.nodes[LAPTOP].downlink = Some(Downlink::new(200));
        world.connect_all();
        world.run_until(30 * SECOND, "half has arrived", |w| downlink(w).carried_bytes() > 100_000);

        world.partition(&[LAPTOP]);
        world.run(SECOND);
        world.connect_all();
        world.run_until(60 * SECOND, "it has caught up", |w| w.is_settled());
        let is_from_admin =
            |event: &Event| matches!(event, Event::TransferDone { from, .. } if *from == id(admin));
        assert_eq!(world.count(is_from_admin), 1, "admin {admin}");
    }
}

/// The laptop has no keys, as after a join. A new transfer would begin with the first key again.
#[test]
fn an_interrupted_transfer_of_all_cells_keeps_its_cursor_however_long_it_has_no_peer() {
    for interruption in INTERRUPTIONS {
        let mut world = overlay(2, without_log());
        let needed = miss(&mut world, 100, 5_000, 20);
        assert_interruptions_cost_little(&mut world, needed, interruption);
        assert_eq!(world.traffic.by_name["context"], 1, "{interruption:?}");
    }
}

#[test]
fn the_small_first_request_hardly_delays_a_fast_link() {
    // The times are those with chunks and slices of a fixed 256 KiB.
    for (config, fixed_size_time) in [(Config::default(), 1_700 * MS), (without_log(), 2_060 * MS)] {
        let mut world = overlay(3, config);
        miss(&mut world, 400, 10_000, 1);
        world.nodes[LAPTOP].downlink = Some(Downlink::new(100_000));
        world.connect_all();
        let took = world.run_until(5 * SECOND, "it has caught up", |w| w.is_settled());
        println!("{took:?} instead of {fixed_size_time:?}");
        assert!(took <= fixed_size_time.mul_f64(1.1));
    }
}

#[test]
fn a_member_with_a_full_disk_downloads_nothing_until_it_has_room() {
    for config in [Config::default(), without_log()] {
        let mut world = overlay(2, config);
        miss(&mut world, 300, 10_000, 20);
        world.connect_all();
        world.run_until(5 * SECOND, "it has a key", |w| w.gossip(LAPTOP).replica().cells() > 0);
        world.set_disk_full(LAPTOP, true);
        world.run(5 * SECOND);

        world.traffic = Traffic::default();
        world.run(120 * SECOND);
        for name in ["chunk", "context", "slice"] {
            assert_eq!(world.traffic.by_name.get(name), None, "{name}");
        }

        world.set_disk_full(LAPTOP, false);
        world.run_until(4 * SECOND, "it has caught up", |w| w.is_settled() && w.digests().len() == 1);
    }
}

#[test]
fn a_member_counts_each_missing_write_once() {
    for config in [Config::default(), without_log()] {
        let mut world = overlay(2, config);
        miss(&mut world, 270, 1_000, 10);
        world.set_disk_full(LAPTOP, true);
        world.connect_all();
        world.run(5 * SECOND);
        assert_eq!([LAPTOP, WRITER].map(|node| world.gossip(node).missing_writes()), [270, 0]);

        world.set_disk_full(LAPTOP, false);
        world.run_until(20 * SECOND, "it has caught up", |w| w.is_settled());
        assert_eq!(world.gossip(LAPTOP).missing_writes(), 0);
    }
}

/// Makes a write every `interval` for a second.
fn write_for_a_second(world: &mut World, value_bytes: usize, interval: Duration) {
    for _ in 0..SECOND.as_millis() / interval.as_millis() {
        world.write(WRITER, vec![set("reading", &"v".repeat(value_bytes))]);
        world.run(interval);
    }
}

/// A steady writer, and the laptop that it has left behind.
#[derive(Clone, Copy)]
struct Race {
    kbit: usize,
    /// The share of the link that the pushes take, with their signatures and the headers of their packets.
    percent: usize,
    interval: Duration,
    absence_s: u32,
}

const RACE: Race = Race { kbit: 1_000, percent: 70, interval: Duration::from_millis(100), absence_s: 6 };

/// Returns the last of the 70 seconds after its return in which the laptop is behind.
fn seconds_until_level(world: &mut World, race: Race) -> u32 {
    let Race { kbit, percent, interval, absence_s } = race;
    let bytes_per_second = (kbit * 125 * percent / 100) as f64;
    let value_bytes = (bytes_per_second * interval.as_secs_f64() / 1.05) as usize - 150;

    world.partition(&[LAPTOP]);
    for _ in 0..absence_s {
        write_for_a_second(world, value_bytes, interval);
    }
    world.nodes[LAPTOP].downlink = Some(Downlink::new(kbit));
    world.connect_all();

    let mut last_behind = 0;
    for second in 1..=70 {
        write_for_a_second(world, value_bytes, interval);
        let [ours, theirs] = [LAPTOP, WRITER].map(|node| world.gossip(node).replica().clock());
        let lag = interval * theirs.count_minus(ours) as u32;
        println!("{second} s: {lag:?} behind, {} writes fetched", world.traffic.pulled);
        if lag > 500 * MS {
            last_behind = second;
        }
    }
    println!("level after {last_behind} s");
    last_behind
}

fn assert_overtakes_a_writer(peers: usize, interval: Duration) {
    let mut world = overlay(peers, Config::default());
    // The spare 30 % carry the missed writes in 23 s. The laptop must be level after twice that time, and
    // stay so.
    let seconds = seconds_until_level(&mut world, Race { interval, absence_s: 10, ..RACE });
    assert!(seconds < 46, "{peers} peers: level after {seconds} s");
}

/// The spare 20 % carry the missed writes in 24 s.
#[test]
fn a_member_overtakes_a_writer_that_leaves_a_fifth_of_its_link() {
    let mut world = overlay(1, Config::default());
    let seconds = seconds_until_level(&mut world, Race { percent: 80, ..RACE });
    assert!(seconds < 55, "level after {seconds} s");
}

/// The fetch that closes the gap is slow enough for a further pause, which would leave a further gap.
#[test]
fn one_pause_of_the_pushes_is_enough_to_overtake_a_writer() {
    let mut world = overlay(1, Config::default());
    seconds_until_level(&mut world, RACE);
    assert_eq!(world.traffic.by_name["resume-pushes"], 1);
}

/// A chunk of the usual size would repeat more of the held pushes, which takes three seconds longer.
#[test]
fn the_gap_after_a_pause_is_closed_in_small_chunks() {
    let mut world = overlay(3, Config::default());
    let seconds = seconds_until_level(&mut world, Race { kbit: 512, ..RACE });
    assert!(seconds < 26, "level after {seconds} s");
}

/// With round trips of 600 ms, the gap stays open for longer than a push is usually held.
#[test]
fn the_pushes_behind_the_gap_are_kept_on_a_satellite_link() {
    let mut world = overlay(1, Config::default());
    world.conditions.latency_us = 300_000..=300_000;
    let seconds = seconds_until_level(&mut world, Race { kbit: 64, percent: 60, interval: 200 * MS, ..RACE });
    assert!(seconds < 33, "level after {seconds} s");
}

#[test]
fn a_member_overtakes_a_writer_that_takes_most_of_its_link() {
    for peers in PEER_COUNTS {
        assert_overtakes_a_writer(peers, 100 * MS);
    }
}

#[test]
#[ignore = "slow"]
fn a_member_overtakes_a_writer_of_small_values() {
    for peers in PEER_COUNTS {
        for interval in [10 * MS, 40 * MS] {
            assert_overtakes_a_writer(peers, interval);
        }
    }
}

/// After a fetch, the laptop starts no other one while the writer's pushes arrive in order.
#[test]
fn the_loss_of_the_last_push_is_noticed_soon_after_a_fetch() {
    let mut world = overlay(1, Config::default());
    miss(&mut world, 1, 100, 1);
    world.conditions.latency_us = 100_000..=100_000;
    world.connect_all();
    world.run_until(SECOND, "it has caught up", |w| w.is_settled());
    write_for_a_second(&mut world, 100, 100 * MS);

    world.conditions.lossy.insert((WRITER, LAPTOP));
    world.write(WRITER, vec![set("last", "v")]);
    world.run(10 * MS);
    world.conditions.lossy.clear();
    let took = world.run_until(10 * SECOND, "it has the write", |w| w.read(LAPTOP, "last").is_some());
    assert!(took < 1_300 * MS, "{took:?}");
}

/// Only a fetch that has reached the end of a log leaves a small gap. This laptop is still far behind.
#[test]
fn the_pushes_pause_again_if_a_long_fetch_follows_a_full_disk() {
    let mut world = overlay(1, Config::default());
    world.nodes[LAPTOP].downlink = Some(Downlink::new(1_000));
    world.set_disk_full(LAPTOP, true);
    for _ in 0..10 {
        write_for_a_second(&mut world, 8_000, 100 * MS);
    }

    world.set_disk_full(LAPTOP, false);
    world.traffic = Traffic::default();
    for _ in 0..10 {
        write_for_a_second(&mut world, 8_000, 100 * MS);
    }
    let pushes = world.traffic.by_name["push"];
    assert!(pushes < 20, "{pushes} of 100 writes were pushed");
}

#[test]
fn a_member_with_a_full_disk_gets_no_pushes_until_it_has_room() {
    let mut world = overlay(1, Config::default());
    world.set_disk_full(LAPTOP, true);
    for _ in 0..70 {
        write_for_a_second(&mut world, 100, 500 * MS);
    }
    assert_eq!(world.traffic.entries, 2);

    world.set_disk_full(LAPTOP, false);
    world.run_until(2 * SECOND, "it has caught up", |w| w.is_settled());
    world.traffic = Traffic::default();
    write_for_a_second(&mut world, 100, SECOND);
    assert_eq!((world.traffic.entries, world.traffic.pulled), (1, 0));
}

#[test]
fn a_pause_that_is_not_renewed_ends_and_hides_no_write() {
    let mut world = overlay(1, Config::default());
    world.handle(WRITER, Input::Message { from: id(LAPTOP), message: Message::PausePushes });
    for _ in 0..35 {
        write_for_a_second(&mut world, 100, SECOND);
        assert!(world.is_settled());
    }
    assert_eq!(world.traffic.by_name["push"], 5);
}

#[test]
fn a_disk_that_takes_only_small_commits_causes_no_further_download() {
    let mut world = overlay(1, Config::default());
    miss(&mut world, 100, 1_000, 1);
    world.set_disk_full(LAPTOP, true);
    world.nodes[LAPTOP].fitting_rows = 1;
    world.connect_all();
    world.run(5 * SECOND);

    world.traffic = Traffic::default();
    world.run(30 * SECOND);
    assert_eq!(world.traffic.by_name.get("chunk"), None);
}

#[test]
fn a_refused_write_is_not_applied_after_the_eviction_of_its_sender() {
    let mut world = overlay(1, Config::default());
    world.set_disk_full(LAPTOP, true);
    write_for_a_second(&mut world, 100, SECOND);
    world.cut(LAPTOP, WRITER);
    world.evict(WRITER);
    world.run(2 * SECOND);

    world.set_disk_full(LAPTOP, false);
    world.run(5 * SECOND);
    assert!(world.read(LAPTOP, "reading").is_none());
}

#[test]
fn an_arriving_answer_is_not_requested_again_on_a_new_connection() {
    let mut world = overlay(1, Config::default());
    let needed = miss(&mut world, 8, 60_000, 1);
    assert_catches_up_while(&mut world, Downlink::new(128), needed, |world, second| {
        if [2, 6, 10, 14].contains(&second) {
            world.handle(LAPTOP, Input::ConnectionReplaced { peer: id(WRITER) });
        }
    });
}

#[test]
fn peers_rarely_repeat_their_summaries_while_a_member_catches_up() {
    let mut world = overlay(6, Config::default());
    let needed = miss(&mut world, 16, VALUE_BYTES_MAX, 1);
    world.traffic = Traffic::default();
    assert_catches_up(&mut world, Downlink::new(128), needed);

    // Only the rounds send summaries. One to each peer after each chunk would be 96 more.
    let summaries = world.traffic.by_name["summary"];
    assert!(summaries <= 280, "{summaries}");
}

/// The first report shows that the fetch will be long, so the exchanges wait even for its first chunk.
#[test]
fn a_member_that_lacks_many_writes_begins_one_exchange() {
    const PEERS: usize = 6;
    let mut world = overlay(PEERS, Config::default());
    miss(&mut world, 2 * CHUNK_ENTRIES_MAX, 50, 100);
    world.traffic = Traffic::default();
    world.connect_all();
    world.run_until(SECOND, "it has a key", |w| w.gossip(LAPTOP).replica().cells() > 0);

    // Each peer begins one too, and a round may fall into this time.
    let exchanges = world.traffic.by_name["compare"];
    assert!(exchanges <= 1 + PEERS + 1, "{exchanges}");
}

#[test]
fn the_slices_of_a_transfer_cause_no_summaries() {
    let mut world = overlay(6, without_log());
    let needed = miss(&mut world, 250, 4_000, 50);
    world.traffic = Traffic::default();
    assert_catches_up(&mut world, Downlink::new(128), needed);

    // The rounds still send some, but fewer than one to each peer for each slice.
    let [slices, summaries] = ["slice", "summary"].map(|name| world.traffic.by_name[name]);
    assert!(summaries < slices * 6, "{summaries} summaries for {slices} slices");
}

#[test]
fn the_receiver_of_a_transfer_leaves_the_exchanges_to_its_peers() {
    let mut world = overlay(6, without_log());
    let needed = miss(&mut world, 250, 4_000, 50);
    world.traffic = Traffic::default();
    assert_catches_up(&mut world, Downlink::new(128), needed);

    // In these 70 s the peers together begin about one exchange a second with it, and each has two reports.
    let reports = world.traffic.by_name["report"];
    assert!(reports <= 3 * 70, "{reports}");
}
