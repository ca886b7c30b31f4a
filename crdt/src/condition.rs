//! Conditional writes: compare and set.
//!
//! For example, two clients of one daemon both set `owner` with [`Condition::Absent`]. The second is refused,
//! and learns the [`ActualContent`]. A write is *staged* while it waits for the disk.
//!
//! A condition is evaluated when its write is staged, against the cell including everything staged before.
//! So of two writes with the same condition in one commit, one succeeds and the other is refused.
//!
//! The check is *local*: it uses this replica's state. Two disconnected replicas may both find the condition
//! true, and both writes stand, as concurrent values. A stronger guarantee would need a quorum, and a
//! minority couldn't write.

use crate::lease::Shown;
use crate::{KeyContent, Kind, OpError, Sibling};
use chinwag_base::{Digest, Key, Value};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Add as _;

/// The condition that a key must satisfy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The key has no value.
    Absent,
    /// The key is a register with exactly this value. False with several concurrent values, because the write
    /// would replace the others too.
    Value(Value),
    /// The key has this [version](crate::Replica::version):
    /// the key hasn't changed since that version was read.
    Version(Digest),
}

/// A summary of what a key contains, reported when a write's condition isn't met. It has no value, because
/// errors end up in journals and mails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ActualContent {
    Nothing,
    /// A register, with its number of concurrent values.
    Register(usize),
    Counter,
    /// A set, with its number of elements.
    Set(usize),
    /// A flag that is on.
    Flag,
    /// A map, with the number of cells beneath.
    Map(usize),
    /// Values of several kinds, written concurrently.
    Conflict,
}

impl Condition {
    /// Checks the condition against a key's content.
    ///
    /// # Errors
    /// [`OpError::Unmet`], with the actual content.
    pub(crate) fn check(&self, key: &Key, subtree: &Subtree<'_>) -> Result<(), OpError> {
        let holds = match self {
            Condition::Absent => subtree.kinds().is_empty(),
            Condition::Value(value) => {
                subtree.kinds() == [Kind::Register] && subtree.cell.values().all(|it| it.value == *value)
            }
            Condition::Version(version) => subtree.version(key) == Some(*version),
        };
        if holds {
            return Ok(());
        }
        Err(OpError::Unmet { key: key.clone(), found: subtree.found(), version: subtree.version(key) })
    }
}

impl ActualContent {
    fn in_cell(cell: Shown<'_>) -> Self {
        let mut kinds = cell.kinds();
        match (kinds.next(), kinds.next()) {
            (None, _) => ActualContent::Nothing,
            (Some(Kind::Set), None) => ActualContent::Set(cell.set_len()),
            (Some(_), None) => match cell.read() {
                Some(KeyContent::Register { siblings, .. }) => {
                    ActualContent::Register(Sibling::distinct(&siblings).len())
                }
                Some(KeyContent::Counter { .. }) => ActualContent::Counter,
                Some(KeyContent::Flag) => ActualContent::Flag,
                _ => ActualContent::Nothing,
            },
            (Some(_), Some(_)) => ActualContent::Conflict,
        }
    }
}

impl fmt::Display for ActualContent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ActualContent::Nothing => f.write_str("nothing is there"),
            ActualContent::Register(1) => f.write_str("it is a register with one value"),
            ActualContent::Register(values) => write!(f, "it has {values} values in conflict"),
            ActualContent::Counter => f.write_str("it is a counter"),
            ActualContent::Set(1) => f.write_str("it is a set of one element"),
            ActualContent::Set(len) => write!(f, "it is a set of {len} elements"),
            ActualContent::Flag => f.write_str("it is a flag that is on"),
            ActualContent::Map(1) => f.write_str("it is a map of one field"),
            ActualContent::Map(len) => write!(f, "it is a map of {len} fields"),
            ActualContent::Conflict => f.write_str("it was written concurrently as several types"),
        }
    }
}

/// The content of a key including everything staged, as readers will see it.
///
/// Each field of a map is a cell of its own, so a key's own cell can't decide a condition. For example, if
/// `user` has the field `name`, its own cell is empty, but "`user` is absent" must be false.
pub(crate) struct Subtree<'a> {
    cell: Shown<'a>,
    /// The visible cells of the key's fields.
    beneath: Vec<(Key, Shown<'a>)>,
}

