//! Diagnosis: what replication reports to people. Replication itself depends on none of it.
//!
//! - [`catch_up`] counts the writes that go each way when members meet again.
//! - [`diff`] describes the difference to another member.
//! - [`stuck`] detects a difference that makes no progress.
//! - [`trace`] records how and when the latest writes have arrived.

pub(crate) mod catch_up;
pub(crate) mod diff;
pub(crate) mod stuck;
pub(crate) mod trace;
