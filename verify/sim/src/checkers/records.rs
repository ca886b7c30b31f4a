//! Every stored DHT record can be read through every node after all faults have ended.
//!
//! A put that is answered as stored is durable on the requested number of owners, and owners hand over their
//! records. So every read at the end must show its value, or must have replaced it: the record's causal
//! context includes the put, and the read shows a put that can have seen it. A put that no other put has seen
//! is thus never missing, however many were concurrent. Values that were only on a damaged disk are exempt. A
//! value whose put was unanswered, or not fully stored, may or may not be present.
//!
//! A deleted record doesn't return: once the delete of a record with one put is answered as stored, no
//! read after healing shows that value. Exempt if a fault destroyed the last tombstone, or restored the
//! record from a backup.

use super::Checker;
use super::bit_set::BitSet;
use crate::observation::{Fact, Host, Observation, Request};
use chinwag_base::{Key, Value};
use std::collections::{BTreeMap, BTreeSet};

/// Compares the DHT records that nodes read with the puts and deletes that clients requested.
#[derive(Debug, Default)]
pub struct Records {
    requests: BTreeMap<Request, (Key, Value)>,
    puts: BTreeMap<Key, BTreeMap<Value, Put>>,
    /// The key that each delete request names.
    deletes: BTreeMap<Request, Key>,
    /// For each key that a client deleted, whether any of its deletes was confirmed as stored.
    deleted: BTreeMap<Key, bool>,
    is_healed: bool,
    readers: BitSet,
    compared: u64,
    concurrent: u64,
    deletions: u64,
}

#[derive(Debug, Default)]
struct Put {
    is_stored: bool,
    is_lost: bool,
    /// The values whose puts had been answered when this one was requested. They can't have replaced it.
    earlier: BTreeSet<Value>,
    is_answered: bool,
}

impl Checker for Records {
    fn name(&self) -> &'static str {
        "records"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match &observation.fact {
            Fact::RecordPutRequested { request, key, value, .. } => {
                self.requests.insert(*request, (key.clone(), value.clone()));
                let puts = self.puts.entry(key.clone()).or_default();
                let answered = puts.iter().filter(|(_, put)| put.is_answered);
                let earlier = answered.map(|(value, _)| value.clone()).collect();
                puts.insert(value.clone(), Put { earlier, ..Put::default() });
            }
            Fact::RecordDeleteRequested { request, key } => {
                self.deletes.insert(*request, key.clone());
                self.deleted.entry(key.clone()).or_default();
            }
            Fact::RecordAnswered { request, stored } => {
                if *stored && let Some(key) = self.deletes.get(request) {
                    self.deleted.insert(key.clone(), true);
                }
                if let Some(put) = self.put_of(*request) {
                    put.is_answered = true;
                    put.is_stored = *stored;
                }
            }
            Fact::Damaged { lost, .. } => {
                for lost in lost {
                    if let Some(request) = lost.request
                        && let Some(put) = self.put_of(request)
                    {
                        put.is_lost = true;
                    } else if lost.request.is_none()
                        && let Some(puts) = self.puts.get_mut(&lost.key)
                    {
                        let fits = |value: &Value| lost.value.as_ref().is_none_or(|it| it == value);
                        puts.iter_mut().for_each(|(value, it)| it.is_lost |= fits(value));
                    }
                }
            }
            Fact::Healed => self.is_healed = true,
            Fact::RecordRead { host, key, values, seen } => {
                self.check_read(*host, key, values.as_deref(), seen, violations);
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("stored values of records compared", self.compared),
            ("reads of records with concurrent values", self.concurrent),
            ("deleted records compared", self.deletions),
            ("hosts used to read records", self.readers.len() as u64),
        ]
    }
}

impl Records {
    fn put_of(&mut self, request: Request) -> Option<&mut Put> {
        let (key, value) = self.requests.get(&request)?;
        self.puts.get_mut(key)?.get_mut(value)
    }

