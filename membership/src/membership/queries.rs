//! What the other protocols and the daemon ask a [`Membership`].
//!
//! For example, `chinwag members` prints [`Membership::members`], and `chinwag explain bob` prints
//! [`Membership::evidence`]. No query sends a message. Each answers from this node's own measurements and
//! member list, its *view*, so another node may answer differently. A *record* is a member's signed
//! description of itself, a *grant* is the signed proof of its admission, and [`phi`](crate::detector::phi)
//! says how unlikely its silence would be if it were alive.

use super::Membership;
use crate::connect::connections::Route;
use crate::detector::isolation::Isolation;
use crate::detector::phi::SilenceSummary;
use crate::evidence::LoggedEvidence;
use crate::io::DialFailure;
use crate::relay::RelayStatus;
use crate::timers::Timer;
use crate::view::entry::Entry;
use crate::view::member::{Liveness, Member};
use crate::view::record::Record;
use chinwag_base::{
    AccessChange, AccessList, Address, Digest, Grant, MemberState, Moment, NodeId, OverlayId, Removal, Role,
    WallTime, tag,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Queries about members.
impl Membership {
    pub fn me(&self) -> NodeId {
        self.cx.me()
    }

    /// This node's newest signed member record.
    pub fn record(&self) -> &Arc<Record> {
        self.view.own_record()
    }

    /// All members in id order, including this node.
    pub fn members(&self, now: Moment) -> impl Iterator<Item = Member> + '_ {
        self.view.iter().map(move |(_, entry)| self.detector.member(&self.cx, &self.view, now, entry))
    }

    /// The liveness of all members in id order, including this node. Cheaper than [`Membership::members`].
    pub fn liveness(&self, now: Moment) -> impl Iterator<Item = Liveness> + '_ {
        self.view.iter().map(move |(_, entry)| self.detector.liveness(&self.cx, &self.view, now, entry))
    }

    pub fn liveness_of(&self, now: Moment, id: &NodeId) -> Option<Liveness> {
        self.view.get(id).map(|entry| self.detector.liveness(&self.cx, &self.view, now, entry))
    }

    pub fn member(&self, now: Moment, id: &NodeId) -> Option<Member> {
        self.view.get(id).map(|entry| self.detector.member(&self.cx, &self.view, now, entry))
    }

    /// The newest record of a member.
    pub fn record_of(&self, id: &NodeId) -> Option<&Arc<Record>> {
        self.view.get(id).map(|entry| entry.record())
    }

    /// The newest records of all members.
    pub fn records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.view.records()
    }

    /// The addresses in the records of all other members.
    pub fn peer_addresses(&self) -> impl Iterator<Item = &Address> {
        let others = self.records().filter(|record| record.id() != self.me());
        others.flat_map(|record| &record.statement().addresses)
    }

    /// The last records of former members: those that no grant admits any more.
    pub fn former_records(&self) -> impl Iterator<Item = &Arc<Record>> {
        self.view.former_records()
    }

    /// Members that have joined, changed or been removed since the last call.
    pub fn take_changed(&mut self) -> BTreeSet<NodeId> {
        self.view.take_changed()
    }

    /// Other members that are alive or suspect.
    pub fn alive_peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.view.online_peers()
    }

    /// Whether a node is a member, online or not.
    pub fn is_member(&self, id: &NodeId) -> bool {
        self.view.contains(id)
    }

    /// Whether a member is alive, and not suspected.
    pub fn is_alive(&self, id: &NodeId) -> bool {
        self.view.is_alive(id)
    }

    /// Whether a member is suspect or down although no other member has confirmed that.
    pub fn is_unverified(&self, id: &NodeId) -> bool {
        let Some(entry) = self.view.get(id) else { return false };
        // A member that this process has never heard is down for a peer too, because the peer's view would
        // have shown it as alive.
        let has_view_of_peer = self.has_exchanged_views() && self.connected().next().is_some();
        entry.unverified().is_some() && (self.detector.links().last_heard(id).is_some() || !has_view_of_peer)
    }

    /// Whether a member, which may be this node, has announced that its network is metered.
    pub fn is_metered(&self, id: &NodeId) -> bool {
        self.view.is_metered(id)
    }

    pub fn state(&self, id: &NodeId) -> Option<MemberState> {
        self.view.get(id).map(Entry::member_state)
    }

    /// Whether any member is [connecting](MemberState::Connecting).
    pub fn is_connecting(&self) -> bool {
        self.cx.is_timer_set(Timer::Connecting) && self.view.iter().any(|(_, entry)| entry.is_connecting())
    }

    /// Whether the view has all members, except for those that have joined since the last contact.
    /// False for a newcomer until a peer has sent its whole view; a count of members is too low until then.
    pub fn knows_all_members(&self) -> bool {
        !self.view.is_partial()
    }

    /// Whether the view is complete and current: since this process started, a peer has sent its whole view
    /// or has shown an equal one. A view from disk lacks the members that joined while this node was offline.
    pub fn has_exchanged_views(&self) -> bool {
        self.knows_all_members() && self.view_sync.has_finished_exchange()
    }

    /// The digest of the view: equal digests mean equal members, generations, incarnations and access lists.
    pub fn digest(&self) -> Digest {
        self.view.digest()
    }

    /// Whether the last snapshot of the view is durable. That snapshot has the whole access list, because
    /// access changes are stored at once.
    pub fn is_stored(&self) -> bool {
        self.snapshots.is_durable()
    }
}

