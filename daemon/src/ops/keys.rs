//! Operations on the replicated keys.
//!
//! - [`read`], [`write`](mod@write) and [`watch`] serve the clients, and [`token`] lets a client read its own
//!   writes on another member.
//! - [`pages`] splits a list of keys into pages that show one moment.
//! - [`barrier`] makes a decision or a removal wait for the writes that this member has missed.
//! - [`past`] lists the earlier values of a key, and [`key_changes`] the latest writes to many keys.
//! - [`answers`] asks each member for its value of a key, and [`trace`] how the last write has reached it.
//! - [`key`] parses keys and patterns, and [`reader`] is the only way from an operation to the replica.

pub(crate) mod answers;
pub(crate) mod barrier;
pub(crate) mod key;
pub(crate) mod key_changes;
pub(crate) mod pages;
pub(crate) mod past;
pub(crate) mod read;
pub(super) mod reader;
pub(crate) mod token;
pub(crate) mod trace;
pub(crate) mod watch;
pub(crate) mod write;
