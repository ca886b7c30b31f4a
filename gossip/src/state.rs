//! The shared state: this node's replica, the members, and the clock of each connected peer.
//! All components of `Gossip` read it, and those that change it take `&mut State`.
//!
//! The components don't call each other, so this is where they learn of each other's results. For example,
//! when bob acknowledges a write, [`State::record_acknowledgement`] extends his known clock and marks him as
//! updated. `Gossip` finds him in [`State::take_updated`], and answers the clients that have waited for him.
//! Once all members have the write, [`State::cut_log`] drops it from the log.
//!
//! - [`members`] is the member list, and [`versions`] numbers the states of the local clock.
//! - [`peer`] has what this node knows about a connected member, within the limits of [`peer_clock`].
//! - [`rings`] orders the connected members, to choose those to which a write is forwarded.
//! - [`holdings`] has one row for each member, which outlasts its connection, and [`knowledge`] says what may be
//!   concluded from it.
//!
//! The crate's documentation explains the [terms](crate#terms).

pub(crate) mod holdings;
pub(crate) mod knowledge;
pub(crate) mod members;
pub(crate) mod peer;
mod peer_clock;
mod rings;
pub(crate) mod versions;

use crate::backlog::Backlog;
use crate::spans::Spans;
use crate::state::holdings::Holdings;
use crate::state::holdings::row::{MailedWord, MatrixRow};
use crate::state::members::Members;
use crate::state::peer::{Comparison, Peer};
use crate::state::rings::Rings;
use crate::state::versions::{Version, Versions};
use crate::{Member, Refusal, Report, Summary};
use chinwag_base::limits::{COUNTER_AHEAD_MAX, MATRIX_MEMBERS_MAX};
use chinwag_base::{Digest, Generation, MemberState, Moment, NodeId, ReplicaId, WallTime};
use chinwag_crdt::{Bundle, Change, Clock, Dot, Integrity, Replica};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

pub(crate) struct State {
    replica: Replica,
    versions: Versions,
    members: Members,
    peers: BTreeMap<NodeId, Peer>,
    rings: Rings,
    holdings: Holdings,
    /// Peers that get no requests until the given time, because they failed to deliver.
    backoffs: BTreeMap<NodeId, Moment>,
    /// Nodes whose clock, summary, connection or membership has changed since the last
    /// [`State::take_updated`].
    updated: BTreeSet<NodeId>,
    /// The highest counter of this node's own dots that other members have removed or covered.
    claimed: u64,
}

impl State {
    pub(crate) fn new(replica: Replica, holdings: Holdings) -> Self {
        let versions = Versions::new(replica.clock_digest());
        let members = Members::new(replica.me().node);
        let rings = Rings::new(replica.me().node);
        State {
            replica,
            versions,
            members,
            peers: BTreeMap::new(),
            rings,
            holdings,
            backoffs: BTreeMap::new(),
            updated: BTreeSet::new(),
            claimed: 0,
        }
    }

