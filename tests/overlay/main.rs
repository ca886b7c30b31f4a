//! End-to-end tests of faults and edge cases: real daemons as separate processes on this machine.
//!
//! `cargo test-overlay` runs the quick ones, as the gate does, and `.ci/long` all of them. `tests/harness`
//! describes a test's environment. Tests print durations instead of asserting them, because the machine may
//! be busy; the exceptions are in the group `timing` of `.config/nextest.toml`.
//!
//! `CHINWAG_LONG=1`, which `.ci/long` sets, selects the long versions: a mixed load of 20,000 writes with a
//! pause of 20 seconds, a file of 100 MB instead of 8 MB, a thousand DHT records, more than 300 kill -9
//! during writes, a thousand kills of one daemon with a store check after each, ten minutes of key churn, and
//! long cuts.

// The tests use namespaces and /proc. `tests/commands` runs on other systems too.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "this is all test, helpers too")]

mod addresses;
mod admission;
mod age;
mod as_root;
mod autostart;
mod away;
mod backup;
mod book;
mod browser;
mod catalog;
mod clocks;
mod configuration;
mod consul;
mod crashes;
mod damage;
mod deleting;
mod dht;
mod dns;
mod doctor;
mod effects;
mod eviction;
mod failures;
mod faults;
mod files;
mod first_connections;
mod folders;
mod full_disk;
mod healing;
mod household;
mod internet;
mod interop;
mod kademlia;
mod lab;
mod lan;
mod linearizability;
mod live_view;
mod load;
mod logs;
mod merged_log;
mod new_laptop;
mod offline;
mod offline_members;
mod operations;
mod order;
mod past;
mod paths;
mod process_env;
mod questions;
mod releases;
mod removal;
mod replacing;
mod replication;
mod requests;
mod service;
mod service_clients;
mod settings;
mod shutdown;
mod sleep;
mod standalone;
mod state;
mod store;
mod unauthenticated;
mod updates;
mod waits;
