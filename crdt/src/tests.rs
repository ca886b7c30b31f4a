//! Laws and scenarios that involve several files.

mod bases;
mod cost;
mod hostile;
pub(crate) mod laws;
mod leases;
mod pinned;
mod replaced;
mod scenarios;
mod transfer;
pub(crate) mod world;
