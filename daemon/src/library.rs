//! A member inside another program. The crate `chinwag` exports exactly the items of this module.
//!
//! Each method converts its arguments and calls a function of `ops`, as a route of the HTTP API does.
//! Rules belong there.
//!
//! The results are structs of this module, and not those of `chinwag-api`. Those are shaped for JSON: they
//! count milliseconds, and have many fields that only the commands need.

#![warn(missing_docs)]

mod builder;
mod cell;
mod change;
mod dht;
mod files;
mod import;
mod invite;
mod members;
mod node;
mod status;
mod time;
mod watch;
mod write;

pub use crate::events::members::MemberEvent;
pub use builder::Builder;
pub use cell::{Cell, Content, PastWrite};
pub use change::{AppliedOp, Change};
pub use dht::Dht;
pub use files::{FileInfo, FileStored, Files};
pub use import::{Import, Imported};
pub use invite::InviteBuilder;
pub use members::{Member, MemberEvents};
pub use node::Node;
pub use status::{Convergence, Problem};
pub use watch::{Watch, WatchBuilder, WatchItem};
pub use write::{ReplacedValue, Write, WriteReply};

// The error, the ids and the plain enums are the same as in the HTTP API.
pub use chinwag_api::{
    BlobHash, Bytes, CellKind, Condition, Digest, Existing, Failure as Error, ImportFormat,
    Kind as ErrorKind, MemberState, SkipReason, Token, Wait,
};
pub use chinwag_base::address::Transport;
pub use chinwag_base::{Address, NodeId, Role, Tags};

/// The result of every fallible call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The future of a call that takes options before it is awaited.
type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

#[cfg(test)]
mod tests;
