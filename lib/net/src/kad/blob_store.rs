//! The interface through which Kademlia reads this daemon's DHT records.

use chinwag_dht::{BlobHash, Record, RecordKey};

/// Read access to the stored blobs. The methods are called on a swarm's task, so they must return quickly.
pub trait BlobStore: Send + Sync + 'static {
    /// The record under `key`, if this daemon has it and it hasn't expired.
    fn get(&self, key: &RecordKey) -> Option<Record>;
    /// Starts to fetch a blob from its owners, so that a later `get` finds it. The implementation bounds and
    /// deduplicates fetches.
    fn fetch(&self, hash: BlobHash);
}
