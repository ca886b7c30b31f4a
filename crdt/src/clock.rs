//! The clock of a replica: the set of the writes that it has applied, or *covers*. Papers call it the causal
//! context.
//!
//! Each writer numbers its writes, and a [`Dot`] is a writer with such a number. For example, a replica has
//! ada's writes 1 to 40, 43 and 44. Her *track* in the clock then has the *base* 40, which is the highest
//! counter without a gap, and the *island* 43 to 44.
//!
//! Server-wide clocks (Gonçalves, Almeida, Baquero, Fonte: *DottedDB*, 2017, section IV): one clock for the
//! whole database instead of one per key. A plain version vector, with one number per writer, claims
//! everything up to its number. After damage or a state transfer, entries may arrive out of order. It would
//! then claim missing entries, which would never be requested.
//! Gaps are therefore explicit and close as the missing entries arrive.
//!
//! # Finished generations
//!
//! A writer is one *generation* of a node, which is one run of its daemon. So a clock grows by a track of 24
//! bytes whenever a process starts and writes. Tracks are never dropped, even if every member covers them.
//!
//! To see why, suppose that bob returns after a year, with writes of a generation that has no track here.
//! Because tracks are kept, these writes are certainly new, and are accepted. Otherwise they could also be
//! writes that all members have applied and forgotten, and accepting them would restore deleted values. No
//! summary can tell the two cases apart: a highest finished generation, for example, would reject a
//! generation that only bob has seen.
//!
//! Instead, old tracks are cheap. Clocks share the memory for a node where they are equal, and connected
//! members exchange only changes.

pub mod compact;
mod track;

use crate::delta::TermBuilder;
use crate::{Dot, IncrementRun};
use chinwag_base::limits::{CLOCK_GAPS_MAX, CLOCK_REPLICAS_MAX};
use chinwag_base::{Digest, Generation, NodeId, ReplicaId};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use track::Track;

/// A set of dots, compact because each replica's dots are nearly contiguous.
///
/// A clock that is too large to send is encoded as a subset: gaps of a replica beyond [`CLOCK_GAPS_MAX`] and
/// replicas beyond [`CLOCK_REPLICAS_MAX`] are omitted.
/// The receiver then sends some entries twice, but never too few.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Clock {
    /// Copy-on-write: all peers that are in sync share this allocation, and most other peers' clocks share
    /// most nodes' generations.
    nodes: Arc<GenerationsByNode>,
}

/// Nodes in ascending order, each with at least one generation. A vector, because clocks are often compared
/// and copied as a whole, while new nodes and generations are rare.
type GenerationsByNode = Vec<(NodeId, Arc<Generations>)>;

/// The generations of a node that wrote, ascending, each with at least one covered dot (except between
/// [`Clock::reserve`] and [`Clock::drop_empty`]).
type Generations = Vec<(Generation, Track)>;

fn search_node(nodes: &GenerationsByNode, node: NodeId) -> Result<usize, usize> {
    nodes.binary_search_by(|(other, _)| other.cmp(&node))
}

fn search_generation(generations: &Generations, generation: Generation) -> Result<usize, usize> {
    generations.binary_search_by(|(other, _)| other.cmp(&generation))
}

/// Returns the generations of a node, and inserts an empty list if the node is new.
fn generations_mut(nodes: &mut GenerationsByNode, node: NodeId) -> &mut Generations {
    let at = search_node(nodes, node).unwrap_or_else(|at| {
        nodes.insert(at, (node, Arc::default()));
        at
    });
    Arc::make_mut(&mut nodes[at].1)
}

/// The covered counters of a replica, created empty if missing; the caller must then insert a counter.
fn track_mut(nodes: &mut GenerationsByNode, replica: ReplicaId) -> &mut Track {
    let generations = generations_mut(nodes, replica.node);
    let at = search_generation(generations, replica.generation).unwrap_or_else(|at| {
        generations.insert(at, (replica.generation, Track::default()));
        at
    });
    &mut generations[at].1
}