/// Queries about connections and failure detection.
impl Membership {
    /// Peers with an open connection.
    pub fn connected(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.cx.connections().peers()
    }

    pub fn is_connected(&self, peer: &NodeId) -> bool {
        self.cx.is_connected(peer)
    }

    /// The connected peers whose links are quiet, because they or this node are metered.
    pub fn quiet_peers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.cx.connections().quiet_peers()
    }

    /// Whether this node connects to only some of the online members, and to others on
    /// [`Input::ConnectionNeeded`](crate::Input::ConnectionNeeded).
    pub fn has_partial_mesh(&self) -> bool {
        self.view.has_partial_mesh()
    }

    /// The members that were announced on this local network, were dialled there in vain, and haven't
    /// connected since. Each has the time of its announcement.
    pub fn announced_but_unreachable(&self) -> &BTreeMap<NodeId, Moment> {
        self.announcements.unreachable()
    }

    /// Whether the dials of [`Input::Search`](crate::Input::Search) may still reach a member.
    pub fn is_searching(&self) -> bool {
        self.search.is_running()
    }

    pub fn is_dialling(&self, peer: &NodeId) -> bool {
        self.dialer.is_running(peer)
    }

    /// The time at which the last dial of an unconnected member has failed, and the reason.
    pub fn last_failed_dial(&self, peer: &NodeId) -> Option<&(Moment, DialFailure)> {
        self.detector.links().failed_dial(peer)
    }

    /// Whether this node dials `peer` by itself, even if no other protocol needs the connection.
    pub fn should_dial(&self, peer: &NodeId) -> bool {
        self.view.should_dial(peer)
    }

    /// Whether, since the last direct connection to `peer`, a dial has failed while the peer was alive, or
    /// that connection was cut.
    pub fn has_direct_path_failed(&self, peer: &NodeId) -> bool {
        self.nat.has_direct_path_failed(peer)
    }

    /// The relay servers that this node stays connected to.
    pub fn relays(&self) -> impl Iterator<Item = RelayStatus> + '_ {
        self.relays.statuses()
    }

    /// Whether `id` is one of [`Membership::relays`].
    pub fn is_relay(&self, id: &NodeId) -> bool {
        self.relays.contains(id)
    }

    /// The connected relay servers whose links are quiet, because this node is metered.
    pub fn quiet_relays(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.cx.connections().servers().filter(|id| self.cx.connections().is_quiet(id))
    }

    /// The route of the open connection to a peer or to a relay server.
    pub fn route(&self, peer: &NodeId) -> Option<Route> {
        self.cx.connections().route(peer).or(self.cx.connections().server_route(peer))
    }

    /// The smoothed round-trip time to a peer, if one was measured.
    pub fn round_trip(&self, peer: &NodeId) -> Option<Duration> {
        self.detector.links().round_trip(peer)
    }

    /// The shortest round trip to a peer since it connected, or since this machine changed its network.
    pub fn shortest_round_trip(&self, peer: &NodeId) -> Option<Duration> {
        self.detector.links().shortest_round_trip(peer)
    }

    /// Measured probability that a ping to a live peer fails, counting both directions.
    pub fn loss(&self) -> f64 {
        self.detector.links().loss()
    }

    /// Recent evidence for and against a member, oldest first.
    pub fn evidence(&self, id: &NodeId) -> impl Iterator<Item = &LoggedEvidence> {
        self.cx.evidence().of_member(id)
    }

    /// Whether a member's host has refused a connection of this node or of one of its probers, since the
    /// member's last sign of life. That is why a verdict on an ended process takes no seconds of silence.
    pub fn is_refusing(&self, id: &NodeId) -> bool {
        self.cx.evidence().has_refusal(id)
    }

    /// `Some` if all members on other machines have been silent for longer than it takes to detect that one
    /// is down.
    pub fn isolation(&self, now: Moment) -> Option<Isolation> {
        self.detector.isolation(&self.cx, &self.view, now)
    }

    /// The mean length of this process's stalls (pauses), which it advertises so that the members that ping
    /// it wait longer.
    pub fn stall_mean(&self) -> Duration {
        self.local.pauses().mean(self.cx.config().profile.stall_floor())
    }

    /// The recent silences of a member; for this node, the times at which it has lost all peers at once.
    pub fn silences(&self, id: &NodeId) -> Option<SilenceSummary> {
        self.detector.silences().summary(&self.cx, id)
    }

    /// The silence after which a member would be down, on a network without loss.
    pub fn down_after(&self, id: &NodeId) -> Duration {
        self.detector.silences().curve(&self.cx, &self.view, id).silence_at(self.phi_down())
    }

    /// Whether [`Event::LinkUnstable`](crate::Event::LinkUnstable) holds for a member or for this node.
    pub fn is_link_unstable(&self, id: &NodeId) -> bool {
        let silences = self.detector.silences();
        silences.is_unstable(id) || silences.is_unstable(&self.me())
    }

    /// The phi at which a member is suspected.
    pub fn phi_suspect(&self) -> f64 {
        self.cx.config().phi_suspect
    }

    /// The phi at which a member is declared down.
    pub fn phi_down(&self) -> f64 {
        self.cx.config().phi_down
    }
}

