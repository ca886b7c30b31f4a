//! All limits of chinwag, with their reasons.
//!
//! Everything that a peer can grow (a queue, map, frame or retry) has its limit here, so that the cost of a
//! malicious peer can be added up. The *driver* is the daemon's task that runs the protocol state machines.

#![warn(missing_docs)]

mod daemon;
mod dht;
mod gossip;
mod membership;
mod network;
mod services;
mod state;

pub use daemon::*;
pub use dht::*;
pub use gossip::*;
pub use membership::*;
pub use network::*;
pub use services::*;
pub use state::*;
