//! Real daemons with real faults, while clients write. The simulator tests a node's logic; these tests add
//! processes, sockets, disks and the kernel.
//!
//! - [`kills`]: kill -9 at random moments under load and during startup
//! - [`many_kills`]: one daemon, ten times or a thousand, and its store checked after each
//! - [`soak`]: keys are created and deleted constantly, and must leave nothing behind
//! - [`pauses`]: SIGSTOP and SIGCONT
//! - [`mixed_load`]: writes of all types, while one daemon is killed and one is paused
//! - [`disks`]: a deleted data directory, a full disk, a store with flipped bits
//! - [`garbage_connections`]: a thousand connections that send garbage
//! - [`cuts`]: five machines in namespaces of their own, joined by a router that delays, loses and cuts
//!   in one direction; needs root and `/dev/net/tun`
//! - [`partition_log`]: three such machines, whose default logs must each show a partition and its repair
//!
//! Each other test compares the clients' answers with the daemons' state. Most of them use the simulator's
//! checkers too; [`crate::support`] has both. `CHINWAG_LONG=1` selects the long versions, with more than 300
//! kill -9 and long cuts.

mod cuts;
mod disks;
mod garbage_connections;
mod kills;
mod many_kills;
mod mixed_load;
mod partition_log;
mod pauses;
mod soak;
mod workload;
mod writer;
