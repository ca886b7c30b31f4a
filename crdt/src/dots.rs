//! A set of dots, grouped by replica so that each 40-byte replica id is stored and sent once.
//!
//! A [`Dot`] is the id of a write, and each write has such a set for the values that it removes. For example,
//! ada's writes 7, 8 and 12 are one group, which is encoded as her replica id and the differences 7, 1 and 4.

use crate::Dot;
use chinwag_base::ReplicaId;
use chinwag_base::limits::{ENTRY_BYTES_MAX, REMOVED_DOTS_MAX};
use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;

/// Maximum encoded size of a replica id: 32 bytes of the key and a 9-byte generation.
pub(crate) const REPLICA_ID_BYTES: usize = 41;
/// Maximum encoded size of a 64-bit number.
pub(crate) const NUMBER_BYTES: usize = 9;

/// A set of dots, iterated by replica, then by counter.
///
/// Counters are encoded as differences, so that consecutive ones cost a byte each,
/// and each set has exactly one encoding.
#[derive(Clone, PartialEq, Eq)]
pub struct Dots(DotsStorage);

/// Storage of the dots. Most writes replace one value, so a single dot needs no allocation.
#[derive(Clone, PartialEq, Eq)]
enum DotsStorage {
    One(Dot),
    /// Ascending replicas with their counters. Never exactly one dot, so that equal sets have equal
    /// representations.
    Groups(Vec<(ReplicaId, Vec<u64>)>),
}

impl Dots {
    /// Creates an empty set of dots.
    pub const fn new() -> Self {
        Dots(DotsStorage::Groups(Vec::new()))
    }

    /// Adds a dot. Returns whether it is new. Fastest in ascending order.
    pub fn insert(&mut self, dot: Dot) -> bool {
        let groups = match &mut self.0 {
            DotsStorage::One(one) if *one == dot => return false,
            DotsStorage::One(one) => {
                self.0 = DotsStorage::Groups(vec![(one.replica, vec![one.counter])]);
                return self.insert(dot);
            }
            DotsStorage::Groups(groups) if groups.is_empty() => {
                self.0 = DotsStorage::One(dot);
                return true;
            }
            DotsStorage::Groups(groups) => groups,
        };

        // Dots usually come in ascending order, so the end is tried before a search, here and for the
        // counter.
        let at = match groups.last() {
            Some((last, _)) if *last == dot.replica => Ok(groups.len() - 1),
            Some((last, _)) if *last < dot.replica => Err(groups.len()),
            _ => groups.binary_search_by_key(&dot.replica, |(replica, _)| *replica),
        };
        let counters = match at {
            Ok(at) => &mut groups[at].1,
            Err(at) => {
                groups.insert(at, (dot.replica, vec![dot.counter]));
                return true;
            }
        };

        if counters.last().is_some_and(|last| *last < dot.counter) {
            counters.push(dot.counter);
            return true;
        }
        let Err(at) = counters.binary_search(&dot.counter) else { return false };
        counters.insert(at, dot.counter);
        true
    }

    /// The replicas, ascending, each with its counters.
    #[inline]
    pub(crate) fn groups(&self) -> impl Iterator<Item = (ReplicaId, &[u64])> {
        let (one, groups) = match &self.0 {
            DotsStorage::One(dot) => (Some((dot.replica, std::slice::from_ref(&dot.counter))), &[][..]),
            DotsStorage::Groups(groups) => (None, groups.as_slice()),
        };
        one.into_iter().chain(groups.iter().map(|(replica, counters)| (*replica, counters.as_slice())))
    }

    /// Builds a set from ascending replicas with ascending counters.
    pub(crate) fn from_replica_groups(groups: Vec<(ReplicaId, Vec<u64>)>) -> Result<Self, &'static str> {
        if !groups.is_sorted_by(|(one, _), (next, _)| one < next) {
            return Err("the replicas in a set of write ids are not ascending");
        }
        for (_, counters) in &groups {
            if counters.is_empty() || counters.len() > REMOVED_DOTS_MAX {
                return Err("a replica in a set of write ids has none or too many");
            }
            if counters[0] == 0 || !counters.is_sorted_by(|one, next| one < next) {
                return Err("the counters in a set of write ids are not ascending");
            }
        }
        Ok(match groups.as_slice() {
            [(replica, counters)] if counters.len() == 1 => {
                Dots(DotsStorage::One(Dot::new(*replica, counters[0])))
            }
            _ => Dots(DotsStorage::Groups(groups)),
        })
    }

    fn of(&self, replica: ReplicaId) -> &[u64] {
        match &self.0 {
            DotsStorage::One(dot) if dot.replica == replica => std::slice::from_ref(&dot.counter),
            DotsStorage::One(_) => &[],
            DotsStorage::Groups(groups) => {
                let at = groups.binary_search_by_key(&replica, |(replica, _)| *replica);
                at.map_or(&[], |at| groups[at].1.as_slice())
            }
        }
    }

    pub fn contains(&self, dot: Dot) -> bool {
        self.of(dot.replica).binary_search(&dot.counter).is_ok()
    }

    /// The dots, ascending.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = Dot> + '_ {
        self.groups().flat_map(|(replica, counters)| counters.iter().map(move |&c| Dot::new(replica, c)))
    }

    pub fn len(&self) -> usize {
        self.groups().map(|(_, counters)| counters.len()).sum()
    }

    pub fn is_empty(&self) -> bool {
        matches!(&self.0, DotsStorage::Groups(groups) if groups.is_empty())
    }

    /// The highest counter of one replica.
    pub fn last(&self, replica: ReplicaId) -> Option<u64> {
        self.of(replica).last().copied()
    }

    /// The largest number of dots of one replica.
    pub(crate) fn largest_group(&self) -> usize {
        self.groups().map(|(_, counters)| counters.len()).max().unwrap_or(0)
    }

    /// Upper bound of the set's encoded size in bytes.
    pub(crate) fn weight(&self) -> usize {
        let groups = self.groups().map(|(_, c)| REPLICA_ID_BYTES + NUMBER_BYTES * (1 + c.len()));
        NUMBER_BYTES + groups.sum::<usize>()
    }
}

