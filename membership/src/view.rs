//! The view: all members, as this node sees them.
//!
//! The [`View`] has one [`Entry`] for each member, including this node. A member stays in it, alive or not,
//! for as long as its signed *grant* admits it (see [`access`]). A member is *online* while it is alive or
//! suspect. [`entry`] explains the other terms for its state: unverified, unconfirmed and vouched for.
//!
//! The view also keeps what follows from the entries, and [`View::change_entry`] updates that. For example,
//! when bob goes down, he leaves the [`rings`] that assign the observers, and the *digest* changes: the hash
//! by which two members compare their views.
//!
//! Every component reads the view. It changes through [`merge`] (records of other members), [`verdict`]
//! (suspect and down), [`local`] (this node) and [`access_changes`] (roles and removals). [`snapshots`]
//! stores it.

pub(crate) mod access;
pub(crate) mod access_changes;
pub(crate) mod claims;
pub(crate) mod deadlines;
pub(crate) mod entry;
pub(crate) mod local;
pub(crate) mod member;
pub(crate) mod merge;
pub(crate) mod pool;
pub(crate) mod record;
pub(crate) mod rings;
mod roles;
pub mod rumour;
pub(crate) mod snapshots;
pub(crate) mod stored;
mod topology;
pub(crate) mod verdict;
pub(crate) mod version;

use crate::config::Config;
use crate::message::PARTS_BITS_MAX;
use access::Access;
use chinwag_base::limits::{FORMER_MEMBERS_MAX, MEMBERS_MAX};
use chinwag_base::{Address, Digest, MemberState, Moment, Name, NodeId, Role, tag};
use entry::{Entry, Unverified};
use record::Record;
use rings::Rings;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use topology::Topology;
use version::{State, Version};

#[derive(Debug)]
pub(crate) struct View {
    me: NodeId,
    entries: BTreeMap<NodeId, Entry>,
    /// The records of nodes that no grant admits any more.
    former: BTreeMap<NodeId, Arc<Record>>,
    access: Access,
    /// Whether members may be missing, because no peer has sent its view yet.
    is_partial: bool,
    /// Sum of the entries' digests.
    digest: Digest,
    /// The names of the online members.
    names: BTreeSet<(Name, NodeId)>,
    /// The members that are down by a verdict that no other member has confirmed.
    unverified_down: BTreeSet<NodeId>,
    rings: Rings,
    topology: Topology,
    /// Whether a member joined or left the rings since the last query.
    rings_changed: bool,
    /// Members that changed since the last query, including removed ones.
    changed: BTreeSet<NodeId>,
}

/// Changes of the view.
impl View {
    pub(crate) fn new(me: NodeId, access: Access, is_partial: bool) -> Self {
        View {
            me,
            entries: BTreeMap::new(),
            former: BTreeMap::new(),
            access,
            is_partial,
            digest: Digest::EMPTY,
            names: BTreeSet::new(),
            unverified_down: BTreeSet::new(),
            rings: Rings::new(me),
            topology: Topology::default(),
            rings_changed: false,
            changed: BTreeSet::new(),
        }
    }

    /// Stores a verified, newer record; the caller then updates the role. `offline_for` is `None` if the
    /// record is a sign of life, and otherwise the time for which the member has been offline already.
    fn insert(&mut self, record: Arc<Record>, offline_for: Option<Duration>, now: Moment) {
        let id = record.id();
        self.former.remove(&id);
        let role = self.entries.get(&id).and_then(Entry::role);
        self.change_entry(&id, |entries| entries.insert(id, Entry::new(record, role, offline_for, now)));
    }

    /// Stores a verified, newer record of an online member, and leaves the member's state as it is.
    fn replace_record(&mut self, record: Arc<Record>, now: Moment) {
        self.update_entry(&record.id(), |entry| entry.replace_record(record, now));
    }

    /// Makes the subject of a record a former member.
    fn remove(&mut self, record: Arc<Record>) {
        let id = record.id();
        self.change_entry(&id, |entries| entries.remove(&id));
        if self.former.len() < FORMER_MEMBERS_MAX {
            self.former.insert(id, record);
        }
    }

    /// Sets a member's role. Returns whether it changed.
    fn set_role(&mut self, id: &NodeId, role: Option<Role>) -> bool {
        let Some(entry) = self.entries.get_mut(id) else { return false };
        if entry.role() == role {
            return false;
        }
        entry.set_role(role);
        self.changed.insert(*id);
        true
    }

    /// Applies a claim about the known incarnation.
    fn accuse(&mut self, id: &NodeId, state: State, by: NodeId, phi: f64, now: Moment) {
        self.update_entry(id, |entry| entry.accuse(state, by, phi, now));
    }

    /// Sets or clears the state that isn't gossiped. Returns whether it changed.
    fn set_unverified(
        &mut self,
        id: &NodeId,
        state: Option<Unverified>,
        silent: Duration,
        now: Moment,
    ) -> bool {
        let differs = self.entries.get(id).is_some_and(|entry| entry.unverified() != state);
        if differs {
            self.update_entry(id, |entry| entry.set_unverified(state, silent, now));
        }
        differs
    }

