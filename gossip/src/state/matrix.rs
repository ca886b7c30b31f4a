//! The matrix clock: which writes each absent member had, and when it was last seen, as any member knows it.
//!
//! Suppose that ada and bob are never awake together, and that pi is always on. pi passes ada's write on to
//! bob, and so knows that he has it. When ada is back, she gets that knowledge from pi, as bob's *row*. (Wuu
//! and Bernstein, *Efficient solutions to the replicated log and dictionary problems*, PODC 1984. Golding's
//! thesis of 1992 calls the rows acknowledgement vectors.) The crate's documentation explains the
//! [terms](crate#terms).
//!
//! The rules:
//!
//! 1. A row with a higher generation replaces the row, even if it has fewer writes, because the member may
//!    have returned with a restored backup.
//! 2. Rows of one generation merge by union, because a process never loses a write.
//! 3. A member's own word replaces all that others have said about it.
//!
//! A peer may lie, so its row serves only what this node shows. It never shortens the log, never ends a wait,
//! a leave, a join or a recovery, and never counts as a copy of a write. Those read
//! [`acknowledged`](super::acknowledged), which has only what each member has said itself.
//!
//! `agreement/matrix_exchange` passes the rows on, and `agreement/stability` reports what they show.

use crate::state::peer_clock::merge_bounded;
use chinwag_base::{Generation, NodeId, WallTime};
use chinwag_crdt::{Clock, Dot};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// A sighting is news only if it is this much later. Members that were online together have seen a member go
/// at nearly the same time, and would otherwise keep correcting each other.
const LATER_SIGHTING_MS_MIN: u64 = 3_000;

/// What is known of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MatrixRow {
    pub(crate) sighting: Sighting,
    /// The writes that the process of the sighting has had on its disk.
    pub(crate) clock: Clock,
}

/// The last process of a member that was seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sighting {
    pub(crate) generation: Generation,
    /// By the local wall clock.
    pub(crate) at: Option<WallTime>,
}

impl Sighting {
    const NONE: Sighting = Sighting { generation: Generation::new(0), at: None };

    fn is_news_after(self, earlier: Sighting) -> bool {
        self.at > earlier.at.map(|at| at.plus_ms(LATER_SIGHTING_MS_MIN))
    }
}

/// A peer's row that has added to this node's own knowledge.
#[derive(Debug)]
struct Hearsay {
    from: NodeId,
    row: MatrixRow,
}

#[derive(Debug, Default)]
pub(crate) struct Matrix {
    /// The sightings of this node itself. The clocks that belong to them are in `acknowledged`.
    own: BTreeMap<NodeId, Sighting>,
    hearsay: BTreeMap<NodeId, Hearsay>,
    /// The version of the matrix at which each row has last become news for the peers.
    changed: BTreeMap<NodeId, u64>,
    version: u64,
}

/// What this node sees itself.
impl Matrix {
    /// Rule 3: the process `generation` of `member` has reported its clock.
    pub(crate) fn on_own_word(&mut self, member: NodeId, generation: Generation) {
        self.own.entry(member).or_insert(Sighting::NONE).generation = generation;
        self.hearsay.remove(&member);
    }

    pub(crate) fn on_seen(&mut self, member: NodeId, at: WallTime) {
        self.own.entry(member).or_insert(Sighting::NONE).at = Some(at);
    }

    /// Makes the row of `member` news for the peers.
    pub(crate) fn mark_changed(&mut self, member: NodeId) {
        self.version += 1;
        self.changed.insert(member, self.version);
    }

    pub(crate) fn remove(&mut self, member: NodeId) {
        self.own.remove(&member);
        self.hearsay.remove(&member);
        self.changed.remove(&member);
    }

    /// Forgets the times that a wrong clock has put into the future, because no true one could replace them.
    pub(crate) fn forget_sightings_after(&mut self, now: WallTime) {
        let reported = self.hearsay.values_mut().map(|hearsay| &mut hearsay.row.sighting);
        for sighting in self.own.values_mut().chain(reported) {
            sighting.at.take_if(|at| *at > now.plus_ms(LATER_SIGHTING_MS_MIN));
        }
    }

    /// Drops all rows of peers, because they would no longer be kept up to date.
    pub(crate) fn forget_hearsay(&mut self) {
        self.hearsay.clear();
    }

    fn own_sighting(&self, member: NodeId) -> Sighting {
        self.own.get(&member).copied().unwrap_or(Sighting::NONE)
    }
}

