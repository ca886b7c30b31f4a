//! Handwritten histories for the checkers' tests.

use super::{Checker, TimeLimits};
use crate::observation::{Answer, Damage, Fact, Host, LostWrite, Observation, Request, Stop};
use chinwag_base::{Generation, Incarnation, Key, Moment, ReplicaId, Value};
use chinwag_crdt::{ChangeKind, Dot, Hlc, KeyContent, Kind, Op, Sibling};
use chinwag_membership::State;
use std::time::Duration;

/// Time limits for tests: one second for every limit, and half a second for the grace period.
pub(crate) fn time_limits() -> TimeLimits {
    let second = Duration::from_secs(1);
    TimeLimits {
        crash_known: second,
        meshed: second,
        converged: second,
        grace_period: second / 2,
        is_clean_lan: false,
    }
}

pub(crate) fn observation_at(ms: u64, fact: Fact) -> Observation {
    Observation { at: Moment::from_millis(ms), fact }
}

/// Passes a history with times in milliseconds to a checker.
pub(crate) fn run_checker(
    checker: &mut dyn Checker,
    history: impl IntoIterator<Item = (u64, Fact)>,
) -> Vec<String> {
    let mut violations = Vec::new();
    history.into_iter().for_each(|(ms, fact)| checker.observe(&observation_at(ms, fact), &mut violations));
    violations
}

/// Passes a history without times to a checker.
pub(crate) fn run_checker_untimed(
    checker: &mut dyn Checker,
    history: impl IntoIterator<Item = Fact>,
) -> Vec<String> {
    run_checker(checker, history.into_iter().enumerate().map(|(n, fact)| (n as u64, fact)))
}

/// Returns the checker's coverage count called `name`.
pub(crate) fn coverage(checker: &dyn Checker, name: &str) -> u64 {
    let all = checker.coverage();
    all.iter().find(|(it, _)| *it == name).unwrap_or_else(|| panic!("no {name} among {all:?}")).1
}

pub(crate) fn key(key: &str) -> Key {
    key.parse().unwrap()
}

pub(crate) fn value(text: &str) -> Value {
    Value::new(text.as_bytes()).unwrap()
}

pub(crate) fn values(texts: &[&str]) -> Vec<Value> {
    texts.iter().map(|text| value(text)).collect()
}

pub(crate) fn set(k: &str, v: &str) -> Op {
    Op::Set { key: key(k), value: value(v) }
}

pub(crate) fn delete(k: &str) -> Op {
    Op::Delete { key: key(k), kind: None }
}

pub(crate) fn add(k: &str, v: &str) -> Op {
    Op::Add { key: key(k), element: value(v) }
}

pub(crate) fn remove(k: &str, v: &str) -> Op {
    Op::Remove { key: key(k), element: value(v) }
}

pub(crate) fn increment(k: &str, by: i64) -> Op {
    Op::Increment { key: key(k), by }
}

pub(crate) fn host_started(host: u32) -> Fact {
    Fact::Started { host: Host(host) }
}

pub(crate) fn host_killed(host: u32) -> Fact {
    Fact::Stopped { host: Host(host), how: Stop::Killed }
}

pub(crate) fn host_paused(host: u32) -> Fact {
    Fact::Paused { host: Host(host) }
}

pub(crate) fn host_resumed(host: u32) -> Fact {
    Fact::Resumed { host: Host(host) }
}

pub(crate) fn host_unplugged(host: u32) -> Fact {
    Fact::Unplugged { host: Host(host) }
}

pub(crate) fn host_metered(host: u32, is_metered: bool) -> Fact {
    Fact::Metered { host: Host(host), is_metered }
}

pub(crate) fn cut(from: u32, to: u32) -> Fact {
    Fact::Cut { from: Host(from), to: Host(to) }
}

pub(crate) fn link_restored(from: u32, to: u32) -> Fact {
    Fact::Restored { from: Host(from), to: Host(to) }
}

