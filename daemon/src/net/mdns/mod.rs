//! Multicast DNS: packets, sockets, and the choice of announcements to dial.

pub(crate) mod hits;
mod lan;
pub(crate) mod link;
pub(crate) mod packet;

pub(crate) use lan::{Lan, LanLink};
