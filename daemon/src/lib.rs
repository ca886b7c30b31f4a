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

pub mod config;
pub mod doctor;
mod engine;
mod events;
#[doc(hidden)]
pub mod fuzzing;
mod handle;
mod http;
mod net;
mod ops;
mod process;
mod store;
mod tasks;

pub use chinwag_api::{Failure, Kind as FailureKind};
pub use chinwag_crdt::{Op, Read};
pub use chinwag_dht::BlobHash;
pub use chinwag_gossip::{Wait, Written};
pub use config::{Config, DaemonArgs};
pub use engine::StopMode;
pub use events::bus::{EncodedEvent, Missed, Subscription};
pub use events::log;
pub use handle::{Daemon, Handle};
pub use net::transport;
pub use ops::snapshots;
pub use process::{command, failure_in_log, found, log_file, main, name_at, run};
pub use store::data_dir;
