//! Scenario tests with several memberships.

mod absence;
mod basics;
mod eviction;
mod faults;
mod forgetting;
mod hostility;
mod isolation;
mod nat;
mod scale;