    /// Takes the nodes whose known clock, summary, connection or membership has changed since the last call.
    pub(crate) fn take_updated(&mut self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.updated)
    }

    pub(crate) fn replica(&self) -> &Replica {
        &self.replica
    }

    pub(crate) fn replica_mut(&mut self) -> &mut Replica {
        &mut self.replica
    }

    pub(crate) fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Applies the staged entries, which `bundles` must contain. Returns the resulting changes.
    pub(crate) fn commit(&mut self, bundles: &[Arc<Bundle>]) -> Vec<Change> {
        let changes = self.replica.commit();
        if !bundles.is_empty() {
            self.bump_version(bundles.iter().map(|bundle| bundle.first().replica));
        }
        changes
    }

    /// Starts a new version of the local clock, after the clock has changed for `replicas`.
    pub(crate) fn bump_version(&mut self, replicas: impl IntoIterator<Item = ReplicaId>) {
        self.versions.commit(replicas, self.replica.clock_digest());
    }

    pub(crate) fn integrity(&self) -> &Integrity {
        self.replica.integrity()
    }

    pub(crate) fn integrity_mut(&mut self) -> &mut Integrity {
        self.replica.integrity_mut()
    }

    /// Records that all online members have the local state. A connected one must have said so itself.
    pub(crate) fn record_online_agreement(&mut self) {
        let certain: Vec<NodeId> =
            self.members.online().filter(|id| self.agrees_trusting_partial_mesh(*id)).collect();
        // The first agreement needs all of them at once, and a later one adds single members.
        if certain.len() == self.members.alive_others() || self.integrity().may_complete_peer() {
            let others = self.members.others().map(|member| member.node);
            self.replica.integrity_mut().on_online_members_agree(certain.into_iter(), others);
        }
    }

    /// Returns the dot of an entry in `bundle` that differs from the local log's entry with the same dot.
    pub(crate) fn forked_dot(&self, bundle: &Bundle) -> Option<Dot> {
        for entry in bundle.entries() {
            if let Some(ours) = self.replica.entry(entry.dot)
                && ours != entry
            {
                return Some(entry.dot);
            }
        }
        None
    }

    /// Records that other members have removed or covered this node's dots up to `counter`.
    ///
    /// Suppose that this node has made 7 writes, and a malicious member convinces a peer that it has made 20.
    /// That peer would ignore the writes 8 to 20 as duplicates, so this node skips these counters. An
    /// implausibly high counter is ignored, because it would use up the range of counters.
    pub(crate) fn record_claimed_counter(&mut self, counter: u64) {
        let last = self.replica.clock().last(self.replica.me());
        if counter <= last.saturating_add(2 * COUNTER_AHEAD_MAX) {
            self.claimed = self.claimed.max(counter);
        }
    }

    /// The counter up to which this node must skip its own dots, if any.
    pub(crate) fn counter_to_skip_to(&self) -> Option<u64> {
        let last_used = self.replica.clock().last(self.replica.me());
        if self.claimed > last_used { Some(self.claimed) } else { None }
    }

    /// Whether the clock of a running state transfer covers the entry `dot`,
    /// which is then neither requested nor accepted.
    pub(crate) fn is_in_transfer(&self, dot: Dot) -> bool {
        self.replica.session().is_some_and(|session| session.clock.covers(dot))
    }

    /// Whether the running state transfer brings some of the missing writes of `bundle`, but not all. The
    /// replica then takes the others only after the transfer. Only forgery or damage causes this.
    pub(crate) fn is_split_by_transfer(&self, bundle: &Bundle) -> bool {
        let missing = || bundle.dots().filter(|dot| !self.replica.clock().covers(*dot));
        missing().any(|dot| self.is_in_transfer(dot)) && !missing().all(|dot| self.is_in_transfer(dot))
    }

    /// Whether a write is applied, or will be before any bundle that arrives from now on: it waits for the
    /// disk, or the running state transfer brings it.
    pub(crate) fn has(&self, dot: Dot, backlog: Backlog<'_>) -> bool {
        self.replica.clock().covers(dot) || backlog.dots.contains(dot) || self.is_in_transfer(dot)
    }

    /// The local clock, with the writes of a running state transfer and the `queued` ones.
    pub(crate) fn clock_with(&self, queued: &Spans) -> Clock {
        let mut clock = self.replica.clock().clone();
        if let Some(session) = self.replica.session() {
            clock.merge(&session.clock);
        }
        queued.add_to(&mut clock);
        clock
    }

    /// A dot that `theirs`, the clock of a peer, covers and the local clock lacks. Dots in `excluded`, dots
    /// of a running state transfer and dots that would be refused are left out.
    pub(crate) fn first_missing(&self, theirs: &Clock, excluded: &[&Spans]) -> Option<Dot> {
        let ours = self.replica.clock();
        let beyond_transfer = self.replica.session().map(|session| theirs.without(&session.clock));
        for (replica, range) in beyond_transfer.as_ref().unwrap_or(theirs).minus(ours) {
            if !self.replica.can_accept(Dot::new(replica, *range.start())) {
                continue;
            }
            if let Some(counter) = first_not_excluded(replica, range, excluded) {
                return Some(Dot::new(replica, counter));
            }
        }
        None
    }
}

/// The first of the `counters` of `replica` that is in none of the `excluded` sets.
fn first_not_excluded(replica: ReplicaId, counters: RangeInclusive<u64>, excluded: &[&Spans]) -> Option<u64> {
    let mut counter = *counters.start();
    // Skipping a run of one set may land in a run of another, so this repeats until no set moves the counter.
    while counter <= *counters.end() {
        let before = counter;
        for spans in excluded {
            counter = spans.skip(replica, counter)?;
        }
        if counter == before {
            return Some(counter);
        }
    }
    None
}

/// Members and peers.
impl State {
    pub(crate) fn members(&self) -> &Members {
        &self.members
    }

