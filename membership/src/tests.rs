//! Scenario tests with several nodes, each a `Membership` state machine.

mod absence;
mod announcements;
mod basics;
mod dropouts;
mod eviction;
mod evidence;
mod faults;
mod hostile;
mod isolation;
mod leaving;
mod lookups;
mod missed_events;
mod nat;
pub(crate) mod network;
mod overload;
mod quiet;
mod reach;
mod scale;
mod search;
mod sleep;
mod vouching;
