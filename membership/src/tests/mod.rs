//! Scenario tests with several memberships.

mod absence;
mod basics;
mod eviction;
mod evidence;
mod faults;
mod hostile;
mod isolation;
mod leaving;
mod nat;
pub(crate) mod network;
mod reach;
mod scale;
