//! The history: the state of each member in the last quarter of an hour by second, and in the last day by minute.
//!
//! It is recorded whether or not a client reads it, so a page that is opened after an incident shows it. The node's events
//! mark a fault that is over before the next look, and a look at all members once a second marks everything else. While the
//! process stands still its columns stay empty.

mod file;
mod ring;

use crate::events::EventSink;
use crate::events::LogEvent;
use chinwag_api::event::Level;
use chinwag_base::{Mark, Moment, NodeId, WallTime};
use chinwag_crdt::{Clock, What};
use chinwag_gossip::Event as Gossip;
use chinwag_membership::{Event as Membership, Liveness, State};
use chinwag_node::{Event, Node};
use chinwag_os::clock;
use chinwag_os::lock;
use file::Update;
use ring::{Ring, Sample};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::time::sleep;

/// A member that hasn't answered for so long, and usually does, is shown as silent.
const SILENT_AFTER: Duration = Duration::from_secs(5);
/// φ from which a member is shown as silent: one false alarm in a thousand.
const SILENT_PHI: f64 = 3.0;
/// φ at which a silence is unusual at all. Members with many observers are rarely pinged by each.
const UNUSUAL_PHI: f64 = 1.0;
/// After a longer gap between two looks this process stood still, and doesn't know yet what its peers have received.
const GAP_MAX: Duration = Duration::from_millis(1_500);
/// When a minute is written: after the look that may complete it.
const WRITE_DELAY: Duration = Duration::from_secs(2);

/// The ring and its file. Clones share them, and an engine that makes room for another hands them on.
#[derive(Clone)]
pub(crate) struct History {
    inner: Arc<Inner>,
}

struct Inner {
    me: NodeId,
    path: PathBuf,
    events: EventSink,
    ring: Mutex<Ring>,
    /// `rows_rev` of the file's head.
    written: Mutex<Option<u64>>,
}

impl History {
    /// The history of the daemon `me`, with what an earlier process has written to `path`. A file that can't be used is
    /// logged and replaced.
    pub(crate) fn open(path: PathBuf, me: NodeId, now: WallTime, events: EventSink) -> Self {
        let unreadable = |why: String| {
            events.emit(
                LogEvent::new(Level::Warn, "history.unreadable")
                    .with("path", path.display().to_string())
                    .with("why", why),
            );
        };
        let mut ring = Ring::new(me, now.unix_ms(), now);
        match file::read(&path, me) {
            Ok(recorded) => {
                if recorded.damaged > 0 {
                    unreadable(format!("the checksums of {} minutes are wrong", recorded.damaged));
                }
                ring.restore(&recorded.members, recorded.minutes);
            }
            Err(why) => unreadable(why),
        }
        let inner = Inner { me, path, events, ring: Mutex::new(ring), written: Mutex::default() };
        let history = History { inner: Arc::new(inner) };
        history.save();
        history
    }

    pub(crate) fn ring(&self) -> MutexGuard<'_, Ring> {
        lock(&self.inner.ring)
    }

    /// Writes everything.
    pub(crate) fn save(&self) {
        self.write(None);
    }

    /// Writes `minute` alone, if the file has the same members; else everything.
    fn write(&self, minute: Option<u64>) {
        let mut written = lock(&self.inner.written);
        let (page, rows_rev) = {
            let ring = self.ring();
            let page = match minute.filter(|_| *written == Some(ring.rows_rev())) {
                Some(minute) => Update::minute(&ring, minute),
                None => Update::full(&ring, self.inner.me),
            };
            (page, ring.rows_rev())
        };
        // A full disk has a message of its own, and the next minute tries again.
        *written = match page.write(&self.inner.path) {
            Ok(()) => Some(rows_rev),
            Err(error) => {
                self.inner
                    .events
                    .emit(LogEvent::new(Level::Debug, "history.unwritten").with("why", error.to_string()));
                None
            }
        };
    }

    /// Writes each minute when it is complete.
    pub(crate) async fn persist(self) {
        loop {
            let into_minute = Duration::from_millis(clock::wall().unix_ms() % 60_000);
            sleep(Duration::from_secs(60) - into_minute + WRITE_DELAY).await;
            let last = (clock::wall().unix_ms() / 60_000).saturating_sub(1);
            let history = self.clone();
            // A disk may hang.
            let _ = tokio::task::spawn_blocking(move || history.write(Some(last))).await;
        }
    }
}

/// Feeds the ring from a node.
pub(crate) struct Recorder {
    history: History,
    /// When this process began to run, or last ran again after it had stood still.
    started: Moment,
    sampled_at: Moment,
    /// Our clock at the last look.
    clock: Clock,
}

