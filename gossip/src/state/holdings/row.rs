//! All that this node knows about one member, apart from what ends with their connection.
//!
//! ```text
//!                         the member's own word     what others report
//! its writes              kept, mailed              echoed (by a bit), hearsay (by the matrix)
//! its last sighting       seen                      hearsay
//! ```
//!
//! Suppose that ada and bob are never awake together, and that pi is always on. pi passes ada's write on to
//! bob, and so knows that he has it. When ada is back, she gets that knowledge from pi, as hearsay. Together
//! the rows are a *matrix clock*. (Wuu and Bernstein, *Efficient solutions to the replicated log and
//! dictionary problems*, PODC 1984. Golding's thesis of 1992 calls the rows acknowledgement vectors.) The
//! crate's documentation explains the [terms](crate#terms).
//!
//! The rules:
//!
//! 1. Hearsay of a higher generation replaces what is shown, even if it has fewer writes, because the member
//!    may have returned with a restored backup.
//! 2. Hearsay of one generation merges by union, because a process never loses a write.
//! 3. A member's whole clock on a connection replaces all that was kept or heard before. Otherwise its own word
//!    only grows.
//! 4. A pause of this process or a doubt about the member marks the row, and only the answer to a later
//!    question clears the mark. So a member that returns on its old connection is marked too. See [`Recency`].
//! 5. A letter is the member's own word too. That of a higher generation replaces all that was kept, that of the
//!    same one merges, and an older one is ignored.

use crate::state::peer::Peer;
use crate::state::peer_clock::merge_bounded;
use chinwag_base::{Digest, Generation, NodeId, WallTime};
use chinwag_crdt::{Clock, Replica};
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;

/// A sighting is news only if it is this much later. Members that were online together have seen a member go
/// at nearly the same time, and would otherwise keep correcting each other.
const LATER_SIGHTING_MS_MIN: u64 = 3_000;

#[derive(Debug, Default)]
pub(crate) struct Row {
    /// The member's clock at the end of its last connection; `None` if the two have never met.
    kept: Option<Clock>,
    /// The writes that the letters of the process in `seen` have shown since then.
    mailed: Clock,
    /// The process that has last reported its clock to this node, and the last contact with any.
    seen: Sighting,
    recency: Recency,
    /// The digests of the local clock and state when the member was last known to have them.
    bit: Option<(Digest, Digest)>,
    /// The local clock when that bit last counted. It outlasts a change and a connection.
    echoed: Clock,
    /// The end of the local log at that time.
    echoed_position: u64,
    /// A peer's report, if that has added to this node's own knowledge.
    hearsay: Option<(NodeId, MatrixRow)>,
}

/// Whether a connected member may have writes that its messages don't show.
///
/// Suppose that ada's laptop is paused for a minute. She then reads bob's summary, which has waited in the
/// connection and equals hers, although he has written since. That also happens while bob is suspect or down,
/// because his pushes may be lost. Nothing in a summary shows its age, so ada asks again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Recency {
    #[default]
    Current,
    Marked,
    /// An exchange has begun since the mark.
    Asked,
}

/// What a member's letters say about it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct MailedWord<'a> {
    pub(crate) generation: Generation,
    /// Whether that is the generation of the member's newest record.
    pub(crate) is_latest: bool,
    pub(crate) clock: &'a Clock,
}

/// What the members tell each other about an absent one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MatrixRow {
    pub(crate) sighting: Sighting,
    /// The writes that the process of the sighting has had on its disk.
    pub(crate) clock: Clock,
}

/// The last process of a member that was seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sighting {
    pub(crate) generation: Generation,
    /// By the local wall clock.
    pub(crate) at: Option<WallTime>,
}

impl Default for Sighting {
    fn default() -> Self {
        Sighting { generation: Generation::new(0), at: None }
    }
}

/// Whether the time `at` of a sighting is news after `earlier`.
pub(crate) fn is_later(at: Option<WallTime>, earlier: Option<WallTime>) -> bool {
    at > earlier.map(|earlier| earlier.plus_ms(LATER_SIGHTING_MS_MIN))
}