/// Queries about access and leaving.
impl Membership {
    pub fn overlay(&self) -> OverlayId {
        self.cx.config().overlay
    }

    /// The access list: evictions, leaves, and grants issued after a member joined.
    pub fn access_list(&self) -> &AccessList {
        self.view.access().list()
    }

    /// Whether the subject of a record still belongs to the overlay.
    pub fn admits(&self, record: &Record) -> bool {
        self.access_list().admits(record.grant())
    }

    /// The current role of the node that presented the verified grant `shown`;
    /// `None` if the node isn't a member.
    pub fn role(&self, shown: &Grant) -> Option<Role> {
        self.view.access().role(shown)
    }

    /// Whether a connected peer has confirmed that its disk has this node as a member,
    /// and our current access list.
    pub fn has_receipt(&self, peer: &NodeId) -> bool {
        self.access_sync.has_receipt(&self.view, peer)
    }

    /// The latest eviction, and the members whose records don't show that they have all evictions; `None` if
    /// there is no such member. Peers are left out, because each connection compares the access lists.
    pub fn unconfirmed_eviction(&self) -> Option<(&Removal, Vec<NodeId>)> {
        let latest = self.access_list().evicted().max_by_key(|eviction| eviction.at())?;
        let expected = self.view.access().evictions_tag();
        let mut members = Vec::new();
        for record in self.records() {
            let id = record.id();
            let is_confirmed = record.statement().tags.get(tag::EVICTIONS) == expected.as_ref()
                || self.access_list().evicted().all(|eviction| eviction.signer() == id);
            if !is_confirmed && id != self.me() && !self.is_connected(&id) {
                members.push(id);
            }
        }
        (!members.is_empty()).then_some((latest, members))
    }

    /// The eviction or the leave of this node, if it is removed.
    pub fn eviction(&self) -> Option<&Removal> {
        self.view.access().own_removal()
    }

    /// Whether a peer is leaving too; `None` if it hasn't answered, or this node isn't leaving.
    pub fn is_leaving_too(&self, peer: &NodeId) -> Option<bool> {
        self.leaves.is_leaving_too(peer)
    }

    /// Signs this node's leave. The leave has no effect until it is passed to
    /// [`Input::Leave`](crate::Input::Leave), or to [`Input::AccessChanges`](crate::Input::AccessChanges) to
    /// leave without a peer's confirmation.
    pub fn sign_leave(&self, at: WallTime) -> Arc<AccessChange> {
        self.local.sign_leave(at)
    }

    /// Whether these changes have valid signatures, and this node would be no member with them.
    pub fn would_be_removed_by(&self, changes: &[Arc<AccessChange>]) -> bool {
        let mut list = self.access_list().clone();
        list.merge(self.cx.config().overlay, changes.to_vec()).is_ok() && !list.admits(self.record().grant())
    }
}