/// Adds everything in `theirs` to `ours` in one pass.
fn merge_generations(ours: &mut Generations, theirs: &Generations) {
    let mut merged = Generations::with_capacity(ours.len().max(theirs.len()));
    let mut theirs = theirs.iter().peekable();
    for (generation, mut track) in ours.drain(..) {
        while let Some(before) = theirs.next_if(|(other, _)| *other < generation) {
            merged.push(before.clone());
        }
        if let Some((_, same)) = theirs.next_if(|(other, _)| *other == generation) {
            track.merge(same);
        }
        merged.push((generation, track));
    }
    merged.extend(theirs.cloned());
    *ours = merged;
}

/// Groups the replicas' covered counters, given in ascending order of replica, by node.
fn group_tracks_by_node(tracks: Vec<(ReplicaId, Track)>) -> Arc<GenerationsByNode> {
    let mut nodes: Vec<(NodeId, Generations)> = Vec::new();
    for (ReplicaId { node, generation }, track) in tracks {
        match nodes.last_mut() {
            Some((last, generations)) if *last == node => generations.push((generation, track)),
            _ => nodes.push((node, vec![(generation, track)])),
        }
    }
    Arc::new(nodes.into_iter().map(|(node, generations)| (node, Arc::new(generations))).collect())
}

/// The contribution of a replica's covered counters to [`Clock::digest`].
fn term(replica: ReplicaId, track: &Track) -> Digest {
    let mut item = TermBuilder::new("chinwag clock").replica(replica).number(track.base());
    for (start, end) in track.islands() {
        item = item.number(start).number(end);
    }
    item.digest()
}

/// The dots of a node in `ours` but not in `theirs`, as ascending ranges.
fn generations_minus(
    node: NodeId,
    ours: &Generations,
    theirs: Option<&Generations>,
) -> Vec<(ReplicaId, RangeInclusive<u64>)> {
    let mut missing = Vec::new();
    let mut theirs = theirs.map_or(&[][..], |generations| generations).iter().peekable();
    for &(generation, ref track) in ours {
        let replica = ReplicaId { node, generation };
        // Both lists are sorted, so this skips the generations that only `theirs` has.
        while theirs.next_if(|(other, _)| *other < generation).is_some() {}
        match theirs.next_if(|(other, _)| *other == generation) {
            Some((_, same)) if track == same => {}
            Some((_, other)) => missing.extend(track.minus(other).into_iter().map(|range| (replica, range))),
            None => missing.extend(track.ranges().map(|(start, end)| (replica, start..=end))),
        }
    }
    missing
}

impl Clock {
    pub fn new() -> Self {
        Clock::default()
    }

    /// A clock that covers a dot and all earlier ones of its replica.
    pub fn up_to(dot: Dot) -> Self {
        let mut clock = Clock::new();
        if dot.counter > 0 {
            track_mut(Arc::make_mut(&mut clock.nodes), dot.replica).insert(1, dot.counter);
        }
        clock
    }

    fn track(&self, replica: ReplicaId) -> Option<&Track> {
        let node_at = search_node(&self.nodes, replica.node).ok()?;
        let (_, generations) = &self.nodes[node_at];
        let generation_at = search_generation(generations, replica.generation).ok()?;
        let (_, track) = &generations[generation_at];
        Some(track)
    }

    fn tracks(&self) -> impl Iterator<Item = (ReplicaId, &Track)> {
        self.nodes.iter().flat_map(|&(node, ref generations)| {
            generations.iter().map(move |&(generation, ref track)| (ReplicaId { node, generation }, track))
        })
    }

    /// Whether the entry with this dot has been applied.
    pub fn covers(&self, dot: Dot) -> bool {
        self.track(dot.replica).is_some_and(|track| track.covers(dot.counter))
    }

    /// Whether all entries of `replica` from the start to the end of a run of counter increments have been
    /// applied, and not only the last one.
    pub(crate) fn covers_increment_run(&self, replica: ReplicaId, run: IncrementRun) -> bool {
        self.track(replica).is_some_and(|track| track.covers_all(run.start, run.last))
    }