impl<'a> Subtree<'a> {
    pub(crate) fn new(cell: Shown<'a>, beneath: Vec<(Key, Shown<'a>)>) -> Self {
        Subtree { cell, beneath }
    }

    fn kinds(&self) -> Vec<Kind> {
        let mut kinds: Vec<Kind> = self.cell.kinds().collect();
        if !self.beneath.is_empty() {
            kinds.push(Kind::Map);
        }
        kinds
    }

    /// The sum of the digests of the live cells, as in [`Replica::version`](crate::Replica::version).
    fn version(&self, key: &Key) -> Option<Digest> {
        let fields = self.beneath.iter().filter_map(|(key, cell)| cell.version(key));
        fields.chain(self.cell.version(key)).reduce(Digest::add)
    }

    fn found(&self) -> ActualContent {
        if self.beneath.is_empty() {
            ActualContent::in_cell(self.cell)
        } else if self.cell.is_live() {
            ActualContent::Conflict
        } else {
            ActualContent::Map(self.beneath.len())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Op;
    use crate::tests::world::{World, add, increment, key, set, value};

    fn with_condition(condition: Condition, op: Op) -> Op {
        Op::If { condition, op: Box::new(op) }
    }

    fn content_if_unmet(world: &mut World, at: usize, condition: Condition) -> Option<ActualContent> {
        match world.write(at, with_condition(condition, set("k", "new"))) {
            Ok(_) => None,
            Err(OpError::Unmet { found, version, .. }) => {
                assert_eq!(version, world.replicas[at].version(&key("k")));
                Some(found)
            }
            Err(error) => panic!("{error}"),
        }
    }

    #[test]
    fn conditions_compare_absence_value_and_version() {
        let mut world = World::new(1);
        let register = |values| Some(ActualContent::Register(values));
        assert_eq!(
            content_if_unmet(&mut world, 0, Condition::Value(value("new"))),
            Some(ActualContent::Nothing)
        );
        assert_eq!(
            content_if_unmet(&mut world, 0, Condition::Version(Digest::EMPTY)),
            Some(ActualContent::Nothing)
        );
        assert_eq!(content_if_unmet(&mut world, 0, Condition::Absent), None);
        assert_eq!(content_if_unmet(&mut world, 0, Condition::Absent), register(1));
        assert_eq!(content_if_unmet(&mut world, 0, Condition::Value(value("old"))), register(1));

        let version = world.replicas[0].version(&key("k")).unwrap();
        assert_eq!(
            content_if_unmet(&mut world, 0, Condition::Value(value("new"))),
            None,
            "the same value again"
        );
        let later = world.replicas[0].version(&key("k")).unwrap();
        assert_ne!(version, later, "it was written, if only with the same value");
        assert_eq!(content_if_unmet(&mut world, 0, Condition::Version(version)), register(1));
        assert_eq!(content_if_unmet(&mut world, 0, Condition::Version(later)), None);
    }

    #[test]
    fn a_value_condition_fails_on_concurrent_values() {
        let mut world = World::new(2);
        let a = world.write(0, set("k", "a")).unwrap();
        let b = world.write(1, set("k", "b")).unwrap();
        assert!(world.deliver(&a, 1) && world.deliver(&b, 0));
        let Some(KeyContent::Register { value: shown, siblings }) = world.replicas[0].get(&key("k")) else {
            panic!()
        };
        assert_eq!(siblings.len(), 2);
        let two = Some(ActualContent::Register(2));
        assert_eq!(content_if_unmet(&mut world, 0, Condition::Value(shown)), two);
        let version = world.replicas[0].version(&key("k")).unwrap();
        assert_eq!(world.replicas[1].version(&key("k")), Some(version), "equal content has equal versions");
        assert_eq!(content_if_unmet(&mut world, 1, Condition::Version(version)), None);
    }

    #[test]
    fn every_write_changes_the_version_of_a_set_or_counter() {
        let mut world = World::new(1);
        let mut versions = vec![];
        let mut note = |world: &World, k: &str| versions.push(world.replicas[0].version(&key(k)));
        for op in [increment("k", 1), increment("k", 0), increment("k", -1)] {
            world.write(0, op).unwrap();
            note(&world, "k");
        }
        for op in [add("s", "a"), add("s", "b"), add("s", "a")] {
            world.write(0, op).unwrap();
            note(&world, "s");
        }
        let count = versions.len();
        versions.sort_unstable();
        versions.dedup();
        assert_eq!(versions.len(), count);
        assert_eq!(content_if_unmet(&mut world, 0, Condition::Absent), Some(ActualContent::Counter));
        let of_set = world.write(0, with_condition(Condition::Value(value("a")), add("s", "c"))).unwrap_err();
        assert!(matches!(of_set, OpError::Unmet { found: ActualContent::Set(2), .. }), "{of_set}");
        // A satisfied condition doesn't make an invalid operation valid.
        let version = world.replicas[0].version(&key("k")).unwrap();
        let wrong = world.write(0, with_condition(Condition::Version(version), set("k", "x"))).unwrap_err();
        assert!(matches!(wrong, OpError::WrongKind { .. }), "{wrong}");
    }

    #[test]
    fn equal_concurrent_values_meet_a_value_condition_and_last_as_long_as_the_longest() {
        let mut world = World::new(2);
        world.write(0, set("k", "a")).unwrap();
        let term = crate::LeaseDuration::Ms(3_600_000);
        world.write(1, crate::Op::Leased { term, op: Box::new(set("k", "a")) }).unwrap();
        world.converge();
        assert_eq!(world.replicas[0].expiries(&key("k")), []);
        assert!(world.replicas[0].next_expiry().is_some(), "the value with the ttl is still stored");

        let one = Some(ActualContent::Register(1));
        assert_eq!(content_if_unmet(&mut world, 0, Condition::Absent), one);
        assert_eq!(content_if_unmet(&mut world, 0, Condition::Value(value("a"))), None);
    }
}
