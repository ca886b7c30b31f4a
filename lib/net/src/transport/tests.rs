//! Tests with real sockets on loopback. Every wait has a timeout.

mod admission;
mod budgets;
mod connections;
mod discovered;
mod encryption;
mod frames;
mod guests;
mod harness;
mod hostile_relay;
mod lookups;
mod relays;
mod slow_links;
mod unauthenticated;
mod windows;
