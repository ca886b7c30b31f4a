//! Converts the entries of a daemon's log into observations for the simulator's checkers.
//!
//! Event and field names are those of `daemon/src/events/reporter/describe.rs`. The daemons run with
//! `--log-private`, which adds values and generations. Entries that no checker needs are skipped.
//! The last entries of a killed process may be missing.

use chinwag_base::{Digest, Generation, Incarnation, Moment, NodeId, ReplicaId, Value};
use chinwag_crdt::{ChangeKind, Clock, Dot, Kind};
use chinwag_harness::LogEvent;
use chinwag_membership::State;
use chinwag_sim::observation::{Answer, Delivery, Fact, Host, Observation, Source};
use std::collections::{BTreeMap, BTreeSet};

/// An observed event (`Fact`) with its time and a tiebreak for equal times,
/// since logs have a resolution of a millisecond.
#[derive(Debug, Clone)]
pub(crate) struct TimedFact {
    at_unix_ms: u64,
    tiebreak: Tiebreak,
    fact: Fact,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tiebreak {
    BeforeLogs,
    Log,
    AfterLogs,
}

impl TimedFact {
    pub(crate) fn before_logs(at_unix_ms: u64, fact: Fact) -> Self {
        TimedFact { at_unix_ms, tiebreak: Tiebreak::BeforeLogs, fact }
    }

    pub(crate) fn after_logs(at_unix_ms: u64, fact: Fact) -> Self {
        TimedFact { at_unix_ms, tiebreak: Tiebreak::AfterLogs, fact }
    }
}

/// Sorts the observations by time; equal times keep their order.
pub(crate) fn sort_by_time(mut facts: Vec<TimedFact>) -> Vec<Observation> {
    facts.sort_by_key(|it| (it.at_unix_ms, it.tiebreak));
    let first = facts.first().map_or(0, |it| it.at_unix_ms);
    let observations = facts
        .into_iter()
        .map(|it| Observation { at: Moment::from_millis(it.at_unix_ms - first), fact: it.fact })
        .collect();
    with_early_sends(observations)
}

/// Announces each write that another daemon has logged before its writer, whose fsync was slower. The
/// checker of causality would otherwise not know the write, and would leave it unjudged.
fn with_early_sends(observations: Vec<Observation>) -> Vec<Observation> {
    let mut unannounced = BTreeMap::new();
    for observation in &observations {
        if let Fact::Delivered(Delivery { host, write: Some(dot), source: Source::Local, .. }) =
            observation.fact
        {
            unannounced.insert(dot, host);
        }
    }
    let mut all = Vec::new();
    for observation in observations {
        if let Fact::Delivered(Delivery { key, write: Some(dot), source, .. }) = &observation.fact
            && let Some(writer) = unannounced.remove(dot)
            && *source != Source::Local
        {
            let fact = Fact::WriteSent { host: writer, key: key.clone(), write: *dot };
            all.push(Observation { at: observation.at, fact });
        }
        all.push(observation);
    }
    all
}

/// Removes the acknowledgements whose log entries a kill may have lost, and returns how many it removed.
///
/// A daemon writes its log asynchronously, so kill -9 loses the last entries, including those of acknowledged
/// writes. The checkers know what a write replaced only from its entry, so such a write must look unanswered
/// to them. `history.rs` checks without the log that it isn't lost.
pub(crate) fn remove_unlogged_answers(observations: &mut Vec<Observation>) -> usize {
    let mut host_of = BTreeMap::new();
    let mut since_last_entry: BTreeMap<Host, Vec<usize>> = BTreeMap::new();
    let mut removed = Vec::new();
    for (index, observation) in observations.iter().enumerate() {
        match &observation.fact {
            Fact::WriteRequested { request, host, .. } => {
                host_of.insert(*request, *host);
            }
            Fact::WriteAnswered { request, answer: Answer::Written { .. } } => {
                since_last_entry.entry(host_of[request]).or_default().push(index);
            }
            // Log entries are written in order, so if this entry was written, all earlier entries were too.
            Fact::Applied { host, local: true, .. } => {
                since_last_entry.remove(host);
            }
            Fact::Stopped { host, .. } => removed.extend(since_last_entry.remove(host).unwrap_or_default()),
            _ => {}
        }
    }

    let mut index = 0;
    let removed: BTreeSet<usize> = removed.into_iter().collect();
    observations.retain(|_| {
        index += 1;
        !removed.contains(&(index - 1))
    });
    removed.len()
}

/// Reads the log of one daemon.
pub(crate) struct Reader<'a> {
    /// The host whose daemon wrote this log.
    pub(crate) host: Host,
    /// Maps a member's name to its host.
    pub(crate) host_of: &'a dyn Fn(&str) -> Option<Host>,
}

