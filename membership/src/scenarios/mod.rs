//! Scenario tests with several memberships.

mod absence;
mod basics;
mod eviction;
mod faults;
mod hostility;
mod isolation;
mod leaving;
mod nat;
mod scale;
