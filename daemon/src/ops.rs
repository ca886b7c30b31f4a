//! The operations of a daemon, shared by the HTTP API and the library.
//!
//! | module | topic |
//! |---|---|
//! | [`keys`] | reads, writes and watches of the replicated keys |
//! | [`files`], [`dht`] | files, and the records and chunks of the DHT |
//! | [`services`] | this member's services, and the catalog of all |
//! | [`overlay`] | the set of members: creating, inviting, joining, leaving and evicting |
//! | [`members`] | the members' states, and the reasons for them |
//! | [`relays`], [`mail`] | the relay servers, and where the letters for absent members are |
//! | [`monitoring`] | status, logs and convergence |
//! | [`data`] | imports, snapshots, compaction and lost data |
//! | [`config`], [`lab`] | the settings, and the faults of `chinwag lab` |
//! | [`secrets`] | the check that no key, record or file contains the daemon's secret key |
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

pub(crate) mod config;
pub(crate) mod data;
pub(crate) mod dht;
pub(crate) mod files;
pub(crate) mod keys;
pub(crate) mod lab;
pub(crate) mod mail;
pub(crate) mod members;
pub(crate) mod monitoring;
pub(crate) mod overlay;
pub(crate) mod relays;
mod secrets;
pub(crate) mod services;
