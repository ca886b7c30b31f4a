//! Multicast DNS: packets, sockets, and the choice of announcements to dial.

pub(crate) mod dial_backoff;
mod lan;
pub(crate) mod link;
pub(crate) mod packet;

pub(crate) use lan::{Lan, LanLink};
