//! Laptops that are awake together only to join, and exchange letters.

mod mutants;

use crate::observation::{Damage, Fact, Host, MailFact, Observation, Source};
use crate::plan::{
    Action, CarrierMode, FileOp, FilePlan, MailCarrier, Newcomer, Plan, PlannedOp, RelayMode, Step, WaitFor,
};
use crate::run::{Outcome, run_observed};
use crate::swarm::{self, Overrides};
use crate::world::World;
use PlannedOp::{Add, Choice, Delete, Increment, Large, Set};
use chinwag_base::mail::LetterName;
use chinwag_crdt::Clock;
use chinwag_node::mail::{Obstacle, Whereabouts};
use std::ops::Range;

const ADA: Host = Host(0);
const BOB: Host = Host(1);
const CLEO: Host = Host(2);
const CARRIERS: [MailCarrier; 2] = [MailCarrier::Relay, MailCarrier::Folder];
const TURN_MS: u64 = 12_000;
const DAY_MS: u64 = 24 * 3_600_000;

/// A plan whose `heal_ms` is the time of the next step.
struct Day(Plan);

impl Day {
    fn new(hosts: u32, carrier: MailCarrier) -> Self {
        Day(swarm::mail::household(1, hosts, carrier))
    }

    fn now(&self) -> u64 {
        self.0.heal_ms
    }

    fn act(&mut self, action: Action) -> &mut Self {
        self.0.steps.push(Step { at_ms: self.0.heal_ms, action });
        self
    }

    fn pass(&mut self, ms: u64) -> &mut Self {
        self.0.heal_ms += ms;
        self
    }

    fn write(&mut self, host: Host, op: PlannedOp) -> &mut Self {
        self.act(Action::Write { host, ops: vec![op], wait: WaitFor::Local }).pass(20)
    }

    fn sleep(&mut self, host: Host) -> &mut Self {
        self.act(Action::Unplug { host }).act(Action::Pause { host })
    }

    fn wake(&mut self, host: Host) -> &mut Self {
        self.act(Action::Plug { host }).act(Action::Wake { host })
    }

    fn stop(&mut self, host: Host) -> &mut Self {
        self.act(Action::Stop { host }).pass(3_000)
    }

    fn start(&mut self, host: Host) -> &mut Self {
        self.act(Action::Start { host, damage: None })
    }

    fn restore(&mut self, host: Host) -> &mut Self {
        self.act(Action::Start { host, damage: Some(Damage::RolledBack) })
    }

    fn carrier(&mut self, mode: CarrierMode) -> &mut Self {
        self.act(Action::Carrier { mode })
    }

    /// Each of these sleeping hosts takes a turn, `count` times.
    fn rounds(&mut self, count: usize, hosts: &[Host]) -> &mut Self {
        for &host in hosts.repeat(count).iter() {
            self.wake(host).pass(TURN_MS).sleep(host).pass(1_000);
        }
        self
    }

    /// Runs the plan, which must pass all checkers. `at_end` sees the world just before all hosts meet.
    fn run(&self, at_end: impl FnOnce(&World)) -> Record {
        let mut at_end = Some(at_end);
        let mut observations = Vec::new();
        let outcome = run_observed(World::new(self.0.clone()), &mut |world, new| {
            if world.now().as_millis() + 1_000 >= self.now() {
                at_end.take().into_iter().for_each(|look| look(world));
            }
            observations.extend(new.iter().filter(|it| it.at.as_millis() < self.now()).cloned());
        });
        assert!(outcome.failed.is_empty(), "{:#?}", outcome.failed);
        Record { outcome, observations }
    }
}

/// What has happened before all hosts meet.
struct Record {
    outcome: Outcome,
    observations: Vec<Observation>,
}

impl Record {
    fn facts(&self, during_ms: Range<u64>) -> impl Iterator<Item = &Fact> {
        self.observations.iter().filter(move |it| during_ms.contains(&it.at.as_millis())).map(|it| &it.fact)
    }