impl Default for Dots {
    fn default() -> Self {
        Dots::new()
    }
}

impl fmt::Debug for Dots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

impl FromIterator<Dot> for Dots {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut set = Dots::new();
        set.extend(dots);
        set
    }
}

impl Extend<Dot> for Dots {
    fn extend<I: IntoIterator<Item = Dot>>(&mut self, dots: I) {
        for dot in dots {
            self.insert(dot);
        }
    }
}

/// Counters, each encoded as the difference to the previous one.
struct DeltaEncodedCounters<'a>(&'a [u64]);

impl Serialize for DeltaEncodedCounters<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let before = std::iter::once(&0).chain(self.0);
        serializer.collect_seq(self.0.iter().zip(before).map(|(counter, before)| counter - before))
    }
}

impl Serialize for Dots {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut groups = serializer.serialize_seq(Some(self.groups().count()))?;
        for (replica, counters) in self.groups() {
            groups.serialize_element(&(replica, DeltaEncodedCounters(counters)))?;
        }
        groups.end()
    }
}

impl<'de> Deserialize<'de> for Dots {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut groups = Vec::<(ReplicaId, Vec<u64>)>::deserialize(deserializer)?;
        // Each group encodes at least a node id, so a valid entry can't contain more groups than this.
        if groups.len() > ENTRY_BYTES_MAX / (REPLICA_ID_BYTES - NUMBER_BYTES) {
            return Err(de::Error::custom("too many replicas in a set of write ids"));
        }
        for (_, steps) in &mut groups {
            let mut counter = 0_u64;
            for step in steps {
                // An overflowing sum breaks the ascending order and is refused below.
                counter = counter.wrapping_add(*step);
                *step = counter;
            }
        }
        Dots::from_replica_groups(groups).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::world::replica_id;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    const CONFIG: bincode::config::Configuration = bincode::config::standard();

    fn decode(bytes: &[u8]) -> Option<Dots> {
        bincode::serde::decode_from_slice(bytes, CONFIG).ok().map(|(dots, _)| dots)
    }

    fn encode(value: impl Serialize) -> Vec<u8> {
        bincode::serde::encode_to_vec(value, CONFIG).unwrap()
    }

    #[test]
    fn a_set_of_dots_has_one_canonical_encoding() {
        let a = replica_id(1);
        let b = replica_id(2);
        assert_eq!(
            decode(&encode(vec![(a, vec![3_u64, 1])])).unwrap().iter().map(|d| d.counter).sum::<u64>(),
            7
        );
        let none = Vec::<u64>::new;
        assert_eq!(decode(&encode(vec![(b, vec![1_u64]), (a, vec![1])])), None, "descending");
        assert_eq!(decode(&encode(vec![(a, vec![1_u64]), (a, vec![2])])), None, "twice");
        assert_eq!(decode(&encode(vec![(a, none())])), None, "an empty group");
        assert_eq!(decode(&encode(vec![(a, vec![1_u64, 0])])), None, "the same counter again");
        assert_eq!(decode(&encode(vec![(a, vec![u64::MAX, 1])])), None, "out of range");
        assert_eq!(decode(&encode(vec![(a, vec![1_u64; REMOVED_DOTS_MAX + 1])])), None, "too many");
        assert!(decode(&encode(vec![(a, vec![1_u64; REMOVED_DOTS_MAX])])).is_some());
        // Consecutive counters cost a byte each.
        let dots: Dots = (1_000_000..1_001_000).map(|counter| Dot::new(a, counter)).collect();
        assert!(encode(&dots).len() < 1_100);
    }

    proptest! {
        #[test]
        fn encoding_keeps_every_dot(dots in vec((1_u8..5, prop_oneof![0_u64..50, any::<u64>()]), 0..60)) {
            let dots: Vec<Dot> =
                dots.into_iter().filter(|d| d.1 > 0).map(|(r, c)| Dot::new(replica_id(r), c)).collect();
            let sorted: BTreeSet<Dot> = dots.iter().copied().collect();
            let mut again = Dots::new();
            let new = dots.iter().filter(|dot| again.insert(**dot)).count();
            let dots: Dots = dots.into_iter().collect();
            prop_assert_eq!((dots.iter().collect::<BTreeSet<_>>(), new), (sorted.clone(), sorted.len()));
            prop_assert!(dots.iter().eq(sorted.iter().copied()), "ascending");
            prop_assert_eq!(&again, &sorted.iter().copied().collect::<Dots>(), "in whichever order they came");
            let last = sorted.iter().rev().find(|dot| dot.replica == replica_id(2)).map(|dot| dot.counter);
            prop_assert_eq!((dots.last(replica_id(2)), dots.is_empty()), (last, sorted.is_empty()));
            let bytes = encode(&dots);
            prop_assert!(bytes.len() <= dots.weight());
            prop_assert_eq!(dots.iter().count(), dots.len());
            prop_assert!(dots.iter().all(|dot| dots.contains(dot)));
            prop_assert_eq!(decode(&bytes), Some(dots));
        }

        #[test]
        fn decoding_dots_from_arbitrary_bytes_never_panics(bytes in vec(any::<u8>(), 0..200)) {
            if let Some(dots) = decode(&bytes) {
                prop_assert_eq!(decode(&encode(&dots)), Some(dots));
            }
        }
    }
}