    fn check_read(
        &mut self,
        host: Host,
        key: &Key,
        shown: Option<&[Value]>,
        seen: &[Value],
        violations: &mut Vec<String>,
    ) {
        let Some(shown) = shown else {
            if self.is_healed {
                violations.push(format!("the record {key} cannot be read through {host} after healing"));
            }
            return;
        };

        let shown: BTreeSet<&Value> = shown.iter().collect();
        let none = BTreeMap::new();
        let puts = self.puts.get(key).unwrap_or(&none);
        for stray in shown.iter().filter(|value| !puts.contains_key(**value)) {
            violations.push(format!(
                "the record {key}, read through {host}, contains {stray:?}, which was never put"
            ));
        }

        if !self.is_healed {
            return;
        }
        self.readers.insert(host.index());
        if let Some(&is_stored) = self.deleted.get(key) {
            // With several puts it is unknown which values the delete has seen.
            if is_stored && puts.len() == 1 && puts.values().all(|it| !it.is_lost) {
                self.deletions += 1;
                if !shown.is_empty() {
                    violations.push(format!("the deleted record {key} is back, read through {host}"));
                }
            }
            return;
        }

        self.concurrent += u64::from(shown.len() > 1);
        for (value, put) in puts.iter().filter(|(_, it)| it.is_stored && !it.is_lost) {
            self.compared += 1;
            let is_replaced = seen.contains(value) && shown.iter().any(|other| !put.earlier.contains(*other));
            if !shown.contains(value) && !is_replaced {
                violations.push(format!("the record {key}, read through {host}, has lost {value:?}"));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::history::*;
    use super::*;

    fn put(request: u64, v: &str) -> Fact {
        Fact::RecordPutRequested {
            request: Request(request),
            host: Host(0),
            key: key("rec"),
            value: value(v),
        }
    }

    fn put_answered(request: u64, stored: bool) -> Fact {
        Fact::RecordAnswered { request: Request(request), stored }
    }

    fn read(host: u32, shown: Option<&[&str]>) -> Fact {
        let seen = values(shown.unwrap_or_default());
        Fact::RecordRead { host: Host(host), key: key("rec"), values: shown.map(values), seen }
    }

    /// Returns the violations after three puts and the facts in `more`. The put of `a` is stored, `b` isn't,
    /// and `c` gets no answer.
    fn violations(more: impl IntoIterator<Item = Fact>) -> Vec<String> {
        let history = [put(1, "a"), put(2, "b"), put(3, "c"), put_answered(1, true), put_answered(2, false)];
        run_checker_untimed(&mut Records::default(), history.into_iter().chain(more))
    }

    #[test]
    fn reading_all_stored_values_passes() {
        let mut records = Records::default();
        let history =
            [put(1, "a"), put_answered(1, true), Fact::Healed, read(0, Some(&["a"])), read(1, Some(&["a"]))];
        assert!(run_checker_untimed(&mut records, history).is_empty());
        assert_eq!(coverage(&records, "stored values of records compared"), 2);
        assert_eq!(
            violations([Fact::Healed, read(0, Some(&["a", "b", "c"])), read(1, Some(&["a"]))]).len(),
            0
        );
    }

    #[test]
    fn a_missing_stored_value_is_a_violation() {
        assert_eq!(violations([Fact::Healed, read(0, Some(&["a"])), read(1, Some(&["b", "c"]))]).len(), 1);
    }

    #[test]
    fn only_a_put_that_has_seen_a_value_replaces_it() {
        let after_a_fourth_put = |shown: &[&str], seen: &[&str]| {
            let values_shown = Some(values(shown));
            let read =
                Fact::RecordRead { host: Host(0), key: key("rec"), values: values_shown, seen: values(seen) };
            violations([put(4, "d"), put_answered(4, true), Fact::Healed, read]).len()
        };
        assert_eq!(after_a_fourth_put(&["d"], &["a", "d"]), 0);
        assert_eq!(after_a_fourth_put(&["a", "d"], &["a", "d"]), 0, "concurrent values");
        assert_eq!(after_a_fourth_put(&["d"], &["d"]), 1, "a concurrent value is missing");
        assert_eq!(after_a_fourth_put(&["a"], &["a", "d"]), 1, "the earlier put has replaced the later one");
        assert_eq!(after_a_fourth_put(&[], &["a", "d"]), 2, "two puts have replaced each other");
    }

    #[test]
    fn a_failed_read_after_healing_is_a_violation() {
        assert_eq!(violations([Fact::Healed, read(0, None)]).len(), 1);
        assert_eq!(
            violations([read(0, None), read(0, Some(&[]))]).len(),
            0,
            "as it may, before all is healed"
        );
    }

    #[test]
    fn reading_an_unknown_value_is_a_violation() {
        assert_eq!(violations([Fact::Healed, read(0, Some(&["a", "x"]))]).len(), 1);
        assert_eq!(violations([read(0, Some(&["x"]))]).len(), 1);
    }

    #[test]
    fn a_value_lost_with_a_damaged_disk_may_be_missing() {
        let then = |lost| violations([disk_damaged(0, [lost]), Fact::Healed, read(0, Some(&[]))]).len();
        assert_eq!(then(lost_write("rec", "a", None)), 0);
        assert_eq!(then(lost_write("rec", "a", Some(1))), 0);
        assert_eq!(then(lost_write("rec", "b", Some(2))), 1);
        assert_eq!(then(lost_write("other", "a", None)), 1);
    }

    #[test]
    fn a_deleted_record_stays_deleted() {
        let violations = |stored, between: Fact| {
            let host = Host(0);
            let key = key("rec/1");
            let history = [
                Fact::RecordPutRequested { request: Request(1), host, key: key.clone(), value: value("a") },
                Fact::RecordDeleteRequested { request: Request(2), key: key.clone() },
                Fact::RecordAnswered { request: Request(2), stored },
                between,
                Fact::Healed,
                Fact::RecordRead { host, key, values: Some(values(&["a"])), seen: values(&["a"]) },
            ];
            run_checker_untimed(&mut Records::default(), history).len()
        };
        assert_eq!(violations(true, host_started(1)), 1);
        assert_eq!(violations(false, host_started(1)), 0, "the delete may have had no effect");
        assert_eq!(violations(true, disk_damaged(1, [lost_write("rec/1", "a", None)])), 0);
    }
}
