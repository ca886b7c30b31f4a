//! What may be concluded about a member. There are three views of its row, and a function takes or calls the
//! one that it may trust:
//!
//! | view | its source | it may |
//! |---|---|---|
//! | [`Live`] | the member has said it on the current connection | end a wait, a leave or a recovery |
//! | [`Kept`] | the member has said it, also on an earlier connection or in a letter | count the writes that are only here; choose those to mail |
//! | [`Shown`] | any member has said it | be shown to a person |
//!
//! Suppose that bob acknowledges ada's writes 1 to 7 and closes his laptop, and that she then makes write 8.
//! His kept clock (see the [terms](crate#terms)) tells her that only one write is on her machine alone. But he
//! may return with an older disk, so it ends no wait. Later pi reports that bob has write 8. pi may lie, so ada
//! only shows that.
//!
//! Two decisions trust a bit of the echo, which is hearsay:
//!
//! - [`State::agrees_trusting_partial_mesh`], because a partial mesh has no connection to most members.
//! - [`State::log_position_trusting_bits`], because a false bit then costs a state transfer, but no data.

use super::State;
use crate::state::holdings::common_prefix;
use crate::state::holdings::row::{MatrixRow, Row, is_later};
use crate::state::peer::Peer;
use chinwag_base::{Generation, MemberState, NodeId, WallTime};
use chinwag_crdt::{Clock, Dot};

/// What a member has said on its current connection.
#[derive(Clone, Copy)]
pub struct Live<'a> {
    state: &'a State,
    member: NodeId,
    peer: &'a Peer,
}

/// What a member has said itself, on any connection or in a letter.
#[derive(Clone, Copy)]
pub struct Kept<'a> {
    state: &'a State,
    row: &'a Row,
    peer: Option<&'a Peer>,
}

/// All that is known or reported of a member. It may be false.
#[derive(Clone, Copy)]
pub struct Shown<'a> {
    state: &'a State,
    member: NodeId,
    row: &'a Row,
    peer: Option<&'a Peer>,
}

impl<'a> Live<'a> {
    pub(crate) fn member(self) -> NodeId {
        self.member
    }

    /// A lower bound of the member's durable clock.
    pub(crate) fn clock(self) -> &'a Clock {
        self.peer.known_clock()
    }

    /// Whether the member has acknowledged the write `dot`, and all earlier ones of its writer.
    pub fn has(self, dot: Dot) -> bool {
        self.clock().base(dot.replica) >= dot.counter
    }

    /// Whether the member's last summary equals the local one, however old it may be.
    pub(crate) fn is_in_sync(self) -> bool {
        self.peer.is_in_sync(self.state.replica())
    }

    /// Whether the member is online and has exactly the local state, and its row isn't marked.
    pub fn agrees(self) -> bool {
        self.is_in_sync() && self.state.is_alive(self.member) && !self.state.is_marked(self.member)
    }

    /// Whether the member has acknowledged all durable local writes. False if it has the same writes and
    /// another state.
    pub fn has_all(self) -> bool {
        let replica = self.state.replica();
        if self.peer.summary().is_some_and(|theirs| theirs.clock == replica.clock_digest()) {
            return self.is_in_sync();
        }
        self.peer.has_reported() && self.clock().contains_all(replica.clock())
    }
}

impl Kept<'_> {
    /// The writes that the member has acknowledged.
    pub fn clock(self) -> Clock {
        self.row.own_word(self.peer, self.state.replica().clock())
    }

    /// The process of the member that has last reported its whole clock.
    pub fn generation(self) -> Generation {
        self.row.seen().generation
    }

    /// When this node has last seen the member, by the local wall clock.
    pub fn last_seen(self) -> Option<WallTime> {
        self.row.seen().at
    }
}

impl Shown<'_> {
    /// The writes that the member has; `None` if no member has reported its clock.
    pub fn clock(self) -> Option<Clock> {
        let mut clocks = self.row.shown_clocks(self.peer);
        let mut union = clocks.next()?.clone();
        clocks.for_each(|clock| union.merge(clock));
        Some(union)
    }

    /// What this node tells its peers about the member.
    pub(crate) fn matrix_row(self, now: WallTime) -> Option<MatrixRow> {
        Some(MatrixRow { sighting: self.row.latest_sighting(now), clock: self.clock()? })
    }

    /// Whether the member has made the write `dot`, or has it.
    pub fn has(self, dot: Dot) -> bool {
        dot.replica.node == self.member || self.row.shown_clocks(self.peer).any(|clock| clock.covers(dot))
    }

    /// The number of local writes that the member isn't known to have; `None` if its clock is unknown.
    pub fn unconfirmed(self) -> Option<u64> {
        // A member has its own writes, whether it has acknowledged them or not.
        Some(self.state.count_writes_beyond(&self.clock()?, |writer| writer != self.member))
    }

    /// The peer from which this node knows more about the member than it has seen itself.
    pub fn witness(self) -> Option<NodeId> {
        self.row.hearsay().map(|(from, _)| *from)
    }

    /// The peer on whose word alone the member [has](Shown::has) the write `dot`.
    pub fn witness_of(self, dot: Dot) -> Option<NodeId> {
        let is_witnessed = self.row.witnessed_clocks(self.peer).any(|clock| clock.covers(dot));
        self.witness().filter(|_| dot.replica.node != self.member && !is_witnessed && self.has(dot))
    }

    /// When any member has last seen the member, by the local wall clock, and the peer that has reported it.
    /// A peer that has seen the member go together with this node adds nothing.
    pub fn last_seen(self) -> Option<(WallTime, Option<NodeId>)> {
        let own = self.row.seen().at;
        match self.row.hearsay() {
            Some((from, heard)) if is_later(heard.sighting.at, own) => {
                Some((heard.sighting.at?, Some(*from)))
            }
            _ => Some((own?, None)),
        }
    }

    /// Whether the online member has had the local state, as this node has seen or a peer has reported.
    pub(crate) fn has_bit(self) -> bool {
        self.row.has_bit(self.state.replica())
    }

    /// Like [`Live::is_in_sync`], but a bit counts too, unless the member's own summary speaks against it.
    pub(crate) fn is_in_sync(self) -> bool {
        match self.peer.filter(|peer| peer.summary().is_some()) {
            Some(peer) => peer.is_in_sync(self.state.replica()) || self.has_bit() && peer.is_following(),
            None => self.has_bit() && self.state.members().has_partial_mesh(),
        }
    }

    /// Like [`Live::agrees`], with [`Shown::is_in_sync`].
    pub(crate) fn agrees(self) -> bool {
        self.is_in_sync() && self.state.is_alive(self.member) && !self.row.is_marked()
    }

    /// Whether the member doesn't answer, by this node's list or by a peer's row. After a start or a sleep, this
    /// node's own verdict takes seconds. But a row may be older than the return of a member that is connected.
    pub(crate) fn is_absent(self) -> bool {
        self.state.members().get(self.member).is_some_and(|member| member.state != MemberState::Alive)
            || self.witness().is_some() && self.peer.is_none()
    }
}

