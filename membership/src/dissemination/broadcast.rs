//! The broadcast queue: updates are piggybacked on pings and acks, and pushed while they are new.
//!
//! An *update* is news about one member, for example that bob has joined or is down. It is the member's
//! signed *record*, only the *version* of that record, or another member's *claim* that it is suspect or
//! down.
//!
//! SWIM's infection-style dissemination (section 4.1) piggybacks each update on a number of frames that grows
//! with log N, least-sent first. In addition, queued updates are pushed at once to three random members
//! (eight while the overlay grows), and again at each interval, so a change reaches all members after a few
//! round trips instead of a few periods. The queue holds ids only; a frame carries the member's version at
//! the time of sending.
//!
//! An update that peers already have leaves the queue sooner: receiving it counts as [`SENDS_PER_DUPLICATE`]
//! sends (feedback with a counter: Demers and others, "Epidemic Algorithms for Replicated Database
//! Maintenance", PODC 1987, section 1.4). When a thousand members join at once, each update is sent a few
//! times per member instead of 2 log2(N) + 4 times. Accusations are exempt, because members that learn of
//! them late keep sending to a dead peer.

use crate::context::Context;
use crate::message::{Claim, MemberVersion, Message, Update, VERSION_BYTES};
use crate::priority_map::PriorityMap;
use crate::timers::Timer;
use crate::view::View;
use crate::view::version::State;
use chinwag_base::limits::UPDATES_PER_FRAME_MAX;
use chinwag_base::{Lane, Moment, NodeId};
use std::time::Duration;

/// Number of random members that receive each pushed frame of updates.
const FANOUT: usize = 3;
/// The fanout while the overlay grows. Most members then have fewer connections than this, and send each
/// update on all of them.
const GROWTH_FANOUT: usize = 8;
/// Number of sends of an update that carry the full record. Later sends carry only the version, and a
/// receiver without the record requests it.
const SENDS_WITH_FULL_RECORD: u32 = 4;
/// Receiving an update that is in our queue counts as this many sends.
const SENDS_PER_DUPLICATE: u32 = 3;
/// Maximum size of a pushed frame: dozens of records during a large join, and still quick on a slow link.
const PUSH_BYTES_MAX: usize = 16 * 1024;
/// Time that a new update waits for further updates to share its frame.
const PUSH_DELAY: Duration = Duration::from_millis(1);
/// Minimum time between two pushes.
const PUSH_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// While the overlay grows, pushes are this far apart for each online member,
/// so that many joins share a frame.
const GROWTH_PUSH_INTERVAL_PER_MEMBER: Duration = Duration::from_micros(2_500);
/// The limit of that interval.
const GROWTH_PUSH_INTERVAL_MAX: Duration = Duration::from_millis(250);
/// The interval while the growth overloads this process. The joins are spread out then, and would take the
/// more frames the later they are. It stays below the second after which peers take the growth for ended.
const OVERLOAD_PUSH_INTERVAL: Duration = Duration::from_millis(750);
/// Size of the smallest update, a bare version.
const UPDATE_BYTES_MIN: usize = 1 + VERSION_BYTES;
/// Updates too large for the rest of a frame that are skipped before giving up.
/// Without this bound, filling a frame with two of a thousand new records would scan all of them.
const OVERSIZED_UPDATE_SKIPS_MAX: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct BroadcastQueue {
    /// For each member with a queued update, the number of sends so far.
    sends: PriorityMap<NodeId, u32>,
    /// Whether an update or a peer was added since a push was last scheduled.
    needs_push: bool,
    last_push: Moment,
    /// Minimum time between the last push and the next.
    /// It exceeds [`PUSH_INTERVAL_MIN`] only while a larger overlay grows.
    spacing: Duration,
}

impl BroadcastQueue {
    /// Queues an update with a member's current version.
    pub(crate) fn enqueue(&mut self, id: NodeId) {
        self.sends.set(id, 0);
        self.needs_push = true;
    }

    pub(crate) fn remove(&mut self, id: &NodeId) {
        self.sends.remove(id);
    }

    /// Removes the queued updates about the alive members among `ids`, which came with a peer's whole view
    /// and need no gossip.
    pub(crate) fn remove_alive(&mut self, view: &View, ids: &[NodeId]) {
        for id in ids {
            if view.state(id) == Some(State::Alive) {
                self.remove(id);
            }
        }
    }

    /// Requests a push of the queued updates, if any, because a new peer has connected.
    pub(crate) fn on_connected(&mut self) {
        self.needs_push = self.sends.first().is_some();
    }

    /// If a received update is already in the queue, counts it as `SENDS_PER_DUPLICATE` sends.
    pub(crate) fn on_received(&mut self, view: &View, update: &Update) {
        let id = update.id();
        let version = update.version();
        if version.state == State::Alive
            && view.version(&id) == Some(version)
            && let Some(sends) = self.sends.get(&id)
        {
            self.sends.set(id, sends.saturating_add(SENDS_PER_DUPLICATE));
        }
    }

