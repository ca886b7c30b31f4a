//! One member's entry in the view: its newest signed [`Record`], and what this node knows about its state.
//!
//! The state has three layers, because this node doesn't gossip all that it believes:
//!
//! 1. The [`Version`] has the state that members gossip: alive, suspect, down or stopped.
//! 2. An [`Unverified`] state is known only here. For example, this node misses bob, but no other member has
//!    confirmed that. His version still says alive, and [`Entry::last_state`] says down.
//! 3. For a few seconds after this node's start or sleep, a member is *connecting*. Clients then see that
//!    instead, in [`Entry::member_state`].
//!
//! A member is *online* if it is alive or suspect by the first two layers. It is *unconfirmed* while this
//! node has had no sign of life of it since its own start or sleep. This node *vouches* for a member that is
//! online and confirmed, and only such a member is passed on to peers as alive. Otherwise a laptop that wakes
//! in the morning would announce all the members of last night.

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

/// A member had been offline for `lasted` at the time `at`. The absence may have begun before this machine's
/// clock did, so one `Moment` can't express it.
#[derive(Debug, Clone, Copy)]
struct Absence {
    at: Moment,
    lasted: Duration,
}

#[derive(Debug)]
pub(crate) struct Entry {
    record: Arc<Record>,
    /// Derived from the access list; `None` until then. See [`Member::role`](crate::Member::role).
    role: Option<Role>,
    /// The member's generation, incarnation and state, as this node gossips them.
    version: Version,
    unverified: Option<Unverified>,
    /// Whether this node has had no sign of life of the member, its own or a peer's, since it started or woke
    /// up. Its state may then be hours old.
    is_unconfirmed: bool,
    /// See [`MemberState::Connecting`]. It hides the other states, and changes nothing within this crate.
    is_connecting: bool,
    /// See [`Member::is_silent`](crate::Member::is_silent).
    is_silent: bool,
    /// Time of the last change while the member was online, or else of the entry's creation.
    since: Moment,
    /// Present while the member is offline. An unconfirmed member that still counts as online has it too, if
    /// a peer has reported its absence.
    absence: Option<Absence>,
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
        let incarnation_digest = incarnation_digest(&record);
        let is_unheard = offline_for.is_some() && version.state.is_online();
        let absence = match offline_for {
            Some(lasted) => Some(Absence { at: now, lasted }),
            None if version.state.is_online() => None,
            // The member has just announced its shutdown.
            None => Some(Absence { at: now, lasted: Duration::ZERO }),
        };