    /// Covers a dot. Returns whether it is new; counter 0 names no write and never is.
    pub fn insert(&mut self, dot: Dot) -> bool {
        self.cover(dot).is_some()
    }

    /// Covers the counters `first..=last` of `replica`, except for 0.
    pub fn insert_run(&mut self, replica: ReplicaId, first: u64, last: u64) {
        let first = first.max(1);
        if first <= last {
            track_mut(Arc::make_mut(&mut self.nodes), replica).insert(first, last);
        }
    }

    /// Adds a dot, and returns whether it is the first dot of its replica.
    /// `None` if the dot was already covered or has counter 0.
    pub(crate) fn cover(&mut self, dot: Dot) -> Option<bool> {
        if dot.counter == 0 || self.covers(dot) {
            return None;
        }
        let track = track_mut(Arc::make_mut(&mut self.nodes), dot.replica);
        let is_first = track.last() == 0;
        track.insert(dot.counter, dot.counter);
        Some(is_first)
    }

    /// Covers everything that `other` covers.
    pub fn merge(&mut self, other: &Clock) {
        if self.nodes.is_empty() {
            self.nodes = other.nodes.clone();
            return;
        }
        if Arc::ptr_eq(&self.nodes, &other.nodes) {
            return;
        }

        let mut new = GenerationsByNode::new();
        for (node, theirs) in &*other.nodes {
            let Ok(at) = search_node(&self.nodes, *node) else {
                new.push((*node, theirs.clone()));
                continue;
            };
            let ours = &self.nodes[at].1;
            // `make_mut` copies shared memory, so it is called only if there is something to add.
            if !Arc::ptr_eq(ours, theirs) && !generations_minus(*node, theirs, Some(ours)).is_empty() {
                let nodes = Arc::make_mut(&mut self.nodes);
                merge_generations(Arc::make_mut(&mut nodes[at].1), theirs);
            }
        }

        if !new.is_empty() {
            let nodes = Arc::make_mut(&mut self.nodes);
            nodes.append(&mut new);
            // The list now has two sorted runs, which the stable sort merges in linear time.
            nodes.sort_by_key(|(node, _)| *node);
        }
    }

    /// The counter up to which all of a replica's dots are covered; 0 if the first one isn't.
    pub fn base(&self, replica: ReplicaId) -> u64 {
        self.track(replica).map_or(0, Track::base)
    }

    /// The highest covered counter of a replica; 0 if none.
    pub fn last(&self, replica: ReplicaId) -> u64 {
        self.track(replica).map_or(0, Track::last)
    }

