//! Dissemination of news: piggybacked on probe frames, and pushed while hot.
//!
//! SWIM's infection-style dissemination (section 4.1) piggybacks each update on a number of frames that grows with log
//! N, least-sent first. In addition, hot news is pushed at once to three random members, and again at each interval, so
//! a change reaches all members after a few round trips instead of a few periods. The queue holds ids only; a frame
//! carries the belief at the time of sending.
//!
//! News that a peer already has cools faster: receiving an update that we are spreading counts as [`HEARD_SENDS`] sends
//! (feedback with a counter: Demers and others, "Epidemic Algorithms for Replicated Database Maintenance", PODC 1987,
//! section 1.4). When a thousand members join at once, each update is sent a few times per member instead of
//! 2 log2(N) + 4 times. Suspicions and deaths don't cool this way, because members that learn of them late keep sending
//! to a dead peer.

use crate::membership::Membership;
use crate::message::{Brief, Message, Update};
use crate::priority_map::Ranked;
use crate::random;
use crate::timers::Task;
use crate::view::version::State;
use chinwag_base::{Lane, Moment, NodeId};
use std::time::Duration;

/// Random members that receive each push.
const FANOUT: usize = 3;
/// The first sends carry the full record; later ones a brief, and a receiver without the record requests it.
const FULL_SENDS: u32 = 4;
/// Receiving an update that we are spreading counts as this many sends.
const HEARD_SENDS: u32 = 3;
/// Maximum size of a pushed frame: dozens of records during a large join, and still quick on a slow link.
const PUSH_BYTES_MAX: usize = 16 * 1024;

/// Updates too large for the rest of a frame that are skipped before giving up. Without this bound, filling a frame
/// with two of a thousand new records would scan all of them.
const MISFITS_MAX: usize = 32;

/// Hot news: how often each member's update was sent.
#[derive(Debug, Default)]
pub(crate) struct News {
    sends: Ranked<NodeId, u32>,
    /// Whether news was added since the last push.
    fresh: bool,
    pushed: Moment,
}

impl News {
    /// Marks a member's state as news.
    pub(crate) fn mark(&mut self, id: NodeId) {
        self.sends.set(id, 0);
        self.fresh = true;
    }

    /// Triggers a push of hot news, after a new peer has connected.
    pub(crate) fn freshen(&mut self) {
        self.fresh = self.sends.first().is_some();
    }

    /// Counts a received update that we are spreading ourselves.
    pub(crate) fn heard(&mut self, id: NodeId) {
        if let Some(sends) = self.sends.get(&id) {
            self.sends.set(id, sends.saturating_add(HEARD_SENDS));
        }
    }

    pub(crate) fn forget(&mut self, id: &NodeId) {
        self.sends.remove(id);
    }

    /// Whether an update was sent less than `sends_max` times.
    pub(crate) fn is_hot(&self, sends_max: u32) -> bool {
        self.sends.first().is_some_and(|(sends, _)| sends < sends_max)
    }
}

impl Membership {
    /// How often an update is sent: 2 log2(N) + 4 times.
    pub(crate) fn news_sends_max(&self) -> u32 {
        2 * (self.view.present_count() as u32 + 1).ilog2() + 4
    }

    /// The least-sent updates that fit into one frame to `to`.
    pub(crate) fn pick_news(&mut self, to: NodeId, mut room: usize) -> Vec<Update> {
        let sends_max = self.news_sends_max();
        let mut picked = Vec::new();
        let mut counts = Vec::new();
        let mut misfits = 0;
        for (sends, id) in self.news.sends.iter() {
            if room < SMALLEST_UPDATE || picked.len() + 2 > chinwag_base::limits::UPDATES_PER_FRAME_MAX {
                break;
            }
            if sends >= sends_max {
                counts.push((id, None));
                continue;
            }
            if id == to {
                // The peer knows its own state best. Counted as sent all the same, so that the news cools if it is the
                // only peer.
                counts.push((id, Some(sends + 1)));
                continue;
            }
            let Some(entry) = self.view.get(&id) else {
                counts.push((id, None));
                continue;
            };
            let full = entry.version.state == State::Stopped || sends < FULL_SENDS;
            let update = match self.detector.held_claim(&self.view, &id).or_else(|| entry.claim(id)) {
                Some(claim) => Update::Claim(claim),
                None if full => Update::Record(entry.record.clone()),
                None => Update::Brief(Brief { id, version: entry.version }),
            };
            if update.weight() <= room {
                room -= update.weight();
                picked.push(update);
                counts.push((id, Some(sends + 1)));
            } else {
                misfits += 1;
                if misfits == MISFITS_MAX {
                    break;
                }
            }
        }
        for (id, sends) in counts {
            match sends {
                Some(sends) => self.news.sends.set(id, sends),
                None => self.news.sends.remove(&id),
            }
        }
        picked
    }

    /// Pushes hot news to three random members.
    pub(crate) fn push(&mut self, now: Moment) {
        let peers: Vec<NodeId> = self
            .connected()
            .filter(|id| self.view.is_present(id) && !self.detector.is_investigating(id))
            .collect();
        for peer in random::sample(&mut self.rng, peers, FANOUT) {
            let updates = self.pick_news(peer, PUSH_BYTES_MAX);
            if !updates.is_empty() {
                self.send(peer, Lane::Gossip, Message::News(updates));
            }
        }
        self.news.pushed = now;
        if self.connected().next().is_some() && self.has_hot_news() {
            self.agenda.set(Task::Push, now + self.config.profile.news_interval());
        }
    }

    /// Schedules a push of new updates, together with those of the same burst of inputs.
    pub(crate) fn schedule_push(&mut self, now: Moment) {
        if std::mem::take(&mut self.news.fresh) && self.connected().next().is_some() {
            let at = (now + PUSH_DELAY).max(self.news.pushed + PUSH_SPACING);
            self.agenda.set_earlier(Task::Push, at);
        }
    }

    /// Whether news is in flight, so that views may differ temporarily.
    pub(crate) fn has_hot_news(&self) -> bool {
        self.news.is_hot(self.news_sends_max())
    }
}

/// How long new updates wait for others to share the frame.
const PUSH_DELAY: Duration = Duration::from_millis(1);
/// Minimum time between two pushes.
const PUSH_SPACING: Duration = Duration::from_millis(20);
/// A brief is the smallest update.
const SMALLEST_UPDATE: usize = 1 + crate::message::BRIEF_BYTES;
