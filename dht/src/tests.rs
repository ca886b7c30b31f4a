//! Several DHT nodes in virtual time.

mod census;
mod departures;
mod disks;
mod expiry;
mod handoff;
mod handoff_check;
mod lost;
mod operations;
mod pauses;
mod pins;
mod quorums;
mod random_faults;
mod regressions;
mod slow_chunks;
mod slow_links;
mod space;
mod windows;
mod world;
