//! Checkers that compare the clients' answers with the daemons' state.
//!
//! Each register and each element has one writer, which sends one request at a time, so its writes are
//! ordered. Counters are shared. The rules:
//! - *registers*: the value is that of the last acknowledged write, or of a later unanswered one,
//!   never of a refused one
//! - *sets*: an element is present if its addition was acknowledged, and absent if its removal was
//! - *counters*: each acknowledged increment counts exactly once, and some subset of the unanswered ones does

use chinwag_api::Content;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The write was acknowledged as durable.
    Acknowledged,
    Refused,
    /// There was no answer, or the daemon ended: the write may have been stored.
    None,
}

/// A writer's operation on a set element.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SetOp {
    Add,
    Remove,
}

/// All operations of clients, with their answers.
#[derive(Debug, Clone, Default)]
pub(crate) struct History {
    /// For each key, the values in the order of writing; `None` for a delete.
    registers: BTreeMap<String, Vec<(Option<String>, Answer)>>,
    /// For each key and element, the operations in order.
    elements: BTreeMap<(String, String), Vec<(SetOp, Answer)>>,
    /// For each counter key, the increments in any order.
    increments: BTreeMap<String, Vec<(i64, Answer)>>,
}

impl History {
    pub(crate) fn record_write(&mut self, key: &str, value: Option<&str>, answer: Answer) {
        self.registers.entry(key.into()).or_default().push((value.map(Into::into), answer));
    }

    pub(crate) fn record_set_op(&mut self, key: &str, element: &str, set_op: SetOp, answer: Answer) {
        self.elements.entry((key.into(), element.into())).or_default().push((set_op, answer));
    }

    pub(crate) fn record_increment(&mut self, key: &str, by: i64, answer: Answer) {
        self.increments.entry(key.into()).or_default().push((by, answer));
    }

    /// Appends later operations of the same writer, or the operations of another writer that uses different
    /// registers and elements.
    pub(crate) fn append(&mut self, later: History) {
        for (key, writes) in later.registers {
            self.registers.entry(key).or_default().extend(writes);
        }
        for (at, set_ops) in later.elements {
            self.elements.entry(at).or_default().extend(set_ops);
        }
        for (key, increments) in later.increments {
            self.increments.entry(key).or_default().extend(increments);
        }
    }

    /// Returns the part of the history whose keys satisfy `wanted`.
    pub(crate) fn filter(&self, wanted: impl Fn(&str) -> bool) -> History {
        let mut part = self.clone();
        part.registers.retain(|key, _| wanted(key));
        part.elements.retain(|(key, _), _| wanted(key));
        part.increments.retain(|key, _| wanted(key));
        part
    }

    /// Number of writes with this answer.
    pub(crate) fn count(&self, answer: Answer) -> usize {
        let registers = self.registers.values().flatten().map(|(_, a)| a);
        let elements = self.elements.values().flatten().map(|(_, a)| a);
        let increments = self.increments.values().flatten().map(|(_, a)| a);
        registers.chain(elements).chain(increments).filter(|a| **a == answer).count()
    }

    /// Describes each way in which the final `state` contradicts this history.
    pub(crate) fn violations(&self, state: &BTreeMap<String, Content>) -> Vec<String> {
        let mut violations = Vec::new();
        violations
            .extend(self.registers.iter().filter_map(|(key, writes)| check_register(key, writes, state)));

        let mut read = BTreeMap::new();
        for (at, set_ops) in &self.elements {
            violations.extend(check_element(
                at,
                set_ops,
                read.entry(&at.0).or_insert_with(|| set_elements(&at.0, state)),
            ));
        }

        violations.extend(self.increments.iter().filter_map(|(key, by)| check_counter(key, by, state)));

        let sets = self.elements.keys().map(|(key, _)| key);
        let known: BTreeSet<&String> =
            self.registers.keys().chain(sets).chain(self.increments.keys()).collect();
        violations.extend(
            state
                .keys()
                .filter(|key| !known.contains(key))
                .map(|key| format!("{key}: no client wrote this key")),
        );
        violations.extend(unexpected_elements(&self.elements, state));

        violations
    }
}

