//! Operations that the HTTP API and [`Handle`](crate::Handle) share.

pub(crate) mod inviting;
pub(crate) mod join;
pub(crate) mod leave;
pub mod snapshots;
pub(crate) mod unsent;
