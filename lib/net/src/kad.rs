//! libp2p's Kademlia (Maymounkov and Mazières, IPTPS 2002): iterative lookups among members,
//! and blobs for other programs.
//!
//! ```text
//!  members ────────── admission ────────── members' swarm ── NoDialKad ── RoutingTable, Lookups
//!  external clients ─ connection limits ── gateway's swarm ─ NoDialKad ── ReadOnlyStore ── BlobStore
//! ```
//!
//! - **Members** send each other only `FIND_NODE`. The k-buckets hold live members, connected or not
//!   (`routing_table`). A lookup (`lookups`) asks membership for each connection that it needs, so its dials
//!   are bounded and pass admission. Records then travel on the DHT's own lane;
//!   `ops::dht` decides when a lookup runs.
//! - **The gateway** (`--open`) is a second swarm with its own key. It serves identify, ping and Kademlia to
//!   any libp2p program, within limits.
//! - **The gateway serves only blobs**, as raw bytes under `/chinwag/blob/<BLAKE3 in hexadecimal>`, because
//!   the receiver can verify them by their hash.
//! - **Puts and provider records are refused.** Writes go through the API, which replicates them.

pub(crate) mod blob_store;
mod connection_limits;
pub(crate) mod gateway;
mod lookups;
mod no_dial;
mod rate_limit;
mod refusals;
mod routing_table;
mod store;
#[cfg(test)]
mod tests;

pub use blob_store::BlobStore;
pub use gateway::KadGateway;
pub use lookups::{KadStats, Lookup, LookupRequest, Lookups};
pub(crate) use no_dial::{KBucket, NoDialKad};
pub use routing_table::{Contacts, RoutingTable};

use chinwag_base::limits::KAD_MESSAGE_BYTES_MAX;
use libp2p::StreamProtocol;
use libp2p::kad;
use std::num::NonZeroUsize;

/// The protocol name of both swarms. It differs from IPFS's, whose records have another format.
const PROTOCOL: StreamProtocol = StreamProtocol::new("/chinwag/kad/1.0.0");
/// The paper's k: the number of members in a full k-bucket.
pub const BUCKET_SIZE: NonZeroUsize = kad::K_VALUE;
/// The number of owners of a record, and so of the peers that a lookup searches for.
const REPLICATION: NonZeroUsize =
    NonZeroUsize::new(chinwag_dht::OWNERS_DEFAULT).expect("a record has owners");

/// The settings of both swarms. All background jobs are off: the overlay hands off records itself, and
/// membership fills the routing table.
fn config() -> kad::Config {
    let mut config = kad::Config::new(PROTOCOL);
    config
        .set_replication_factor(REPLICATION)
        .set_substreams_timeout(lookups::STEP_TIMEOUT)
        .set_max_packet_size(KAD_MESSAGE_BYTES_MAX)
        .set_kbucket_inserts(kad::BucketInserts::Manual)
        .set_record_filtering(kad::StoreInserts::Unfiltered)
        .set_replication_interval(None)
        .set_publication_interval(None)
        .set_provider_publication_interval(None)
        .set_caching(kad::Caching::Disabled)
        .set_periodic_bootstrap_interval(None);
    config
}
