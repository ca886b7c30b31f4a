//! End-to-end tests: real daemons as separate processes on this machine.
//!
//! Each test has its own directory, runtime directory and ports, so tests run in parallel and beside a
//! developer's own daemons. A daemon exits when its stdin pipe closes, and is killed by pid when its test
//! ends. Tests wait for conditions where they can, and print durations instead of asserting them, because the
//! machine may be busy.
//!
//! `CHINWAG_LONG=1` selects the long versions: a mixed load of 20,000 writes with a pause of 20 seconds, a
//! file of 100 MB instead of 8 MB, a thousand DHT records, more than 300 kill -9 during writes, a thousand
//! kills of one daemon with a store check after each (15 minutes), ten minutes of key churn, and long cuts.
//! The fault tests must pass twenty times in a row (as root, to include the network faults):
//!
//! ```text
//! CHINWAG_LONG=1 cargo test --config .cargo/slow.toml --test overlay faults -- --include-ignored
//! ```

// The tests use signals, namespaces and /proc.
// `chinwag lab --check` is the end-to-end test for other systems.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "this is all test, helpers too")]

mod addresses;
mod admission;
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
mod folders;
mod full_disk;
mod healing;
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
mod offline;
mod offline_members;
mod operations;
mod past;
mod process_env;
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
