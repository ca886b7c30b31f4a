//! Runs a chinwag node with real sockets, a disk, a clock and tokio.
//!
//! [`run`] is the command `chinwag daemon`. [`library`] runs the same daemon inside another program, and the
//! crate `chinwag` exports it.
//!
//! # Layers
//!
//! Each module imports only those that are listed before it. All calls to the operating system are in the
//! crate `chinwag-os`, the network in `chinwag-net`, and the data directory in `chinwag-store`.
//!
//! | module | contents |
//! |---|---|
//! | `data_dir` | the default data directory, and the hints for the errors of `chinwag-store` |
//! | `config` | settings from flags, environment variables and `config.toml` |
//! | `roster` | what is remembered about members: names, last sightings, the timeline |
//! | `shown_digest` | the digest of the keys, as the log and the API show it |
//! | `watch` | the changes that watching clients receive, and the latest writes |
//! | `events` | the path of every event to the log and to subscribers |
//! | `engine` | the driver task that owns the node, and the `State` that outlives it |
//! | `ops` | the operations, with their rules: membership, role and limits |
//! | `doctor` | the checks of `chinwag doctor` and `chinwag doctor --store` |
//! | `tasks` | supervised background tasks: discovery, health, checks of services, snapshots, hooks |
//! | `dns` | the DNS server of `--dns` |
//! | `http` | the HTTP API: routes to `ops`, event streams, metrics; the server of `--http`, with its tokens, the routes for keys and Consul's API |
//! | `handle` | starting and stopping a daemon |
//! | `library` | the interface to `ops` for other programs: [`library::Node`] |
//! | `relay` | a relay server: the network without a node |
//! | `process` | the daemon as a process: signals, detaching, the service manager |
//!
//! # Features that span layers
//!
//! | feature | modules |
//! |---|---|
//! | admission | `chinwag_net::transport::admission`, `engine::authorizer` |
//! | joining, and its retries | `ops::overlay::join`, `chinwag_net::transport::redeem`, `tasks::pending_join` |
//! | discovery on a local network | `chinwag_net::mdns::discovery`, `tasks::discovery` |
//! | relay servers | `relay`, `ops::relays`, `chinwag_node::relays`, `chinwag_membership::RelayServer`, `chinwag_net::transport::admission::guest` |
//! | files | `ops::files`, `chinwag_store::dht::blob_files` |
//! | services and the catalog | `tasks::services`, `ops::services` |
//! | health | `engine::health`, `tasks::health`, `doctor` |
//! | a line of the log | `events::reporter::describe`, under load `events::reporter::throttle`, as a sentence `chinwag_api::log::sentence`, as fields `chinwag_api::log::line` |
//! | `tracing` | `events::trace`, `events::log` (the subscriber), `config::log_filter` |
//! | a metric | `events::sink` counts events by name, and `http::metrics` reads the cores' getters |

pub mod config;
pub mod data_dir;
mod dns;
pub mod doctor;
mod engine;
mod events;
#[doc(hidden)]
pub mod fuzzing;
mod handle;
mod http;
pub mod library;
mod ops;
mod process;
mod relay;
mod roster;
mod shown_digest;
mod tasks;
mod watch;

// For the commands of `chinwag` that start a daemon or read its data directory.
pub use config::{Config, DaemonArgs};
pub use data_dir::check_supported;
pub use events::log;
pub use ops::data::{snapshots, undo};
pub use ops::overlay::init_overlay;
pub use process::{Background, RelayArgs, failure_in_log, last_failure, log_file, program, run, serve_relay};
