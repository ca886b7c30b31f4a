//! Client methods for the DHT.

use super::Client;
use super::request::JSON;
use crate::dht::{
    DhtBlob, DhtBlobQuery, DhtCell, DhtCellQuery, DhtFound, DhtRecords, DhtRecordsQuery, DhtTimeQuery,
    DhtWrite, DhtWritten,
};
use crate::failure::{Failure, Kind};
use crate::kad::DhtBuckets;
use crate::paths;
use chinwag_base::BlobHash;
use chinwag_base::limits::BLOB_BYTES_MAX;
use hyper::Method;
use hyper::body::Bytes;
use std::time::Duration;

/// The content type of a blob.
const BLOB: &str = "application/octet-stream";

impl Client {
    /// Writes a DHT cell.
    ///
    /// # Errors
    /// `timeout` if no owner confirmed the write in time (some may have it); an error reply;
    /// or a transport error.
    pub async fn dht_write(&self, request: &DhtWrite) -> Result<DhtWritten, Failure> {
        self.post_write(paths::DHT_WRITE, request, self.timeout_for(request.timeout_ms)).await
    }

    /// Reads a DHT cell from a quorum of its owners.
    ///
    /// # Errors
    /// `no_such_key`, `timeout` if too few owners answered, or a transport error.
    pub async fn dht_cell(&self, key: &str, query: &DhtCellQuery) -> Result<DhtCell, Failure> {
        let path = format!("{}/{}{}", paths::DHT_CELLS, paths::escape(key), paths::query(query));
        self.get(&path, self.timeout_for(query.timeout_ms)).await
    }

    /// Looks up the members that store a cell.
    ///
    /// # Errors
    /// A transport error. It is not an error if no member stores the record.
    pub async fn dht_find_cell(&self, key: &str, query: &DhtTimeQuery) -> Result<DhtFound, Failure> {
        self.find(&format!("{}/{}", paths::DHT_FIND_CELL, paths::escape(key)), query).await
    }

    /// Looks up the members that store a blob.
    ///
    /// # Errors
    /// A transport error. It is not an error if no member stores the record.
    pub async fn dht_find_blob(&self, hash: BlobHash, query: &DhtTimeQuery) -> Result<DhtFound, Failure> {
        self.find(&format!("{}/{hash}", paths::DHT_FIND_BLOB), query).await
    }

    async fn find(&self, path: &str, query: &DhtTimeQuery) -> Result<DhtFound, Failure> {
        self.get(&format!("{path}{}", paths::query(query)), self.timeout_for(query.timeout_ms)).await
    }

    /// Lists the members in the daemon's k-buckets.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn dht_buckets(&self) -> Result<DhtBuckets, Failure> {
        self.get(paths::DHT_BUCKETS, self.timeout).await
    }

    /// Stores a blob on a quorum of its owners.
    ///
    /// # Errors
    /// `too_large`; `refused` if the owners reject the blob; `timeout` if too few of them stored it in time;
    /// another error reply; or a transport error.
    pub async fn dht_put_blob(
        &self,
        bytes: impl Into<Bytes>,
        query: &DhtBlobQuery,
    ) -> Result<DhtBlob, Failure> {
        let path = paths::DHT_BLOBS.to_owned() + &paths::query(query);
        self.send_write(Method::POST, &path, bytes.into(), BLOB, self.timeout_for(query.timeout_ms)).await
    }

    /// Fetches a blob, and verifies its hash. The timeout restarts while its bytes arrive.
    ///
    /// # Errors
    /// `no_such_key`, `incompatible` if the bytes don't match `hash`, or a transport error.
    pub async fn dht_blob(&self, hash: BlobHash, timeout_ms: Option<u64>) -> Result<Vec<u8>, Failure> {
        let query = paths::query(&DhtTimeQuery { timeout_ms, lookup: false });
        let path = format!("{}/{hash}{query}", paths::DHT_BLOBS);
        let accept = format!("{BLOB}, {JSON}");
        let request = self.get_body(&path, &accept, BLOB_BYTES_MAX, Duration::MAX);
        let bytes = self.await_transfer(self.timeout_for(timeout_ms), request).await??;
        let actual = BlobHash::of(&bytes);
        if actual != hash {
            return Err(Failure::new(Kind::Incompatible, format!("the bytes of blob {hash} are damaged"))
                .because(format!("the hash of the received bytes is {actual}")));
        }
        Ok(bytes.into())
    }

    /// Lists one page of the DHT records that the daemon stores.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn dht_records(&self, query: &DhtRecordsQuery) -> Result<DhtRecords, Failure> {
        let path = paths::DHT_RECORDS.to_owned() + &paths::query(query);
        self.get(&path, self.timeout).await
    }
}
