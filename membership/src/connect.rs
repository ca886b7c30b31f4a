//! Connections: which members to dial, how to reach those behind NATs, and which connections to close.

mod absent;
pub(crate) mod connections;
pub(crate) mod dialer;
pub(crate) mod mesh;
pub(crate) mod nat;
mod pace;
pub(crate) mod reach;
pub(crate) mod recovery;