    pub(crate) fn members_mut(&mut self) -> &mut Members {
        &mut self.members
    }

    pub(crate) fn is_other_member(&self, node: NodeId) -> bool {
        node != self.replica.me().node && self.members.get(node).is_some()
    }

    pub(crate) fn set_member(&mut self, member: Member) {
        self.updated.insert(member.node);
        let old = self.members.get(member.node).cloned();
        if !member.state.is_online() || old.as_ref().is_none_or(|old| old.generation != member.generation) {
            self.holdings.remove_bit(member.node);
        }
        if member.state != MemberState::Alive && old.as_ref().is_some_and(|old| old.state != member.state) {
            self.mark(member.node);
        }
        // A member's ephemeral values are shown while it is online. After a sleep of this node, a member is
        // `Connecting`, which says nothing about that member. So its values stay as they were.
        if member.state != MemberState::Connecting || old.is_none() {
            self.replica.set_present(member.node, member.state.is_online().then_some(member.generation));
        }
        if !member.state.is_online() && old.is_none_or(|old| old.state.is_online()) {
            self.holdings.mark_changed(member.node);
        }
        let had_matrix = self.has_matrix();
        self.members.insert(member);
        if had_matrix && !self.has_matrix() {
            // The reports of peers would no longer be kept up to date.
            self.holdings.rows_mut().for_each(|row| row.set_hearsay(None));
        }
    }

    pub(crate) fn remove_member(&mut self, node: NodeId) {
        self.updated.insert(node);
        if self.members.get(node).is_some() {
            self.integrity_mut().on_member_removed();
        }
        self.members.remove(node);
        self.holdings.remove(node);
        self.replica.set_present(node, None);
    }

    pub(crate) fn set_partial_mesh(&mut self, is_partial: bool) {
        self.members.set_partial_mesh(is_partial);
        // This decides whether the bits of unconnected members count.
        self.updated.extend(self.members.online());
    }

    pub(crate) fn is_alive(&self, node: NodeId) -> bool {
        self.members.is_alive(node)
    }

    /// The connected peers, in id order.
    pub(crate) fn peers(&self) -> &BTreeMap<NodeId, Peer> {
        &self.peers
    }

    pub(crate) fn peer_mut(&mut self, id: NodeId) -> Option<&mut Peer> {
        self.peers.get_mut(&id)
    }

    pub(crate) fn connect(&mut self, id: NodeId) {
        self.updated.insert(id);
        self.rings.insert(id);
        self.peers.insert(id, Peer::default());
    }

    /// Removes a peer and stores its acknowledged clock. Returns whether the peer was connected.
    pub(crate) fn disconnect(&mut self, id: NodeId) -> bool {
        self.backoffs.remove(&id);
        self.rings.remove(id);
        self.updated.insert(id);

        // In a partial mesh an unconnected member counts by its bit. So a bit that the peer's own summary has
        // refuted would count again.
        if self.peers.contains_key(&id) && !self.shown(id).agrees() {
            self.holdings.remove_bit(id);
        }

        let Some(peer) = self.peers.remove(&id) else { return false };
        if self.members.get(id).is_some() {
            self.holdings.keep(id, &peer, self.replica.clock());
        } else {
            self.holdings.remove(id);
        }
        true
    }

    /// Whether `member` has connected, and its clock hasn't arrived yet.
    pub(crate) fn is_returning(&self, member: NodeId) -> bool {
        self.peers.get(&member).is_some_and(|peer| !peer.is_clock_known())
    }

    pub(crate) fn live_peers(&self) -> impl Iterator<Item = (NodeId, &Peer)> {
        self.peers.iter().map(|(id, peer)| (*id, peer)).filter(|(id, _)| self.is_alive(*id))
    }

    /// This node's successors on three rings, among the live peers that are candidates.
    pub(crate) fn successors(&self, is_candidate: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        self.rings.successors(|id| self.is_alive(id) && is_candidate(id))
    }

    /// Suspends requests to the connected peer `id` until the time `until`.
    pub(crate) fn back_off(&mut self, id: NodeId, until: Moment) {
        if self.peers.contains_key(&id) {
            self.backoffs.insert(id, until);
        }
    }

    pub(crate) fn expire_backoffs(&mut self, now: Moment) {
        self.backoffs.retain(|_, until| *until > now);
    }

    pub(crate) fn next_backoff_end(&self) -> Option<Moment> {
        self.backoffs.values().min().copied()
    }

