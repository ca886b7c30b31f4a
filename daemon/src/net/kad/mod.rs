//! Read-only access to the DHT's blobs through libp2p's Kademlia (Maymounkov and Mazières, IPTPS 2002).
//!
//! The overlay's own operations don't use Kademlia: the member list gives the owners of a record, so a request takes
//! one hop. Kademlia serves peers that don't have the member list:
//!
//! ```text
//!  members ────────── admission ────────── members' swarm ──┐
//!                                                           ├── NoDialKad ── ReadOnlyStore ── BlobStore
//!  external clients ─ connection limits ── gateway's swarm ─┘
//! ```
//!
//! - **Members** look up blobs while their member list is incomplete. The routing table holds the connected members,
//!   and a lookup queries only those: membership decides about dials.
//! - **The gateway** (`--open`) is a second swarm with its own key. It serves identify, ping and Kademlia to any libp2p
//!   program, within limits.
//! - **Only blobs are served**, as raw bytes under `/chinwag/blob/<BLAKE3 in hexadecimal>`, because the receiver can
//!   verify them by their hash.
//! - **Puts and provider records are refused.** Writes go through the API, which replicates them.

pub(crate) mod blob_store;
mod connection_limits;
pub(crate) mod gateway;
pub(crate) mod members;
mod no_dial;
mod rate_limit;
mod refusals;
mod store;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use blob_store::BlobStore;
pub(crate) use gateway::KadGateway;
pub(crate) use members::{Lookups, members};
pub(crate) use no_dial::NoDialKad;

use chinwag_base::limits::KAD_MESSAGE_BYTES_MAX;
use libp2p::StreamProtocol;
use libp2p::kad;
use std::num::NonZeroUsize;
use std::time::Duration;

/// The protocol name of both swarms. It differs from IPFS's, whose records have another format.
const PROTOCOL: StreamProtocol = StreamProtocol::new("/chinwag/kad/1.0.0");
/// Timeout of one request, far above a member's round trip.
const REQUEST_MS_MAX: u64 = 1_000;
/// Timeout of a whole lookup.
const LOOKUP_MS_MAX: u64 = 5_000;
/// The number of owners of a record, and so of the peers that a lookup searches for.
const REPLICATION: NonZeroUsize =
    NonZeroUsize::new(chinwag_dht::OWNERS_DEFAULT).expect("a record has owners");

/// The settings of both swarms. All background jobs are off: the overlay hands off records itself, and membership
/// fills the routing table.
fn config() -> kad::Config {
    let mut config = kad::Config::new(PROTOCOL);
    config
        .set_replication_factor(REPLICATION)
        .set_query_timeout(Duration::from_millis(LOOKUP_MS_MAX))
        .set_substreams_timeout(Duration::from_millis(REQUEST_MS_MAX))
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