        Entry {
            record,
            role,
            version,
            unverified: is_unheard.then_some(Unverified::NotYetHeard),
            is_unconfirmed: offline_for.is_some(),
            is_connecting: false,
            is_silent: false,
            since: now,
            absence,
            accuser: None,
            incarnation_digest,
        }
    }

    /// Takes a newer record of a member that stays online, without taking it for a sign of life.
    pub(super) fn replace_record(&mut self, record: Arc<Record>, now: Moment) {
        // An accusation ends with its incarnation, so a suspicion goes on as one of our own.
        let is_suspect = self.last_state() == MemberState::Suspect;
        *self = Entry {
            unverified: is_suspect.then_some(Unverified::Suspect),
            is_unconfirmed: self.is_unconfirmed,
            is_connecting: self.is_connecting,
            is_silent: self.is_silent,
            ..Entry::new(record, self.role, None, now)
        };
    }

    pub(super) fn set_role(&mut self, role: Option<Role>) {
        self.role = role;
    }

    pub(super) fn accuse(&mut self, state: State, by: NodeId, phi: f64, now: Moment) {
        if self.is_online() {
            self.since = now;
        }
        self.version.state = state;
        self.accuser = Some(Box::new((by, phi)));
        // The accusation replaces an unverified state, except that a mere suspicion must not bring a member
        // online that is down here.
        if state == State::Down || self.unverified == Some(Unverified::Suspect) {
            self.unverified = None;
        }
        self.update_absence(Duration::ZERO, now);
    }

    /// `silent` is the time for which the member counts as offline already.
    pub(super) fn set_unverified(&mut self, unverified: Option<Unverified>, silent: Duration, now: Moment) {
        if self.is_online() {
            self.since = now;
        }
        self.unverified = unverified;
        self.update_absence(silent, now);
    }

    pub(super) fn set_unconfirmed(&mut self, is_unconfirmed: bool, now: Moment) {
        self.is_unconfirmed = is_unconfirmed;
        self.update_absence(Duration::ZERO, now);
    }

    /// Takes a peer's report that the member has been offline for `lasted`. This node knows better if it has
    /// seen the absence begin, or knows of a longer one.
    pub(super) fn date_absence(&mut self, lasted: Duration, now: Moment) {
        if self.is_unconfirmed && lasted > self.absent_for(now) {
            self.absence = Some(Absence { at: now, lasted });
        }
    }

    pub(super) fn set_connecting(&mut self, is_connecting: bool) {
        self.is_connecting = is_connecting;
    }

    pub(super) fn set_silent(&mut self, is_silent: bool) {
        self.is_silent = is_silent;
    }

    /// Begins or ends the absence after a change of state. A new absence has lasted for `silent` already.
    fn update_absence(&mut self, silent: Duration, now: Moment) {
        if self.is_vouched_for() {
            self.absence = None;
        } else if !self.is_online() && self.absence.is_none() {
            self.absence = Some(Absence { at: now, lasted: silent });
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

    /// Whether this node has had no sign of life of the member since it started or woke up.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.is_unconfirmed
    }

    /// Whether this node tells its peers that the member is online. They take that for a sign of life, so an
    /// unverified verdict ends it, and so does a sleep of this node.
    pub(crate) fn is_vouched_for(&self) -> bool {
        self.is_online() && !self.is_unconfirmed
    }

    /// Whether a peer that vouches for the member would tell this node something new. A verdict of our own
    /// isn't ended by a peer's word, which may be older: only a probe ends it.
    pub(crate) fn awaits_confirmation(&self) -> bool {
        self.is_unconfirmed && self.version.state.is_online() && self.unverified != Some(Unverified::Down)
    }

    /// Whether an investigation could lead to a verdict that is gossiped.
    pub(crate) fn lacks_verdict(&self) -> bool {
        self.version.state.is_online() && !self.is_not_yet_heard()
    }

    /// The member's version, unless it says "online" and this node doesn't vouch for that.
    pub(crate) fn version_for_peers(&self) -> Option<Version> {
        if self.version.state.is_online() && !self.is_vouched_for() {
            return None;
        }
        Some(self.version)
    }

    /// The time for which the member has been offline; `None` if it is online.
    pub(crate) fn offline_for(&self, now: Moment) -> Option<Duration> {
        if self.is_online() { None } else { Some(self.absent_for(now)) }
    }

    fn absent_for(&self, now: Moment) -> Duration {
        let Some(absence) = self.absence else { return Duration::ZERO };
        absence.lasted.saturating_add(now.since(absence.at))
    }

    /// The entry's summand in the view's digest, which depends on whether this node vouches for the member.
    pub(super) fn digest(&self) -> Digest {
        let digest = self.incarnation_digest;
        if self.is_vouched_for() { digest } else { Digest::of("offline member", &digest.to_bytes()) }
    }

    /// The pauses that the member advertises.
    pub(crate) fn pauses(&self) -> Pauses {
        Pauses::decode(self.record.statement().stall_mean_ms)
    }

    /// The accusation of this member, if any.
    pub(crate) fn claim(&self) -> Option<Claim> {
        let verdict = match self.version.state {
            State::Suspect => Verdict::Suspect,
            State::Down => Verdict::Down,
            State::Alive | State::Stopped => return None,
        };
        let (by, phi) = self.accuser()?;
        Some(self.to_claim(verdict, by, phi))
    }

    /// A claim by `by` that the member is suspect or down at its known incarnation.
    pub(crate) fn to_claim(&self, verdict: Verdict, by: NodeId, phi: f64) -> Claim {
        let Version { generation, incarnation, .. } = self.version;
        Claim { id: self.record.id(), generation, incarnation, verdict, by, phi_tenths: (phi * 10.0) as u16 }
    }

    /// The member's record for a peer: as a sign of life only if this node vouches for the member.
    pub(crate) fn record_update(&self, now: Moment) -> Update {
        let record = self.record.clone();
        if self.is_vouched_for() {
            return Update::Record(record);
        }
        let offline_s = u32::try_from(self.absent_for(now).as_secs()).unwrap_or(u32::MAX);
        Update::Offline { record, offline_s }
    }

    /// The updates that a peer needs to adopt our version of the member's entry.
    pub(crate) fn updates(&self, now: Moment) -> Vec<Update> {
        let mut updates = vec![self.record_update(now)];
        updates.extend(self.claim().map(Update::Claim));
        updates
    }
}

fn incarnation_digest(record: &Record) -> Digest {
    let version = record.version();
    let mut bytes = [0; 48];
    bytes[..32].copy_from_slice(record.id().as_bytes());
    bytes[32..40].copy_from_slice(&version.generation.get().to_be_bytes());
    bytes[40..].copy_from_slice(&version.incarnation.get().to_be_bytes());
    Digest::of("member", &bytes)
}
