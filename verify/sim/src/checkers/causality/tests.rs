use super::*;
use crate::checkers::history::*;
use crate::observation::{Damage, Host};
use chinwag_base::{Generation, NodeId, ReplicaId};
use chinwag_crdt::{ChangeKind, Clock, Dot, Kind, LeaseDuration, Op};

fn dot(writer: u32, counter: u64) -> Dot {
    let node = NodeId::from_bytes([writer as u8; 32]);
    Dot::new(ReplicaId { node, generation: Generation::new(1) }, counter)
}

fn clock(dots: &[Dot]) -> Clock {
    let mut clock = Clock::new();
    dots.iter().for_each(|dot| _ = clock.insert(*dot));
    clock
}

fn delivered(host: u32, write: Dot, what: ChangeKind, source: Source) -> Fact {
    Fact::Delivered(Delivery { host: Host(host), key: key("k"), what, write: Some(write), source })
}

/// A client's request to the host `writer`, and that host's event.
fn made(writer: u32, counter: u64, op: Op, what: ChangeKind) -> Vec<Fact> {
    let request = write_requested(u64::from(writer) * 100 + counter, writer, [op]);
    vec![request, delivered(writer, dot(writer, counter), what, Source::Local)]
}

fn conflicting(v: &str) -> ChangeKind {
    ChangeKind::Set { value: value(v), was: Vec::new(), concurrent: true, shown: true }
}

/// n0 sets the key to "one". n1 receives that, and sets the key to "two".
fn two_turns() -> Vec<Fact> {
    let mut facts = made(0, 1, set("k", "one"), set_change("one", &[]));
    facts.push(one(1, Source::Push));
    facts.extend(made(1, 1, set("k", "two"), set_change("two", &["one"])));
    facts
}

fn one(host: u32, source: Source) -> Fact {
    delivered(host, dot(0, 1), set_change("one", &[]), source)
}

fn two(host: u32, source: Source) -> Fact {
    delivered(host, dot(1, 1), set_change("two", &[]), source)
}

/// Returns the checker and its violations after `history` and then `more`.
fn check(history: Vec<Fact>, more: impl IntoIterator<Item = Fact>) -> (Causality, Vec<String>) {
    let mut checker = Causality::default();
    let violations = run_checker_untimed(&mut checker, history.into_iter().chain(more));
    (checker, violations)
}

#[track_caller]
fn assert_violation(history: Vec<Fact>, more: impl IntoIterator<Item = Fact>, words: &str) {
    let (_, violations) = check(history, more);
    assert!(violations.len() == 1 && violations[0].contains(words), "{violations:#?}");
}

/// Asserts that the history has no violation, and that the count `name` is `expected`.
#[track_caller]
fn assert_counted(history: Vec<Fact>, more: impl IntoIterator<Item = Fact>, name: &str, expected: u64) {
    let (checker, violations) = check(history, more);
    assert_eq!(violations, [""; 0]);
    assert_eq!(coverage(&checker, name), expected);
}

fn exempt(why: Exemption) -> &'static str {
    WRITES_EXEMPT[why as usize]
}

fn damaged(host: u32, remaining: &[Dot]) -> [Fact; 2] {
    let host = Host(host);
    let damage = Fact::Damaged { host, how: Some(Damage::Corrupt), lost: Vec::new() };
    [damage, Fact::ClockStored { host, clock: clock(remaining) }]
}

const OUT_OF_ORDER: &str = "which is in its past";

#[test]
fn a_write_before_its_past_is_a_violation() {
    assert_counted(two_turns(), [one(2, Source::Push), two(2, Source::Push)], WRITES_IN_ORDER, 3);
    assert_violation(two_turns(), [two(2, Source::Push)], OUT_OF_ORDER);
    assert_violation(two_turns(), [two(2, Source::Fetch(Host(1)))], OUT_OF_ORDER);
}

#[test]
fn the_past_includes_other_keys_and_what_a_restarted_writer_has_recovered() {
    let mut history = made(0, 1, set("k", "one"), set_change("one", &[]));
    history.push(Fact::ClockStored { host: Host(1), clock: clock(&[dot(0, 1)]) });
    let on_other_key = |host, source| {
        let what = ChangeKind::Enabled;
        Fact::Delivered(Delivery { host: Host(host), key: key("f"), what, write: Some(dot(1, 1)), source })
    };
    assert_violation(history, [on_other_key(1, Source::Local), on_other_key(2, Source::Push)], OUT_OF_ORDER);
}

#[test]
fn a_transfer_exempts_only_the_writes_that_its_sender_had() {
    let transfer_from =
        |from| Fact::CellsReceived { host: Host(2), from: Some(Host(from)), clock: clock(&[]) };
    assert_counted(two_turns(), [transfer_from(0), two(2, Source::Push)], exempt(Exemption::Transfer), 1);
    assert_violation(two_turns(), [transfer_from(3), two(2, Source::Push)], OUT_OF_ORDER);
}

#[test]
fn damage_exempts_only_the_writes_that_the_remaining_ones_depend_on() {
    let mut history = two_turns();
    history.extend([one(2, Source::Push), two(2, Source::Push)]);
    history.extend(made(1, 2, set("k", "three"), set_change("three", &["two"])));
    let three = delivered(2, dot(1, 2), set_change("three", &["two"]), Source::Push);

    let with_hole = damaged(2, &[dot(1, 1)]).into_iter().chain([three]);
    assert_counted(history.clone(), with_hole, exempt(Exemption::Damage), 1);
    let emptied = damaged(2, &[]).into_iter().chain([two(2, Source::Push)]);
    assert_violation(history, emptied, OUT_OF_ORDER);
}