/// The views, and the two exceptions.
impl State {
    /// `None` if `member` isn't connected.
    pub(crate) fn live(&self, member: NodeId) -> Option<Live<'_>> {
        Some(Live { state: self, member, peer: self.peers.get(&member)? })
    }

    pub(crate) fn kept(&self, member: NodeId) -> Kept<'_> {
        Kept { state: self, row: self.holdings.row(member), peer: self.peers.get(&member) }
    }

    pub(crate) fn shown(&self, member: NodeId) -> Shown<'_> {
        Shown { state: self, member, row: self.holdings.row(member), peer: self.peers.get(&member) }
    }

    /// [`Live::agrees`], except that a member of a partial mesh that has sent no summary counts by its bit. That
    /// ends a loss, settles a replica after a transfer, gives up a missing manifest, and ends `chinwag wait`
    /// among hundreds of members.
    pub(crate) fn agrees_trusting_partial_mesh(&self, member: NodeId) -> bool {
        match self.live(member).filter(|live| live.peer.summary().is_some()) {
            Some(live) => live.agrees(),
            None => self.shown(member).agrees(),
        }
    }

    /// The log position up to which a bit shows that `member` has all entries. An earlier bit of an unconnected
    /// member doesn't count, so that the log is kept for its return.
    pub(super) fn log_position_trusting_bits(&self, member: NodeId) -> u64 {
        let shown = self.shown(member);
        if shown.is_in_sync() {
            return self.replica.position();
        }
        if shown.peer.is_some_and(Peer::is_following) { shown.row.echoed_position() } else { 0 }
    }
}

/// What the members have said themselves.
impl State {
    /// The last acknowledged clock of each other member.
    pub(crate) fn kept_clocks(&self) -> impl Iterator<Item = (NodeId, Clock)> {
        self.members.others().map(|member| (member.node, self.kept(member.node).clock()))
    }

    /// Number of writes that no other member has made or acknowledged.
    pub(crate) fn writes_only_here(&self) -> u64 {
        let mut elsewhere = Clock::new();
        self.kept_clocks().for_each(|(_, clock)| elsewhere.merge(&clock));
        self.count_writes_beyond(&elsewhere, |writer| !self.is_other_member(writer))
    }

    /// The number of local writes that `theirs` lacks, of the writers that count.
    fn count_writes_beyond(&self, theirs: &Clock, counts: impl Fn(NodeId) -> bool) -> u64 {
        let runs = self.replica.clock().minus(theirs).filter(|(writer, _)| counts(writer.node));
        runs.map(|(_, counters)| counters.end() - counters.start() + 1).fold(0, u64::saturating_add)
    }

    /// See [`Gossip::confirmed`](crate::Gossip::confirmed).
    pub(crate) fn confirmed(&self) -> Clock {
        let ours = self.replica.clock();
        let mut confirmed = ours.only(ours.replicas().filter(|writer| writer.node != self.replica.me().node));
        confirmed.merge(self.holdings.confirmed());
        self.kept_clocks().for_each(|(_, clock)| confirmed.merge(&clock));
        // A peer may have reported writes that never arrive, so only those count that this node has. But a
        // replica that has lost state must keep the others too, because it waits for them.
        if self.replica.loss().has_lost_writes() { confirmed } else { common_prefix(&confirmed, ours) }
    }

    /// Whether the local clock lacks a write that a peer has confirmed on an earlier connection.
    pub(crate) fn lacks_confirmed_writes(&self) -> bool {
        !self.replica.clock().contains_all(self.holdings.confirmed())
    }

    pub(crate) fn end_loss(&mut self) {
        self.replica.integrity_mut().end_loss();
        self.holdings.forget_lost_writes(self.replica.clock());
        self.record_synced_members();
    }

    /// After a loss of state, records which members are in sync, and so have returned all that they had. See
    /// [`Integrity::awaits`](chinwag_crdt::Integrity::awaits).
    pub(crate) fn record_synced_members(&mut self) {
        if self.replica.loss().synced.is_some() && self.members.are_known() {
            let others =
                self.members.others().map(|it| (it.node, self.agrees_trusting_partial_mesh(it.node)));
            let others = Vec::from_iter(others);
            self.integrity_mut().on_members_compared(&others);
        }
    }
}