    fn mailed_to(&self, recipient: Host, during_ms: Range<u64>) -> usize {
        let is_mailed = |fact: &&Fact| matches!(fact, Fact::Delivered(it) if it.host == recipient && matches!(it.source, Source::Mail(_)));
        self.facts(during_ms).filter(is_mailed).count()
    }

    fn posts(&self, during_ms: Range<u64>) -> Vec<(Host, LetterName, usize)> {
        let post = |fact: &Fact| match *fact {
            Fact::Mail(MailFact::Posted { to, name, bytes, .. }) => Some((to, name, bytes)),
            _ => None,
        };
        self.facts(during_ms).filter_map(post).collect()
    }

    fn posted_bytes(&self, during_ms: Range<u64>) -> usize {
        self.posts(during_ms).iter().map(|(.., bytes)| bytes).sum()
    }
}

fn clock(world: &World, host: Host) -> &Clock {
    world.node(host).unwrap().gossip().replica().clock()
}

fn assert_agree(world: &World) {
    assert_eq!(clock(world, ADA), clock(world, BOB));
}

#[test]
fn writes_arrive_within_three_seconds_of_a_waking_and_are_then_known_to_be_on_all_members() {
    for (carrier, absent_ms) in CARRIERS.into_iter().flat_map(|it| [(it, 1_000), (it, 60_000)]) {
        let mut day = Day::new(2, carrier);
        day.write(ADA, Choice(1)).pass(1_000).sleep(BOB).pass(absent_ms);
        day.write(ADA, Choice(0)).write(ADA, Add(0)).write(ADA, Increment(0));
        day.act(Action::RemoveChoice { host: ADA, choice: 1 }).pass(if absent_ms < 5_000 {
            4_000
        } else {
            1_000
        });
        day.write(ADA, Add(0)).pass(1_000).sleep(ADA).pass(60_000);
        let woke = day.now();
        let record = day.wake(BOB).pass(5_000).run(assert_agree);

        assert_eq!(record.mailed_to(BOB, woke..woke + 3_000), 5, "{carrier:?}");
        let is_known = |fact: &Fact| matches!(fact, Fact::WritesReported { host: BOB, is_known: true, .. });
        assert!(record.facts(woke..woke + 5_000).any(is_known), "{carrier:?}");
    }
}

#[test]
fn a_write_is_left_within_a_second_for_a_member_that_was_frozen_a_second_before() {
    for carrier in CARRIERS {
        let mut day = Day::new(2, carrier);
        day.sleep(BOB).pass(1_000).write(ADA, Choice(0)).pass(980).sleep(ADA).pass(60_000);
        day.wake(BOB).pass(4_000).run(assert_agree);
    }
}

#[test]
fn a_condition_just_after_a_waking_sees_the_key_in_the_mailbox() {
    for carrier in CARRIERS {
        let mut day = Day::new(2, carrier);
        day.sleep(BOB).pass(20_000).write(ADA, Choice(0)).pass(2_000).sleep(ADA).pass(60_000);
        let record =
            day.wake(BOB).act(Action::SetDefault { host: BOB, choice: 0 }).pass(9_000).run(assert_agree);
        assert_eq!(["barriers_passed", "writes_refused"].map(|name| record.outcome.count(name)), [1, 1]);
    }
}

#[test]
fn letters_survive_a_reboot_of_the_relay_and_their_loss_only_delays() {
    for (mode, rounds) in [(CarrierMode::Sound, 0), (CarrierMode::Erased, 2)] {
        let mut day = Day::new(2, MailCarrier::Relay);
        day.sleep(BOB).write(ADA, Set(0)).act(Action::AwaitSent { host: ADA }).pass(1_000).sleep(ADA);
        day.act(Action::Relay { relay: 0, mode: RelayMode::Killed }).carrier(mode).pass(60_000);
        day.act(Action::Relay { relay: 0, mode: RelayMode::Sound }).carrier(CarrierMode::Sound);
        day.rounds(rounds, &[BOB, ADA]).rounds(1, &[BOB]).run(assert_agree);
    }
}