    pub(crate) fn is_backed_off(&self, id: NodeId) -> bool {
        self.backoffs.contains_key(&id)
    }

    /// Whether a state transfer may be requested from a peer now.
    pub(crate) fn can_serve_cells(&self, id: NodeId) -> bool {
        self.peers.contains_key(&id) && !self.is_backed_off(id)
    }

    /// Peers from which a state transfer may be requested, most trusted first: admins, then peers whose state
    /// another peer shares, then the rest.
    pub(crate) fn transfer_sources(&self) -> Vec<(NodeId, &Peer)> {
        let mut peers_with_state: BTreeMap<Digest, usize> = BTreeMap::new();
        for summary in self.peers.values().filter_map(Peer::summary) {
            *peers_with_state.entry(summary.both()).or_default() += 1;
        }
        // A transfer deletes the values that its sender lacks, and no signature can prove that it is right.
        let distrust = |(id, peer): &(NodeId, &Peer)| {
            if self.members.is_admin(*id) {
                return 0;
            }
            let is_shared = peer.summary().is_some_and(|summary| peers_with_state[&summary.both()] > 1);
            if is_shared { 1 } else { 2 }
        };
        let sources = self.peers.iter().map(|(id, peer)| (*id, peer));
        let mut sources: Vec<_> = sources.filter(|(id, _)| self.can_serve_cells(*id)).collect();
        sources.sort_by_key(distrust);
        sources
    }
}

/// Comparisons with peers.
impl State {
    /// A summary of the durable local state, with `number` left at zero.
    pub(crate) fn summary(&self) -> Summary {
        let clock = self.replica.clock_digest();
        let state = self.replica.digest();
        let unsettled = !self.integrity().may_settle_peer();
        let incomplete = !self.integrity().may_read_all();
        Summary { number: 0, clock, state, unsettled, incomplete }
    }

    /// The writes that the connected peers are known to have, except for peers with this node's state.
    pub(crate) fn clock_of_differing_peers(&self) -> Clock {
        let mut clock = Clock::new();
        for (_, peer) in self.peers.iter().filter(|(id, _)| !self.shown(**id).is_in_sync()) {
            clock.merge(peer.known_clock());
        }
        clock
    }