impl Reader<'_> {
    /// The facts in a log entry that a checker needs.
    pub(crate) fn read(&self, entry: &LogEvent) -> Vec<TimedFact> {
        let facts = self.state_fact(entry).into_iter().chain(self.order_fact(entry));
        facts.map(|fact| TimedFact { at_unix_ms: entry.at_unix_ms, tiebreak: Tiebreak::Log, fact }).collect()
    }

    /// The fact for the checker of causality.
    fn order_fact(&self, entry: &LogEvent) -> Option<Fact> {
        let host = self.host;
        match entry.event.as_str() {
            "write.applied" => {
                let sender = || (self.host_of)(entry.field("from"));
                let source = match entry.field("path") {
                    "local" => Source::Local,
                    "synced" => Source::Fetch(sender()?),
                    "transferred" => Source::Transfer(sender()?),
                    _ => Source::Push,
                };
                let key = entry.field("key").parse().ok()?;
                let what = self.change_kind(entry)?;
                Some(Fact::Delivered(Delivery {
                    host,
                    key,
                    what,
                    write: parse_dot(entry.field("dot")),
                    source,
                }))
            }
            "transfer.progress" | "transfer.done" => Some(Fact::CellsReceived {
                host,
                from: (self.host_of)(entry.field("peer")),
                clock: Clock::new(),
            }),
            _ => None,
        }
    }

    /// The fact for the other checkers.
    fn state_fact(&self, entry: &LogEvent) -> Option<Fact> {
        let fact = match entry.event.as_str() {
            "member.joined" | "member.alive" => self.member_fact(entry, State::Alive)?,
            "member.suspect" => self.member_fact(entry, State::Suspect)?,
            // The detector has given no verdict on such a member.
            "member.down" if bool_field(entry, "before_start") => return None,
            "member.down" => self.member_fact(entry, State::Down)?,
            "member.stopped" => self.member_fact(entry, State::Stopped)?,
            "member.left" | "member.evicted" => {
                Fact::MemberRemoved { host: self.host, about: (self.host_of)(entry.field("name"))? }
            }
            "write.applied" => Fact::Applied {
                host: self.host,
                key: entry.field("key").parse().ok()?,
                what: self.change_kind(entry)?,
                local: entry.field("path") == "local",
            },
            _ => return None,
        };
        Some(fact)
    }

    fn member_fact(&self, entry: &LogEvent, state: State) -> Option<Fact> {
        let generation = u64::from_str_radix(entry.field("generation"), 16).ok();
        let incarnation = entry.fields.get("incarnation").and_then(|inc| inc.as_u64());
        Some(Fact::MemberChanged {
            host: self.host,
            about: (self.host_of)(entry.field("name"))?,
            state,
            generation: generation.map(Generation::new),
            incarnation: incarnation.map(Incarnation::new),
            unverified: bool_field(entry, "unverified"),
        })
    }

    fn change_kind(&self, entry: &LogEvent) -> Option<ChangeKind> {
        let value = || Value::new(entry.field("value").as_bytes()).ok();
        Some(match entry.field("op") {
            _ if bool_field(entry, "unchanged") => ChangeKind::NoEffect,
            "set" => ChangeKind::Set {
                value: value()?,
                was: self.previous_values(entry),
                concurrent: bool_field(entry, "concurrent"),
                shown: !bool_field(entry, "hidden"),
            },
            "del" => ChangeKind::Deleted {
                kind: match entry.field("kind") {
                    "register" => Kind::Register,
                    "counter" => Kind::Counter,
                    "flag" => Kind::Flag,
                    _ => Kind::Set,
                },
                was: self.previous_values(entry),
                survives: bool_field(entry, "survives"),
            },
            "incr" => ChangeKind::Incremented {
                by: number_field(entry, "by")?,
                total: number_field(entry, "total")?,
            },
            "reset" => ChangeKind::Reset {
                taken: number_field(entry, "taken")?,
                total: number_field(entry, "total")?,
            },
            "sadd" => ChangeKind::Added { element: value()? },
            "srem" => ChangeKind::Removed { element: value()? },
            "enable" => ChangeKind::Enabled,
            _ => return None,
        })
    }

    fn previous_values(&self, entry: &LogEvent) -> Vec<Value> {
        let values = entry.fields.get("was").and_then(|was| was.as_array()).into_iter().flatten();
        values.filter_map(|value| Value::new(value.as_str()?.as_bytes()).ok()).collect()
    }
}

