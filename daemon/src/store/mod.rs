//! The data directory and the files in it.

pub(crate) mod ages;
pub(crate) mod dht;
pub mod home;
pub(crate) mod members;
pub(crate) mod missing;
pub(crate) mod state;
