//! Client methods for maintenance, access rights and diagnosis.

use super::Client;
use crate::{
    AcceptLossQuery, Answers, Check, CheckQuery, CompactQuery, Compacted, Diff, EvictRequest, Evicted,
    Failure, GrantRequest, GrantRow, Grants, ImportQuery, Imported, KeyChanges, KeyChangesQuery, LabCut,
    LogPage, LogQuery, LossAccepted, Past, PastCleared, Settings, SnapshotTaken, Trace, paths,
};
use chinwag_base::NodeId;
use hyper::Method;
use std::io::Read;
use std::time::Duration;

/// The timeout for reading or rewriting a whole store. A gigabyte on a slow disk takes minutes.
const STORE_TIMEOUT: Duration = Duration::from_secs(600);

/// The timeout for reading all blobs, of which a daemon may have 64 GiB.
const BLOBS_TIMEOUT: Duration = Duration::from_hours(1);

impl Client {
    /// Verifies the store on disk, and compares it with the daemon's state.
    ///
    /// # Errors
    /// `storage` if the store can't be read, or a transport error.
    pub async fn check(&self, query: &CheckQuery) -> Result<Check, Failure> {
        let path = paths::CHECK.to_owned() + &paths::query(query);
        let timeout = if query.blobs { BLOBS_TIMEOUT } else { STORE_TIMEOUT };
        self.get(&path, self.timeout.max(timeout)).await
    }

    /// Checkpoints the state and compacts the store's file.
    ///
    /// # Errors
    /// `storage` if the disk is full, or a transport error.
    pub async fn compact(&self, query: &CompactQuery) -> Result<Compacted, Failure> {
        let path = paths::COMPACT.to_owned() + &paths::query(query);
        self.post(&path, &serde_json::Map::new(), self.timeout.max(STORE_TIMEOUT)).await
    }

    /// Makes the daemon continue without the keys that it has lost, or without the absent disk of its chunks.
    ///
    /// # Errors
    /// `storage` if the disk is full, or a transport error.
    pub async fn accept_loss(&self, query: &AcceptLossQuery) -> Result<LossAccepted, Failure> {
        let path = paths::ACCEPT_LOSS.to_owned() + &paths::query(query);
        self.post(&path, &serde_json::Map::new(), self.timeout.max(STORE_TIMEOUT)).await
    }

    /// Writes all keys to a snapshot in the daemon's data directory,
    /// unless the newest snapshot has the same content.
    ///
    /// # Errors
    /// `storage` if the disk is full, or a transport error.
    pub async fn snapshot(&self) -> Result<SnapshotTaken, Failure> {
        self.post(paths::SNAPSHOT, &serde_json::Map::new(), self.timeout.max(STORE_TIMEOUT)).await
    }

    /// Imports the export in `reader`. To restore the snapshot that `query` names, pass [`std::io::empty`].
    /// Dropping the future ends the import after its current batch.
    ///
    /// # Errors
    /// An error reply, which says how many keys were written; an error of `reader`, after which none are; or
    /// a transport error.
    pub async fn import(
        &self,
        reader: impl Read + Send + 'static,
        query: &ImportQuery,
    ) -> Result<Imported, Failure> {
        // The daemon itself ends an import whose writes fail.
        const IMPORT_TIMEOUT: Duration = Duration::from_hours(24);
        let path = paths::IMPORT.to_owned() + &paths::query(query);
        let timeout = IMPORT_TIMEOUT.saturating_add(self.timeout_for(query.timeout_ms));
        self.upload(Method::POST, &path, reader, timeout, drop).await
    }

    /// Lists the daemon's settings.
    ///
    /// # Errors
    /// A transport error.
    pub async fn config(&self) -> Result<Settings, Failure> {
        self.get(paths::CONFIG, self.timeout).await
    }

    /// Makes the daemon read its configuration file again, and apply the settings that need no restart.
    ///
    /// # Errors
    /// `bad_request` if the file is invalid, which changes nothing, or a transport error.
    pub async fn reload_config(&self) -> Result<Settings, Failure> {
        self.post(paths::CONFIG_RELOAD, &serde_json::Map::new(), self.timeout).await
    }

