//! The table of what each member has, whether it is connected or not: one [`Row`] for each.
//!
//! Four sources fill it. A connection leaves the member's own word when it ends, and so does a letter. The echo (`agreement/echo`)
//! sets bits. And the peers pass on their rows of absent members (`agreement/matrix_exchange`). The other
//! components read it through [`knowledge`](super::knowledge), which says what each source is trusted for. The
//! crate's documentation explains the [terms](crate#terms).

pub(crate) mod row;

use crate::state::peer::Peer;
use chinwag_base::NodeId;
use chinwag_crdt::{Clock, Dot};
use row::{MatrixRow, Row, Sighting};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(crate) struct Holdings {
    rows: BTreeMap<NodeId, Row>,
    /// The row of each member of which nothing is known.
    blank: Row,
    /// The union of all kept clocks so far, also of those that a member has lost since.
    confirmed: Clock,
    /// The members that have been in sync with this process, or have had writes of an earlier one.
    synced: BTreeSet<NodeId>,
    /// The version of the table at which each row has last become news for the peers.
    changed: BTreeMap<NodeId, u64>,
    version: u64,
}

impl Holdings {
    pub(crate) fn row(&self, member: NodeId) -> &Row {
        self.rows.get(&member).unwrap_or(&self.blank)
    }

    pub(crate) fn row_mut(&mut self, member: NodeId) -> &mut Row {
        self.rows.entry(member).or_default()
    }

    pub(crate) fn remove_bit(&mut self, member: NodeId) {
        self.rows.entry(member).and_modify(Row::remove_bit);
    }

    pub(crate) fn remove(&mut self, member: NodeId) {
        self.rows.remove(&member);
        self.synced.remove(&member);
        self.changed.remove(&member);
    }

    /// Keeps the own word of a member whose connection has ended. `ours` is the local clock.
    pub(crate) fn keep(&mut self, member: NodeId, peer: &Peer, ours: &Clock) {
        self.confirmed.merge(self.rows.entry(member).or_default().keep(peer, ours));
    }

    pub(crate) fn confirmed(&self) -> &Clock {
        &self.confirmed
    }

    /// Forgets the confirmed writes that the local clock `ours` still lacks after the recovery from a damaged
    /// disk. Otherwise each later recovery would wait for these writes again.
    pub(crate) fn forget_lost_writes(&mut self, ours: &Clock) {
        self.confirmed = common_prefix(&self.confirmed, ours);
    }

    pub(crate) fn synced(&self) -> &BTreeSet<NodeId> {
        &self.synced
    }

    pub(crate) fn mark_synced(&mut self, member: NodeId) {
        self.synced.insert(member);
    }

    /// Whether any member that this node has met isn't known to have the write `dot`.
    pub(crate) fn any_lacks(&self, dot: Dot) -> bool {
        let lacks = |row: &Row| {
            let mut clocks = row.witnessed_clocks(None).peekable();
            clocks.peek().is_some() && !clocks.any(|clock| clock.covers(dot))
        };
        self.rows.iter().any(|(member, row)| *member != dot.replica.node && lacks(row))
    }
}

/// The rows that the peers pass on.
impl Holdings {
    pub(crate) fn rows_mut(&mut self) -> impl Iterator<Item = &mut Row> {
        self.rows.values_mut()
    }

