//! The view: all members, as this node believes them.

use crate::away::Away;
use crate::message::{Claim, Update, Verdict};
use crate::record::Record;
use crate::rings::Rings;
use crate::rumour::Known;
use crate::version::{State, Version};
use chinwag_base::limits::MEMBERS_MAX;
use chinwag_base::{Digest, Moment, Name, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Why this node considers a member gone without a verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unverified {
    /// Silent, and too few verifiers exist.
    Silent,
    /// Known from an earlier process life, and not heard since.
    Remembered,
}

/// One member in the view.
#[derive(Debug)]
pub(crate) struct Entry {
    /// Its newest record.
    pub(crate) record: Arc<Record>,
    /// Our belief, which is gossiped.
    pub(crate) version: Version,
    /// Our belief that is not gossiped.
    pub(crate) unverified: Option<Unverified>,
    /// Time of the last change.
    pub(crate) since: Moment,
    /// The accuser, and its phi.
    pub(crate) accuser: Option<Box<(NodeId, f64)>>,
    item: Digest,
}

impl Entry {
    /// Whether it takes part: it is observed and asked for verifications.
    pub(crate) fn is_present(&self) -> bool {
        self.version.state.is_present() && self.unverified.is_none()
    }

    /// Whether its presence is gossiped. A member that is only remembered from disk isn't.
    pub(crate) fn is_told(&self) -> bool {
        self.version.state.is_present() && self.unverified != Some(Unverified::Remembered)
    }

    /// Whether it is dialled in the expectation that it returns.
    pub(crate) fn is_lost(&self) -> bool {
        self.version.state == State::Down || self.version.state.is_present() && self.unverified.is_some()
    }

    /// The mean stall that it advertises, at least `floor`.
    pub(crate) fn stall_mean(&self, floor: Duration) -> Duration {
        Duration::from_millis(u64::from(self.record.statement().stall_mean_ms))
            .clamp(floor, crate::estimate::STALL_MEAN_MAX)
    }

    /// The accusation of this member, if any.
    pub(crate) fn claim(&self, id: NodeId) -> Option<Claim> {
        let Version { generation, incarnation, state } = self.version;
        let verdict = match state {
            State::Suspect => Verdict::Suspect,
            State::Down => Verdict::Down,
            State::Alive | State::Stopped => return None,
        };
        let (by, phi) = *self.accuser.as_deref()?;
        Some(Claim { id, generation, incarnation, verdict, by, phi_tenths: (phi * 10.0) as u16 })
    }
}

#[derive(Debug)]
pub(crate) struct View {
    entries: BTreeMap<NodeId, Entry>,
    digest: Digest,
    rings: Rings,
    names: BTreeSet<(Name, NodeId)>,
    away: Away,
    /// Whether a member joined or left the rings since the last query.
    moved: bool,
    /// Members that changed since the last query, including reaped ones.
    changed: BTreeSet<NodeId>,
}

impl View {
    /// An empty view of the node `me`.
    pub(crate) fn new(me: NodeId) -> Self {
        View {
            entries: BTreeMap::new(),
            digest: Digest::EMPTY,
            rings: Rings::new(me),
            names: BTreeSet::new(),
            away: Away::default(),
            moved: false,
            changed: BTreeSet::new(),
        }
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&Entry> {
        self.entries.get(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &Entry)> {
        self.entries.iter()
    }

    /// The records of all members, also of those that left the view and are expected back.
    pub(crate) fn records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.entries.values().map(|entry| &entry.record).chain(self.away.records())
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Number of members that take part, including this node.
    pub(crate) fn present_count(&self) -> usize {
        self.rings.len()
    }

    pub(crate) fn is_present(&self, id: &NodeId) -> bool {
        self.entries.get(id).is_some_and(Entry::is_present)
    }

    pub(crate) fn digest(&self) -> Digest {
        self.digest
    }

    pub(crate) fn rings(&self) -> &Rings {
        &self.rings
    }

    pub(crate) fn is_full(&self) -> bool {
        self.entries.len() >= MEMBERS_MAX
    }

    /// What is known of a member, as input for the rumour rules.
    pub(crate) fn known(&self, id: &NodeId) -> Known {
        self.entries.get(id).map_or_else(|| self.away.known(id), |entry| Known::Here(entry.version))
    }

    /// Members that were removed from the view.
    pub(crate) fn away(&self) -> &Away {
        &self.away
    }

    /// Whether a member is known but neither present nor left, in the view or away.
    pub(crate) fn is_lost(&self, id: &NodeId) -> bool {
        self.entries.get(id).is_some_and(Entry::is_lost) || self.away.record(id).is_some()
    }

    /// Records the goodbye of a member that is away.
    pub(crate) fn part_with(&mut self, record: Arc<Record>, now: Moment) {
        self.away.insert(now, record.version(), record);
    }

    /// The belief about a member; for one that is away, only a verdict that it should refute.
    pub(crate) fn belief(&self, id: &NodeId) -> Option<Version> {
        self.entries.get(id).map(|entry| entry.version).or_else(|| self.away.verdict(id))
    }

    /// Stores a verified, newer record. Returns another live member with the same name.
    pub(crate) fn put(
        &mut self,
        record: Arc<Record>,
        unverified: Option<Unverified>,
        now: Moment,
    ) -> Option<NodeId> {
        let (id, version, item) = (record.id(), record.version(), item(&record));
        self.away.remove(&id);
        let entry = Entry { record, version, unverified, since: now, accuser: None, item };
        self.alter(&id, |entries| entries.insert(id, entry));
        self.namesake(&id)
    }

    /// Applies a claim about the known incarnation.
    pub(crate) fn accuse(&mut self, id: &NodeId, state: State, by: NodeId, phi: f64, now: Moment) {
        self.alter(id, |entries| {
            let Some(entry) = entries.get_mut(id) else { return };
            entry.version.state = state;
            entry.since = now;
            entry.accuser = Some(Box::new((by, phi)));
            if state == State::Down {
                entry.unverified = None;
            }
        });
    }

    /// Sets or clears our own, ungossiped belief that a member is gone. Returns whether it changed.
    pub(crate) fn set_unverified(
        &mut self,
        id: &NodeId,
        unverified: Option<Unverified>,
        now: Moment,
    ) -> bool {
        let differs = self.entries.get(id).is_some_and(|entry| entry.unverified != unverified);
        if differs {
            self.alter(id, |entries| {
                let Some(entry) = entries.get_mut(id) else { return };
                (entry.unverified, entry.since) = (unverified, now);
            });
        }
        differs
    }

    /// Another live member with the same name.
    pub(crate) fn namesake(&self, id: &NodeId) -> Option<NodeId> {
        let name = &self.entries.get(id)?.record.statement().name;
        let first = NodeId::from_bytes([0; 32]);
        let same = self.names.range((name.clone(), first)..).take_while(|(other, _)| other == name);
        same.map(|(_, other)| *other).find(|other| other != id)
    }

    /// Removes members that have been down, left or unheard for `retention`.
    pub(crate) fn reap(&mut self, now: Moment, retention: Duration) -> Vec<(NodeId, Name)> {
        self.away.expire(now, retention);
        let old = |entry: &Entry| !entry.is_present() && now.since(entry.since) >= retention;
        let ids: Vec<NodeId> = self.entries.iter().filter(|(_, e)| old(e)).map(|(id, _)| *id).collect();
        let mut gone = Vec::new();
        for id in ids {
            if let Some(entry) = self.alter(&id, |entries| entries.remove(&id)) {
                gone.push((id, entry.record.statement().name.clone()));
                self.away.insert(now, entry.version, entry.record);
            }
        }
        gone
    }

    /// Removes a member that is still expected back.
    pub(crate) fn set_aside(&mut self, id: &NodeId, now: Moment) {
        if let Some(entry) = self.alter(id, |entries| entries.remove(id)) {
            self.away.insert(now, Version { state: State::Down, ..entry.version }, entry.record);
        }
    }

    /// Removes a member, and remembers it as gone at this version and not to be dialled. Returns its name.
    pub(crate) fn forget(&mut self, id: &NodeId, version: Version, now: Moment) -> Option<Name> {
        let gone = self.alter(id, |entries| entries.remove(id));
        self.away.forget(now, *id, version);
        gone.map(|entry| entry.record.statement().name.clone())
    }

    /// Keeps the total of members in the view and away within [`MEMBERS_MAX`].
    pub(crate) fn drop_longest_away(&mut self) -> Option<NodeId> {
        if self.entries.len() + self.away.len() > MEMBERS_MAX { self.away.pop_longest() } else { None }
    }

    /// The updates that a peer needs to adopt our belief about a member.
    pub(crate) fn updates(&self, id: &NodeId) -> Vec<Update> {
        let hearsay = |entry: &&Entry| entry.unverified != Some(Unverified::Remembered);
        let Some(entry) = self.entries.get(id).filter(hearsay) else { return Vec::new() };
        let mut updates = vec![Update::Record(entry.record.clone())];
        updates.extend(entry.claim(*id).map(Update::Claim));
        updates
    }

    /// Number of id bits that select a part: about eight members per part.
    pub(crate) fn part_bits(&self) -> u8 {
        let parts = (self.entries.len() / 8).max(1);
        (parts.ilog2() as u8).min(crate::message::PARTS_BITS_MAX)
    }

    /// The shortened digest of each part.
    pub(crate) fn parts(&self, bits: u8) -> Vec<u64> {
        let mut parts = vec![Digest::EMPTY; 1 << bits];
        for (id, entry) in &self.entries {
            if entry.is_told() {
                parts[usize::from(part_of(id, bits))] += entry.item;
            }
        }
        parts.iter().map(|d| d.to_bytes()[..8].iter().fold(0, |sum, &b| sum << 8 | u64::from(b))).collect()
    }

    /// Whether a member joined or left the rings since the last call.
    pub(crate) fn take_moved(&mut self) -> bool {
        std::mem::take(&mut self.moved)
    }

    /// Members that changed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.changed)
    }

    /// What an entry contributes to the digest, the rings and the names.
    fn derived(&self, id: &NodeId) -> Derived {
        let Some(entry) = self.entries.get(id) else { return Derived::default() };
        let name = || entry.record.statement().name.clone();
        Derived { told: entry.is_told().then_some(entry.item), present: entry.is_present().then(name) }
    }

    /// Changes an entry, and updates the derived state.
    fn alter<T>(&mut self, id: &NodeId, change: impl FnOnce(&mut BTreeMap<NodeId, Entry>) -> T) -> T {
        let before = self.derived(id);
        let result = change(&mut self.entries);
        let after = self.derived(id);
        self.changed.insert(*id);
        self.digest -= before.told.unwrap_or(Digest::EMPTY);
        self.digest += after.told.unwrap_or(Digest::EMPTY);
        if before.present.is_some() != after.present.is_some() {
            self.moved = true;
            if after.present.is_some() {
                self.rings.insert(*id);
            } else if self.rings.remove(id) {
                let present = self.entries.iter().filter(|(_, entry)| entry.is_present());
                self.rings.refill(present.map(|(id, _)| *id));
            }
        }
        if before.present != after.present {
            if let Some(name) = before.present {
                self.names.remove(&(name, *id));
            }
            if let Some(name) = after.present {
                self.names.insert((name, *id));
            }
        }
        result
    }
}

/// The contribution of one entry to the derived state.
#[derive(Debug, Default)]
struct Derived {
    /// To the digest.
    told: Option<Digest>,
    /// To the rings and the names.
    present: Option<Name>,
}

/// The part of a member: the leading bits of its id.
pub(crate) fn part_of(id: &NodeId, bits: u8) -> u16 {
    let bytes = id.as_bytes();
    let leading = u32::from(u16::from_be_bytes([bytes[0], bytes[1]]));
    (leading >> (16 - u32::from(bits.min(16)))) as u16
}

/// A member's contribution to the digest: id, generation and incarnation. The state is not included, because suspicions
/// are temporary.
fn item(record: &Record) -> Digest {
    let version = record.version();
    let mut bytes = [0; 48];
    bytes[..32].copy_from_slice(record.id().as_bytes());
    bytes[32..40].copy_from_slice(&version.generation.get().to_be_bytes());
    bytes[40..].copy_from_slice(&version.incarnation.get().to_be_bytes());
    Digest::of("member", &bytes)
}
