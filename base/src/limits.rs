//! The main limits of chinwag, with their reasons.
//!
//! Everything that a peer can grow (a queue, map, frame or retry) has a limit. Many are not here, but are
//! local constants beside the code that they bound.
//! The *driver* is the daemon's task that runs the protocol state machines.

#![warn(missing_docs)]

mod daemon;
mod dht;
mod gossip;
mod mail;
mod membership;
mod network;
mod services;
mod state;

pub use daemon::*;
pub use dht::*;
pub use gossip::*;
pub use mail::*;
pub use membership::*;
pub use network::*;
pub use services::*;
pub use state::*;
