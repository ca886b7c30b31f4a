//! Messages that a correct peer never sends.

use super::world::*;
use crate::{
    AbandonReason, After, Config, Event, Gossip, Input, LogAnswer, Message, Output, Recovered, Refusal,
    Report, Summary, Wait, WriteError,
};
use chinwag_base::limits::*;
use chinwag_base::{Core, Digest, Generation, Moment, NodeId, ReplicaId};
use chinwag_crdt::{Clock, Dot, Dots, Effect, Entry, Hlc, Row, TransferContext};
use std::sync::Arc;
use std::time::Duration;

const MS: Duration = Duration::from_millis(1);

fn entry(dot: Dot) -> Arc<Entry> {
    let value = b"v".to_vec().try_into().unwrap();
    let key = "forged".parse().unwrap();
    Arc::new(Entry { dot, hlc: Hlc::ZERO, key, effect: Effect::Set { value }, removed: Dots::new() })
}

/// An entry without any effect except its dot, so that thousands are cheap.
pub(super) fn deletion(dot: Dot) -> Entry {
    Entry { effect: Effect::Delete, ..Entry::clone(&entry(dot)) }
}

fn clock_up_to(dot: Dot) -> Clock {
    let mut clock = Clock::new();
    clock.insert(dot);
    clock
}

pub(super) fn report(number: u32, clock: Clock) -> Message {
    let summary =
        Summary { number, clock: clock.digest(), state: Digest::EMPTY, unsettled: false, incomplete: false };
    Message::Report(Report { summary, since: None, clock, more: false, ask: false })
}

pub(super) fn chunk(number: u32, dots: impl IntoIterator<Item = Dot>, next: Option<u64>) -> Message {
    let bundles = dots.into_iter().map(|dot| signed(entry(dot))).collect();
    Message::Chunk { number, answer: LogAnswer::Bundles { bundles, next } }
}

/// Delivers a message to node 0 in the name of node 1.
pub(super) fn receive(world: &mut World, message: Message) {
    world.handle(0, Input::Message { from: id(1), message });
}

fn refusals(world: &World) -> Vec<Refusal> {
    let refusal = |event: &Event| match event {
        Event::MessageRefused { why, .. } => Some(*why),
        _ => None,
    };
    world.events.iter().filter_map(|(_, _, event)| refusal(event)).collect()
}

#[test]
fn each_invalid_message_is_refused_with_the_matching_reason() {
    let mut world = World::new(2, 61);
    world.write(0, vec![set("k", "v")]);
    world.run(1_000 * MS);
    let ours = world.gossip(0).replica().clock().clone();

    receive(&mut world, chunk(77, [dot(1, 1, 1)], None));
    receive(
        &mut world,
        Message::Push { bundles: vec![signed(entry(dot(0, 1, 9)))], after: After::default() },
    );
    receive(
        &mut world,
        Message::Push { bundles: vec![signed(entry(dot(5, 1, 1)))], after: After::default() },
    );
    receive(&mut world, Message::Ack { clock: clock_up_to(dot(0, 1, 2)) });
    receive(&mut world, report(900, clock_up_to(dot(0, 1, u64::MAX))));
    let keys = (0..=REQUESTED_CELLS_MAX).map(|n| format!("k{n}").parse().unwrap()).collect();
    receive(&mut world, Message::Cells { number: 1, ids: Default::default(), keys, bytes_max: u32::MAX });
    receive(&mut world, Message::Same { exchange: 4_000, unsettled: false });
    receive(&mut world, Message::WantClock);
    world.run(20 * MS);
    use Refusal::*;
    assert_eq!(refusals(&world), [Unsolicited, NotAuthor, NotAuthor, BogusClock, BogusClock, TooManyCells]);
    // Node 0 skips the one counter that its peer claimed to cover,
    // and ignores the implausible claim of `u64::MAX`.
    let ours = Clock::up_to(dot(0, 1, ours.last(dot(0, 1, 1).replica) + 1));
    assert_eq!(world.gossip(0).replica().clock(), &ours);
    // Messages of an unconnected node are ignored.
    world.handle(
        0,
        Input::Message {
            from: id(7),
            message: Message::Push { bundles: vec![signed(entry(dot(7, 1, 1)))], after: After::default() },
        },
    );
    world.run(20 * MS);
    assert_eq!(world.gossip(0).replica().clock(), &ours);
}

