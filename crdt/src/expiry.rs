//! The visible values that expire, as a reader gets them.
//!
//! For example, a value that was set with a ttl of a minute has a [lease](crate::lease), and
//! [`Replica::expiries`](crate::Replica::expiries) returns an [`Expiry`] with its end.

use crate::lease::{LeaseIndex, Shown};
use crate::{Kind, Lease};
use chinwag_base::{Key, Value};
use std::collections::BTreeMap;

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

/// Lists the leased values of one cell.
pub(crate) fn of_cell(key: &Key, cell: Shown<'_>, lease_index: &LeaseIndex) -> Vec<Expiry> {
    if !cell.has_leases() || !cell.is_live() {
        return Vec::new();
    }

    let shown = cell.winner().map(|winner| &winner.value);
    let values = cell.values().filter(|stored| Some(&stored.value) == shown);
    let values = values.map(|stored| ((Kind::Register, None), stored.dot()));
    let elements = cell.elements().map(|(element, dot)| ((Kind::Set, Some(element)), dot));
    let flags = cell.flag_dots().map(|dot| ((Kind::Flag, None), dot));

    // After concurrent writes a value, an element or a flag has several dots, and lasts until the last of
    // them ends.
    let mut longest: BTreeMap<(Kind, Option<&Value>), Option<Lease>> = BTreeMap::new();
    for (part, dot) in values.chain(elements).chain(flags) {
        let lease = cell.lease(dot).map(|lease| lease_index.by_local_clock(dot, lease));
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
