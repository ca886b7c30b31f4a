//! Several DHT nodes in virtual time.

mod departures;
mod expiry;
mod hand_off;
mod operations;
mod permissions;
mod random_faults;
mod regressions;
mod world;
