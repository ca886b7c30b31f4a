//! Measures the silences from which [`phi`](super::phi) learns.
//!
//! A silence lasts from the probes that lead to a suspicion until the next sign of life, so members that
//! don't observe the suspect learn too. When a laptop's Wi-Fi drops out, all its peers fall silent for it,
//! which says nothing about any one of them. So not every silence counts for the link to its member:
//!
//! | what happened | what learns from it |
//! |---|---|
//! | either end had just woken up, and its Wi-Fi may not have been back | nothing |
//! | the member denied us a connection, as it does after an eviction | nothing |
//! | two or more paths were silent, and none spoke | the history of our own dropouts, which is advertised |
//! | anything else | the history of the link to the member, whichever end was at fault |
//!
//! A *path* is a direct connection, with all the peers that are relayed over it. A [`History`] lengthens a
//! member's *allowance*, the silence after which it is down. A sleep, a restart or a very long silence is an
//! *absence*. Nothing learns from an absence, because it says nothing about the link.

use crate::context::{Context, Effect};
use crate::detector::isolation::is_remote;
use crate::detector::links::Links;
use crate::detector::phi::{History, PhiCurve, STRETCH_MAX, SilenceSummary};
use crate::event::Event;
use crate::io::DialFailure;
use crate::quiet;
use crate::view::View;
use crate::view::version::State;
use chinwag_base::{Generation, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time after a member's first frame within which its record shows a restart or a sleep.
const RECORD_DELAY_MAX: Duration = Duration::from_secs(3);
/// A suspicion within this time after a waking is put down to the waking.
const WAKING_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Silences {
    /// The members that are still silent, except for those whose silence is ours or was discarded.
    open: BTreeMap<NodeId, OpenSilence>,
    /// The members that have been silent for too long to learn from.
    absent: BTreeSet<NodeId>,
    peers: BTreeMap<NodeId, Peer>,
    /// The dropouts of this machine.
    own: History,
    /// The end of this machine's last sleep.
    woke: Option<Moment>,
    /// The end of this machine's last dropout.
    reconnected: Option<Moment>,
    /// The members, perhaps with this node, whose links were reported as unstable.
    unstable: BTreeSet<NodeId>,
}

#[derive(Debug, Clone, Copy)]
struct OpenSilence {
    suspected: Moment,
    /// Whether no frame has crossed our link during the silence, so that it may be a dropout of ours.
    may_be_ours: bool,
}

/// What is known about a member that has been silent or absent recently.
#[derive(Debug)]
struct Peer {
    /// The member's process at its last suspicion.
    generation: Generation,
    history: History,
    /// The end of its last sleep, restart or other long absence.
    returned: Option<Moment>,
}

impl Peer {
    /// Discards the silences that have ended within `recent`, because they were an absence.
    fn on_absence(&mut self, now: Moment, recent: Duration) {
        self.history.on_absence(now, recent);
        self.returned = Some(now);
    }
}

/// Measuring.
impl Silences {
    /// Begins a silence, and reports the links that have been silent repeatedly before.
    pub(super) fn on_suspicion(&mut self, cx: &mut Context, view: &View, links: &Links, id: NodeId) {
        let Some(version) = view.version(&id) else { return };
        let generation = version.generation;
        let peer =
            self.peers.entry(id).or_insert(Peer { generation, history: History::default(), returned: None });
        peer.generation = generation;

        if is_within(cx, self.woke, WAKING_TIME) || is_within(cx, peer.returned, WAKING_TIME) {
            return;
        }
        // The probes that led to this suspicion were denied, so the member wasn't silent.
        if let Some((denied, DialFailure::Denied(_))) = links.failed_dial(&id)
            && cx.now().since(*denied) <= suspicion_time(cx)
        {
            return;
        }
        // A peer's word has ended the silence, but our own ping is still stuck. It must not count twice.
        if is_within(cx, peer.history.last_end(), suspicion_time(cx)) {
            return;
        }

        self.report_if_unstable(cx, view, cx.me());
        self.report_if_unstable(cx, view, id);

        // TCP's back-off keeps some connections silent for seconds after a dropout of ours has ended.
        if began_before(cx, links, &id, self.reconnected) || self.open.contains_key(&id) {
            return;
        }
        let has_our_link_worked = links.last_heard_by_peer().any(|(peer, heard)| {
            cx.now().since(heard) < overlap(cx) && crosses_our_link_like(cx, view, peer, &id)
        });
        self.open.insert(id, OpenSilence { suspected: cx.now(), may_be_ours: !has_our_link_worked });
    }

    fn report_if_unstable(&mut self, cx: &mut Context, view: &View, id: NodeId) {
        let Some(silences) = self.summary(cx, &id) else { return };
        if silences.count > 1 && self.unstable.insert(id) {
            let down_after = self.curve(cx, view, &id).silence_at(cx.config().phi_down);
            cx.event(Event::LinkUnstable { id, silences, down_after });
        }
    }

    /// Checks whether a frame from `from` ends a dropout of this machine. `links` must not know of it yet.
    pub(super) fn on_frame(&mut self, cx: &mut Context, view: &View, links: &Links, from: NodeId) {
        let mut undecided = BTreeMap::new();
        for (id, silence) in &mut self.open {
            if silence.may_be_ours && crosses_our_link_like(cx, view, &from, id) {
                silence.may_be_ours = false;
                undecided.insert(*id, silence.suspected);
            }
        }

        if let Some(suspected) = self.own_dropout_since(cx, view, links, from, &undecided) {
            self.open.retain(|id, _| !undecided.contains_key(id));
            self.on_own_dropout(cx, suspected);
        }
    }

    /// If a frame from `from` ends a dropout of this machine, returns the time of its first suspicion.
    /// `undecided` has the members whose silence may be ours, each with the time of its suspicion.
    fn own_dropout_since(
        &self,
        cx: &Context,
        view: &View,
        links: &Links,
        from: NodeId,
        undecided: &BTreeMap<NodeId, Moment>,
    ) -> Option<Moment> {
        let first_suspected = *undecided.values().min()?;
        let is_during_silence = |at: Moment| at + overlap(cx) > first_suspected;

        let mut silent: BTreeSet<NodeId> = undecided.keys().copied().collect();
        for (id, timed_out) in links.overdue_peers() {
            // A member with a silence that is decided already has a reason of its own.
            if is_during_silence(timed_out) && !self.open.contains_key(&id) {
                silent.insert(id);
            }
        }

        // Two or more paths must have been silent, and the sender's must be one of them.
        let silent_paths: BTreeSet<NodeId> = silent.iter().map(|id| path_to(cx, id)).collect();
        if silent_paths.len() < 2 || !silent_paths.contains(&path_to(cx, &from)) {
            return None;
        }
        // A quiet relay says nothing for seconds anyway, so the silence of a member behind it isn't its own.
        if quiet::is_quiet(cx, view, &from) && !silent.contains(&from) {
            return None;
        }
        Some(first_suspected)
    }

    fn on_own_dropout(&mut self, cx: &mut Context, suspected: Moment) {
        match learned_length(cx, suspected) {
            Some(lasted) => self.own.record(cx.now(), lasted),
            None => self.own.on_absence(cx.now(), Duration::ZERO),
        }
        self.reconnected = Some(cx.now());
        cx.effect(Effect::OwnDropout);
    }

    /// Ends the silence of a member.
    pub(super) fn on_alive(&mut self, cx: &Context, id: &NodeId) {
        let Some(peer) = self.peers.get_mut(id) else { return };
        if self.absent.remove(id) {
            peer.on_absence(cx.now(), Duration::ZERO);
        }
        let Some(silence) = self.open.remove(id) else { return };
        match learned_length(cx, silence.suspected) {
            Some(lasted) => peer.history.record(cx.now(), lasted),
            None => peer.on_absence(cx.now(), Duration::ZERO),
        }
    }

    /// Ends the silence of a member that has signed a newer record, and discards it after a restart or sleep.
    pub(super) fn on_record(&mut self, cx: &Context, view: &View, id: &NodeId) {
        self.on_alive(cx, id);
        let Some(peer) = self.peers.get_mut(id) else { return };
        let Some(entry) = view.get(id) else { return };
        let has_restarted = peer.generation != entry.version().generation;
        peer.generation = entry.version().generation;
        if has_restarted || entry.state() == State::Stopped || entry.pauses().has_slept() {
            peer.on_absence(cx.now(), RECORD_DELAY_MAX);
            // Members that were absent together may just have been taken for a dropout of our own.
            self.own.on_absence(cx.now(), RECORD_DELAY_MAX);
        }
    }

    /// Discards the silence of a member that has denied us a connection. It has answered, so its link works.
    pub(super) fn on_denied(&mut self, id: &NodeId) {
        self.open.remove(id);
    }

    /// Discards the open silences, because this process has missed their ends.
    pub(super) fn on_stalled(&mut self, cx: &Context, is_sleep: bool) {
        self.open.clear();
        if is_sleep {
            self.woke = Some(cx.now());
        }
    }

    /// Forgets old silences, and reports the links that have had none since.
    pub(super) fn expire(&mut self, cx: &mut Context, view: &View) {
        self.own.expire(cx.now());

        self.absent.retain(|id| view.contains(id));
        self.open.retain(|id, silence| {
            let is_too_long = learned_length(cx, silence.suspected).is_none();
            if is_too_long {
                self.absent.insert(*id);
            }
            !is_too_long
        });

        self.peers.retain(|id, peer| {
            peer.history.expire(cx.now());
            peer.history.summary().is_some()
                || self.open.contains_key(id)
                || self.absent.contains(id)
                || is_within(cx, peer.returned, WAKING_TIME)
        });

        self.unstable.retain(|id| view.contains(id));
        let is_steady = |id: &NodeId| view.is_online(id) && self.summary(cx, id).is_none();
        let steady: Vec<NodeId> = self.unstable.iter().copied().filter(is_steady).collect();
        for id in steady {
            self.unstable.remove(&id);
            cx.event(Event::LinkSteady { id });
        }
    }
}

/// Queries.
impl Silences {
    /// A member's curve, by what it advertises, its history and this node's own.
    pub(crate) fn curve(&self, cx: &Context, view: &View, id: &NodeId) -> PhiCurve {
        let usual = cx.config().usual_curve();
        let floor = cx.config().profile.stall_floor();
        let mut curve = view.get(id).map_or(usual, |entry| entry.pauses().curve(floor));
        if let Some(peer) = self.peers.get(id) {
            curve = curve.stretched_to(peer.history.allowance(cx.now(), usual.allowance()));
        }
        // A dropout of our own link silences every member.
        curve = curve.stretched_to(self.own.allowance(cx.now(), usual.allowance()));
        quiet::curve(cx, view, id, curve)
    }

    /// The factor by which this node's own dropouts stretch its allowance.
    pub(crate) fn own_stretch(&self, cx: &Context) -> f64 {
        let usual = cx.config().usual_curve().allowance();
        self.own.allowance(cx.now(), usual).div_duration_f64(usual)
    }

    pub(crate) fn summary(&self, cx: &Context, id: &NodeId) -> Option<SilenceSummary> {
        if *id == cx.me() { self.own.summary() } else { self.peers.get(id)?.history.summary() }
    }

    pub(crate) fn is_unstable(&self, id: &NodeId) -> bool {
        self.unstable.contains(id)
    }
}

/// The time from the beginning of a silence to its suspicion.
fn suspicion_time(cx: &Context) -> Duration {
    cx.config().usual_curve().silence_at(cx.config().phi_suspect)
}

/// A frame that arrived at most this long before a suspicion was sent during the silence. An earlier one may
/// have been under way when the silence began.
fn overlap(cx: &Context) -> Duration {
    suspicion_time(cx) / 2
}

/// Names the path to a member by the peer at its end: the member's relay, or else the member itself.
fn path_to(cx: &Context, id: &NodeId) -> NodeId {
    cx.connections().last_relay(id).unwrap_or(*id)
}

/// Whether the frames of `peer` need this machine's network link if those of `member` do. A peer on this
/// machine keeps answering while the Wi-Fi is out.
fn crosses_our_link_like(cx: &Context, view: &View, peer: &NodeId, member: &NodeId) -> bool {
    if is_remote(cx, view, member) { is_remote(cx, view, peer) } else { true }
}

/// The longest silence that any allowance would cover.
fn longest_learned(cx: &Context) -> Duration {
    cx.config().usual_curve().allowance() * STRETCH_MAX
}

/// The length of a silence that ends now; `None` if it was too long to learn from.
fn learned_length(cx: &Context, suspected: Moment) -> Option<Duration> {
    let lasted = suspicion_time(cx) + cx.now().since(suspected);
    (lasted <= longest_learned(cx)).then_some(lasted)
}

/// Whether `event` is recent, and the member `id` was silent already before it.
fn began_before(cx: &Context, links: &Links, id: &NodeId, event: Option<Moment>) -> bool {
    let Some(event) = event else { return false };
    cx.now().since(event) < longest_learned(cx) && links.is_unheard_since(id, event)
}

fn is_within(cx: &Context, event: Option<Moment>, time: Duration) -> bool {
    event.is_some_and(|at| cx.now().since(at) < time)
}