fn check_register(
    key: &str,
    writes: &[(Option<String>, Answer)],
    state: &BTreeMap<String, Content>,
) -> Option<String> {
    let read = match state.get(key) {
        None => None,
        Some(Content::Register { value, .. }) => value.as_text().map(str::to_owned),
        Some(other) => return Some(format!("{key}: a register is {other:?}")),
    };
    let last = writes.iter().rposition(|(_, answer)| *answer == Answer::Acknowledged);
    let mut possible: Vec<&Option<String>> = Vec::new();
    match last {
        Some(last) => possible.push(&writes[last].0),
        None => possible.push(&None),
    }
    let later = &writes[last.map_or(0, |last| last + 1)..];
    possible.extend(later.iter().filter(|(_, answer)| *answer == Answer::None).map(|(value, _)| value));
    (!possible.contains(&&read)).then(|| format!("{key}: read {read:?}, expected one of {possible:?}"))
}

fn set_elements<'a>(key: &str, state: &'a BTreeMap<String, Content>) -> Result<BTreeSet<&'a str>, String> {
    match state.get(key) {
        None => Ok(BTreeSet::new()),
        Some(Content::Set { elements }) => Ok(elements.iter().filter_map(|e| e.as_text()).collect()),
        Some(other) => Err(format!("{key}: a set is {other:?}")),
    }
}

fn check_element(
    (key, element): &(String, String),
    set_ops: &[(SetOp, Answer)],
    members: &Result<BTreeSet<&str>, String>,
) -> Option<String> {
    let is_present = match members {
        Ok(members) => members.contains(element.as_str()),
        Err(why) => return Some(why.clone()),
    };
    let last = set_ops.iter().rposition(|(_, answer)| *answer == Answer::Acknowledged);
    let settled = last.is_some_and(|last| set_ops[last].0 == SetOp::Add);
    let later = &set_ops[last.map_or(0, |last| last + 1)..];
    let unanswered = |set_op| later.iter().any(|(t, answer)| *t == set_op && *answer == Answer::None);
    match is_present {
        true if !settled && !unanswered(SetOp::Add) => Some(format!("{key}: {element} should not be there")),
        false if settled && !unanswered(SetOp::Remove) => Some(format!("{key}: {element} has vanished")),
        _ => None,
    }
}

/// Elements that no client added.
fn unexpected_elements(
    elements: &BTreeMap<(String, String), Vec<(SetOp, Answer)>>,
    state: &BTreeMap<String, Content>,
) -> Vec<String> {
    let sets: BTreeSet<&String> = elements.keys().map(|(key, _)| key).collect();
    let mut violations = Vec::new();
    for key in sets {
        for element in set_elements(key, state).unwrap_or_default() {
            if !elements.contains_key(&(key.clone(), element.to_owned())) {
                violations.push(format!("{key}: no client added {element}"));
            }
        }
    }
    violations
}

fn check_counter(key: &str, by: &[(i64, Answer)], state: &BTreeMap<String, Content>) -> Option<String> {
    let read = match state.get(key) {
        None => 0,
        Some(Content::Counter { count, .. }) => count.0,
        Some(other) => return Some(format!("{key}: a counter is {other:?}")),
    };
    let of = |wanted| by.iter().filter(move |(_, answer)| *answer == wanted).map(|(by, _)| i128::from(*by));
    let acknowledged: i128 = of(Answer::Acknowledged).sum();
    let unanswered: Vec<i128> = of(Answer::None).collect();
    (!is_subset_sum(read - acknowledged, &unanswered))
        .then(|| format!("{key}: read {read}, acknowledged {acknowledged}, unanswered {unanswered:?}"))
}

/// Whether some of these small numbers add up to `sum`.
fn is_subset_sum(sum: i128, numbers: &[i128]) -> bool {
    let least: i128 = numbers.iter().filter(|n| **n < 0).sum();
    // Bit n is set if `least + n` is a sum. Leaving a negative number out adds its absolute value.
    let mut sums = vec![1_u64];
    for step in numbers.iter().map(|n| n.unsigned_abs() as usize) {
        let before = sums.clone();
        sums.resize(before.len() + step / 64 + 1, 0);
        for (at, word) in (step / 64..).zip(before) {
            let shifted = u128::from(word) << (step % 64);
            sums[at] |= shifted as u64;
            sums[at + 1] |= (shifted >> 64) as u64;
        }
    }
    usize::try_from(sum - least).is_ok_and(|n| sums.get(n / 64).is_some_and(|word| word >> (n % 64) & 1 == 1))
}

