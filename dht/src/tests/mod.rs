//! Several DHT nodes in virtual time.

mod departures;
mod expiry;
mod hand_off;
mod operations;
mod random;
mod reading;
mod rights;
mod world;