    /// Records the local clock as the clock of the member `id`, if that member has exactly the local state.
    pub(crate) fn record_clock_if_in_sync(&mut self, id: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id)
            && peer.is_in_sync(&self.replica)
        {
            peer.mark_in_sync(self.replica.clock(), self.versions.now());
            self.holdings.mark_synced(id);
        } else if self.shown(id).is_in_sync() {
            self.holdings.row_mut(id).set_echoed(self.replica.clock().clone(), self.replica.position());
        }
    }

    /// Records that the peer `from` covers `clock`, as shown by an acknowledgement or a transfer context.
    ///
    /// # Errors
    /// If the clock covers writes that this node never made.
    pub(crate) fn record_acknowledgement(&mut self, from: NodeId, clock: &Clock) -> Result<(), Refusal> {
        self.check_clock(clock)?;
        if let Some(peer) = self.peers.get_mut(&from) {
            self.updated.insert(from);
            peer.merge_acknowledged_clock(clock, self.replica.clock());
        }
        Ok(())
    }

    fn check_clock(&mut self, clock: &Clock) -> Result<(), Refusal> {
        // No correct peer covers a write of this process that isn't durable here. It may have received the
        // write before the fsync ended, but then its message has waited for that end.
        let me = self.replica.me();
        let claimed = clock.last(me);
        if claimed <= self.replica.clock().last(me) {
            return Ok(());
        }
        // A malicious member may have misled the peer, which would then ignore future writes with these
        // counters. So skip the counters.
        self.record_claimed_counter(claimed);
        Err(Refusal::BogusClock)
    }

    /// Merges a part of a peer's clock report. Returns false if the report is complete but refers to a base
    /// clock that this node lacks.
    ///
    /// # Errors
    /// If the reported clock covers writes that this node never made.
    pub(crate) fn record_clock_report(&mut self, from: NodeId, report: &Report) -> Result<bool, Refusal> {
        self.check_clock(&report.clock)?;
        let Some(peer) = self.peers.get_mut(&from) else { return Ok(false) };
        self.updated.insert(from);
        if !peer.is_clock_known() {
            // The peer may have returned with an older disk.
            self.holdings.row_mut(from).forget_echoed();
        }
        peer.merge_reported_clock(&report.clock, self.replica.clock());
        if report.more {
            return Ok(true);
        }
        Ok(peer.completes_report(report.since, report.summary.clock))
    }

    /// Returns the number of local writes that `peer` lacks;
    /// `None` if it lacks none or was already reported as behind.
    pub(crate) fn newly_behind(&mut self, peer: NodeId) -> Option<u64> {
        self.peers.get_mut(&peer)?.newly_behind(self.replica.clock())
    }

    /// Compares a peer's summary with the local summary, and updates the peer's known clock.
    pub(crate) fn compare(
        &mut self,
        from: NodeId,
        theirs: Summary,
        now: Moment,
        settle_timeout: Duration,
    ) -> Comparison {
        let ours = self.summary();
        let has_bit = self.shown(from).has_bit();
        let Some(peer) = self.peers.get_mut(&from) else { return Comparison::Outdated };
        let comparison = peer.compare(theirs, ours, now, settle_timeout);

        let is_behind = comparison == Comparison::OtherClock && self.versions.had_recent_digest(theirs.clock);
        if is_behind && has_bit {
            // A bit may overtake a summary that is merely behind. But here the bit was first, so it is
            // suspect.
            peer.doubt_bits();
            self.holdings.row_mut(from).forget_echoed();
        } else if !is_behind && !matches!(comparison, Comparison::Outdated | Comparison::Same) {
            // The peer may have a write that this node lacks, and a bit may be older than that write.
            peer.doubt_bits();
        }

        if comparison != Comparison::Outdated {
            self.updated.insert(from);
        }
        if !matches!(comparison, Comparison::Outdated | Comparison::OtherClock) {
            peer.record_covered_clock(self.replica.clock(), self.versions.now());
        }
        comparison
    }

    /// Records that the peer `id` has confirmed having `clock`, the local clock at `version`.
    /// Returns whether that version is still current.
    pub(crate) fn record_equal_clock(&mut self, id: NodeId, clock: &Clock, version: Version) -> bool {
        if let Some(peer) = self.peers.get_mut(&id) {
            self.updated.insert(id);
            peer.record_equal_clock(clock, version);
        }
        version == self.versions.now()
    }

    /// Records that the peer `id` has the current local state.
    pub(crate) fn mark_peer_state_equal(&mut self, id: NodeId, unsettled: bool) {
        let ours = self.summary();
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.record_equal_state(ours, unsettled);
        }
    }

    /// Builds the next report of the local clock for the peer `to`. Returns the digest that the changes refer
    /// to, and the parts.
    pub(crate) fn next_report(&mut self, to: NodeId) -> Option<(Option<Digest>, Vec<Clock>)> {
        Some(self.peers.get_mut(&to)?.next_report(self.replica.clock(), &self.versions))
    }
}

/// The rows of the members.
impl State {
    pub(crate) fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    pub(crate) fn holdings_mut(&mut self) -> &mut Holdings {
        &mut self.holdings
    }

    /// Records that the messages of `id` may be old, and that its pushes may be lost. A new connection has no
    /// such past, so only the row of a peer is marked.
    pub(crate) fn mark(&mut self, id: NodeId) {
        if self.peers.contains_key(&id) {
            self.holdings.row_mut(id).mark();
            self.updated.insert(id);
        }
    }

    pub(crate) fn is_marked(&self, id: NodeId) -> bool {
        self.holdings.row(id).is_marked()
    }

    /// Records that an exchange with `id` has ended, so that this node has the writes that it has reported.
    pub(crate) fn record_answer(&mut self, id: NodeId) {
        if self.holdings.row_mut(id).on_answered() {
            self.updated.insert(id);
        }
    }

    /// Call this after each message of the peer `from`. That of an offline member has waited in a connection,
    /// and may be older than the peers' rows.
    pub(crate) fn record_own_word(&mut self, from: NodeId) {
        if self.peers.get(&from).is_some_and(Peer::is_clock_known)
            && let Some(member) = self.members.get(from).filter(|member| member.state.is_online())
        {
            self.holdings.row_mut(from).on_whole_clock(member.generation);
        }
    }

