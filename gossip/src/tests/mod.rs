//! Scenarios: several replicas in virtual time.

mod absence;
mod catch_up;
mod cells;
mod durable;
mod expiry;
mod heal;
mod hostile;
mod largest;
mod operating;
mod random;
mod replaced;
mod reports;
mod spread;
mod tree;
mod trouble;
mod world;
