//! Queries to another member: for its log (`chinwag logs --all`), or for a key (`chinwag get --all`).
//!
//! Suppose that a client of ada wants bob's events. Its *request* becomes one [`Message::LogQuery`], and bob
//! answers with one [`EventPage`]. The page ends with a [`Cursor`], from which the client's next request
//! continues. So bob keeps no state for ada between two pages, and nothing is sent while no client asks.
//!
//! A [`Message::KeyQuery`] takes the same way, and bob answers it with a [`KeyReport`]: his value, and how
//! the write that ada names has reached him. `GET /v1/trace` uses only the latter.
//!
//! The node answers neither. It queues the queries of its peers, and lets its driver (see the
//! [terms](crate#terms)) answer at most one in [`PEER_QUERY_SPACING_MS`].
//!
//! A cursor names an event by its time, because a running number would begin again when bob's daemon
//! restarts. A page has only the shared events and fields, and none from before bob joined this overlay.
//! ada's daemon applies that filter again, because it doesn't trust the answer.

use chinwag_base::limits::{
    ANSWER_TEXT_BYTES_MAX, CONNECTIONS_ON_DEMAND_MAX, LOG_PAGE_BYTES_MAX, PEER_QUERY_SPACING_MS,
    QUERIES_PER_PEER_MAX,
};
use chinwag_base::{Digest, Key, Moment, NodeId, RequestId, WallTime};
use chinwag_crdt::Dot;
use chinwag_gossip::Delivery;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    LogQuery {
        number: u64,
        start: PageStart,
    },
    /// The answer to the query with this number.
    Page {
        number: u64,
        page: EventPage,
    },
    KeyQuery {
        number: u64,
        question: KeyQuestion,
    },
    KeyAnswer {
        number: u64,
        report: KeyReport,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyQuestion {
    pub key: Key,
    /// The last write to the key, if the asking member still knows it.
    pub write: Option<Dot>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyReport {
    pub answer: KeyAnswer,
    /// `None` if the question names no write, or if the member is still loading its keys.
    pub delivery: Option<Delivery>,
}

/// What a read of a key returns on a member. The texts are untrusted, and have at most
/// [`ANSWER_TEXT_BYTES_MAX`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyAnswer {
    /// The `digest` covers the whole value, and the `preview` is its beginning.
    Value {
        digest: Digest,
        preview: String,
    },
    NoSuchKey,
    /// The member refuses to read the key for now.
    NotReady {
        why: String,
    },
}

/// What a query asks for.
#[derive(Debug, Clone)]
pub(crate) enum Question {
    Log(PageStart),
    Key(KeyQuestion),
}

/// The first event of a page. Times are ages, because the two clocks may differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PageStart {
    /// The event after this one.
    After(Cursor),
    /// The oldest event that is at most `age_ms_max` old. Of the events that are older than `tail_age_ms`,
    /// all but the last `tail` are skipped.
    Past { age_ms_max: u64, tail: u32, tail_age_ms: u64 },
}

/// Identifies an event in a member's log, also after the member's restart. The default precedes all events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Cursor {
    /// The event's time, by the member's clock.
    pub at: WallTime,
    /// The number of events directly before it that have the same time.
    pub rank: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct EventPage {
    /// One JSON object a line, oldest first, in at most [`LOG_PAGE_BYTES_MAX`]. The text is untrusted.
    pub events: String,
    /// Where the next page starts.
    pub cursor: Cursor,
    /// Whether events may be missing between the query's cursor and the end of this page.
    pub has_gap: bool,
    /// Whether the log has further events.
    pub has_more: bool,
    /// The member's clock when it read the page.
    pub read_at: WallTime,
}

/// A member is not asked, because too many requests are open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooManyQueries;

/// A peer's query to this member.
#[derive(Debug)]
pub(crate) struct ReceivedQuery {
    pub(crate) peer: NodeId,
    pub(crate) number: u64,
    pub(crate) question: Question,
}

/// The requests of this node's clients, and the queries of its peers.
#[derive(Debug, Default)]
pub(crate) struct Queries {
    /// A request stays until it is answered or cancelled. Its id is the number of its query.
    requests: BTreeMap<RequestId, (NodeId, Question)>,
    received: VecDeque<ReceivedQuery>,
    next_read: Moment,
}

impl Queries {
    /// Returns false if too many requests are open.
    pub(crate) fn add_request(&mut self, request: RequestId, member: NodeId, question: Question) -> bool {
        // The member would drop a further query, and so seem not to answer.
        let to_member = self.requests.values().filter(|(asked, _)| *asked == member).count();
        if to_member >= QUERIES_PER_PEER_MAX || self.requests.len() >= CONNECTIONS_ON_DEMAND_MAX {
            return false;
        }
        self.requests.insert(request, (member, question));
        true
    }

    pub(crate) fn cancel(&mut self, request: RequestId) {
        self.requests.remove(&request);
    }

    /// The open requests to `member`, which a new connection must send again.
    pub(crate) fn requests_to(&self, member: NodeId) -> Vec<(RequestId, Question)> {
        let requests = self.requests.iter().filter(|(_, (asked, _))| *asked == member);
        requests.map(|(request, (_, question))| (*request, question.clone())).collect()
    }

    /// Queues a peer's query, unless too many of that peer are waiting.
    pub(crate) fn on_query(&mut self, query: ReceivedQuery) {
        let waiting = self.received.iter().filter(|earlier| earlier.peer == query.peer).count();
        if waiting < QUERIES_PER_PEER_MAX {
            self.received.push_back(query);
        }
    }

    /// Ends and returns the client's request that this page answers. Returns `None` if the page is too long,
    /// or if the peer `from` wasn't asked for it.
    pub(crate) fn on_page(&mut self, from: NodeId, number: u64, page: &EventPage) -> Option<RequestId> {
        let request = RequestId(number);
        let (asked, Question::Log(_)) = self.requests.get(&request)? else { return None };
        if *asked != from || page.events.len() > LOG_PAGE_BYTES_MAX {
            return None;
        }
        self.requests.remove(&request);
        Some(request)
    }

    /// Like [`Self::on_page`], for the answer about a key.
    pub(crate) fn on_key_answer(
        &mut self,
        from: NodeId,
        number: u64,
        answer: &KeyAnswer,
    ) -> Option<RequestId> {
        let request = RequestId(number);
        let (asked, Question::Key(_)) = self.requests.get(&request)? else { return None };
        let text_bytes = match answer {
            KeyAnswer::Value { preview: text, .. } | KeyAnswer::NotReady { why: text } => text.len(),
            KeyAnswer::NoSuchKey => 0,
        };
        if *asked != from || text_bytes > ANSWER_TEXT_BYTES_MAX {
            return None;
        }
        self.requests.remove(&request);
        Some(request)
    }

    /// Drops the peer's queries. Its next process may use their numbers again.
    pub(crate) fn on_peer_down(&mut self, peer: NodeId) {
        self.received.retain(|query| query.peer != peer);
    }

    /// Takes the next query, if the driver may answer another one now.
    pub(crate) fn take_due_query(&mut self, now: Moment) -> Option<ReceivedQuery> {
        if now < self.next_read {
            return None;
        }
        let query = self.received.pop_front()?;
        self.next_read = now + Duration::from_millis(PEER_QUERY_SPACING_MS);
        Some(query)
    }

    pub(crate) fn next_deadline(&self) -> Option<Moment> {
        (!self.received.is_empty()).then_some(self.next_read)
    }
}
