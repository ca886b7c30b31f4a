//! One overlay node as a single state machine.
//!
//! The node composes `membership` (live members), `gossip` with `crdt` (replicated state) and `dht`
//! (records). These crates don't import each other: this crate passes information between them, and encodes
//! all their messages with the common codec [`wire`]. [`files`] builds on two of them: names are in the
//! replicated state, and chunks in the DHT. [`mail`] builds on all three, for members that are never online together.
//!
//! A node is itself a [`Core`](chinwag_base::Core). The daemon runs it with sockets, a disk and a clock; the
//! simulator runs the same type without them.
//!
//! ```text
//! bytes in ──► wire ──► membership ──► live members ──► gossip ──► wire ──► bytes out
//!                   └──► gossip ──► a sign of life ──► membership
//! ```
//!
//! # Terms
//!
//! - A *core* is a state machine without I/O: membership, gossip, the DHT, or the node that contains them.
//! - The *driver* is the code around the node, which has the sockets, the disk and the clock.
//! - A *member* belongs to the overlay whether it runs or not. A *peer* is connected to this node.
//! - A *frame* is one encoded message. It travels on one of a connection's three streams, its [`lanes`].
//! - The *replica* is this node's copy of all keys. Each write has an id, its *dot*, and the replica's
//!   *clock* is the set of dots that it has applied, or *covers*.
//! - A *record* of the DHT, such as a chunk of a file, is stored on only a few members, its *owners*.

mod admitted;
mod event;
pub mod files;
mod io;
mod keys_first;
pub mod lanes;
mod leave;
pub mod mail;
mod member_feed;
mod node;
mod pending_reads;
pub mod queries;
pub mod relays;
mod sightings;
pub mod wire;

pub use event::{Event, FrameError};
pub use io::{Ages, Config, Identity, Input, Output, Recovered, Reply};
pub use leave::{LeaveError, Left, SoleCopies};
pub use node::{Node, OUTDATING_PAUSE_MS_MIN};

#[cfg(test)]
mod tests;