/// Without the skip, members that applied the forged removal would ignore the node's next writes.
#[test]
fn a_node_skips_its_unused_dots_that_a_forged_entry_has_removed() {
    let mut world = World::new(3, 72);
    world.write(0, vec![set("k", "v")]);
    world.run(1_000 * MS);
    let victims = (2..=4).map(|counter| dot(0, 1, counter)).collect();
    let removal = Entry { removed: victims, ..deletion(dot(1, 9, 1)) };
    for node in [0, 2] {
        let message = Message::Push { bundles: vec![signed(removal.clone())], after: After::default() };
        world.handle(node, Input::Message { from: id(1), message });
    }
    world
        .run_until(3_000 * MS, "it has skipped them", |w| w.gossip(0).replica().clock().covers(dot(0, 1, 4)));
    world.write(0, vec![set("forged", "mine")]);
    let has_it = |world: &World| (0..3).all(|n| world.read(n, "forged").is_some());
    world.run_until(9_000 * MS, "all have its write", |w| has_it(w) && w.digests().len() == 1);
    assert_eq!(world.count(|event| matches!(event, Event::Skipped { from: 1, to: 4 })), 1);
}

#[test]
fn a_diff_does_not_overflow_on_the_highest_counters() {
    let mut world = World::new(2, 62);
    world.run(1_000 * MS);
    let mut claimed = Clock::up_to(dot(5, 1, u64::MAX));
    claimed.merge(&Clock::up_to(dot(5, 2, u64::MAX)));
    receive(&mut world, report(900, claimed));
    assert_eq!(world.gossip(0).diff(id(1)).unwrap().we_lack[&id(5)], u64::MAX);
}

#[test]
fn a_peer_that_does_not_deliver_its_claimed_entries_is_put_in_back_off() {
    let mut world = World::new(2, 62);
    world.run(1_000 * MS);
    receive(&mut world, report(900, clock_up_to(dot(5, 1, u64::MAX))));
    // The real node 1 is asked for the entries, and has none.
    world.run(100 * MS);
    let barren = |w: &World| {
        w.count(|e| matches!(e, Event::ExchangeAbandoned { why: AbandonReason::Undelivered, .. }))
    };
    assert_eq!(barren(&world), 1);
    assert_eq!(world.traffic.by_name["want"], 2, "with the changes of the clock, and with all of it");
    world.run(3_000 * MS);
    assert_eq!(barren(&world), 1);
    world.write(1, vec![set("k", "v")]);
    world.run_until(8_000 * MS, "what it does have still comes", |w| w.is_settled());
}

#[test]
fn a_peer_that_repeats_a_false_claim_is_asked_only_after_its_back_off() {
    let mut world = World::new(2, 62);
    world.run(1_000 * MS);
    for number in 900..940 {
        receive(&mut world, report(number, clock_up_to(dot(5, 1, 1))));
        world.run(100 * MS);
    }
    assert_eq!(world.traffic.by_name["want"], 2, "with the changes of the clock, and with all of it");
}

#[test]
fn a_peer_that_answers_with_known_bundles_again_and_again_is_put_in_back_off() {
    let mut world = World::new(2, 63);
    world.run(1_000 * MS);
    world.stop(1);
    receive(&mut world, report(900, clock_up_to(dot(5, 1, 3))));
    let (first, _) = world.gossip(0).last_request_numbers();
    for number in first..first + 3 {
        receive(&mut world, chunk(number, [dot(5, 1, 1)], Some(number.into())));
    }
    world.run(1_000 * MS);
    assert_eq!(world.gossip(0).last_request_numbers().0, first + 2);
    let why = AbandonReason::Undelivered;
    assert_eq!(world.count(|event| *event == Event::ExchangeAbandoned { peer: id(1), why }), 1);
    assert!(world.gossip(0).replica().clock().covers(dot(5, 1, 1)));
}

#[test]
fn an_impossible_entry_is_refused_and_not_requested_again() {
    let mut world = World::new(2, 64);
    world.run(1_000 * MS);
    let mut bad = Entry::clone(&entry(dot(1, 1, 1)));
    // The entry claims to remove a write of node 0 that doesn't exist.
    bad.removed.insert(dot(0, 1, 50));
    receive(&mut world, Message::Push { bundles: vec![signed(bad)], after: After::default() });
    world.run(50 * MS);
    assert_eq!(world.count(|e| matches!(e, Event::EntryRefused { .. })), 1);
    receive(&mut world, report(900, clock_up_to(dot(1, 1, 1))));
    let wants = world.traffic.by_name.get("want").copied();
    world.run(1_000 * MS);
    assert_eq!(world.traffic.by_name.get("want").copied(), wants);
}

