//! The operations of a daemon, shared by the HTTP API and the library.
//!
//! An operation has the shape `async fn(&State, Request) -> Result<Reply, Failure>`, and enforces all rules
//! of its request: membership, role and limits. Its caller only converts the request and the reply.
//!
//! An operation gets the engine in one of four ways:
//! - [`State::member_engine`] refuses on a node that was evicted or has left.
//!   Such a node's state is stale, and its writes reach no member. This is the default.
//! - [`State::overlay_engine`] also refuses before `init` and `join`. It is for writes, and for the catalog.
//! - [`State::read_engine`] does so too, unless the store has the writes of an earlier membership. It is for
//!   reads of keys, files and DHT records.
//! - [`State::engine`] is for operations that describe or maintain the daemon itself, export its keys, or
//!   restore its membership.
//!
//! [`State::member_engine`]: crate::engine::State::member_engine
//! [`State::overlay_engine`]: crate::engine::State::overlay_engine
//! [`State::read_engine`]: crate::engine::State::read_engine
//! [`State::engine`]: crate::engine::State::engine

mod admins;
pub(crate) mod answers;
pub(crate) mod catalog;
pub(crate) mod config;
pub(crate) mod convergence;
pub(crate) mod dht;
pub(crate) mod diff;
pub(crate) mod evict;
pub(crate) mod explain;
pub(crate) mod files;
pub(crate) mod grants;
pub(crate) mod import;
pub(crate) mod invite;
pub(crate) mod join;
pub(crate) mod key;
pub(crate) mod key_changes;
pub(crate) mod lab;
pub(crate) mod leave;
pub(crate) mod logs;
pub(crate) mod loss;
mod member_name;
pub(crate) mod members;
pub(crate) mod namesakes;
pub(crate) mod overlay;
pub(crate) mod past;
pub(crate) mod reach;
pub(crate) mod read;
mod reader;
pub(crate) mod room;
mod secrets;
pub(crate) mod services;
pub mod snapshots;
pub(crate) mod status;
pub(crate) mod store;
pub(crate) mod timeline;
pub(crate) mod token;
pub(crate) mod trace;
pub mod undo;
pub(crate) mod watch;
pub(crate) mod write;
