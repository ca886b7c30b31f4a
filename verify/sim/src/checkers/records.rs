//! Every stored DHT record can be read through every node after all faults have ended.
//!
//! A put that is answered as stored is durable on the requested number of owners, and owners hand over their
//! records, so each such element must be in every read at the end. Elements that were only on a damaged disk
//! are exempt. An element whose put was unanswered, or not fully stored, may or may not be present.
//!
//! A deleted record doesn't return: once the delete of a record with one element is answered as stored, no
//! read after healing shows that element. Exempt if a fault destroyed the last tombstone, or restored the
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
    elements: BTreeMap<Key, BTreeMap<Value, Element>>,
    /// The key that each delete request names.
    deletes: BTreeMap<Request, Key>,
    /// For each key that a client deleted, whether any of its deletes was confirmed as stored.
    deleted: BTreeMap<Key, bool>,
    is_healed: bool,
    readers: BitSet,
    compared: u64,
    deletions: u64,
}

#[derive(Debug, Default)]
struct Element {
    is_stored: bool,
    is_lost: bool,
}

impl Checker for Records {
    fn name(&self) -> &'static str {
        "records"
    }

    fn observe(&mut self, observation: &Observation, violations: &mut Vec<String>) {
        match &observation.fact {
            Fact::RecordPutRequested { request, key, element, .. } => {
                self.requests.insert(*request, (key.clone(), element.clone()));
                self.elements.entry(key.clone()).or_default().entry(element.clone()).or_default();
            }
            Fact::RecordDeleteRequested { request, key } => {
                self.deletes.insert(*request, key.clone());
                self.deleted.entry(key.clone()).or_default();
            }
            Fact::RecordAnswered { request, stored: true } => {
                if let Some(key) = self.deletes.get(request) {
                    self.deleted.insert(key.clone(), true);
                }
                if let Some(element) = self.element_of(*request) {
                    element.is_stored = true;
                }
            }
            Fact::Damaged { lost, .. } => {
                for lost in lost {
                    if let Some(request) = lost.request
                        && let Some(element) = self.element_of(request)
                    {
                        element.is_lost = true;
                    } else if lost.request.is_none()
                        && let Some(elements) = self.elements.get_mut(&lost.key)
                    {
                        let fits = |value: &Value| lost.value.as_ref().is_none_or(|it| it == value);
                        elements.iter_mut().for_each(|(value, it)| it.is_lost |= fits(value));
                    }
                }
            }
            Fact::Healed => self.is_healed = true,
            Fact::RecordRead { host, key, elements } => {
                self.check_read(*host, key, elements.as_deref(), violations);
            }
            _ => {}
        }
    }

    fn coverage(&self) -> Vec<(&'static str, u64)> {
        vec![
            ("stored elements of records compared", self.compared),
            ("deleted records compared", self.deletions),
            ("hosts used to read records", self.readers.len() as u64),
        ]
    }
}

impl Records {
    fn element_of(&mut self, request: Request) -> Option<&mut Element> {
        let (key, value) = self.requests.get(&request)?;
        self.elements.get_mut(key)?.get_mut(value)
    }

    fn check_read(&mut self, host: Host, key: &Key, shown: Option<&[Value]>, violations: &mut Vec<String>) {
        let Some(shown) = shown else {
            if self.is_healed {
                violations.push(format!("the record {key} cannot be read through {host} after healing"));
            }
            return;
        };
        let shown: BTreeSet<&Value> = shown.iter().collect();
        let none = BTreeMap::new();
        let elements = self.elements.get(key).unwrap_or(&none);
        for stray in shown.iter().filter(|element| !elements.contains_key(**element)) {
            violations.push(format!(
                "the record {key}, read through {host}, contains {stray:?}, which was never put"
            ));
        }
        if !self.is_healed {
            return;
        }
        self.readers.insert(host.index());
        if let Some(&is_stored) = self.deleted.get(key) {
            // With several elements it is unknown which elements the delete has seen.
            if is_stored && elements.len() == 1 && elements.values().all(|it| !it.is_lost) {
                self.deletions += 1;
                if !shown.is_empty() {
                    violations.push(format!("the deleted record {key} is back, read through {host}"));
                }
            }
            return;
        }
        for (element, _) in elements.iter().filter(|(_, it)| it.is_stored && !it.is_lost) {
            self.compared += 1;
            if !shown.contains(element) {
                violations.push(format!("the record {key}, read through {host}, has lost {element:?}"));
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
            element: value(v),
        }
    }

    fn put_answered(request: u64, stored: bool) -> Fact {
        Fact::RecordAnswered { request: Request(request), stored }
    }

    fn read(host: u32, elements: Option<&[&str]>) -> Fact {
        Fact::RecordRead { host: Host(host), key: key("rec"), elements: elements.map(values) }
    }

    /// Returns the violations after three puts and the facts in `more`. The put of `a` is stored, `b` isn't,
    /// and `c` gets no answer.
    fn violations(more: impl IntoIterator<Item = Fact>) -> Vec<String> {
        let history = [put(1, "a"), put(2, "b"), put(3, "c"), put_answered(1, true), put_answered(2, false)];
        run_checker_untimed(&mut Records::default(), history.into_iter().chain(more))
    }

    #[test]
    fn reading_all_stored_elements_passes() {
        let mut records = Records::default();
        let history =
            [put(1, "a"), put_answered(1, true), Fact::Healed, read(0, Some(&["a"])), read(1, Some(&["a"]))];
        assert!(run_checker_untimed(&mut records, history).is_empty());
        assert_eq!(coverage(&records, "stored elements of records compared"), 2);
        assert_eq!(
            violations([Fact::Healed, read(0, Some(&["a", "b", "c"])), read(1, Some(&["a"]))]).len(),
            0
        );
    }

    #[test]
    fn a_missing_stored_element_is_a_violation() {
        assert_eq!(violations([Fact::Healed, read(0, Some(&["a"])), read(1, Some(&["b", "c"]))]).len(), 1);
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
    fn reading_an_unknown_element_is_a_violation() {
        assert_eq!(violations([Fact::Healed, read(0, Some(&["a", "x"]))]).len(), 1);
        assert_eq!(violations([read(0, Some(&["x"]))]).len(), 1);
    }

    #[test]
    fn an_element_lost_with_a_damaged_disk_may_be_missing() {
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
                Fact::RecordPutRequested { request: Request(1), host, key: key.clone(), element: value("a") },
                Fact::RecordDeleteRequested { request: Request(2), key: key.clone() },
                Fact::RecordAnswered { request: Request(2), stored },
                between,
                Fact::Healed,
                Fact::RecordRead { host, key, elements: Some(values(&["a"])) },
            ];
            run_checker_untimed(&mut Records::default(), history).len()
        };
        assert_eq!(violations(true, host_started(1)), 1);
        assert_eq!(violations(false, host_started(1)), 0, "the delete may have had no effect");
        assert_eq!(violations(true, disk_damaged(1, [lost_write("rec/1", "a", None)])), 0);
    }
}