pub(crate) fn disk_damaged(host: u32, lost: impl Into<Vec<LostWrite>>) -> Fact {
    Fact::Damaged { host: Host(host), how: Some(Damage::Wiped), lost: lost.into() }
}

pub(crate) fn lost_write(k: &str, v: &str, request: Option<u64>) -> LostWrite {
    LostWrite { key: key(k), value: Some(value(v)), request: request.map(Request) }
}

pub(crate) fn lost_request(k: &str, request: u64) -> LostWrite {
    LostWrite { key: key(k), value: None, request: Some(Request(request)) }
}

pub(crate) fn write_requested<const N: usize>(request: u64, host: u32, ops: [Op; N]) -> Fact {
    Fact::WriteRequested { request: Request(request), host: Host(host), ops: ops.into() }
}

pub(crate) fn write_acknowledged(request: u64) -> Fact {
    let answer = Answer::Written { holders: 1, durable_on: 1, met: true };
    Fact::WriteAnswered { request: Request(request), answer }
}

pub(crate) fn write_refused(request: u64) -> Fact {
    Fact::WriteAnswered { request: Request(request), answer: Answer::Refused }
}

pub(crate) fn change_applied(host: u32, k: &str, what: ChangeKind, local: bool) -> Fact {
    Fact::Applied { host: Host(host), key: key(k), what, local }
}

pub(crate) fn set_change(v: &str, was: &[&str]) -> ChangeKind {
    ChangeKind::Set { value: value(v), was: values(was), concurrent: false, shown: true }
}

pub(crate) fn delete_change(was: &[&str]) -> ChangeKind {
    ChangeKind::Deleted { kind: Kind::Register, was: values(was), survives: false }
}

pub(crate) fn element_added(v: &str) -> ChangeKind {
    ChangeKind::Added { element: value(v) }
}

pub(crate) fn remove_change(v: &str) -> ChangeKind {
    ChangeKind::Removed { element: value(v) }
}

pub(crate) fn key_read(host: u32, k: &str, read: Option<KeyContent>) -> Fact {
    Fact::KeyRead { host: Host(host), key: key(k), read }
}

/// A read of a register with these values; `None` if there are none.
pub(crate) fn register(texts: &[&str]) -> Option<KeyContent> {
    let node = chinwag_base::NodeId::from_bytes([7; 32]);
    let replica = ReplicaId { node, generation: Generation::new(1) };
    let sibling = |text: &&str| Sibling { value: value(text), hlc: Hlc::ZERO, dot: Dot::new(replica, 1) };
    let siblings: Vec<Sibling> = texts.iter().map(sibling).collect();
    Some(KeyContent::Register { value: siblings.first()?.value.clone(), siblings })
}

/// A read of a set.
pub(crate) fn elements(texts: &[&str]) -> Option<KeyContent> {
    Some(KeyContent::Set(values(texts)))
}

/// The fact that `host` now sees `about` in `state`, at generation 1 and incarnation 0.
pub(crate) fn member_changed(host: u32, about: u32, state: State) -> Fact {
    member_changed_at(host, about, state, Some((1, 0)))
}

pub(crate) fn member_changed_at(host: u32, about: u32, state: State, version: Option<(u64, u64)>) -> Fact {
    Fact::MemberChanged {
        host: Host(host),
        about: Host(about),
        state,
        generation: version.map(|(generation, _)| Generation::new(generation)),
        incarnation: version.map(|(_, incarnation)| Incarnation::new(incarnation)),
        unverified: false,
    }
}

pub(crate) fn member_snapshot(host: u32, about: u32, state: Option<State>) -> Fact {
    Fact::MemberSnapshot { host: Host(host), about: Host(about), state }
}

pub(crate) fn member_removed(host: u32, about: u32) -> Fact {
    Fact::MemberRemoved { host: Host(host), about: Host(about) }
}
