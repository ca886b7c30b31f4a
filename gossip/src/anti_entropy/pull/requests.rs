//! One request for a chunk of a peer's log, and what its answer means for the rest of the fetch.
//!
//! cleo sends bob a [`Want`] with her clock (see the [terms](crate#terms)) and a position in his log. He
//! answers with the next bundles that she lacks and the position at which to continue, or with `Cut` if his
//! log no longer has one of her missing writes. She records in his [`Source`] what to ask him next.
//!
//! She also checks that he delivers. If his clock covers a write that he never sends, she would otherwise ask
//! him for ever.

use super::{ChunkOutcome, FetchedBundles, Named, Pull, Request, Source, Urgency, other_logs_timeout};
use crate::anti_entropy::pacing::PartialAnswer;
use crate::commit::backlog::Backlog;
use crate::context::Context;
use crate::frames::split_clock;
use crate::state::State;
use crate::state::peer::Peer;
use crate::{LogAnswer, Message, Refusal, Want};
use chinwag_base::limits::{CHUNK_BYTES_MIN, CLOCK_PART_BYTES_MAX};
use chinwag_base::{NodeId, ReplicaId};
use chinwag_crdt::{Clock, Dot};

/// How many times smaller the chunks are that close the gap after a pause: see `suppression`.
const GAP_CHUNK_DIVISOR: usize = 4;

impl Pull {
    /// Asks the peer `to` for the next chunk of its log.
    pub(super) fn request(
        &mut self,
        cx: &mut Context,
        state: &State,
        backlog: Backlog<'_>,
        to: NodeId,
        urgency: Option<Urgency>,
    ) {
        let Some(peer) = state.peers().get(&to) else { return };
        let (position, accepts_gaps) = match self.sources.remove(&to) {
            Some(Source::Reading { position, accepts_gaps }) => (position, accepts_gaps),
            _ => (0, false),
        };
        let had = state.clock_with(backlog.dots);
        let (clock, named) = self.unwanted_clock(state, peer, &had);

        let number = self.next_number;
        self.next_number = number.wrapping_add(1);
        let divisor = if self.is_closing_gap(cx.now()) { GAP_CHUNK_DIVISOR } else { 1 };
        let bytes_max = CHUNK_BYTES_MIN.max(cx.pacing().bytes_max(to) / divisor) as u32;
        cx.send(to, Message::Want(Want { number, clock, position, accepts_gaps, bytes_max }));

        // A log with gaps may lack any write, so no particular one is expected from it.
        let expected =
            if accepts_gaps { None } else { self.first_missing(peer.known_clock(), state, backlog) };
        let request = Request {
            number,
            sent_at: cx.now(),
            lost_at: None,
            answer: PartialAnswer::new(cx.now()),
            position,
            accepts_gaps,
            had,
            named,
            expected,
            urgency,
        };
        self.requests.insert(to, request);
    }

    /// The clock for a request to `peer`: the writes that this node `had` or has refused. Also returns how
    /// many of them it names.
    fn unwanted_clock(&self, state: &State, peer: &Peer, had: &Clock) -> (Clock, Named) {
        let mut unwanted = had.clone();
        self.refused.dots().add_to(&mut unwanted);
        self.early.dots().add_to(&mut unwanted);

        // The whole clock grows with the overlay's age, so the request omits what the peer knows already.
        let reported = peer.last_whole_report();
        let writers: Vec<ReplicaId> = match reported {
            Some(version) => {
                let undurable = unwanted.minus(state.replica().clock()).map(|(writer, _)| writer);
                state.versions().changed_since(version).chain(undurable).collect()
            }
            None => unwanted.replicas().collect(),
        };

        // A request is one message, so it carries only the first part of a very large clock.
        let mut parts = split_clock(&unwanted, &writers, CLOCK_PART_BYTES_MAX);
        let named = match reported {
            Some(_) => Named::Changes,
            None if parts.len() == 1 => Named::All,
            None => Named::Some,
        };
        (parts.swap_remove(0), named)
    }

    /// Removes the open request to `peer`, if it has this number.
    fn take_request(&mut self, peer: NodeId, number: u32) -> Option<Request> {
        if self.requests.get(&peer)?.number != number {
            return None;
        }
        self.requests.remove(&peer)
    }