#[test]
fn a_peer_that_has_held_a_write_without_its_past_may_pass_it_on() {
    let mut history = two_turns();
    history.extend(damaged(1, &[dot(1, 1)]));
    // The peer's log keeps the wrong order after the hole is filled.
    history.push(one(1, Source::Fetch(Host(0))));
    let fetches = [two(2, Source::Fetch(Host(1))), two(3, Source::Fetch(Host(2)))];
    assert_counted(history.clone(), fetches, exempt(Exemption::PassedOn), 2);
    assert_violation(history, [two(2, Source::Push)], OUT_OF_ORDER);
}

#[test]
fn a_hostile_member_exempts_only_what_it_serves_or_lies_about() {
    let mut history = two_turns();
    history.push(Fact::HostileStarted { host: Host(3) });
    let hostile = exempt(Exemption::Hostile);
    assert_counted(history.clone(), [two(2, Source::Fetch(Host(3)))], hostile, 1);
    assert_counted(
        history.clone(),
        [Fact::PastForged { write: dot(1, 1) }, two(2, Source::Push)],
        hostile,
        1,
    );
    assert_violation(history, [two(2, Source::Push)], OUT_OF_ORDER);
}

#[test]
fn a_clock_that_covers_a_write_before_it_is_made_has_holes_in_that_writes_past() {
    let mut history = vec![Fact::ClockStored { host: Host(2), clock: clock(&[dot(1, 1)]) }];
    history.extend(two_turns());
    history.extend(made(1, 2, set("k", "three"), set_change("three", &["two"])));
    let three = delivered(2, dot(1, 2), set_change("three", &[]), Source::Push);
    assert_counted(history, [three], exempt(Exemption::Hostile), 1);
}

#[test]
fn an_interrupted_log_exempts_only_earlier_writes() {
    let interrupted = Fact::LogInterrupted { host: Host(2) };
    assert_counted(two_turns(), [interrupted.clone(), two(2, Source::Push)], exempt(Exemption::Unlogged), 1);
    assert_violation([vec![interrupted], two_turns()].concat(), [two(2, Source::Push)], OUT_OF_ORDER);
}

#[test]
fn a_set_that_is_reported_as_a_delete_is_a_violation_even_during_a_transfer() {
    let transfer = Fact::CellsReceived { host: Host(2), from: Some(Host(1)), clock: clock(&[]) };
    let as_delete = delivered(2, dot(0, 1), delete_change(&["zero"]), Source::Push);
    assert_violation(two_turns(), [transfer, as_delete], "but n0 has made Set");
}

#[test]
fn another_value_or_amount_is_a_violation() {
    assert_violation(two_turns(), [delivered(2, dot(0, 1), set_change("x", &[]), Source::Push)], "has made");
    let incremented = |by| ChangeKind::Incremented { by, total: by };
    let history = made(0, 1, increment("k", 2), incremented(2));
    assert_violation(history, [delivered(1, dot(0, 1), incremented(5), Source::Push)], "has made");
}

#[test]
fn a_local_write_needs_a_request_of_its_own() {
    let unrequested = "no client has requested";
    let again = delivered(0, dot(0, 2), set_change("one", &["one"]), Source::Local);
    assert_violation(two_turns(), [again], unrequested);
    let deleted = delivered(0, dot(0, 2), delete_change(&["one"]), Source::Local);
    let request = write_requested(7, 0, [delete("k")]);
    assert_counted(two_turns(), [request.clone(), deleted.clone()], OPERATIONS_CONFIRMED, 4);
    assert_violation(two_turns(), [request, write_refused(7), deleted], unrequested);
}

#[test]
fn only_a_value_with_a_lease_expires() {
    let expired = || [delivered(0, dot(0, 2), delete_change(&["one"]), Source::Local)];
    let leased = Op::Leased { term: LeaseDuration::Ms(5), op: Box::new(set("k", "one")) };
    assert_counted(made(0, 1, leased, set_change("one", &[])), expired(), OPERATIONS_CONFIRMED, 2);
    assert_violation(made(0, 1, set("k", "one"), set_change("one", &[])), expired(), "no client");
}

#[test]
fn a_conflict_needs_a_concurrent_write() {
    let conflict = || [one(2, Source::Push), delivered(2, dot(1, 1), conflicting("two"), Source::Push)];
    let mut concurrent = made(0, 1, set("k", "one"), set_change("one", &[]));
    concurrent.extend(made(1, 1, set("k", "two"), set_change("two", &[])));
    assert_counted(concurrent, conflict(), CONFLICTS_CONFIRMED, 1);
    assert_violation(two_turns(), conflict(), "no concurrent value");
}

#[test]
fn a_write_that_fills_a_hole_may_meet_a_later_value() {
    let mut history = two_turns();
    history.extend(damaged(1, &[dot(1, 1)]));
    let late = delivered(1, dot(0, 1), conflicting("one"), Source::Fetch(Host(0)));
    assert_counted(history, [late], CONFLICTS_EXEMPT, 1);
}

#[test]
fn a_value_that_was_deleted_is_in_no_conflict() {
    let mut history = made(0, 1, set("k", "one"), set_change("one", &[]));
    history.extend(made(0, 2, delete("k"), delete_change(&["one"])));
    history.extend(made(1, 1, set("k", "two"), set_change("two", &[])));
    assert_violation(history, [delivered(0, dot(1, 1), conflicting("two"), Source::Push)], "no concurrent");
}

#[test]
fn no_value_survives_a_delete_that_has_seen_it() {
    let mut history = two_turns();
    history.extend(made(1, 2, delete("k"), delete_change(&["two"])));
    let survives = ChangeKind::Deleted { kind: Kind::Register, was: values(&["two"]), survives: true };
    let more = [two(0, Source::Push), delivered(0, dot(1, 2), survives, Source::Push)];
    assert_violation(history, more, "no concurrent value");
}
