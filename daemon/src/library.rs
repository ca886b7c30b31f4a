//! A member inside another program. The crate `chinwag` exports exactly the items of this module.
//!
//! Each method converts its arguments and calls a function of `ops`, as a route of the HTTP API does.
//! Rules belong there.

#![warn(missing_docs)]

mod builder;
mod dht;
mod files;
mod invite;
mod members;
mod node;
mod watch;
mod write;

pub use crate::events::members::MemberEvent;
pub use builder::Builder;
pub use dht::Dht;
pub use files::Files;
pub use invite::InviteBuilder;
pub use members::MemberEvents;
pub use node::Node;
pub use watch::{Watch, WatchBuilder};
pub use write::Write;

// The types in the signatures of this module, and in their fields.
pub use chinwag_api::{
    AppliedOp, BlobHash, Bytes, Cell, CellKind, Change, Condition, Content, Convergence, Count, Digest,
    Existing, Expiry, Failure as Error, FileInfo, FileStored, ImportQuery as ImportOptions, Imported,
    KeyList, Kind as ErrorKind, Member, MemberState, Outcome, Past, PastWrite, PlannedChange, Position,
    Problem, ReachMember, Ready, Reset, Sibling, SkipReason, Token, Via, Wait, WatchItem, WriteReply,
};
pub use chinwag_base::address::Transport;
pub use chinwag_base::{Address, Generation, NodeId, Role, Tags};

/// The result of every fallible call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The future of a call that takes options before it is awaited.
type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

fn to_ms(duration: std::time::Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
