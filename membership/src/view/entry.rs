//! One member's entry in the view.

use crate::detector::pauses::Pauses;
use crate::message::{Claim, Update, Verdict};
use crate::view::record::Record;
use crate::view::version::{State, Version};
use chinwag_base::{Address, Digest, MemberState, Moment, Name, NodeId, Role};
use std::sync::Arc;
use std::time::Duration;

/// A state that only this node holds for a member, and doesn't gossip. Any sign of life ends it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unverified {
    /// The member is suspect by our own phi, and no indirect prober has answered.
    Suspect,
    /// The member is down by our own phi, and too few indirect probers have answered.
    Down,
    /// The member is known only from disk, or from a peer that doesn't know it to be alive.
    NotYetHeard,
}

#[derive(Debug)]
pub(crate) struct Entry {
    record: Arc<Record>,
    /// Derived from the access list; `None` until then. See [`Member::role`](crate::Member::role).
    role: Option<Role>,
    /// The member's generation, incarnation and state, as this node gossips them.
    version: Version,
    unverified: Option<Unverified>,
    /// See [`MemberState::Connecting`]. It hides the other states, and changes nothing within this crate.
    is_connecting: bool,
    /// See [`Member::is_silent`](crate::Member::is_silent).
    is_silent: bool,
    /// Time of the last change while the member was online, or else of the entry's creation.
    since: Moment,
    /// Time that the member had been offline when the entry was created.
    offline_before: Duration,
    /// The member that raised the accusation, and the phi that it reported.
    accuser: Option<Box<(NodeId, f64)>>,
    /// Digest of id, generation and incarnation. The state is left out, because suspicions are temporary.
    incarnation_digest: Digest,
}

/// Changes of the entry. Only the view has mutable access to an entry, and updates its derived state.
impl Entry {
    /// An entry for a verified record. `offline_for` is `None` if the record is a sign of life.
    pub(super) fn new(
        record: Arc<Record>,
        role: Option<Role>,
        offline_for: Option<Duration>,
        now: Moment,
    ) -> Self {
        let version = record.version();
        let mut bytes = [0; 48];
        bytes[..32].copy_from_slice(record.id().as_bytes());
        bytes[32..40].copy_from_slice(&version.generation.get().to_be_bytes());
        bytes[40..].copy_from_slice(&version.incarnation.get().to_be_bytes());
        let is_unheard = offline_for.is_some() && version.state.is_online();
        Entry {
            record,
            role,
            version,
            unverified: is_unheard.then_some(Unverified::NotYetHeard),
            is_connecting: false,
            is_silent: false,
            since: now,
            offline_before: offline_for.unwrap_or_default(),
            accuser: None,
            incarnation_digest: Digest::of("member", &bytes),
        }
    }

    pub(super) fn set_role(&mut self, role: Option<Role>) {
        self.role = role;
    }

    pub(super) fn accuse(&mut self, state: State, by: NodeId, phi: f64, now: Moment) {
        self.restart_offline_time(now);
        self.version.state = state;
        self.accuser = Some(Box::new((by, phi)));
        if state == State::Down || self.unverified == Some(Unverified::Suspect) {
            self.unverified = None;
        }
    }

    /// `silent` is the time for which the member counts as offline already.
    pub(super) fn set_unverified(&mut self, unverified: Option<Unverified>, silent: Duration, now: Moment) {
        if self.is_online() {
            self.since = now;
            self.offline_before = silent;
        }
        self.unverified = unverified;
    }

    pub(super) fn set_connecting(&mut self, is_connecting: bool) {
        self.is_connecting = is_connecting;
    }

    pub(super) fn set_silent(&mut self, is_silent: bool) {
        self.is_silent = is_silent;
    }

    fn restart_offline_time(&mut self, now: Moment) {
        if self.is_online() {
            self.since = now;
            self.offline_before = Duration::ZERO;
        }
    }
}

/// Queries.
impl Entry {
    /// The member's newest record.
    pub(crate) fn record(&self) -> &Arc<Record> {
        &self.record
    }

    pub(crate) fn name(&self) -> &Name {
        &self.record.statement().name
    }