/// A log has only the end of a writer's id, so the hash of the writer's text stands in for the id.
fn parse_dot(text: &str) -> Option<Dot> {
    let (writer, counter) = text.rsplit_once(':')?;
    let hash = Digest::of("writer", writer.as_bytes()).to_bytes();
    let node = NodeId::from_bytes(std::array::from_fn(|at| hash[at % hash.len()]));
    Some(Dot::new(ReplicaId { node, generation: Generation::new(0) }, counter.parse().ok()?))
}

fn bool_field(entry: &LogEvent, field: &str) -> bool {
    entry.fields.get(field).and_then(|value| value.as_bool()).unwrap_or_default()
}

/// Reads a numeric field of a log entry. A number that exceeds 64 bits is logged as a string of digits.
fn number_field(entry: &LogEvent, field: &str) -> Option<i128> {
    let value = entry.fields.get(field)?;
    value.as_i64().map(i128::from).or_else(|| value.as_str()?.parse().ok())
}

/// Tests that the checkers find errors in a log.
#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_crdt::Op;
    use chinwag_sim::checkers::{self, TimeLimits};
    use chinwag_sim::observation::{Request, Stop};
    use std::time::Duration;

    /// Returns the names of the checkers that report a violation if the second of two daemons has logged
    /// `entries`.
    fn failed_checkers(entries: &[&str]) -> Vec<&'static str> {
        let value = Value::new(&b"v"[..]).unwrap();
        let host_of = |name: &str| ["alpha", "beta"].iter().position(|n| *n == name).map(|n| Host(n as u32));
        let reader = Reader { host: Host(1), host_of: &host_of };

        let key = || "set/a".parse().unwrap();
        let request = Request(1);
        let written = Answer::Written { holders: 1, durable_on: 1, met: true };
        let mut facts = vec![
            TimedFact::after_logs(1_000, Fact::Started { host: Host(0) }),
            TimedFact::after_logs(1_000, Fact::Started { host: Host(1) }),
            TimedFact::before_logs(
                2_000,
                Fact::WriteRequested {
                    request,
                    host: Host(1),
                    ops: [Op::Add { key: key(), element: value.clone() }].into(),
                },
            ),
            TimedFact::after_logs(2_000, Fact::WriteAnswered { request, answer: written }),
            TimedFact::after_logs(90_000, Fact::Healed),
            TimedFact::after_logs(90_000, Fact::Meshed),
        ];
        for host in [Host(0), Host(1)] {
            let state = chinwag_base::Digest::of("", b"");
            facts.push(TimedFact::after_logs(90_000, Fact::Digests { host, state, clock: state }));
            let read = Some(chinwag_crdt::KeyContent::Set(vec![value.clone()]));
            facts.push(TimedFact::after_logs(90_000, Fact::KeyRead { host, key: key(), read }));
        }
        facts.push(TimedFact::after_logs(90_000, Fact::Ended));

        for entry in entries {
            facts.extend(reader.read(&serde_json::from_str(entry).unwrap()));
        }

        let second = Duration::from_secs(1);
        let limits = TimeLimits {
            crash_known: second,
            meshed: second,
            converged: second,
            grace_period: second,
            is_clean_lan: false,
        };
        let mut checkers = checkers::all(limits);
        sort_by_time(facts).iter().for_each(|observation| checkers.observe(observation));
        checkers.violations().iter().map(|violation| violation.checker).collect()
    }

    fn member_log_line(at: u64, event: &str, inc: u64) -> String {
        let fields = format!(r#"{{"name":"alpha","incarnation":{inc},"generation":"7","unverified":false}}"#);
        format!(r#"{{"at_unix_ms":{at},"level":"info","event":"member.{event}","fields":{fields}}}"#)
    }

    fn applied_log_line(at: u64, what: &str) -> String {
        let fields = format!(r#"{{"key":"set/a","path":"local","op":"{what}","value":"v"}}"#);
        format!(r#"{{"at_unix_ms":{at},"level":"info","event":"write.applied","fields":{fields}}}"#)
    }

    #[test]
    fn valid_log_has_no_violations() {
        assert_eq!(
            failed_checkers(&[&member_log_line(3_000, "alive", 1), &applied_log_line(2_000, "sadd")]),
            [""; 0]
        );
    }

    #[test]
    fn declaring_a_running_member_down_is_detected() {
        assert_eq!(
            failed_checkers(&[&member_log_line(3_000, "alive", 1), &member_log_line(50_000, "down", 1)]),
            ["false-death"]
        );
    }

    #[test]
    fn decreasing_incarnation_is_detected() {
        assert_eq!(
            failed_checkers(&[&member_log_line(3_000, "alive", 2), &member_log_line(4_000, "alive", 1)]),
            ["incarnations"]
        );
    }

    #[test]
    fn resurrected_element_is_detected() {
        let entries = [
            applied_log_line(2_000, "sadd"),
            applied_log_line(3_000, "srem"),
            applied_log_line(4_000, "sadd"),
        ];
        assert!(failed_checkers(&entries.each_ref().map(String::as_str)).contains(&"resurrection"));
    }

    #[test]
    fn an_acknowledgement_is_ignored_if_a_kill_may_have_lost_its_log_entry() {
        let host = Host(0);
        let asked = |n, at| {
            TimedFact::before_logs(at, Fact::WriteRequested { request: Request(n), host, ops: [].into() })
        };
        let written = |n, at| {
            let answer = Answer::Written { holders: 1, durable_on: 1, met: true };
            TimedFact::after_logs(at, Fact::WriteAnswered { request: Request(n), answer })
        };
        let entry = |at| {
            let fact = Fact::Applied {
                host,
                key: "set/a".parse().unwrap(),
                what: ChangeKind::NoEffect,
                local: true,
            };
            TimedFact { at_unix_ms: at, tiebreak: Tiebreak::Log, fact }
        };

        let facts = vec![
            asked(1, 1),
            entry(2),
            written(1, 3),
            asked(2, 4),
            entry(5),
            written(2, 6),
            asked(3, 7),
            written(3, 8),
            TimedFact::after_logs(9, Fact::Stopped { host, how: Stop::Killed }),
            asked(4, 10),
            written(4, 11),
        ];

        let mut observations = sort_by_time(facts);
        assert_eq!(remove_unlogged_answers(&mut observations), 2);
        let answered = |it: &Observation| match it.fact {
            Fact::WriteAnswered { request, .. } => Some(request.0),
            _ => None,
        };
        let answered: Vec<u64> = observations.iter().filter_map(answered).collect();
        assert_eq!(answered, [1, 4], "the last entry may belong to request 2 or to an unanswered one");
    }
}
