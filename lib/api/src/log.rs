//! The log of any member: its pages, and the text of its events.
//!
//! In a file, an event is a [`line()`] of fields. People get a sentence for each everyday event, and a
//! [`Layout`] fits it to their terminal.

mod layout;
mod line;
mod sentence;
mod value;

pub use layout::Layout;
pub use line::{Style, line, line_parts};
pub use sentence::{Reporters, SUBJECTS, story};

use crate::event::NodeEvent;
use serde::{Deserialize, Serialize};

/// The query of `GET /v1/logs/NAME`. Times are by the clock of the daemon that gets the request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LogQuery {
    /// Continue after the page with this `cursor`. The other parameters are ignored then.
    pub cursor: Option<String>,
    /// Begin with the first event since this time.
    pub since_unix_ms: Option<u64>,
    /// Leave out all events before `tail_unix_ms` but this many.
    pub tail: Option<u32>,
    /// The end of the events that `tail` counts; now if absent.
    pub tail_unix_ms: Option<u64>,
}

/// `GET /v1/logs/NAME`: the events that a member shares with the others.
///
/// The error is `inconclusive` for a member that is offline, or silent for ten seconds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LogPage {
    /// The events, oldest first. Their times are shifted to this daemon's clock, and none is in the future.
    pub events: Vec<NodeEvent>,
    /// The `cursor` for the next page. It stays valid when either daemon restarts.
    pub cursor: String,
    /// Whether the member has further events already.
    pub more: bool,
    /// Whether events after the query's cursor may be missing, because the member no longer has them.
    pub gap: bool,
    /// The time at which this daemon has joined, if the page leaves out earlier events for that reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hidden_before_unix_ms: Option<u64>,
    /// How far the member's clock is ahead of this daemon's, to within the round trip.
    pub ahead_ms: i64,
}
