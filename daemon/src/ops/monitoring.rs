//! Operations that report on the daemon and on replication.
//!
//! - [`status`] describes this daemon, [`logs`] reads any member's log, and [`timeline`] has the members'
//!   states over time.
//! - [`diff`] compares this member's writes with another's, and [`convergence`] waits until all are equal.

pub(crate) mod convergence;
pub(crate) mod diff;
pub(crate) mod logs;
pub(crate) mod status;
pub(crate) mod timeline;
