//! The data directory and the files in it.

pub(crate) mod ages;
pub(crate) mod convert;
pub mod data_dir;
pub(crate) mod dht;
pub(crate) mod export;
pub(crate) mod format;
pub(crate) mod members;
pub(crate) mod missing;
pub(crate) mod state;
pub mod undo;
pub(crate) mod unsent;
