//! What this daemon remembers about members, beyond the node's list.
//!
//! - [`names`] labels each member and former member, and finds one by the text that a user has typed.
//! - [`last_seen`] keeps each member's last sighting across restarts, and [`timeline`] its states over time.
//! - [`join_time`] recognises the writes from before this member's own join.
//!
//! All of it is only shown: no rule of the protocols depends on it.

pub(crate) mod join_time;
pub(crate) mod last_seen;
pub(crate) mod names;
pub(crate) mod timeline;

pub(crate) use last_seen::LastSeen;
pub(crate) use names::Names;