#[test]
fn a_laptop_that_joins_among_thirty_turns_gets_no_earlier_write_by_mail() {
    for carrier in CARRIERS {
        let mut day = Day::new(3, carrier);
        day.0.laptops.newcomers.push(Newcomer { host: CLEO, name_of: None });
        day.sleep(ADA).sleep(BOB);
        let mut joined = 0;
        for turn in 0..30 {
            let host = Host(turn % if turn < 15 { 2 } else { 3 });
            day.wake(host).pass(4_000).write(host, Set(0)).write(host, Delete(0)).write(host, Add(0));
            if turn == 14 {
                joined = day.pass(1_000).now();
                day.start(CLEO).pass(8_000).sleep(CLEO);
            }
            day.pass(2_000).sleep(host).pass(60_000);
        }
        let record =
            day.rounds(2, &[ADA, BOB, CLEO]).run(|world| assert_eq!(clock(world, CLEO), clock(world, BOB)));

        let write_of = |fact: &Fact, host: Option<Host>| match fact {
            Fact::Delivered(it)
                if host.is_none_or(|host| it.host == host && matches!(it.source, Source::Mail(_))) =>
            {
                it.write
            }
            _ => None,
        };
        let earlier = Vec::from_iter(record.facts(0..joined).filter_map(|fact| write_of(fact, None)));
        let mailed = Vec::from_iter(record.facts(0..u64::MAX).filter_map(|fact| write_of(fact, Some(CLEO))));
        assert!(mailed.len() > 20 && mailed.iter().all(|dot| !earlier.contains(dot)), "{mailed:?}");
    }
}

/// ada leaves `count` large values for bob, and then restarts ten times. Returns the time of the first restart too.
fn restarts(carrier: MailCarrier, count: usize) -> (Day, u64) {
    let mut day = Day::new(2, carrier);
    day.sleep(BOB).pass(20_000);
    for _ in 0..count {
        day.write(ADA, Large(64_000));
    }
    let began = day.stop(ADA).now();
    for _ in 0..10 {
        day.start(ADA).pass(5_000).stop(ADA);
    }
    (day, began)
}

#[test]
fn ten_restarts_upload_nothing_of_ten_mebibytes_again() {
    let (day, began) = restarts(MailCarrier::Relay, 164);
    let record = day.run(|_| {});
    assert!(record.posted_bytes(0..began) > 10 << 20);
    assert!(record.posted_bytes(began..u64::MAX) < 20_000, "{:?}", record.posts(began..u64::MAX));
}

#[test]
#[ignore = "slow"]
fn an_hour_of_a_counter_leaves_under_forty_letters() {
    for carrier in CARRIERS {
        let mut day = Day::new(2, carrier);
        day.sleep(BOB);
        for _ in 0..3_600 {
            day.write(ADA, Increment(0)).pass(980);
        }
        day.run(|world| assert!(world.carrier.letters().len() < 40, "{:?}", world.carrier.letters()));
    }
}

/// Both have written since bob's backup, and he returns from it with his clock a year behind. A log drops the writes
/// that all members have confirmed on a connection.
fn old_backup(carrier: MailCarrier, have_met: bool) -> Day {
    let mut day = Day::new(2, carrier);
    day.write(BOB, Increment(0)).pass(1_000).act(Action::Snapshot { host: BOB });
    day.stop(BOB)
        .act(Action::Skip { ms: 7 * DAY_MS })
        .pass(4_000)
        .write(ADA, Increment(0))
        .pass(1_000)
        .sleep(ADA);
    day.start(BOB).pass(5_000).write(BOB, Increment(0));
    if !have_met {
        day.stop(BOB);
    }
    day.wake(ADA).pass(TURN_MS).stop(BOB).pass(1_000).sleep(ADA).pass(20_000);
    day.act(Action::Clock { host: BOB, by_ms: -365 * DAY_MS as i64 }).restore(BOB).pass(5_000);
    day.write(BOB, Increment(0)).pass(5_000).sleep(BOB).rounds(4, &[ADA, BOB]);
    day.act(Action::Clock { host: BOB, by_ms: 365 * DAY_MS as i64 });
    day
}

