//! Authorization: which nodes are members of an overlay, and with which role.
//!
//! An [`invite`] is exchanged for a [`grant`], a certificate chain up to the overlay's root key
//! ([`root_code`]). A [`removal`] revokes a node's grants. The [`access_list`] holds all removals and later
//! grants, and decides each node's [`role`].
//! A [`pardon`] ends the warning about an eviction that has no effect.

pub mod access_list;
pub(crate) mod code;
pub mod grant;
pub mod invite;
pub mod pardon;
pub mod removal;
pub mod role;
pub mod root_code;
