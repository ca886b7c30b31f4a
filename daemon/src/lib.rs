//! The only crate that gives a node sockets, a disk, a clock, entropy and tokio.
//!
//! [`Daemon::start`] takes a [`Config`] and gives a [`Handle`]: what `chinwagd`, `chinwag up`, the tests and programs
//! that embed a daemon all use.
//!
//! ```text
//!            HTTP on a Unix socket            other daemons (QUIC, TCP)
//!                     │                                  │
//!    ┌────────────────▼───────────────┐   ┌──────────────▼─────────────┐
//!    │ api: handlers, event streams   │   │ network: admission, lanes  │
//!    └────────────────┬───────────────┘   └──────────────┬─────────────┘
//!                     │ commands                         │ frames, connections
//!                ┌────▼──────────────────────────────────▼────┐
//!                │ driver: the one task that owns the Node    │──► observe: logs, events, watch
//!                └────────────────────┬───────────────────────┘
//!                                     │ batches
//!                      ┌──────────────▼─────────────┐
//!                      │ storage: one writer thread │
//!                      └────────────────────────────┘
//! ```

mod admit;
mod ages;
mod amount;
mod budgets;
mod clock;
pub mod config;
mod daemon;
mod discovery;
pub mod doctor;
mod driver;
mod effect;
mod engine;
mod events;
#[doc(hidden)]
pub mod fuzzing;
mod gauges;
mod health;
mod history;
pub mod home;
mod hook;
mod http;
mod inviting;
mod join;
mod kad;
mod latest;
mod launch;
mod leave;
mod listeners;
pub mod log;
mod members_file;
mod missing;
mod names;
mod nat;
pub mod network;
mod observe;
mod process;
mod reaper;
mod records;
mod reload;
mod service;
pub mod snapshots;
mod storage;
mod unattended;
mod unsent;

pub use chinwag_api::{Failure, Kind as FailureKind};
pub use chinwag_crdt::{Op, Read};
pub use chinwag_dht::BlobHash;
pub use chinwag_gossip::{Wait, Written};
pub use config::{Config, DaemonArgs};
pub use daemon::{Daemon, Handle};
pub use driver::Ending;
pub use listeners::{Missed, Reader, Told};
pub use process::{command, failure_in_log, found, log_file, main, name_at, run};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks, and ignores poisoning: all data behind these locks is valid between two statements.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