/// The member's own word. `peer` is its current connection.
impl Row {
    pub(super) fn recovered(kept: Option<Clock>, seen: Sighting) -> Self {
        Row { kept, seen, ..Row::default() }
    }

    /// Rule 3: the kept clock counts until the member's whole clock has arrived.
    fn kept_unless_replaced(&self, peer: Option<&Peer>) -> Option<&Clock> {
        self.kept.as_ref().filter(|_| !peer.is_some_and(Peer::is_clock_known))
    }

    /// Keeps the member's own word at the end of its connection, and returns it. `ours` is the local clock.
    pub(super) fn keep(&mut self, peer: &Peer, ours: &Clock) -> &Clock {
        let word = self.own_word(Some(peer), ours);
        self.recency = Recency::Current;
        self.mailed = Clock::new();
        self.kept.insert(word)
    }

    /// The writes that the member has acknowledged, without the writers that it may have invented.
    pub(crate) fn own_word(&self, peer: Option<&Peer>, ours: &Clock) -> Clock {
        let mut word = match peer.map(Peer::known_clock) {
            Some(known) if ours.contains_all(known) => known.clone(),
            Some(known) => known.only(ours.replicas()),
            None => Clock::new(),
        };
        if let Some(kept) = self.kept_unless_replaced(peer) {
            word.merge(kept);
        }
        if !self.mailed.is_empty() {
            word.merge(&self.mailed.only(ours.replicas()));
        }
        word
    }

    /// Rule 3: the process `generation` of the member has reported its whole clock.
    pub(crate) fn on_whole_clock(&mut self, generation: Generation) {
        if std::mem::replace(&mut self.seen.generation, generation) != generation {
            self.mailed = Clock::new();
        }
        self.hearsay = None;
    }

    /// Applies rule 5. Returns whether the word was news.
    pub(crate) fn merge_mailed(&mut self, word: MailedWord<'_>, peer: Option<&Peer>, ours: &Clock) -> bool {
        let is_other_process = word.generation != self.seen.generation;
        if is_other_process {
            // A member raises its generation only above the records that it is shown. A crash of this node may
            // have lost the record of the row's generation, and then the lower one must count.
            let is_older = word.generation < self.seen.generation && !word.is_latest;
            if is_older || peer.is_some_and(Peer::is_clock_known) {
                return false;
            }
            self.kept = None;
            self.mailed = Clock::new();
            self.seen.generation = word.generation;
            self.forget_echoed();
            self.hearsay.take_if(|(_, heard)| heard.sighting.generation < word.generation);
        }
        // A member without any write has said that too.
        self.kept.get_or_insert_default();
        let before = self.mailed.clone();
        merge_bounded(&mut self.mailed, word.clock, ours);
        is_other_process || self.mailed != before
    }

    /// Counts a letter as a sighting. It may be older than the last one.
    pub(crate) fn on_letter_dated(&mut self, at: WallTime) {
        self.seen.at = self.seen.at.max(Some(at));
    }

    pub(crate) fn on_seen(&mut self, at: WallTime) {
        self.seen.at = Some(at);
    }

    pub(crate) fn seen(&self) -> Sighting {
        self.seen
    }
}

/// Rule 4.
impl Row {
    pub(crate) fn mark(&mut self) {
        self.recency = Recency::Marked;
    }

    pub(crate) fn on_asked(&mut self) {
        if self.recency == Recency::Marked {
            self.recency = Recency::Asked;
        }
    }

    /// Returns whether the row was marked.
    pub(crate) fn on_answered(&mut self) -> bool {
        let was_marked = self.is_marked();
        if self.recency == Recency::Asked {
            self.recency = Recency::Current;
        }
        was_marked
    }

    pub(crate) fn is_marked(&self) -> bool {
        self.recency != Recency::Current
    }
}

/// The bits of the echo.
impl Row {
    /// Whether the member has had the current state of `replica`, as this node has seen or a peer has reported.
    pub(crate) fn has_bit(&self, replica: &Replica) -> bool {
        self.bit == Some((replica.clock_digest(), replica.digest()))
    }

