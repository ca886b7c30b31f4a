//! Queries about leases: the visible values that expire, and their deadlines.
//!
//! For example, a value that was set with a ttl of a minute has a [lease](crate::lease), and
//! [`Replica::expiries`] tells a reader when it ends. After that the value is hidden. [`Replica::expired`]
//! lists it once it may be deleted.

use crate::lease::LeaseIndex;
use crate::{Cell, Dot, Effect, Entry, KeyContent, Kind, Lease, LeaseAges, Replica};
use chinwag_base::{Digest, Key, Uptime, Value, WallTime};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

/// A register's value, a set's element or a flag that has a lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiry {
    /// The key or field that contains the leased value.
    pub key: Key,
    /// Register, set or flag.
    pub kind: Kind,
    /// The element, if the kind is set.
    pub element: Option<Value>,
    /// The lease, with its end by this replica's clock.
    pub lease: Lease,
}

impl Replica {
    /// The visible values with a lease under a key, including those of its fields.
    ///
    /// Of a register, only the value that readers see counts. A value, element or flag that was written
    /// concurrently lasts as long as the longest of its writes; a lease with an end counts as longer than one
    /// that is bound to a process.
    pub fn expiries(&self, key: &Key) -> Vec<Expiry> {
        let lease_index = self.store().lease_index();
        let cells = std::iter::once((key, self.store().cell(key))).chain(self.store().beneath(key));
        cells.flat_map(|(key, cell)| of_cell(key, &lease_index.shown(key, cell), lease_index)).collect()
    }

    /// The ages of the leases, to be stored for the next process.
    pub fn lease_ages(&self) -> LeaseAges {
        self.store().lease_index().ages()
    }

    /// The visible content of one cell, without the fields beneath it, and whether the cell also has values
    /// whose lease is over.
    pub fn visible_cell(&self, key: &Key) -> (Option<KeyContent>, bool) {
        let shown = self.store().shown(key);
        // The cell is copied only if values had to be hidden.
        (shown.read(), matches!(shown, Cow::Owned(_)))
    }

    /// The digest of one cell, including values that are hidden because their lease is over.
    pub fn cell_digest(&self, key: &Key) -> Digest {
        self.store().cell(key).sum
    }

    /// Whether `entry` deletes only values that have expired. An entry doesn't say why it deletes.
    pub(crate) fn removes_only_expired(&self, entry: &Entry) -> bool {
        if !matches!(entry.effect, Effect::Delete) {
            return false;
        }
        let cell = self.store().cell(&entry.key);
        let is_over = |(dot, lease): &(Dot, Lease)| {
            // The deleter's clock counts too, because this replica's may be behind.
            matches!(lease, Lease::Until { unix_ms, .. } if *unix_ms <= entry.hlc.millis())
                || self.store().lease_index().is_lease_over(*dot, *lease)
        };
        let expired = cell.leases().filter(|(dot, _)| entry.removed.contains(*dot)).filter(is_over).count();
        expired > 0 && expired == entry.removed.iter().count()
    }

    /// When the next lease ends by the wall clock.
    pub fn next_expiry(&self) -> Option<WallTime> {
        self.store().lease_index().next_expiry()
    }

    /// When the ttl of the next lease elapses.
    pub fn next_due(&self) -> Option<Uptime> {
        self.store().lease_index().next_due()
    }

    /// Writes whose ttl has elapsed, each with its key and the time since then; the oldest first.
    pub fn expired(&self) -> impl Iterator<Item = (&Key, Dot, Duration)> {
        self.store().lease_index().expired()
    }

    /// Writes with ephemeral leases, sorted by writer.
    pub fn ephemeral_leases(&self) -> impl Iterator<Item = (&Key, Dot)> {
        self.store().lease_index().ephemeral_leases()
    }
}

/// Lists the leased values of one cell. The caller must have removed the cell's dots whose lease is over.
pub(crate) fn of_cell(key: &Key, cell: &Cell, lease_index: &LeaseIndex) -> Vec<Expiry> {
    let leases: BTreeMap<Dot, Lease> =
        cell.leases().map(|(dot, lease)| (dot, lease_index.by_local_clock(dot, lease))).collect();
    if leases.is_empty() {
        return Vec::new();
    }
    let shown = cell.register.winner().map(|winner| &winner.value);
    let values = cell.register.stored().iter().filter(|stored| Some(&stored.value) == shown);
    let values = values.map(|stored| ((Kind::Register, None), stored.dot()));
    let elements = cell.set().into_iter().flat_map(|set| set.iter());
    let elements = elements.map(|(dot, element)| ((Kind::Set, Some(element)), dot));
    let flags = cell.flag_dots().map(|dot| ((Kind::Flag, None), dot));
    // After concurrent writes a value, an element or a flag has several dots, and lasts until the last of
    // them ends.
    let mut longest: BTreeMap<(Kind, Option<&Value>), Option<Lease>> = BTreeMap::new();
    for (part, dot) in values.chain(elements).chain(flags) {
        let lease = leases.get(&dot).copied();
        let so_far = longest.entry(part).or_insert(lease);
        *so_far = longer_lease(*so_far, lease);
    }
    let mut expiries = Vec::new();
    for ((kind, element), lease) in longest {
        if let Some(lease) = lease {
            expiries.push(Expiry { key: key.clone(), kind, element: element.cloned(), lease });
        }
    }
    expiries
}

/// The longer of two leases. `None` is a write without a lease, which outlasts any lease. An ephemeral lease
/// counts as the shortest.
fn longer_lease(one: Option<Lease>, other: Option<Lease>) -> Option<Lease> {
    let end = |lease: &Lease| match lease {
        Lease::Until { unix_ms, .. } => Some(*unix_ms),
        Lease::Ephemeral => None,
    };
    Some(std::cmp::max_by_key(one?, other?, end))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::world::{World, add, key, value};
    use crate::{LeaseDuration, Op};

    #[test]
    fn a_set_element_expires_with_the_longest_lease_of_its_concurrent_adds() {
        let mut world = World::new(2);
        let with_lease = |term, element| Op::Leased { term, op: Box::new(add("s", element)) };
        world.write(0, add("s", "lasting")).unwrap();
        world.write(0, with_lease(LeaseDuration::Ephemeral, "ephemeral")).unwrap();
        world.write(0, with_lease(LeaseDuration::Ephemeral, "timed")).unwrap();
        for element in ["lasting", "timed"] {
            let concurrent = world.write(1, with_lease(LeaseDuration::Ms(5_000), element)).unwrap();
            world.deliver(&concurrent, 0);
        }
        let expiries = world.replicas[0].expiries(&key("s"));
        let [ephemeral, timed] = &expiries[..] else { panic!("{expiries:?}") };
        assert_eq!((&ephemeral.element, ephemeral.lease), (&Some(value("ephemeral")), Lease::Ephemeral));
        assert_eq!(timed.element, Some(value("timed")));
        assert!(matches!(timed.lease, Lease::Until { .. }), "{timed:?}");
    }
}