    /// The dots covered here but not by `other`, as ascending ranges of counters.
    pub fn minus<'a>(
        &'a self,
        other: &'a Clock,
    ) -> impl Iterator<Item = (ReplicaId, RangeInclusive<u64>)> + 'a {
        // Clocks are compared constantly. So shared memory is skipped as equal, and the two sorted lists of
        // nodes are walked side by side, without a search.
        let is_same = Arc::ptr_eq(&self.nodes, &other.nodes);
        let nodes: &GenerationsByNode = if is_same { const { &Vec::new() } } else { &self.nodes };
        let mut others = other.nodes.iter().peekable();
        nodes.iter().flat_map(move |&(node, ref ours)| {
            while others.next_if(|(their_node, _)| *their_node < node).is_some() {}
            match others.next_if(|(their_node, _)| *their_node == node) {
                Some((_, theirs)) if Arc::ptr_eq(ours, theirs) => Vec::new(),
                Some((_, theirs)) => generations_minus(node, ours, Some(theirs)),
                None => generations_minus(node, ours, None),
            }
        })
    }

    /// The clock of the dots covered here but not by `other`. It shares the nodes that `other` doesn't name.
    pub fn without(&self, other: &Clock) -> Clock {
        let mut nodes = GenerationsByNode::new();
        let mut others = other.nodes.iter().peekable();
        for (node, ours) in &*self.nodes {
            while others.next_if(|(their_node, _)| their_node < node).is_some() {}
            match others.next_if(|(their_node, _)| their_node == node) {
                None => nodes.push((*node, ours.clone())),
                Some((_, theirs)) if Arc::ptr_eq(ours, theirs) => {}
                Some((_, theirs)) => {
                    for (replica, range) in generations_minus(*node, ours, Some(theirs)) {
                        track_mut(&mut nodes, replica).insert(*range.start(), *range.end());
                    }
                }
            }
        }
        Clock { nodes: Arc::new(nodes) }
    }

    /// The clock of the dots that both clocks cover.
    pub fn intersection(&self, other: &Clock) -> Clock {
        self.without(&self.without(other))
    }

    /// Number of dots covered here but not by `other`.
    pub fn count_minus(&self, other: &Clock) -> u64 {
        let mut count = 0_u64;
        for (_, range) in self.minus(other) {
            count = count.saturating_add(range.end() - range.start() + 1);
        }
        count
    }

    /// Whether everything that `other` covers is covered here too.
    pub fn contains_all(&self, other: &Clock) -> bool {
        other.minus(self).next().is_none()
    }

    /// A canonical digest: clocks that cover the same dots have equal digests.
    pub fn digest(&self) -> Digest {
        self.tracks().fold(Digest::EMPTY, |sum, (replica, track)| sum + term(replica, track))
    }

    /// The contribution of one replica to [`Clock::digest`].
    pub fn term(&self, replica: ReplicaId) -> Digest {
        self.track(replica).map_or(Digest::EMPTY, |track| term(replica, track))
    }

    /// This clock restricted to some replicas.
    pub fn only(&self, replicas: impl IntoIterator<Item = ReplicaId>) -> Clock {
        let mut tracks = Vec::new();
        for replica in replicas {
            if let Some(track) = self.track(replica) {
                tracks.push((replica, track.clone()));
            }
        }
        tracks.sort_unstable_by_key(|(replica, _)| *replica);
        tracks.dedup_by_key(|(replica, _)| *replica);
        Clock { nodes: group_tracks_by_node(tracks) }
    }

    /// The replicas with at least one covered dot, ascending.
    pub fn replicas(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.tracks().map(|(replica, _)| replica)
    }

    /// The replicas of the node `first` and of the nodes after it. Each node's newest generation is first.
    pub fn replicas_from(&self, first: NodeId) -> impl Iterator<Item = ReplicaId> + '_ {
        let at = self.nodes.partition_point(|(node, _)| *node < first);
        self.nodes[at..].iter().flat_map(|&(node, ref generations)| {
            generations.iter().rev().map(move |&(generation, _)| ReplicaId { node, generation })
        })
    }

    /// Number of replicas with at least one covered dot.
    pub fn len(&self) -> usize {
        self.nodes.iter().map(|(_, generations)| generations.len()).sum()
    }

    /// Whether the clock has few enough replicas and gaps to be encoded without omitting any dots.
    pub fn encodes_exactly(&self) -> bool {
        self.len() <= CLOCK_REPLICAS_MAX && self.tracks().all(|(_, track)| track.gaps() <= CLOCK_GAPS_MAX)
    }

    /// Whether nothing is covered.
    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// Inserts empty sets of counters (`Track`s) for ascending replicas that are about to be covered, in one
    /// pass instead of one insertion each.
    pub fn reserve(&mut self, replicas: &[ReplicaId]) {
        let new = replicas.iter().copied().filter(|replica| self.track(*replica).is_none());
        let new: Vec<(ReplicaId, Track)> = new.map(|replica| (replica, Track::default())).collect();
        if new.is_empty() {
            return;
        }
        let new = group_tracks_by_node(new);
        let nodes = Arc::make_mut(&mut self.nodes);
        for (node, generations) in nodes.iter_mut() {
            if let Ok(at) = search_node(&new, *node) {
                merge_generations(Arc::make_mut(generations), &new[at].1);
            }
        }
        let known: BTreeSet<NodeId> = nodes.iter().map(|(node, _)| *node).collect();
        nodes.extend(new.iter().filter(|(node, _)| !known.contains(node)).cloned());
        // The list now has two sorted runs, which the stable sort merges in linear time.
        nodes.sort_by_key(|(node, _)| *node);
    }

    /// Drops replicas without covered dots.
    pub fn drop_empty(&mut self) {
        // `make_mut` copies shared memory, so each level is checked before it is changed.
        if self.tracks().all(|(_, track)| track.last() > 0) {
            return;
        }
        let nodes = Arc::make_mut(&mut self.nodes);
        for (_, generations) in nodes.iter_mut() {
            if generations.iter().any(|(_, track)| track.last() == 0) {
                Arc::make_mut(generations).retain(|(_, track)| track.last() > 0);
            }
        }
        nodes.retain(|(_, generations)| !generations.is_empty());
    }

    /// Adds the dots of `replica` that `other` covers, omitting those above the first `gaps_max` gaps;
    /// returns whether none were omitted. For many replicas, call [`Clock::reserve`] before and
    /// [`Clock::drop_empty`] after.
    pub fn merge_replica(&mut self, other: &Clock, replica: ReplicaId, gaps_max: usize) -> bool {
        let Some(theirs) = other.track(replica) else { return true };
        if let Some(ours) = self.track(replica)
            && ours.gaps() <= gaps_max
            && ours.has_all_of(theirs)
        {
            return true;
        }
        let track = track_mut(Arc::make_mut(&mut self.nodes), replica);
        track.merge(theirs);
        track.round_down(gaps_max)
    }

    /// Number of gaps in one replica's covered dots.
    pub fn gaps_of(&self, replica: ReplicaId) -> usize {
        self.track(replica).map_or(0, Track::gaps)
    }

    pub fn gaps(&self) -> usize {
        self.tracks().map(|(_, track)| track.gaps()).sum()
    }
}