#[test]
fn a_write_that_stays_refused_is_fetched_once_a_minute() {
    let mut world = World::unconnected(2, 64);
    world.crash(1);
    let far_ahead = [dot(5, 1, u64::MAX / 2)].into_iter().collect();
    world.nodes[1].plant(Entry { removed: far_ahead, ..deletion(dot(1, 1, 1)) });
    world.start(1);
    world.connect_all();

    world.run(90_000 * MS);
    assert_eq!(world.count(|event| matches!(event, Event::EntryRefused { .. })), 2);
    assert_eq!(world.traffic.pulled, 2);
}

#[test]
#[ignore = "slow"]
fn the_stored_clock_of_a_peer_is_bounded_in_replicas_and_gaps() {
    let mut world = World::new(2, 65);
    world.run(1_000 * MS);

    for round in 0..18_u64 {
        let mut clock = Clock::new();
        for n in 0..4_000 {
            clock.insert(Dot::new(unknown_replica(round * 4_000 + n), 1));
        }
        receive(&mut world, Message::Ack { clock });
        let known = world.gossip(0).known_clock(id(1)).replicas().count();
        assert_eq!(known, CLOCK_REPLICAS_MAX.min((round as usize + 1) * 4_000), "the rest is left out");
    }

    // The number of gaps is bounded too, both per replica and in total.
    for round in 0..9_u64 {
        for replica in 0..6 {
            let mut clock = Clock::new();
            (1..=3_000)
                .for_each(|n| _ = clock.insert(Dot::new(unknown_replica(replica), (round * 3_000 + n) * 2)));
            receive(&mut world, Message::Ack { clock });
        }
        let known = &world.gossip(0).known_clock(id(1));
        assert!((0..6).all(|replica| known.gaps_of(unknown_replica(replica)) <= CLOCK_GAPS_MAX));
        assert!(known.gaps() <= PEER_CLOCK_GAPS_MAX);
    }

    // Replicas that node 0's own clock has are still accepted.
    world.write(0, vec![set("k", "v")]);
    world.run(1_000 * MS);
    assert!(world.gossip(0).known_clock(id(1)).covers(dot(0, 1, 1)));
    assert_eq!(refusals(&world), []);
}

pub(super) fn unknown_replica(generation: u64) -> ReplicaId {
    ReplicaId { node: NodeId::from_bytes([200; 32]), generation: Generation::new(generation) }
}

/// Returns the first dot of each of `count` generations, spread over made-up former members.
pub(super) fn generations(count: u64) -> impl Iterator<Item = Dot> {
    (0..count).map(|n| {
        let node = NodeId::from_bytes([100 + (n / 4_000) as u8; 32]);
        Dot::new(ReplicaId { node, generation: Generation::new(1 + n % 4_000) }, 1)
    })
}

#[test]
#[ignore = "slow"]
fn clocks_with_twenty_thousand_generations_still_converge() {
    let mut world = World::new(2, 67);
    world.crash_with(0, false);
    for dot in generations(20_000) {
        world.nodes[0].plant(deletion(dot));
    }
    world.start(0);
    world.connect_all();
    world.run_until(10_000 * MS, "the newcomer has all of it", |w| w.is_settled());
    assert_eq!(world.traffic.pulled, 20_000, "once");
    for (writer, reader) in [(0, 1), (1, 0)] {
        world.write(writer, vec![set(&format!("by {writer}"), "v")]);
        world.run(2_000 * MS);
        assert!(world.read(reader, &format!("by {writer}")).is_some());
        assert!(world.gossip(reader).is_converged());
    }
    assert_eq!(refusals(&world), []);
}