    /// Makes the row of `member` news for the peers.
    pub(crate) fn mark_changed(&mut self, member: NodeId) {
        self.version += 1;
        self.changed.insert(member, self.version);
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// The members whose rows have changed after `version`, in the order of their changes.
    pub(crate) fn changed_after(&self, version: u64) -> Vec<(u64, NodeId)> {
        let mut changed = Vec::from_iter(self.changed.iter().map(|(member, at)| (*at, *member)));
        changed.retain(|(at, _)| *at > version);
        changed.sort_unstable();
        changed
    }
}

/// Returns writes that both clocks cover: all of `clock` if `ours` contains it, and otherwise each writer's
/// writes up to the first one that either clock lacks. For example, {1, 2, 3, 4} and {1, 2, 4} give {1, 2}.
pub(crate) fn common_prefix(clock: &Clock, ours: &Clock) -> Clock {
    if ours.contains_all(clock) {
        return clock.clone();
    }
    let mut common = Clock::new();
    for writer in clock.replicas() {
        let end = clock.base(writer).min(ours.base(writer));
        if end > 0 {
            common.merge(&Clock::up_to(Dot::new(writer, end)));
        }
    }
    common
}

/// The rows without the kept clocks, for the next process. A missing or outdated copy only makes that process
/// show less, or repeat an [`Event::Known`](crate::Event::Known).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredMatrix {
    /// The local clock. The other clocks are nearly equal to it, so only the differences are stored.
    clock: Clock,
    /// The writes that aren't reported to be on all members.
    unreported: Clock,
    own: BTreeMap<NodeId, Sighting>,
    hearsay: BTreeMap<NodeId, StoredHearsay>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct StoredHearsay {
    /// The peer that has reported it, or the member itself for what only its bits have shown.
    from: NodeId,
    sighting: Sighting,
    lacks: Clock,
}

impl StoredMatrix {
    /// Whether the two differ only in the times of this node's own sightings, which advance each second.
    pub fn is_like(&self, other: &StoredMatrix) -> bool {
        let generation = |(member, sighting): (&NodeId, &Sighting)| (*member, sighting.generation);
        self.clock == other.clock
            && self.unreported == other.unreported
            && self.hearsay == other.hearsay
            && self.own.iter().map(generation).eq(other.own.iter().map(generation))
    }

    /// The writes that were reported to be on all members.
    pub(crate) fn reported(&self) -> Clock {
        self.clock.without(&self.unreported)
    }
}

/// Storing the table.
impl Holdings {
    /// `ours` is the local clock, and `reported` has the writes that were reported to be on all members.
    pub(crate) fn to_stored(&self, ours: &Clock, reported: &Clock) -> StoredMatrix {
        let mut stored = StoredMatrix {
            clock: ours.clone(),
            unreported: ours.without(reported),
            ..StoredMatrix::default()
        };
        for (&member, row) in &self.rows {
            stored.own.insert(member, row.seen());
            let (from, sighting, clock) = match row.hearsay() {
                Some((from, heard)) => (*from, heard.sighting, &heard.clock),
                None if row.echoed().is_empty() => continue,
                None => (member, Sighting::default(), row.echoed()),
            };
            // A list of lacking writes that has lost a part would claim those writes.
            let lacks = ours.without(clock);
            if lacks.encodes_exactly() {
                stored.hearsay.insert(member, StoredHearsay { from, sighting, lacks });
            }
        }
        stored
    }

    pub(crate) fn recover(mut kept: BTreeMap<NodeId, Clock>, confirmed: Clock, stored: StoredMatrix) -> Self {
        let mut holdings = Holdings { confirmed, ..Holdings::default() };
        for (member, clock) in kept.iter().filter(|(_, clock)| !clock.is_empty()) {
            holdings.confirmed.merge(clock);
            holdings.mark_synced(*member);
        }
        for member in BTreeSet::from_iter(kept.keys().chain(stored.own.keys()).copied()) {
            let seen = stored.own.get(&member).copied().unwrap_or_default();
            holdings.rows.insert(member, Row::recovered(kept.remove(&member), seen));
        }
        for (member, StoredHearsay { from, sighting, lacks }) in stored.hearsay {
            let clock = stored.clock.without(&lacks);
            if from == member {
                holdings.row_mut(member).set_echoed(clock, 0);
                holdings.mark_synced(member);
            } else {
                holdings.row_mut(member).set_hearsay(Some((from, MatrixRow { sighting, clock })));
            }
        }
        holdings
    }
}