    /// Records a sign of life of a member that this node hasn't heard of since it started or woke up.
    fn confirm(&mut self, id: &NodeId, now: Moment) {
        if self.entries.get(id).is_some_and(Entry::is_unconfirmed) {
            self.update_entry(id, |entry| entry.set_unconfirmed(false, now));
        }
    }

    /// Stops vouching for all other members, because this process hasn't run for a long time.
    pub(crate) fn unconfirm_all(&mut self, now: Moment) {
        for id in Vec::from_iter(self.online_peers()) {
            self.update_entry(&id, |entry| entry.set_unconfirmed(true, now));
        }
    }

    /// Changes a flag of an entry on which neither the digest nor the rings depend.
    fn set_flag(&mut self, id: &NodeId, set: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.entries.get_mut(id) else { return };
        let before = (entry.member_state(), entry.is_silent());
        set(entry);
        if before != (entry.member_state(), entry.is_silent()) {
            self.changed.insert(*id);
        }
    }

    /// Marks the view as having all members. Returns whether the view was partial before.
    pub(crate) fn mark_complete(&mut self) -> bool {
        std::mem::take(&mut self.is_partial)
    }

    fn access_mut(&mut self) -> &mut Access {
        &mut self.access
    }

    /// Adapts the mesh to the rings. Returns the members that this node must newly dial.
    pub(crate) fn update_topology(&mut self, config: &Config) -> Vec<NodeId> {
        let was_partial = self.topology.is_partial();
        let new_neighbours = self.topology.update(&self.rings, config);
        if was_partial && !self.topology.is_partial() {
            self.online_peers().collect()
        } else {
            new_neighbours
        }
    }

    /// Whether a member joined or left the rings since the last call.
    pub(crate) fn take_rings_changed(&mut self) -> bool {
        std::mem::take(&mut self.rings_changed)
    }

    /// Members that changed since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.changed)
    }

    fn update_entry(&mut self, id: &NodeId, update: impl FnOnce(&mut Entry)) {
        self.change_entry(id, |entries| {
            if let Some(entry) = entries.get_mut(id) {
                update(entry);
            }
        });
    }

    /// Adds, changes or removes the entry of `id`, and updates all that is derived from it.
    fn change_entry<T>(&mut self, id: &NodeId, change: impl FnOnce(&mut BTreeMap<NodeId, Entry>) -> T) {
        let (digest_before, name_before) = self.digest_and_online_name(id);
        change(&mut self.entries);
        let (digest, name) = self.digest_and_online_name(id);

        self.changed.insert(*id);
        self.digest -= digest_before;
        self.digest += digest;
        if self.entries.get(id).and_then(Entry::unverified) == Some(Unverified::Down) {
            self.unverified_down.insert(*id);
        } else {
            self.unverified_down.remove(id);
        }

        let was_online = name_before.is_some();
        let is_online = name.is_some();
        if was_online != is_online {
            self.update_rings(id, is_online);
        }
        if name_before != name {
            if let Some(name) = name_before {
                self.names.remove(&(name, *id));
            }
            if let Some(name) = name {
                self.names.insert((name, *id));
            }
        }
    }

    fn update_rings(&mut self, id: &NodeId, is_online: bool) {
        self.rings_changed = true;
        if is_online {
            self.rings.insert(*id);
            return;
        }
        let needs_refill = self.rings.remove(id);
        if needs_refill {
            let online = self.entries.iter().filter(|(_, entry)| entry.is_online());
            self.rings.refill(online.map(|(id, _)| *id));
        }
    }

    /// A member's share of the digest, and its name if it is online.
    fn digest_and_online_name(&self, id: &NodeId) -> (Digest, Option<Name>) {
        let Some(entry) = self.entries.get(id) else { return (Digest::default(), None) };
        (entry.digest(), entry.is_online().then(|| entry.name().clone()))
    }
}

/// Queries about one member.
impl View {
    pub(crate) fn get(&self, id: &NodeId) -> Option<&Entry> {
        self.entries.get(id)
    }

    pub(crate) fn contains(&self, id: &NodeId) -> bool {
        self.entries.contains_key(id)
    }

    /// A member's generation, incarnation and state in this view.
    pub(crate) fn version(&self, id: &NodeId) -> Option<Version> {
        self.get(id).map(Entry::version)
    }

    pub(crate) fn state(&self, id: &NodeId) -> Option<State> {
        self.get(id).map(Entry::state)
    }

    pub(crate) fn is_online(&self, id: &NodeId) -> bool {
        self.get(id).is_some_and(Entry::is_online)
    }

    /// Whether a member is online, and not suspected.
    pub(crate) fn is_alive(&self, id: &NodeId) -> bool {
        self.get(id).is_some_and(|entry| entry.last_state() == MemberState::Alive)
    }