    pub(crate) fn set_bit(&mut self, replica: &Replica) {
        self.bit = Some((replica.clock_digest(), replica.digest()));
    }

    pub(super) fn remove_bit(&mut self) {
        self.bit = None;
    }

    /// Records that the member has the writes `clock`, which end at `position` of the local log.
    pub(crate) fn set_echoed(&mut self, clock: Clock, position: u64) {
        self.echoed = clock;
        self.echoed_position = position;
    }

    pub(crate) fn forget_echoed(&mut self) {
        self.set_echoed(Clock::new(), 0);
    }

    pub(super) fn echoed(&self) -> &Clock {
        &self.echoed
    }

    pub(crate) fn echoed_position(&self) -> u64 {
        self.echoed_position
    }
}

/// The matrix.
impl Row {
    pub(crate) fn hearsay(&self) -> Option<&(NodeId, MatrixRow)> {
        self.hearsay.as_ref()
    }

    pub(crate) fn set_hearsay(&mut self, hearsay: Option<(NodeId, MatrixRow)>) {
        self.hearsay = hearsay;
    }

    /// The clocks that this node has without the matrix.
    pub(crate) fn witnessed_clocks<'a>(&'a self, peer: Option<&'a Peer>) -> impl Iterator<Item = &'a Clock> {
        let others = [&self.mailed, &self.echoed].into_iter().filter(|clock| !clock.is_empty());
        self.kept_unless_replaced(peer).into_iter().chain(peer.map(Peer::known_clock)).chain(others)
    }

    /// All clocks that count for what is shown, by rule 1; none if no member has reported one.
    pub(crate) fn shown_clocks<'a>(&'a self, peer: Option<&'a Peer>) -> impl Iterator<Item = &'a Clock> {
        let heard = self.hearsay.as_ref().map(|(_, heard)| heard);
        let is_superseded = heard.is_some_and(|heard| heard.sighting.generation > self.seen.generation);
        self.witnessed_clocks(peer).filter(move |_| !is_superseded).chain(heard.map(|heard| &heard.clock))
    }

    /// The latest sighting by any member. A time after `now` was dated by a wrong clock, and doesn't count.
    pub(crate) fn latest_sighting(&self, now: WallTime) -> Sighting {
        let heard = self.hearsay.as_ref().map_or(self.seen, |(_, heard)| heard.sighting);
        let times = [self.seen.at, heard.at].into_iter().filter(|at| !is_later(*at, Some(now)));
        Sighting { generation: heard.generation, at: times.max().flatten() }
    }

    /// Rules 1 and 2: merges the report `new` of the peer `from` into what is `shown`. Returns whether it was news.
    pub(crate) fn merge_hearsay(
        &mut self,
        from: NodeId,
        new: MatrixRow,
        shown: MatrixRow,
        ours: &Clock,
    ) -> bool {
        let order = new.sighting.generation.cmp(&shown.sighting.generation);
        let mut clock = match order {
            Ordering::Greater => Clock::new(),
            Ordering::Equal => shown.clock.clone(),
            Ordering::Less => return false,
        };
        merge_bounded(&mut clock, &new.clock, ours);

        // The bounds may have left out all that was new, and two peers would then pass it back and forth.
        let is_news = order.is_gt() || is_later(new.sighting.at, shown.sighting.at) || clock != shown.clock;
        if is_news {
            let sighting = Sighting { at: new.sighting.at.max(shown.sighting.at), ..new.sighting };
            self.hearsay = Some((from, MatrixRow { sighting, clock }));
        }
        is_news
    }

    /// Forgets a reported time that a wrong clock has put into the future, because it would hide the true ones.
    pub(crate) fn forget_hearsay_after(&mut self, now: WallTime) {
        if let Some((_, heard)) = &mut self.hearsay {
            heard.sighting.at.take_if(|at| is_later(Some(*at), Some(now)));
        }
    }
}
