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

mod book;
mod faults;
mod support;

/// The daemon as a process: its start, its settings and its stop.
mod daemon {
    mod as_root;
    mod autostart;
    mod failed_starts;
    mod invalid_requests;
    mod other_systems;
    mod other_users;
    mod process_env;
    mod selection;
    mod service_managers;
    mod settings;
    mod shutdown;
    mod typed_input;
}

/// Damaged and lost files of the data directory, and their repair.
mod damage {
    mod bad_blocks;
    mod each_file;
    mod healing;
    mod lost_store;
}

/// The distributed hash table.
mod dht {
    mod kademlia;
    mod other_languages;
    mod records;
}

/// The files and folders of users.
mod files {
    mod filters;
    mod folders;
    mod hostile_user;
    mod many_files;
    mod newcomers;
    mod overwriting;
    mod pipes;
    mod repeated_puts;
    mod storing;
    mod whereabouts;
}

/// The keys that all members replicate.
mod keys {
    mod asking_all;
    mod causal_order;
    mod decisions;
    mod deleting;
    mod documents;
    mod env_files;
    mod equal_values;
    mod fanout;
    mod hidden_keys;
    mod history;
    mod linearizability;
    mod one_moment;
    mod reads_and_writes;
    mod replication;
    mod wait_timeouts;
    mod watch_effects;
    mod wrong_clocks;
}

/// Members that join, fail and leave.
mod members {
    mod admission;
    mod another_overlay;
    mod counted_while_offline;
    mod eviction;
    mod failure_detection;
    mod first;
    mod foreign_files;
    mod invite_input;
    mod leaving;
    mod newcomers;
    mod paused_or_connecting;
    mod removal;
    mod replaced_laptop;
    mod without_overlay;
}

/// What shows the state of an overlay to a person.
mod monitoring {
    mod absences;
    mod convergence;
    mod doctor;
    mod lab;
    mod live_view;
    mod logs;
    mod merged_log;
    mod web_page;
    mod what_happened;
}

/// How members find and reach each other.
mod network {
    mod catch_up;
    mod dns_names;
    mod dropouts_and_cuts;
    mod first_connections;
    mod floods;
    mod keys_first;
    mod lan;
    mod mail;
    mod nat;
    mod relay;
    mod server_and_laptops;
    mod slow_files;
    mod slow_links_and_vpns;
    mod strangers;
    mod transports;
    mod unauthenticated;
    mod unplugged;
}

/// chinwag's own routes on the port of `--http`, and the example programs that use them.
mod port {
    mod clients;
    mod contract;
    mod crowds;
    mod examples;
    mod revocation;
}

/// The catalog of services.
mod services {
    mod catalog;
    mod consul_api;
    mod consul_clients;
}

/// The data directory: durability, space, backups and upgrades.
mod storage {
    mod backup;
    mod crashes;
    mod full_disk;
    mod maintenance;
    mod releases;
    mod write_cost;
}
