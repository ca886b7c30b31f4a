//! Connections: which members to dial, how to reach those behind NATs, and which connections to close.
//!
//! SWIM sends single packets to any member, but here every message needs an encrypted connection. This crate
//! opens none itself: it outputs a dial or a close, and gets the result as an input.
//!
//! - [`connections`] is the table of open connections.
//! - [`dialer`] decides when each member is dialled, with a [`pace`] for new members and a budget for
//!   [`absent`] ones.
//! - [`announcements`] dials the addresses that were announced on the local network.
//! - [`mesh`] opens and closes further connections in a large overlay.
//! - [`nat`] reaches the members that a plain dial doesn't reach, through the members that [`relays`]
//!   chooses.
//! - [`recovery`] replaces a connection that is open but silent.
//! - [`search`] dials all members before a client decides alone.
//! - [`reach`] tests all paths, for `chinwag doctor --reach`.

mod absent;
pub(crate) mod announcements;
pub(crate) mod connections;
pub(crate) mod dialer;
pub(crate) mod mesh;
pub(crate) mod nat;
mod pace;
pub(crate) mod reach;
pub(crate) mod recovery;
pub(crate) mod relays;
pub(crate) mod search;