#[test]
fn an_old_backup_under_a_wrong_clock_converges_or_both_ask_for_a_meeting() {
    for carrier in CARRIERS {
        let record = old_backup(carrier, false).run(assert_agree);
        assert!(record.outcome.count("generations_raised") > 0);
        assert_eq!(record.outcome.count("meetings_asked_for"), 0);

        let record = old_backup(carrier, true).run(|world| {
            assert!(world.node(BOB).unwrap().mail().is_behind(world.id_of(ADA)));
        });
        assert_eq!(record.outcome.count("meetings_asked_for"), 2);
    }
}

#[test]
fn an_eviction_arrives_with_the_next_write_and_ends_the_letters_of_the_evicted_member() {
    for carrier in CARRIERS {
        let mut day = Day::new(3, carrier);
        day.sleep(BOB).sleep(CLEO).pass(20_000).act(Action::Evict { host: BOB }).pass(100);
        let evicted = day.now();
        day.write(ADA, Set(0)).pass(2_000).sleep(ADA).pass(20_000);
        day.wake(CLEO).write(CLEO, Set(1)).pass(TURN_MS).sleep(CLEO).rounds(1, &[ADA]);
        let record = day.run(|world| {
            assert_eq!(clock(world, ADA), clock(world, CLEO));
            assert!(world.carrier.letters().keys().all(|(mailbox, _)| !mailbox.is_of(world.id_of(BOB))));
        });
        assert!(record.posts(evicted..u64::MAX).iter().all(|(to, ..)| *to != BOB));
    }
}

#[test]
fn a_carrier_that_drops_replays_swaps_and_changes_letters_causes_nothing_false_and_sees_no_plain_text() {
    use CarrierMode::{Damaging, Delaying, Dropping, Resurrecting, Sound, Swapping};
    let mut day = Day::new(2, MailCarrier::Relay);
    day.sleep(ADA).sleep(BOB);
    for mode in [Dropping, Resurrecting, Swapping, Damaging, Delaying, Damaging, Sound] {
        day.carrier(mode);
        for host in [ADA, BOB] {
            day.wake(host)
                .pass(3_000)
                .write(host, Add(0))
                .pass(1_000)
                .write(host, Large(2_000))
                .pass(3_000)
                .sleep(host);
        }
    }
    day.run(|world| {
        let shows =
            |text: &[u8]| world.carrier.letters().values().any(|it| it.0.windows(6).any(|at| at == text));
        assert!(world.carrier.letters().values().any(|letter| letter.0.len() > 2_000));
        assert!(!shows(b"large/") && !shows(b"......"));
    });
    let record = day.rounds(3, &[ADA, BOB]).run(assert_agree);
    assert!(record.outcome.count("letters_refused") > 0);
}

#[test]
fn a_folder_that_is_absent_or_hangs_delays_no_condition_twice_and_mail_resumes() {
    for mode in [CarrierMode::Absent, CarrierMode::Hanging] {
        let mut day = Day::new(2, MailCarrier::Folder);
        day.stop(BOB).write(ADA, Set(0)).carrier(mode).write(ADA, Set(1)).pass(100_000);
        let asked = day.now();
        day.act(Action::SetDefault { host: ADA, choice: 0 })
            .pass(1_000)
            .carrier(CarrierMode::Sound)
            .pass(6_000);
        let record = day.sleep(ADA).start(BOB).pass(4_000).run(assert_agree);
        assert!(
            record.facts(asked..asked + 100).any(|fact| matches!(fact, Fact::WriteAnswered { .. })),
            "{mode:?}"
        );
        assert_eq!(
            ["carriers_interrupted", "carriers_restored"].map(|name| record.outcome.count(name)),
            [1, 1]
        );
    }
}