/// One replica in an encoded clock: its highest counter without a gap, then each range above a gap as
/// (counters skipped before it, counters in it). The numbers are small, and the encoding of a set is unique.
type EncodedTrack = (ReplicaId, u64, Vec<(u64, u64)>);

impl Serialize for Clock {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let tracks = self.tracks().take(CLOCK_REPLICAS_MAX);
        let encoded =
            tracks.map(|(replica, track)| (replica, track.base(), track.encoded_islands(CLOCK_GAPS_MAX)));
        encoded.collect::<Vec<EncodedTrack>>().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Clock {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut tracks: Vec<(ReplicaId, Track)> = Vec::new();
        let encoded = Vec::<EncodedTrack>::deserialize(deserializer)?;
        for (replica, base, encoded_islands) in encoded.into_iter().take(CLOCK_REPLICAS_MAX) {
            let track = Track::from_encoded_islands(base, encoded_islands.into_iter().take(CLOCK_GAPS_MAX));
            let track =
                track.ok_or_else(|| de::Error::custom("an island of a clock is empty or out of range"))?;
            if track.last() > 0 {
                tracks.push((replica, track));
            }
        }
        Ok(Clock { nodes: group_tracks_by_node(sorted(tracks)) })
    }
}

/// Sorts decoded tracks by replica and merges duplicates. Correct senders already list each replica once, in
/// ascending order.
fn sorted(mut tracks: Vec<(ReplicaId, Track)>) -> Vec<(ReplicaId, Track)> {
    if !tracks.is_sorted_by(|(one, _), (next, _)| one < next) {
        tracks.sort_by_key(|(replica, _)| *replica);
        // `dedup_by` passes the later element first, and drops it if the closure returns true.
        tracks.dedup_by(|(next, more), (replica, track)| {
            let is_same = next == replica;
            if is_same {
                track.merge(more);
            }
            is_same
        });
    }
    tracks
}

#[cfg(test)]
mod tests;
