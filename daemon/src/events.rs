//! Events and changes: their sources, and their way to the log and to clients.
//!
//! ```text
//! Node ──► Reporter ── LogEvent ──► EventSink ──► counts for /metrics
//!             │           ▲            ├────────► `tracing`: the log on standard error
//!             │  tasks, net, http      ├────────► backlog: `chinwag logs`, other members
//!             │                        ▼
//!             └──── MemberEvent ────► EventBus ─► GET /v1/events, GET /v1/watch, --on-member, the library
//!                                      ▲
//! Node ──► WatchFeed ───── Change ─────┘
//! ```
//!
//! A daemon has one [`EventSink`], which outlives its engines.
//! No other type passes a named event to `tracing`. `lib/api/src/event/table.rs` declares all events.
//!
//! Each thing that happens is described once, so that an alert from the metrics can't count a failure that
//! the log doesn't have. Watches bypass the sink, because they need the values, which the log must not have.
//! A client receives an event as a name and a map of fields, so that it can also show the events of a newer
//! release.

mod backlog;
pub(crate) mod bus;
pub mod log;
mod log_line;
pub(crate) mod members;
mod notifications;
pub(crate) mod open_warnings;
mod rate_limit;
pub(crate) mod reporter;
pub(crate) mod shared;
mod sink;
mod trace;

pub(crate) use chinwag_api::event::LogEvent;
pub(crate) use log_line::{LogLine, Subjects};
pub(crate) use notifications::notifier;
pub(crate) use reporter::Reporter;
pub(crate) use sink::EventSink;
pub(crate) use trace::node_span;
