//! Operations that the HTTP API and [`Handle`](crate::Handle) share.

pub(crate) mod convergence;
pub(crate) mod dht;
pub(crate) mod diff;
pub(crate) mod grants;
pub(crate) mod history;
pub(crate) mod inviting;
pub(crate) mod join;
pub(crate) mod lab;
pub(crate) mod leave;
pub(crate) mod members;
pub(crate) mod overlay;
pub(crate) mod read;
pub mod snapshots;
pub(crate) mod store;
pub(crate) mod trace;
pub(crate) mod unsent;
pub(crate) mod write;