#[test]
#[ignore = "slow"]
fn a_clock_too_large_for_one_report_is_sent_over_successive_reports() {
    let dots: Vec<Dot> = generations(80_000).collect();
    let row = |dot: &Dot| Row::Bundle(signed(deletion(*dot)));
    let rows = (1..).zip(dots.iter().map(row)).collect();
    let recovered = Recovered { rows, ..Recovered::default() };
    let me = dot(0, 1, 1).replica;
    let mut gossip = Gossip::new(Config::default(), me, signer(), recovered, 1, Moment::from_millis(1));
    gossip.handle(Moment::from_millis(1), Input::PeerUp { peer: id(1) });
    while gossip.poll_output().is_some() {}
    let mut received = Clock::new();
    for turn in 0..2 {
        let compare = Message::Compare { number: turn, both: Digest::EMPTY, unsettled: false };
        gossip.handle(Moment::from_millis(1), Input::Message { from: id(1), message: compare });
        let mut parts = 0;
        while let Some(output) = gossip.poll_output() {
            let Output::Send { message: Message::Report(report), .. } = output else { continue };
            assert_eq!(report.since, None);
            received.merge(&report.clock);
            parts += 1;
        }
        assert!((1..=REPORT_PARTS_MAX).contains(&parts));
        assert_eq!(&received == gossip.replica().clock(), turn == 1);
    }
}

/// Node 1 forwards entries that it has forged in the name of node 2's generations.
#[test]
#[ignore = "slow"]
fn generations_forged_in_a_nodes_name_do_not_stop_it_from_writing() {
    let mut world = World::new(3, 68);
    world.crash_with(1, false);
    for n in 0..=UNTHROTTLED_GENERATIONS_MAX as u64 {
        world.nodes[1].plant(deletion(dot(2, 1_000 + n, 1)));
    }
    world.start(1);
    world.connect_all();
    world.run_until(10_000 * MS, "all hold them", |w| w.is_settled());

    world.crash_with(2, false);
    world.start(2);
    world.connect_all();
    // With so many generations, node 2 seems to be in a crash loop, so it refuses writes for a minute.
    let early = world.write(2, vec![set("k", "too early")]);
    assert_eq!(world.reply(early), Some(&Err(WriteError::RestartedTooOften)));
    world.run(60_000 * MS);
    let write = world.write_and_wait(2, vec![set("k", "v")], Wait::All, None);
    world.run(1_000 * MS);
    assert!(matches!(world.reply(write), Some(Ok(written)) if written.holders == 3));

    // A newcomer accepts all generations as well.
    world.crash_with(0, false);
    world.lose_disk(0);
    world.start(0);
    world.connect_all();
    world.run_until(10_000 * MS, "the newcomer has all of it", |w| w.is_settled());
    assert!(world.read(0, "k").is_some());
    assert_eq!(world.count(|event| matches!(event, Event::EntryRefused { .. })), 0);
}

#[test]
fn a_push_of_an_earlier_generation_is_refused() {
    let mut world = World::new(2, 69);
    world.run(1_000 * MS);
    receive(
        &mut world,
        Message::Push { bundles: vec![signed(entry(dot(1, 5, 1)))], after: After::default() },
    );
    receive(
        &mut world,
        Message::Push { bundles: vec![signed(entry(dot(1, 4, 1)))], after: After::default() },
    );
    receive(
        &mut world,
        Message::Push { bundles: vec![signed(entry(dot(1, 6, 1)))], after: After::default() },
    );
    world.run(100 * MS);
    assert_eq!(refusals(&world), [Refusal::StaleGeneration]);
    let clock = world.gossip(0).replica().clock();
    assert!(clock.covers(dot(1, 5, 1)) && !clock.covers(dot(1, 4, 1)) && clock.covers(dot(1, 6, 1)));
}

#[test]
fn clocks_converge_after_a_state_transfer_has_covered_a_former_members_dots() {
    let mut world = World::new(3, 72);
    world.evict(1);
    world.run(1_000 * MS);
    world.crash(2);
    let context = TransferContext::of_clock(clock_up_to(dot(1, 1, 2)));
    world.nodes[2].durable = context.clock.clone();
    world.nodes[2].disk.commit(1, &[Row::TransferBegun(context), Row::TransferCompleted]);
    world.start(2);
    world.connect_all();
    world.run(10_000 * MS);
    assert!(world.gossip(0).replica().clock().covers(dot(1, 1, 2)));
}

