//! The view: all members, as this node believes them.
//!
//! A member stays in the view, alive or not, for as long as a grant admits it.

pub(crate) mod local;
pub(crate) mod member;
pub(crate) mod merge;
pub(crate) mod pool;
pub(crate) mod record;
pub(crate) mod rings;
pub mod rumour;
pub(crate) mod snapshots;
pub(crate) mod version;

use crate::message::{Claim, Update, Verdict};
use crate::view::record::Record;
use crate::view::rings::Rings;
use crate::view::version::{State, Version};
use chinwag_base::limits::{FORMER_MEMBERS_MAX, MEMBERS_MAX};
use chinwag_base::{Digest, Moment, Name, NodeId, Role};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Why this node considers a member gone without a verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unverified {
    /// Silent, and too few verifiers exist.
    Silent,
    /// Known only from disk, or from a peer that doesn't know it to be alive; not heard since.
    Remembered,
}

/// One member in the view.
#[derive(Debug)]
pub(crate) struct Entry {
    /// Its newest record.
    pub(crate) record: Arc<Record>,
    /// Its role, by the roll and the wall clock.
    pub(crate) role: Role,
    /// Our belief, which is gossiped.
    pub(crate) version: Version,
    /// Our belief that is not gossiped.
    pub(crate) unverified: Option<Unverified>,
    /// Time of the last change while it was present, or else when it was added.
    pub(crate) since: Moment,
    /// For how long it had been offline when it was added.
    offline_before: Duration,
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

    /// For how long it hasn't taken part; `None` if it does.
    pub(crate) fn offline_for(&self, now: Moment) -> Option<Duration> {
        (!self.is_present()).then(|| self.offline_before.saturating_add(now.since(self.since)))
    }

    /// Restarts the time of [`Entry::offline_for`], before a change of the belief about a present member.
    fn note_presence(&mut self, now: Moment) {
        if self.is_present() {
            (self.since, self.offline_before) = (now, Duration::ZERO);
        }
    }

    /// Whether it is offline without a goodbye.
    pub(crate) fn is_lost(&self) -> bool {
        self.version.state == State::Down || self.version.state.is_present() && self.unverified.is_some()
    }

    /// Its contribution to the view's digest. Views that differ in whether it is online have different digests.
    fn digest(&self) -> Digest {
        if self.is_told() { self.item } else { Digest::of("offline member", &self.item.to_bytes()) }
    }

    /// The mean stall that it advertises, at least `floor`.
    pub(crate) fn stall_mean(&self, floor: Duration) -> Duration {
        Duration::from_millis(u64::from(self.record.statement().stall_mean_ms))
            .clamp(floor, crate::detector::estimate::STALL_MEAN_MAX)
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
    /// The records of nodes that no grant admits any more.
    former: BTreeMap<NodeId, Arc<Record>>,
    /// Whether a member joined or left the rings since the last query.
    moved: bool,
    /// Members that changed since the last query, including removed ones.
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
            former: BTreeMap::new(),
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

    /// The records of all members.
    pub(crate) fn records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.entries.values().map(|entry| &entry.record)
    }

    /// The records of former members.
    pub(crate) fn former(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.former.values()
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

    /// Whether a member is offline without a goodbye.
    pub(crate) fn is_lost(&self, id: &NodeId) -> bool {
        self.entries.get(id).is_some_and(Entry::is_lost)
    }

    /// The belief about a member.
    pub(crate) fn belief(&self, id: &NodeId) -> Option<Version> {
        self.entries.get(id).map(|entry| entry.version)
    }

    /// Stores a verified, newer record. Returns another live member with the same name. The caller sets the role afterwards.
    pub(crate) fn put(
        &mut self,
        record: Arc<Record>,
        unverified: Option<Unverified>,
        now: Moment,
    ) -> Option<NodeId> {
        let (id, version, item) = (record.id(), record.version(), item(&record));
        self.former.remove(&id);
        let offline_before = Duration::ZERO;
        let role = self.entries.get(&id).map_or(Role::Reader, |known| known.role);
        let entry =
            Entry { record, role, version, unverified, since: now, offline_before, accuser: None, item };
        self.alter(&id, |entries| entries.insert(id, entry));
        self.namesake(&id)
    }

    /// Stores a verified, newer record that is no sign of life. The member had been offline for `offline_for` already.
    pub(crate) fn put_offline(&mut self, record: Arc<Record>, offline_for: Duration, now: Moment) {
        let id = record.id();
        let unverified = record.version().state.is_present().then_some(Unverified::Remembered);
        self.put(record, unverified, now);
        if let Some(entry) = self.entries.get_mut(&id) {
            entry.offline_before = offline_for;
        }
    }

    /// Sets a member's role. Returns whether it changed.
    pub(crate) fn set_role(&mut self, id: &NodeId, role: Role) -> bool {
        let Some(entry) = self.entries.get_mut(id).filter(|entry| entry.role != role) else { return false };
        entry.role = role;
        self.changed.insert(*id);
        true
    }

    /// Applies a claim about the known incarnation.
    pub(crate) fn accuse(&mut self, id: &NodeId, state: State, by: NodeId, phi: f64, now: Moment) {
        self.alter(id, |entries| {
            let Some(entry) = entries.get_mut(id) else { return };
            entry.note_presence(now);
            entry.version.state = state;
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
                entry.note_presence(now);
                entry.unverified = unverified;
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

    /// Makes the subject of a record a former member.
    pub(crate) fn remove(&mut self, record: Arc<Record>) {
        let id = record.id();
        self.alter(&id, |entries| entries.remove(&id));
        if self.former.len() < FORMER_MEMBERS_MAX {
            self.former.insert(id, record);
        }
    }

    /// The updates that a peer needs to adopt our belief about a member.
    pub(crate) fn updates(&self, id: &NodeId) -> Vec<Update> {
        let Some(entry) = self.entries.get(id) else { return Vec::new() };
        let kind = if entry.is_lost() && !entry.is_told() { Update::Offline } else { Update::Record };
        let mut updates = vec![kind(entry.record.clone())];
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
            parts[usize::from(part_of(id, bits))] += entry.digest();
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
        Derived { digest: entry.digest(), present: entry.is_present().then(name) }
    }

    /// Changes an entry, and updates the derived state.
    fn alter<T>(&mut self, id: &NodeId, change: impl FnOnce(&mut BTreeMap<NodeId, Entry>) -> T) -> T {
        let before = self.derived(id);
        let result = change(&mut self.entries);
        let after = self.derived(id);
        self.changed.insert(*id);
        self.digest -= before.digest;
        self.digest += after.digest;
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
    digest: Digest,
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