impl Recorder {
    pub(crate) fn new(history: History, now: Moment) -> Self {
        Recorder { history, started: now, sampled_at: now, clock: Clock::default() }
    }

    /// Records what an event shows.
    pub(crate) fn on_event(&self, wall: WallTime, event: &Event) {
        let (id, mark) = match event {
            Event::Membership(Membership::Suspect { id, phi, .. }) => (id, Mark::suspect(*phi)),
            Event::Membership(Membership::Down { id, .. }) => (id, Mark::DOWN),
            Event::Gossip(Gossip::Applied { change, .. }) if change.what != What::NoEffect => {
                return self.history.ring().count_write(wall);
            }
            _ => return,
        };
        self.history.ring().mark(wall, *id, mark);
    }

    /// Records the present state of all members; call it once a second.
    pub(crate) fn sample(&mut self, now: Moment, wall: WallTime, node: &Node) {
        let gossip = node.gossip();
        let clock = std::mem::replace(&mut self.clock, gossip.replica().clock().clone());
        let gap = now.since(std::mem::replace(&mut self.sampled_at, now));
        // A write under way is missing somewhere for a moment. One of the last look is missing for a second.
        let is_running = gap <= GAP_MAX;
        let clock = if is_running { clock } else { Clock::default() };
        if !is_running {
            self.started = now;
        }
        let missing: BTreeMap<NodeId, Option<u64>> = gossip.lacked(&clock).collect();
        let own = gossip.coming().map_or(Mark::IN_SYNC, |coming| {
            Mark::behind(coming.of.map_or(1, |of| of.saturating_sub(coming.cells).max(1)) as u64)
        });
        let me = node.membership().me();
        let is_new = now.since(self.started) < SILENT_AFTER;
        let samples = node.membership().liveness(now).map(|member| Sample {
            id: member.id,
            mark: match member.state {
                State::Alive if member.id == me => own,
                // It hasn't had the time to answer.
                State::Down if member.remembered && is_new => Mark::BLANK,
                _ => mark(&member, missing.get(&member.id).copied().flatten(), is_new),
            },
            connected: member.connected,
        });
        self.history.ring().sample(wall, samples);
    }
}

/// The mark of another member, which lacks so many writes; `None` if that isn't known. While this process `is_new`, a
/// silence may be its own.
fn mark(member: &Liveness, missing: Option<u64>, is_new: bool) -> Mark {
    let is_silent = || {
        let is_long = member.heard.is_some_and(|heard| heard > SILENT_AFTER);
        !is_new && member.observed && (member.phi >= SILENT_PHI || is_long && member.phi >= UNUSUAL_PHI)
    };
    match member.state {
        State::Stopped => Mark::STOPPED,
        State::Down => Mark::DOWN,
        State::Suspect => Mark::suspect(member.phi),
        State::Alive if is_silent() => Mark::silent(member.phi),
        State::Alive => missing.map_or(Mark::INDIRECT, Mark::behind),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::MarkKind;

    #[test]
    fn a_member_is_silent_only_if_its_silence_is_unusual() {
        let member = Liveness {
            id: NodeId::from_bytes([7; 32]),
            state: State::Alive,
            remembered: false,
            phi: 0.2,
            heard: Some(Duration::from_secs(6)),
            connected: true,
            observed: true,
        };
        let kind = |member: &Liveness| mark(member, Some(0), false).kind();
        assert_eq!(kind(&member), MarkKind::InSync, "a member with many observers is pinged rarely by each");
        assert_eq!(kind(&Liveness { phi: 1.0, ..member }), MarkKind::Silent);
        assert_eq!(kind(&Liveness { phi: 1.0, heard: Some(SILENT_AFTER), ..member }), MarkKind::InSync);
        let quick = Liveness { phi: 3.0, heard: Some(Duration::from_secs(2)), ..member };
        assert_eq!(kind(&quick), MarkKind::Silent);
        assert_eq!(kind(&Liveness { observed: false, ..quick }), MarkKind::InSync);
        assert_eq!(mark(&quick, Some(0), true), Mark::IN_SYNC, "this process has just begun to listen");
        assert_eq!(mark(&member, None, false), Mark::INDIRECT);
        assert_eq!(mark(&member, Some(16), false), Mark::behind(16));
        assert_eq!(
            mark(&Liveness { state: State::Suspect, phi: 5.0, ..member }, Some(0), false),
            Mark::suspect(5.0)
        );
    }
}