#[test]
fn a_removal_that_arrived_too_early_is_requested_again() {
    let mut world = World::new(2, 71);
    world.crash_with(0, false);
    let replica = |n: u8| ReplicaId { node: NodeId::from_bytes([n; 32]), generation: Generation::new(1) };

    // The log has the remover's writes before the writes that they remove.
    let remover = replica(50);
    let writer = replica(60);
    let absent = replica(70);
    let delete = |n: u64, removed: Dots| Entry {
        dot: Dot::new(remover, n),
        removed,
        effect: Effect::Delete,
        ..Entry::clone(&entry(Dot::new(remover, n)))
    };
    let mut entries: Vec<Entry> = (0..65)
        .map(|n| delete(n + 1, (1..=1_000).map(|i| Dot::new(absent, n * 1_000 + i)).collect()))
        .collect();
    entries.push(delete(66, (1..=1_000).map(|i| Dot::new(writer, i)).collect()));
    entries.extend((1..=1_000).map(|i| Entry::clone(&entry(Dot::new(writer, i)))));
    for entry in entries {
        world.nodes[0].plant(entry);
    }

    world.start(0);
    world.connect_all();
    world.run(500 * MS);
    let clock = world.gossip(1).replica().clock();
    assert_eq!((clock.base(remover), clock.base(writer)), (65, 1_000));
    assert!(world.read(1, "forged").is_some());

    world.run_until(5_000 * MS, "the rest is here", |w| w.is_settled());
    assert!(world.read(1, "forged").is_none());
    assert_eq!(world.digests().len(), 1);
}

#[test]
fn a_large_clock_is_sent_in_parts() {
    let mut clock = Clock::new();
    let replica = |n: u64| ReplicaId { node: NodeId::from_bytes([200; 32]), generation: Generation::new(n) };
    for n in 0..10_000 {
        clock.insert(Dot::new(replica(n << 40), u64::MAX / 2));
    }
    (1..=CLOCK_GAPS_MAX as u64).for_each(|n| _ = clock.insert(Dot::new(replica(1), n * (1 << 50))));
    let replicas: Vec<ReplicaId> = clock.replicas().collect();
    let parts = crate::frames::split_clock(&clock, &replicas, CLOCK_PART_BYTES_MAX);
    assert!(parts.len() >= 3);
    let mut whole = Clock::new();
    for part in &parts {
        assert!(chinwag_base::codec::encode(part).len() <= CLOCK_PART_BYTES_MAX + 100_000);
        assert!(!part.is_empty());
        whole.merge(part);
    }
    assert!(whole == clock);
    assert_eq!(crate::frames::split_clock(&clock, &[], ACK_BYTES_MAX), [Clock::new()]);
}

#[test]
fn equal_clocks_with_unequal_states_are_reported_once() {
    let mut world = World::new(2, 66);
    world.write(0, vec![set("k", "v")]);
    world.run(1_000 * MS);
    let clock = world.gossip(0).replica().clock_digest();
    for number in 900..905 {
        let summary = Summary {
            number,
            clock,
            state: Digest::of("another state", b""),
            unsettled: false,
            incomplete: false,
        };
        receive(&mut world, Message::Summary { summary, ask: false });
    }
    assert_eq!(world.count(|e| matches!(e, Event::Corrupt { .. })), 1);
    assert!(!world.gossip(0).is_converged());
}

/// Nodes 0 and 2 end up with the same clock, so only comparing their latest entries shows why their states
/// differ.
#[test]
fn two_versions_of_one_write_are_reported_as_a_fork() {
    let mut world = World::new(3, 73);
    world.run(1_000 * MS);
    for (node, text) in [(0, "one"), (2, "two")] {
        let effect = Effect::Set { value: text.as_bytes().to_vec().try_into().unwrap() };
        let version = Entry { effect, ..deletion(dot(1, 9, 1)) };
        let message = Message::Push { bundles: vec![signed(version)], after: After::default() };
        world.handle(node, Input::Message { from: id(1), message });
    }
    world.run(5_000 * MS);
    let forked = dot(1, 9, 1);
    assert!(world.count(|event| matches!(event, Event::Forked { dot } if *dot == forked)) > 0);
}

#[test]
fn duplicate_pushes_are_counted_as_unproductive_messages() {
    let mut world = World::new(2, 74);
    world.run(1_000 * MS);
    let before = world.gossip(0).unproductive_messages();
    for copies in 0..3 {
        let message =
            Message::Push { bundles: vec![signed(deletion(dot(1, 9, 1)))], after: After::default() };
        world.handle(0, Input::Message { from: id(1), message });
        assert_eq!(world.gossip(0).unproductive_messages(), before + copies);
    }
}