    /// Makes a daemon of `chinwag lab` drop all traffic with the members `ids`,
    /// which replace those of any earlier call.
    ///
    /// # Errors
    /// `refused` if `chinwag lab` didn't start the daemon, or a transport error.
    pub async fn lab_cut(&self, ids: Vec<NodeId>) -> Result<LabCut, Failure> {
        self.post(paths::LAB_CUT, &LabCut { ids }, self.timeout).await
    }

    /// Lists the grants of all members, and the evictions.
    ///
    /// # Errors
    /// `no_overlay`, or a transport error.
    pub async fn grants(&self) -> Result<Grants, Failure> {
        self.get(paths::GRANTS, self.timeout).await
    }

    /// Raises a member's role by issuing a new grant.
    ///
    /// # Errors
    /// `not_admin`, `no_such_member`, or a transport error.
    pub async fn grant(&self, request: &GrantRequest) -> Result<GrantRow, Failure> {
        self.post_write(paths::GRANTS, request, self.timeout).await
    }

    /// Evicts a member permanently.
    ///
    /// # Errors
    /// `not_admin` (also if the member ranks above this node), `no_such_member`, or a transport error.
    pub async fn evict(&self, request: &EvictRequest) -> Result<Evicted, Failure> {
        self.post_write(paths::EVICT, request, self.timeout).await
    }

    /// Compares the daemon's vector clock with that of a member, given by name or id.
    ///
    /// # Errors
    /// `no_such_member`, `refused` if the member is not connected, or a transport error.
    pub async fn diff(&self, member: &str) -> Result<Diff, Failure> {
        self.get(&format!("{}/{}", paths::DIFF, paths::escape(member)), self.timeout).await
    }

    /// Reports how and when the last write to a key or field reached each member.
    ///
    /// # Errors
    /// `no_such_key` if the daemon remembers no write to the key, `busy`, or a transport error.
    pub async fn trace(&self, key: &str, field: &[String]) -> Result<Trace, Failure> {
        self.get(&paths::trace(key, field), self.timeout).await
    }

    /// Asks each member for its value of a key or field.
    ///
    /// # Errors
    /// `not_member`, `busy`, or a transport error.
    pub async fn answers(&self, key: &str, field: &[String]) -> Result<Answers, Failure> {
        self.get(&paths::answers(key, field), self.timeout).await
    }

    /// Reads a page of the log of a member, given by name or id.
    ///
    /// # Errors
    /// `no_such_member`, `inconclusive` if the member is offline or doesn't answer, or a transport error.
    pub async fn log(&self, member: &str, query: &LogQuery) -> Result<LogPage, Failure> {
        let path = format!("{}/{}{}", paths::LOGS, paths::escape(member), paths::query(query));
        self.get(&path, self.timeout_for(Some(chinwag_base::limits::WAIT_DEFAULT_MS))).await
    }

    /// Lists the current and the earlier values of a key or field.
    ///
    /// # Errors
    /// `no_such_key` or `wrong_kind` if it has neither, or a transport error.
    pub async fn past(&self, key: &str, field: &[String]) -> Result<Past, Failure> {
        self.get(&paths::past(key, field), self.timeout).await
    }

    /// Lists the latest writes to many keys.
    ///
    /// # Errors
    /// `bad_request` for an invalid pattern, `no_such_member`, or a transport error.
    pub async fn key_changes(&self, query: &KeyChangesQuery) -> Result<KeyChanges, Failure> {
        // The daemon may have to scan millions of keys.
        self.get(&format!("{}{}", paths::PAST, paths::query(query)), self.timeout_for(Some(60_000))).await
    }

    /// Erases the daemon's earlier values of a key or field, and of the fields below it.
    ///
    /// # Errors
    /// `storage` if they may still be on the disk, or a transport error.
    pub async fn clear_past(&self, key: &str, field: &[String]) -> Result<PastCleared, Failure> {
        let path = paths::past(key, field);
        self.send_write(Method::DELETE, &path, Default::default(), super::request::JSON, self.timeout).await
    }
}