    /// Records that the process `generation` of `member` has had `clock`, as its letters say.
    ///
    /// # Errors
    /// If the clock covers writes that this node never made.
    pub(crate) fn record_mailed_word(
        &mut self,
        member: NodeId,
        generation: Generation,
        clock: &Clock,
    ) -> Result<(), Refusal> {
        let Some(latest) = self.members.others().find(|it| it.node == member).map(|it| it.generation) else {
            return Ok(());
        };
        self.check_clock(clock)?;
        let word = MailedWord { generation, is_latest: generation == latest, clock };
        if self.holdings.row_mut(member).merge_mailed(word, self.peers.get(&member), self.replica.clock()) {
            self.holdings.mark_changed(member);
        }
        Ok(())
    }

    /// Records that `id` has had the local state. Returns whether that is news.
    pub(crate) fn record_bit(&mut self, id: NodeId) -> bool {
        let is_news = !self.shown(id).has_bit();
        if is_news {
            self.holdings.row_mut(id).set_bit(&self.replica);
            self.updated.insert(id);
        }
        is_news
    }

    /// Whether the members are few enough to pass on their rows.
    pub(crate) fn has_matrix(&self) -> bool {
        self.members.count() <= MATRIX_MEMBERS_MAX
    }

    /// Merges the report of the peer `from` about `member`.
    pub(crate) fn record_hearsay(&mut self, member: NodeId, from: NodeId, new: MatrixRow, now: WallTime) {
        if self.is_other_member(member) && self.has_matrix() {
            let mut shown = self.shown(member).matrix_row(now).unwrap_or_default();
            // The writers that a connected member has invented must not outlast its connection.
            shown.clock = shown.clock.only(self.replica.clock().replicas());
            if self.holdings.row_mut(member).merge_hearsay(from, new, shown, self.replica.clock()) {
                self.holdings.mark_changed(member);
            }
        }
    }
}

/// Retention of log entries and of reset baselines.
impl State {
    /// Drops log entries that every member covers, and the oldest ones beyond the size limit.
    /// Of the entries that all members have, about `entries_max` are dropped at most.
    pub(crate) fn cut_log(&mut self, bytes_max: usize, entries_max: usize) {
        let covered = self.log_position_covered_by_all();
        let mut entries = 0;
        let beyond_max =
            self.replica.bundles_after(0).take_while(|(at, _)| *at <= covered).find(|(_, bundle)| {
                entries += bundle.entries().len();
                entries > entries_max
            });
        let end = beyond_max.map_or(covered, |(at, _)| at);
        self.replica.cut_log(end);
        self.replica.cut_log_to(bytes_max);
        self.drop_reset_baselines();
    }

    /// The log position up to which every member is known to have all entries.
    fn log_position_covered_by_all(&mut self) -> u64 {
        if !self.members.are_known() {
            return 0;
        }
        for peer in self.peers.values_mut() {
            peer.advance_covered_log_position(&self.replica, self.versions.now());
        }
        let covered = self.members.others().map(|member| {
            let first_hand = self.peers.get(&member.node).map_or(0, Peer::covered_log_position);
            first_hand.max(self.log_position_trusting_bits(member.node))
        });
        covered.min().unwrap_or(self.replica.position())
    }

    /// Members for which log entries are kept, because these members aren't known to have every logged entry.
    pub(crate) fn log_waits_for(&self) -> Vec<NodeId> {
        if self.replica.log_len() == 0 {
            return Vec::new();
        }
        let now = self.versions.now();
        let mut lacking = Vec::new();
        for member in self.members.others() {
            let peer = self.peers.get(&member.node);
            let first_hand = peer.map_or(0, |peer| peer.covered_log_position_from(0, &self.replica, now));
            if first_hand.max(self.log_position_trusting_bits(member.node)) < self.replica.position() {
                lacking.push(member.node);
            }
        }
        lacking
    }

    /// Drops the reset baselines of replicas that can't deliver an increment from before the reset any more:
    /// this node, or the current generation of a peer that is in sync. Baselines of earlier generations stay,
    /// because a long-absent member may still have writes of those generations.
    ///
    /// A *reset baseline* records which increments of one writer the reset of a counter has removed.
    fn drop_reset_baselines(&mut self) {
        if !self.replica.has_baselines_without_increments() {
            return;
        }
        let mut caught_up = BTreeSet::from([self.replica.me()]);
        for (&node, peer) in &self.peers {
            if peer.is_in_sync(&self.replica)
                && let Some(generation) = peer.generation()
            {
                caught_up.insert(ReplicaId { node, generation });
            }
        }
        self.replica.drop_reset_baselines(|replica| caught_up.contains(&replica));
    }
}