    /// Whether updates are still being sent, so that views may differ temporarily.
    pub(crate) fn is_active(&self, view: &View) -> bool {
        self.sends.first().is_some_and(|(sends, _)| sends < sends_max(view))
    }

    /// Selects the least-sent updates that fit into `budget` bytes of a frame to `to`, and counts them as
    /// sent. `pending_claim` returns a peer's claim that this node is still checking, and that the view
    /// therefore lacks.
    pub(crate) fn select(
        &mut self,
        now: Moment,
        view: &View,
        to: NodeId,
        mut budget: usize,
        pending_claim: impl Fn(&NodeId) -> Option<Claim>,
    ) -> Vec<Update> {
        let sends_max = sends_max(view);

        let mut selected = Vec::new();
        let mut sent = Vec::new();
        let mut finished = Vec::new();
        let mut skips = 0;
        for (sends, id) in self.sends.iter() {
            if budget < UPDATE_BYTES_MIN
                || selected.len() + 2 > UPDATES_PER_FRAME_MAX
                || skips == OVERSIZED_UPDATE_SKIPS_MAX
            {
                break;
            }

            if sends >= sends_max {
                finished.push(id);
                continue;
            }
            if id == to {
                // The peer knows its own state best. The send counts anyway, so that the update leaves the
                // queue even if this is the only peer.
                sent.push((id, sends + 1));
                continue;
            }
            let Some(update) = update_about(now, view, id, sends, pending_claim(&id)) else {
                finished.push(id);
                continue;
            };

            if update.weight() <= budget {
                budget -= update.weight();
                selected.push(update);
                sent.push((id, sends + 1));
            } else {
                skips += 1;
            }
        }

        for (id, sends) in sent {
            self.sends.set(id, sends);
        }
        for id in finished {
            self.remove(&id);
        }
        selected
    }

    /// Pushes queued updates to a few random peers that are online and not silent.
    pub(crate) fn push(
        &mut self,
        cx: &mut Context,
        view: &View,
        is_silent: impl Fn(&NodeId) -> bool,
        pending_claim: impl Fn(&NodeId) -> Option<Claim>,
    ) {
        let peers = cx.connections().peers().filter(|id| view.is_online(id) && !is_silent(id)).collect();
        let is_growth = self.spacing > PUSH_INTERVAL_MIN;
        let fanout = if is_growth { GROWTH_FANOUT } else { FANOUT };
        for peer in cx.sample(peers, fanout) {
            let updates = self.select(cx.now(), view, peer, PUSH_BYTES_MAX, &pending_claim);
            if !updates.is_empty() {
                cx.send(peer, Lane::Gossip, Message::Updates(updates));
            }
        }
        self.last_push = cx.now();
        if !cx.connections().is_empty() && self.is_active(view) {
            cx.set_timer(Timer::Push, cx.now() + cx.config().profile.push_interval().max(self.spacing));
        }
    }

    /// Schedules a push of new updates, together with those of the same burst of inputs.
    pub(crate) fn schedule_push(
        &mut self,
        cx: &mut Context,
        view: &View,
        is_overlay_growing: bool,
        is_overloaded: bool,
    ) {
        self.spacing = if is_overloaded {
            OVERLOAD_PUSH_INTERVAL
        } else if is_overlay_growing {
            let interval = GROWTH_PUSH_INTERVAL_PER_MEMBER * view.online_count() as u32;
            interval.clamp(PUSH_INTERVAL_MIN, GROWTH_PUSH_INTERVAL_MAX)
        } else {
            PUSH_INTERVAL_MIN
        };
        if self.needs_push && !cx.connections().is_empty() {
            let earliest = self.last_push + self.spacing;
            cx.set_timer_earlier(Timer::Push, earliest.max(cx.now() + PUSH_DELAY));
        }
        self.needs_push = false;
    }
}

/// The next update about a member, after `sends` earlier ones; `None` if there is nothing left to send.
fn update_about(
    now: Moment,
    view: &View,
    id: NodeId,
    sends: u32,
    pending_claim: Option<Claim>,
) -> Option<Update> {
    let entry = view.get(&id)?;
    if let Some(claim) = pending_claim.or_else(|| entry.claim()) {
        return Some(Update::Claim(claim));
    }
    // The member may have gone since its update was queued, which the receiver would take for a sign of life.
    let version = entry.version_for_peers()?;
    if version.state == State::Stopped || sends < SENDS_WITH_FULL_RECORD {
        Some(entry.record_update(now))
    } else {
        Some(Update::Version(MemberVersion { id, version }))
    }
}

/// The number of sends of each update: 2 log2(N) + 4.
fn sends_max(view: &View) -> u32 {
    2 * (view.online_count() as u32 + 1).ilog2() + 4
}
