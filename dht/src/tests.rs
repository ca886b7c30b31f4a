//! Several DHT nodes in virtual time.

mod departures;
mod expiry;
mod handoff;
mod operations;
mod permissions;
mod pins;
mod random_faults;
mod regressions;
mod space;
mod world;
