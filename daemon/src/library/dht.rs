//! Records in the DHT.

use super::time::to_ms;
use super::{Bytes, Content, Error, ErrorKind, Result, Wait};
use crate::engine::State;
use crate::ops;
use chinwag_api::{DhtBlobQuery, DhtCellQuery, DhtOp, DhtWrite};
use std::sync::Arc;
use std::time::Duration;

/// The DHT, as one node reaches it; see [`Node::dht`](super::Node::dht). Only a few members, its *owners*,
/// store each record.
///
/// A write returns when a majority of the owners has stored it durably, and a read asks a majority.
///
/// # Errors
/// Every method fails with [`ErrorKind::Timeout`] if too few owners answer; some may have stored a write
/// then. A method that doesn't find its record fails with [`ErrorKind::Inconclusive`] if a member that may
/// have the record is offline.
#[derive(Clone, Copy)]
#[must_use]
pub struct Dht<'a> {
    state: &'a Arc<State>,
    options: DhtBlobQuery,
}

impl<'a> Dht<'a> {
    pub(super) fn new(state: &'a Arc<State>) -> Self {
        Dht { state, options: DhtBlobQuery::default() }
    }

    /// Lets written records expire after `ttl`. By default they never expire.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.options.ttl_ms = Some(to_ms(ttl));
        self
    }

    /// Lets a write wait for these owners instead of a majority of the online ones.
    ///
    /// If too few are online, a record is written nevertheless and the error is [`ErrorKind::WaitNotMet`].
    pub fn wait(mut self, owners: Wait) -> Self {
        self.options.wait = Some(owners);
        self
    }

    /// Waits this long for the owners of each record. The default is eight seconds.
    /// With a timeout, [`wait`](Self::wait) awaits offline members too.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout_ms = Some(to_ms(timeout));
        self
    }

    /// Sets a record to a value.
    pub async fn set(self, key: &str, value: impl Into<Bytes>) -> Result<()> {
        self.write(key, DhtOp::Set { value: value.into() }).await.map(drop)
    }

    /// Deletes a record. Returns false if it was absent.
    pub async fn del(self, key: &str) -> Result<bool> {
        self.write(key, DhtOp::Del {}).await
    }

    async fn write(self, key: &str, op: DhtOp) -> Result<bool> {
        let DhtBlobQuery { ttl_ms, wait, timeout_ms, .. } = self.options;
        let request = DhtWrite { ttl_ms, wait, timeout_ms, ..DhtWrite::new(key, op) };
        let reply = ops::dht::write(self.state, request).await?;
        if reply.met {
            return Ok(reply.changed);
        }

        let message = format!("saved, but on {} of {} owners", reply.holders, reply.owners);
        let members = [("offline", &reply.offline), ("silent", &reply.silent)];
        let causes = members.iter().filter(|(_, names)| !names.is_empty());
        let causes = causes.map(|(state, names)| format!("{state}: {}", names.join(", ")));
        Err(causes
            .fold(Error::new(ErrorKind::WaitNotMet, message), Error::because)
            .because("the write is saved and keeps replicating, so don't repeat it"))
    }

    /// Reads a record; `None` if it doesn't exist.
    pub async fn get(self, key: &str) -> Result<Option<Content>> {
        let query = DhtCellQuery { timeout_ms: self.options.timeout_ms, ..DhtCellQuery::default() };
        match ops::dht::cell(self.state, key, query).await {
            Ok(cell) => Ok(Some(Content::new(cell.content))),
            Err(error) if error.kind == ErrorKind::NoSuchKey => Ok(None),
            Err(error) => Err(error),
        }
    }
}