#[test]
fn a_member_that_gives_up_its_folder_gets_no_further_parcel() {
    let mut day = Day::new(2, MailCarrier::Folder);
    day.stop(ADA).act(Action::UnsetFolder { host: BOB }).pass(1_000).sleep(BOB);
    let record = day.start(ADA).pass(5_000).write(ADA, Set(0)).pass(5_000).run(|world| {
        let whereabouts = world.node(ADA).unwrap().mail().writes(world.id_of(BOB), clock(world, ADA));
        assert_eq!(whereabouts, Whereabouts::OnlyHere(Obstacle::NoNote));
    });
    assert!(record.posts(0..u64::MAX).iter().all(|(_, name, _)| matches!(name, LetterName::Note(_))));
}

#[test]
fn parcels_that_cannot_be_read_for_a_while_are_not_deleted() {
    let mut day = Day::new(2, MailCarrier::Folder);
    day.act(Action::Snapshot { host: ADA }).sleep(BOB).write(ADA, Large(50_000)).pass(1_000);
    day.write(ADA, Large(20_000))
        .pass(1_000)
        .write(ADA, Large(5_000))
        .stop(ADA)
        .act(Action::Skip { ms: DAY_MS });
    day.carrier(CarrierMode::Unreadable).restore(ADA).pass(20_000).stop(ADA).carrier(CarrierMode::Sound);
    let record = day.wake(BOB).pass(5_000).run(|_| {});
    assert_eq!(record.mailed_to(BOB, 0..u64::MAX), 3);
}

#[test]
fn a_changed_file_sends_only_its_new_chunks() {
    for carrier in CARRIERS {
        let put = |content| Action::File {
            host: ADA,
            name: 0,
            op: FileOp::Put { content, ttl_ms: None, pause_ms: 1 },
        };
        let mut day = Day::new(2, carrier);
        day.0.files = Some(FilePlan { owners: 5, chunks_max: None, chunk_bytes: None });
        day.sleep(BOB).pass(20_000).act(put(1)).pass(3_000).sleep(ADA).rounds(1, &[BOB]);
        let changed = day.now();
        day.wake(ADA).pass(5_000).act(put(2)).pass(100).stop(ADA).rounds(1, &[BOB]);
        let record = day.run(|world| assert_eq!(world.machines[BOB.index()].disk.blobs.len(), 6));
        let chunks =
            |during_ms| record.posts(during_ms).iter().filter(|(_, name, _)| name.is_chunk()).count();
        assert_eq!([0..changed, changed..u64::MAX].map(chunks), [4, 2]);
    }
}

#[test]
fn members_that_are_all_online_post_only_their_first_notes() {
    for carrier in CARRIERS {
        let mut day = Day::new(3, carrier);
        for write in 0..60 {
            day.write(Host(write % 3), Set(0)).pass(1_000);
        }
        let posts = day.pass(120_000).run(|_| {}).posts(0..u64::MAX);
        assert!(
            posts.len() == 6 && posts.iter().all(|(_, name, _)| matches!(name, LetterName::Note(_))),
            "{posts:?}"
        );
    }
}

#[test]
fn drawn_households_converge_by_mail_alone() {
    for (seed, carrier) in (0..4).zip(CARRIERS.repeat(2)) {
        let overrides = Overrides { mail: Some(carrier), files: seed >= 2, ..Overrides::default() };
        let outcome = crate::run::run(&swarm::draw(seed, &overrides));
        assert!(outcome.failed.is_empty(), "seed {seed}: {:#?}", outcome.failed);
        assert!(outcome.count("applied_mailed") > 0);
    }
}