    pub(crate) fn addresses(&self) -> &[Address] {
        &self.record.statement().addresses
    }

    pub(crate) fn role(&self) -> Option<Role> {
        self.role
    }

    pub(crate) fn version(&self) -> Version {
        self.version
    }

    pub(crate) fn state(&self) -> State {
        self.version.state
    }

    /// The state for clients and for the other protocols.
    pub(crate) fn member_state(&self) -> MemberState {
        if self.is_connecting { MemberState::Connecting } else { self.last_state() }
    }

    /// The state by the last evidence, even while the member is connecting.
    pub(crate) fn last_state(&self) -> MemberState {
        match (self.version.state, self.unverified) {
            (State::Stopped, _) => MemberState::Stopped,
            (State::Down, _) | (_, Some(Unverified::Down | Unverified::NotYetHeard)) => MemberState::Down,
            (State::Suspect, _) | (_, Some(Unverified::Suspect)) => MemberState::Suspect,
            (State::Alive, None) => MemberState::Alive,
        }
    }

    pub(crate) fn is_connecting(&self) -> bool {
        self.is_connecting
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.is_silent && self.member_state() == MemberState::Suspect
    }

    pub(crate) fn unverified(&self) -> Option<Unverified> {
        self.unverified
    }

    /// Whether the member is known only from disk, or from a peer that doesn't know it to be alive.
    pub(crate) fn is_not_yet_heard(&self) -> bool {
        self.unverified == Some(Unverified::NotYetHeard)
    }

    /// Time of the last change while the member was online.
    pub(crate) fn since(&self) -> Moment {
        self.since
    }

    /// The member that raised the accusation, and the phi that it reported.
    pub(crate) fn accuser(&self) -> Option<(NodeId, f64)> {
        self.accuser.as_deref().copied()
    }

    /// Whether the member takes part in the protocol: it is observed, and asked for indirect probes.
    pub(crate) fn is_online(&self) -> bool {
        self.last_state().is_online()
    }

    /// Whether the member is offline without having announced a shutdown.
    pub(crate) fn is_down(&self) -> bool {
        self.last_state() == MemberState::Down
    }

    /// Whether this node gossips that the member is online.
    pub(crate) fn is_gossiped_online(&self) -> bool {
        self.version.state.is_online() && !self.is_not_yet_heard()
    }

    /// The time for which the member has been offline; `None` if it is online.
    pub(crate) fn offline_for(&self, now: Moment) -> Option<Duration> {
        (!self.is_online()).then(|| self.offline_before.saturating_add(now.since(self.since)))
    }

    /// The entry's summand in the view's digest, which depends on whether the member is online.
    pub(super) fn digest(&self) -> Digest {
        let digest = self.incarnation_digest;
        if self.is_gossiped_online() { digest } else { Digest::of("offline member", &digest.to_bytes()) }
    }

    /// The pauses that the member advertises.
    pub(crate) fn pauses(&self) -> Pauses {
        Pauses::from_millis(self.record.statement().stall_mean_ms)
    }

    /// The accusation of this member, if any.
    pub(crate) fn claim(&self) -> Option<Claim> {
        let verdict = match self.version.state {
            State::Suspect => Verdict::Suspect,
            State::Down => Verdict::Down,
            State::Alive | State::Stopped => return None,
        };
        let (by, phi) = self.accuser()?;
        Some(self.to_accusation(verdict, by, phi))
    }

    /// An accusation by `by` that the member is suspect or down at its known incarnation.
    pub(crate) fn to_accusation(&self, verdict: Verdict, by: NodeId, phi: f64) -> Claim {
        let Version { generation, incarnation, .. } = self.version;
        Claim { id: self.record.id(), generation, incarnation, verdict, by, phi_tenths: (phi * 10.0) as u16 }
    }

    /// The updates that a peer needs to adopt our version of the member's entry.
    pub(crate) fn updates(&self) -> Vec<Update> {
        let kind =
            if self.is_down() && !self.is_gossiped_online() { Update::Offline } else { Update::Record };
        let mut updates = vec![kind(self.record.clone())];
        updates.extend(self.claim().map(Update::Claim));
        updates
    }
}