    /// Whether a member is suspect, by a gossiped suspicion or by an unverified one.
    pub(crate) fn is_suspect(&self, id: &NodeId) -> bool {
        self.get(id).is_some_and(|entry| entry.last_state() == MemberState::Suspect)
    }

    pub(crate) fn is_metered(&self, id: &NodeId) -> bool {
        self.get(id).is_some_and(|entry| entry.record().statement().tags.contains_key(tag::METERED))
    }

    /// Whether a member is down or stopped.
    pub(crate) fn is_offline(&self, id: &NodeId) -> bool {
        self.get(id).is_some_and(|entry| !entry.is_online())
    }

    /// Whether a member is offline without having announced a shutdown.
    pub(crate) fn is_down(&self, id: &NodeId) -> bool {
        self.get(id).is_some_and(Entry::is_down)
    }

    /// Whether a member has an address that accepts dials from the internet.
    pub(crate) fn is_publicly_reachable(&self, id: &NodeId) -> bool {
        self.get(id).is_some_and(|entry| entry.addresses().iter().any(Address::is_open))
    }

    /// Whether this node dials the member by itself, even if no other protocol needs the connection.
    pub(crate) fn should_dial(&self, id: &NodeId) -> bool {
        // Every node dials the offline members, to notice their return.
        self.topology.includes(id) || !self.is_online(id)
    }

    /// Another online member with the same name.
    pub(crate) fn name_conflict(&self, id: &NodeId) -> Option<NodeId> {
        let name = self.get(id)?.name();
        let first = NodeId::from_bytes([0; 32]);
        let same = self.names.range((name.clone(), first)..).take_while(|(other, _)| other == name);
        same.map(|(_, other)| *other).find(|other| other != id)
    }

    pub(crate) fn own_record(&self) -> &Arc<Record> {
        self.get(&self.me)
            .expect("this node publishes its record at the start, and is never removed")
            .record()
    }

    pub(crate) fn own_addresses(&self) -> &[Address] {
        &self.own_record().statement().addresses
    }

    /// Whether this node announces the same IP address, on any port.
    pub(crate) fn is_own_ip(&self, address: &Address) -> bool {
        self.own_addresses().iter().any(|own| own.socket.ip() == address.socket.ip())
    }

    /// Whether this node has announced its shutdown.
    pub(crate) fn has_stopped(&self) -> bool {
        self.state(&self.me) == Some(State::Stopped)
    }
}

/// Queries about all members.
impl View {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &Entry)> {
        self.entries.iter()
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.entries.keys().copied()
    }

    /// The online members other than this node.
    pub(crate) fn online_peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.iter().filter(|(id, entry)| **id != self.me && entry.is_online()).map(|(id, _)| *id)
    }

    /// The members that are down by a verdict that no other member has confirmed.
    pub(crate) fn unverified_down(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.unverified_down.iter().copied()
    }

    /// Whether this node vouches for any member besides itself.
    pub(crate) fn vouches_for_a_peer(&self) -> bool {
        self.iter().any(|(id, entry)| *id != self.me && entry.is_vouched_for())
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.entries.values().map(Entry::record)
    }

    pub(crate) fn former_records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.former.values()
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Number of online members, including this node.
    pub(crate) fn online_count(&self) -> usize {
        self.rings.len()
    }

    fn is_full(&self) -> bool {
        self.entries.len() >= MEMBERS_MAX
    }

    /// Whether members may be missing, because no peer has sent its view yet.
    pub(crate) fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Whether the overlay is too large for a full mesh.
    pub(crate) fn has_partial_mesh(&self) -> bool {
        self.topology.is_partial()
    }

    pub(crate) fn access(&self) -> &Access {
        &self.access
    }

    pub(crate) fn rings(&self) -> &Rings {
        &self.rings
    }

    /// The digest of the entries and the access list.
    pub(crate) fn digest(&self) -> Digest {
        self.digest + self.access.digest()
    }

    /// Number of id bits that select a part of the view for reconciliation: about eight members per part.
    pub(crate) fn part_bits(&self) -> u8 {
        let parts = (self.entries.len() / 8).max(1);
        (parts.ilog2() as u8).min(PARTS_BITS_MAX)
    }

    /// The shortened digest of each of the 2^`bits` parts of the view.
    pub(crate) fn part_digests(&self, bits: u8) -> Vec<u64> {
        let mut parts = vec![Digest::EMPTY; 1 << bits];
        for (id, entry) in &self.entries {
            parts[usize::from(part_of(id, bits))] += entry.digest();
        }
        parts.into_iter().map(shorten).collect()
    }
}

fn shorten(digest: Digest) -> u64 {
    let mut leading = [0; 8];
    leading.copy_from_slice(&digest.to_bytes()[..8]);
    u64::from_be_bytes(leading)
}

/// The part of the view that a member belongs to: the leading bits of its id.
pub(crate) fn part_of(id: &NodeId, bits: u8) -> u16 {
    let bytes = id.as_bytes();
    let leading = u32::from(u16::from_be_bytes([bytes[0], bytes[1]]));
    (leading >> (16 - u32::from(bits.min(16)))) as u16
}
