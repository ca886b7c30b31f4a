//! Runs a chinwag node with real sockets, a disk, a clock and tokio.
//!
//! [`Daemon::start`] takes a [`Config`] and returns a [`Handle`]. `chinwagd`, `chinwag up` and programs that embed a daemon all
//! start it this way; see `examples/embed.rs`.
//!
//! # Layers
//!
//! Each module imports only those that are listed before it. All calls to the operating system are in the crate `chinwag-os`.
//!
//! | module | contents |
//! |---|---|
//! | `store` | the data directory: keys, credentials, members, replicated state, DHT records |
//! | `config` | settings from flags, environment variables and `config.toml` |
//! | `events` | the path of every event to the log and to subscribers; the members' history |
//! | `net` | connections to peers, admission, NAT traversal, DNS, mDNS, Kademlia |
//! | `engine` | the driver task that owns the node, and the `State` that outlives it |
//! | `ops` | the operations, with their rules: membership, role and limits |
//! | `doctor` | the checks of `chinwag doctor` and `chinwag doctor --store` |
//! | `tasks` | supervised background tasks: discovery, health, snapshots, hooks |
//! | `http` | the HTTP API: routes to `ops`, event streams, metrics |
//! | `handle` | the library's interface to `ops`: [`Daemon`] and [`Handle`] |
//! | `process` | the program `chinwagd`: signals, detaching, the service manager |

// Only the complete build shows which code is unused.
#![cfg_attr(not(all(feature = "port-mapping", feature = "rendezvous")), allow(dead_code))]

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

// For programs that embed a daemon.
pub use chinwag_api::{Failure, Kind as FailureKind};
pub use chinwag_crdt::{KeyContent, Op};
pub use chinwag_gossip::{Wait, Written};
pub use config::Config;
pub use engine::StopMode;
pub use events::bus::{EncodedEvent, Missed, Subscription};
pub use handle::{Daemon, Handle};
pub use process::init_overlay;

// For `chinwagd`, and for the commands of `chinwag` that start a daemon or read its data directory.
pub use config::DaemonArgs;
pub use events::log;
pub use ops::snapshots;
pub use process::{Background, command, failure_in_log, log_file, main, program, run};
pub use store::data_dir;

// For the benchmark that plays a hostile member. Not a stable interface.
#[doc(hidden)]
pub use net::transport;