/// The rows. Each method takes what this node knows itself of the member's writes, as `own`.
impl Matrix {
    /// `None` if nothing is known of the member.
    pub(crate) fn row(&self, member: NodeId, own: Option<Clock>) -> Option<MatrixRow> {
        let Some(hearsay) = self.hearsay.get(&member) else {
            return Some(MatrixRow { sighting: self.own_sighting(member), clock: own? });
        };
        let mut row = hearsay.row.clone();
        if let Some(own) = own.filter(|_| !self.is_superseded(member)) {
            row.clock.merge(&own);
        }
        Some(row)
    }

    /// Whether the row of `member` covers `dot`.
    pub(crate) fn covers(&self, member: NodeId, dot: Dot, own: bool) -> bool {
        match self.hearsay.get(&member) {
            Some(hearsay) => hearsay.row.clock.covers(dot) || own && !self.is_superseded(member),
            None => own,
        }
    }

    /// Whether a peer has seen a later process of `member` than this node has.
    fn is_superseded(&self, member: NodeId) -> bool {
        let own = self.own_sighting(member).generation;
        self.hearsay.get(&member).is_some_and(|hearsay| hearsay.row.sighting.generation > own)
    }

    /// Rules 1 and 2: merges the row that the peer `from` has of `member`. `ours` is the local clock.
    pub(crate) fn merge(
        &mut self,
        member: NodeId,
        from: NodeId,
        new: MatrixRow,
        own: Option<Clock>,
        ours: &Clock,
    ) {
        let old =
            self.row(member, own).unwrap_or(MatrixRow { sighting: Sighting::NONE, clock: Clock::new() });
        let is_news = new.sighting.is_news_after(old.sighting) || !old.clock.contains_all(&new.clock);
        let mut clock = match new.sighting.generation.cmp(&old.sighting.generation) {
            Ordering::Greater => Clock::new(),
            Ordering::Equal if is_news => old.clock.clone(),
            Ordering::Equal | Ordering::Less => return,
        };
        merge_bounded(&mut clock, &new.clock, ours);

        let sighting = Sighting { at: new.sighting.at.max(old.sighting.at), ..new.sighting };
        let row = MatrixRow { sighting, clock };
        // The bounds may have left out all that was new, and two peers would then pass it back and forth.
        if row != old {
            self.hearsay.insert(member, Hearsay { from, row });
            self.mark_changed(member);
        }
    }

    /// The peer that has last added to the row of `member`, and the row's sighting.
    pub(crate) fn hearsay(&self, member: NodeId) -> Option<(NodeId, Option<WallTime>)> {
        self.hearsay.get(&member).map(|hearsay| (hearsay.from, hearsay.row.sighting.at))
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

/// What a node knows of absent members, for its next process. A missing or outdated copy only makes that
/// process show less, or repeat an [`Event::Known`](crate::Event::Known).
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
    from: NodeId,
    sighting: Sighting,
    lacks: Clock,
}

impl StoredMatrix {
    pub(crate) fn new(matrix: &Matrix, ours: &Clock, reported: &Clock) -> Self {
        let mut hearsay = BTreeMap::new();
        for (member, Hearsay { from, row }) in &matrix.hearsay {
            // A list of lacking writes that has lost a part would claim those writes.
            let lacks = ours.without(&row.clock);
            if lacks.encodes_exactly() {
                hearsay.insert(*member, StoredHearsay { from: *from, sighting: row.sighting, lacks });
            }
        }
        StoredMatrix {
            clock: ours.clone(),
            unreported: ours.without(reported),
            own: matrix.own.clone(),
            hearsay,
        }
    }

    /// Whether the two differ only in the times of this node's own sightings, which advance each second.
    pub fn is_like(&self, other: &StoredMatrix) -> bool {
        let generation = |(member, sighting): (&NodeId, &Sighting)| (*member, sighting.generation);
        self.clock == other.clock
            && self.unreported == other.unreported
            && self.hearsay == other.hearsay
            && self.own.iter().map(generation).eq(other.own.iter().map(generation))
    }

    /// Returns the matrix, and the writes that were reported to be on all members.
    pub(crate) fn recover(self) -> (Matrix, Clock) {
        let mut matrix = Matrix { own: self.own, ..Matrix::default() };
        for (member, StoredHearsay { from, sighting, lacks }) in self.hearsay {
            let row = MatrixRow { sighting, clock: self.clock.without(&lacks) };
            matrix.hearsay.insert(member, Hearsay { from, row });
        }
        (matrix, self.clock.without(&self.unreported))
    }
}
