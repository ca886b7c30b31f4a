//! Measures the silences from which [`phi`](super::phi) learns.
//!
//! A silence lasts from the probes that lead to a suspicion until the next sign of life, so members that
//! don't observe the suspect learn too. If several peers and no frame at all were missed, the silence also
//! enters this node's own history, which applies to all peers and is advertised.

use crate::context::{Context, Effect};
use crate::detector::phi::{History, PhiCurve, STRETCH_MAX, SilenceSummary};
use crate::event::Event;
use crate::view::View;
use crate::view::version::State;
use chinwag_base::{Generation, Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time after a member's first frame within which its record shows a restart or a sleep.
const RECORD_DELAY_MAX: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct Silences {
    /// The time of the suspicion of each member that is still silent.
    suspected: BTreeMap<NodeId, Moment>,
    /// The process of each member at its last suspicion, and the member's history.
    peers: BTreeMap<NodeId, (Generation, History)>,
    own: History,
    /// Arrival of the last frame from any peer.
    last_frame: Moment,
    /// The members, perhaps with this node, whose links were reported as unstable.
    unstable: BTreeSet<NodeId>,
}

/// Measuring.
impl Silences {
    /// Begins a silence, and reports an unstable link if it is not the first or second.
    pub(super) fn on_suspicion(&mut self, cx: &mut Context, view: &View, id: NodeId) {
        let Some(version) = view.version(&id) else { return };
        self.suspected.entry(id).or_insert(cx.now());
        let (generation, history) = self.peers.entry(id).or_insert((version.generation, History::default()));
        *generation = version.generation;
        let (id, history) = if self.own.repeats() { (cx.me(), &self.own) } else { (id, &*history) };
        if let Some(silences) = history.summary().filter(|_| history.repeats())
            && self.unstable.insert(id)
        {
            let down_after = self.curve(cx, view, &id).silence_at(cx.config().phi_down);
            cx.event(Event::LinkUnstable { id, silences, down_after });
        }
    }

    /// Records a dropout of this node's own link, if the frame from `peer` ends one.
    pub(super) fn on_frame(
        &mut self,
        cx: &mut Context,
        peer: NodeId,
        investigated: impl Iterator<Item = NodeId>,
    ) {
        let last_frame = std::mem::replace(&mut self.last_frame, cx.now());
        if cx.now().since(last_frame) < cx.config().profile.stall_floor() {
            return;
        }
        let since_then = self.suspected.iter().filter(|(_, at)| **at > last_frame);
        let Some(first) = since_then.clone().map(|(_, at)| *at).min() else { return };
        let missed: BTreeSet<NodeId> = since_then.map(|(id, _)| *id).chain(investigated).collect();
        // With one peer, the fault may as well be the peer's.
        if missed.len() > 1 && missed.contains(&peer) {
            record(cx, &mut self.own, first);
            cx.effect(Effect::OwnDropout);
        }
    }

    /// Ends the silence of a member.
    pub(super) fn on_alive(&mut self, cx: &Context, id: &NodeId) {
        if let Some(suspected) = self.suspected.remove(id)
            && let Some((_, history)) = self.peers.get_mut(id)
        {
            record(cx, history, suspected);
        }
    }

    /// Ends the silence of a member that has signed a newer record, and discards it after a restart or sleep.
    pub(super) fn on_record(&mut self, cx: &Context, view: &View, id: &NodeId) {
        self.on_alive(cx, id);
        let Some(((generation, history), entry)) = self.peers.get_mut(id).zip(view.get(id)) else { return };
        let current = entry.version().generation;
        let has_restarted = std::mem::replace(generation, current) != current;
        if has_restarted || entry.state() == State::Stopped || entry.pauses().has_slept() {
            history.on_absence(cx.now(), RECORD_DELAY_MAX);
            self.own.on_absence(cx.now(), RECORD_DELAY_MAX);
        }
    }

    /// Discards the open silences, because this process has missed their ends.
    pub(super) fn on_stalled(&mut self) {
        self.suspected.clear();
    }

    /// Forgets old silences, and reports the links that have had none since.
    pub(super) fn expire(&mut self, cx: &mut Context, view: &View) {
        self.own.expire(cx.now());
        self.suspected.retain(|id, _| view.contains(id));
        self.peers.retain(|id, (_, history)| {
            history.expire(cx.now());
            history.summary().is_some() || self.suspected.contains_key(id)
        });
        self.unstable.retain(|id| view.contains(id));
        let is_steady = |id: &NodeId| view.is_online(id) && self.summary(cx, id).is_none();
        for id in self.unstable.iter().copied().filter(is_steady).collect::<Vec<_>>() {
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
        let advertised = view.get(id).map_or(usual, |entry| entry.pauses().curve(floor));
        let histories = self.peers.get(id).map(|(_, history)| history).into_iter().chain([&self.own]);
        histories
            .map(|history| history.allowance(cx.now(), usual.allowance()))
            .fold(advertised, PhiCurve::stretched_to)
    }

    /// The factor by which this node's own dropouts stretch its allowance.
    pub(crate) fn own_stretch(&self, cx: &Context) -> f64 {
        let usual = cx.config().usual_curve().allowance();
        self.own.allowance(cx.now(), usual).div_duration_f64(usual)
    }

    pub(crate) fn summary(&self, cx: &Context, id: &NodeId) -> Option<SilenceSummary> {
        if *id == cx.me() { self.own.summary() } else { self.peers.get(id)?.1.summary() }
    }

    pub(crate) fn is_unstable(&self, id: &NodeId) -> bool {
        self.unstable.contains(id)
    }
}

/// Records a silence that ends now, unless no allowance would have covered it.
fn record(cx: &Context, history: &mut History, suspected: Moment) {
    let usual = cx.config().usual_curve();
    let lasted = usual.silence_at(cx.config().phi_suspect) + cx.now().since(suspected);
    if lasted <= usual.allowance() * STRETCH_MAX {
        history.record(cx.now(), lasted);
    } else {
        history.on_absence(cx.now(), Duration::ZERO);
    }
}
