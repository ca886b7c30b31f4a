//! Lanes: the three long-lived substreams of an admitted connection, which carry all frames.
//!
//! ```text
//! Network::send ── `connection` (queues) ── `handler` ── `frame` ── the peer
//!                                              └── `inbox` ── the driver
//! ```
//!
//! The `handler` is the connection's task. On the bulk lane it writes only as much as the send `window` allows.

pub(super) mod connection;
pub mod frame;
pub(super) mod handler;
pub(super) mod inbox;
pub(super) mod window;