    /// Handles the answer of the peer `from` to the request `number`.
    pub(crate) fn on_chunk(
        &mut self,
        cx: &mut Context,
        state: &mut State,
        backlog: Backlog<'_>,
        from: NodeId,
        number: u32,
        answer: LogAnswer,
    ) -> ChunkOutcome {
        let Some(request) = self.take_request(from, number) else {
            return self.on_late_answer(cx, from, number, answer);
        };
        // A peer answers in order, so the answer to an earlier request is lost.
        self.abandoned.remove(&from);
        self.is_due = true;

        let now = cx.now();
        let is_full = matches!(answer, LogAnswer::Bundles { next: Some(_), .. });
        cx.pacing_mut().on_request_ended(from, request.sent_at, now, is_full);

        let (bundles, next) = match answer {
            // This node doesn't need that write, or has asked for the rest of the log without it.
            LogAnswer::Cut { dot } if request.had.covers(dot) || request.accepts_gaps => {
                return self.on_useless_answer(state, from, &request);
            }
            LogAnswer::Cut { dot } => {
                self.on_cut(cx, state, from, dot);
                return ChunkOutcome::Entries(FetchedBundles::default());
            }
            LogAnswer::Bundles { bundles, next } => (bundles, next),
        };

        let has_new = bundles.iter().flat_map(|bundle| bundle.dots()).any(|dot| !request.had.covers(dot));
        let is_omitted = |dot: Dot| {
            let is_sent = bundles.iter().any(|bundle| bundle.entry(dot).is_some());
            !is_sent && !state.has(dot, backlog) && !self.is_refused(dot)
        };

        if let Some(position) = next {
            // The log has more. A chunk without a new write would let the fetch go on for ever.
            if !has_new {
                return self.on_useless_answer(state, from, &request);
            }
            self.long_fetch_began.get_or_insert(request.sent_at);
            self.sources.insert(from, Source::Reading { position, accepts_gaps: request.accepts_gaps });
        } else if request.expected.is_some_and(is_omitted) {
            // The log has ended without a write that the peer claims to have.
            if !has_new && request.position == 0 {
                return self.on_useless_answer(state, from, &request);
            }
            // An earlier request may have skipped that write, if its back-off has ended only during the
            // fetch. So the log is read again from its start.
            self.sources.insert(from, Source::Reported);
        } else {
            self.long_fetch_began = None;
            self.suppression.on_fetch_ended(now.since(request.sent_at), now);
        }
        ChunkOutcome::Entries(FetchedBundles { bundles, urgency: request.urgency })
    }

    /// Takes the bundles of an abandoned request, so that they needn't cross the link again.
    fn on_late_answer(
        &mut self,
        cx: &mut Context,
        from: NodeId,
        number: u32,
        answer: LogAnswer,
    ) -> ChunkOutcome {
        if number >= self.next_number {
            cx.refuse(from, Refusal::Unsolicited);
        }
        if self.abandoned.get(&from) != Some(&number) {
            return ChunkOutcome::Ignored;
        }
        self.abandoned.remove(&from);
        match answer {
            LogAnswer::Bundles { bundles, .. } => {
                ChunkOutcome::Entries(FetchedBundles { bundles, urgency: None })
            }
            LogAnswer::Cut { .. } => ChunkOutcome::Ignored,
        }
    }

    /// Handles an answer that doesn't fit this node's clock. An honest peer may have forgotten the reports
    /// on which the request relied, so it gets a second request, with the whole clock.
    fn on_useless_answer(&mut self, state: &mut State, from: NodeId, request: &Request) -> ChunkOutcome {
        match request.named {
            Named::All => return ChunkOutcome::Undelivered,
            // The next exchange reports the whole clock, and starts another fetch.
            Named::Some => return ChunkOutcome::Ignored,
            Named::Changes => {}
        }
        if let Some(peer) = state.peer_mut(from) {
            peer.force_full_report();
        }
        self.sources.insert(from, Source::Reading { position: 0, accepts_gaps: request.accepts_gaps });
        ChunkOutcome::Ignored
    }

    /// Records that the peer `from` has the missing write `dot`, but no longer in its log.
    fn on_cut(&mut self, cx: &Context, state: &State, from: NodeId, dot: Dot) {
        // If the replica refuses this write, a state transfer would not make the clock cover it either.
        if !state.replica().can_accept(dot) {
            self.sources.insert(from, Source::CutWithoutCells { dot });
            return;
        }
        // Just after a reconnection the other peers haven't reported their clocks yet, so all are asked.
        let is_recent_cut = |source: &Source| match source {
            Source::Cut { since, .. } => cx.now() < *since + other_logs_timeout(cx),
            _ => false,
        };
        if !self.sources.values().any(is_recent_cut) {
            for (id, _) in state.live_peers() {
                self.read_log_of(id);
            }
        }
        self.sources.insert(from, Source::Cut { dot, since: cx.now() });
    }
}