/// Tests that the checkers reject invalid histories.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subset_sum_accepts_exactly_the_reachable_sums() {
        let sums: Vec<i128> = (-999..999).filter(|sum| is_subset_sum(*sum, &[63, -130, 0, 64])).collect();
        assert_eq!(sums, [-130, -67, -66, -3, 0, 63, 64, 127]);
    }
    use chinwag_harness::register;

    fn state(cells: &[(&str, Content)]) -> BTreeMap<String, Content> {
        cells.iter().map(|(key, content)| ((*key).to_owned(), content.clone())).collect()
    }

    fn elements(elements: &[&str]) -> Content {
        Content::Set { elements: elements.iter().map(|e| (*e).into()).collect() }
    }

    fn counter(count: i128) -> Content {
        Content::counter(count)
    }

    #[test]
    fn a_lost_write_is_flagged() {
        let mut history = History::default();
        history.record_write("a", Some("1"), Answer::Acknowledged);
        history.record_write("a", Some("2"), Answer::Acknowledged);
        assert_eq!(history.violations(&state(&[("a", register("2"))])), [""; 0]);
        assert_eq!(history.violations(&state(&[("a", register("1"))])).len(), 1, "the older one");
        assert_eq!(history.violations(&state(&[])).len(), 1, "none");
        assert_eq!(history.violations(&state(&[("a", counter(2))])).len(), 1, "another type");
    }

    #[test]
    fn an_unanswered_write_may_be_read_and_a_refused_one_may_not() {
        let mut history = History::default();
        history.record_write("a", Some("0"), Answer::None);
        history.record_write("a", Some("1"), Answer::Acknowledged);
        history.record_write("a", Some("2"), Answer::None);
        history.record_write("a", Some("3"), Answer::Refused);
        for (read, wrong) in [("0", 1), ("1", 0), ("2", 0), ("3", 1)] {
            assert_eq!(history.violations(&state(&[("a", register(read))])).len(), wrong, "{read}");
        }
        history.record_write("a", None, Answer::Acknowledged);
        assert_eq!(history.violations(&state(&[])), [""; 0], "deleted");
        assert_eq!(history.violations(&state(&[("a", register("1"))])).len(), 1, "a deleted one is back");
    }

    #[test]
    fn lost_resurrected_and_unknown_elements_are_flagged() {
        let mut history = History::default();
        history.record_set_op("s", "kept", SetOp::Add, Answer::Acknowledged);
        history.record_set_op("s", "maybe", SetOp::Add, Answer::None);
        history.record_set_op("s", "gone", SetOp::Add, Answer::Acknowledged);
        history.record_set_op("s", "gone", SetOp::Remove, Answer::Acknowledged);
        assert_eq!(history.violations(&state(&[("s", elements(&["kept"]))])), [""; 0]);
        assert_eq!(history.violations(&state(&[("s", elements(&["kept", "maybe"]))])), [""; 0]);
        assert_eq!(history.violations(&state(&[("s", elements(&["maybe"]))])).len(), 1, "vanished");
        assert_eq!(history.violations(&state(&[])).len(), 1, "vanished with its set");
        assert_eq!(history.violations(&state(&[("s", elements(&["kept", "gone"]))])).len(), 1, "returned");
        assert_eq!(history.violations(&state(&[("s", elements(&["kept", "new"]))])).len(), 1, "invented");
        history.record_set_op("s", "kept", SetOp::Remove, Answer::None);
        assert_eq!(history.violations(&state(&[])), [""; 0], "perhaps removed");
    }

    #[test]
    fn a_lost_and_a_double_increment_are_flagged() {
        let mut history = History::default();
        for (by, answer) in [(1, Answer::Acknowledged), (10, Answer::Acknowledged), (100, Answer::None)] {
            history.record_increment("n", by, answer);
        }
        history.record_increment("n", 1_000, Answer::None);
        history.record_increment("n", 7, Answer::Refused);
        for right in [11, 111, 1_011, 1_111] {
            assert_eq!(history.violations(&state(&[("n", counter(right))])), [""; 0], "{right}");
        }
        for wrong in [0, 1, 10, 12, 21, 18, 211, 2_111] {
            assert_eq!(history.violations(&state(&[("n", counter(wrong))])).len(), 1, "{wrong}");
        }
    }

    #[test]
    fn a_key_that_no_client_wrote_is_flagged() {
        assert_eq!(History::default().violations(&state(&[("x", register("1"))])).len(), 1);
    }
}
