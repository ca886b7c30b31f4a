//! The client of the API: HTTP/1.1 over a daemon's Unix socket, with one connection per request.
//!
//! Every error is a [`Failure`]: either the daemon's error reply, or a *transport error* (`unreachable`,
//! `gone`, `timeout`, `incompatible`). The size of each reply is bounded before it is parsed.

mod dht;
mod file;
mod page;
mod relay;
mod request;
mod service;
pub mod sse;
mod store;
mod stream;

pub use file::FileStream;
pub use page::{PageOutline, UnparsedPage};
pub use stream::{EventItem, Events, Stream, Watch};

use crate::cell::{Cell, CellQuery, Cells, CellsQuery, Keys, KeysQuery};
use crate::convergence::{CONVERGENCE_WAIT_MS, Convergence, ConvergenceQuery};
use crate::doctor::Doctor;
use crate::explain::Explanation;
use crate::failure::{Failure, Kind};
use crate::history::{History, HistoryQuery, Writes, WritesQuery};
use crate::member::Members;
use crate::overlay::{
    InitReply, InitRequest, InviteReply, InviteRequest, JoinReply, JoinRequest, StopReply, StopRequest,
};
use crate::paths;
use crate::reach::Reach;
use crate::status::{Status, Version};
use crate::write::{Barrier, DeleteRequest, WriteReply, WriteRequest};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The size limit of a reply without cells. The limit guards against a server that is not a chinwag daemon.
const REPLY_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The default timeout for requests that the daemon answers without waiting for other members.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The extra time that the client waits beyond a timeout that it has passed to the daemon.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(5);

/// A client of one daemon. It opens a connection per request, so creating a client is cheap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Client {
    socket: PathBuf,
    timeout: Duration,
}

impl Client {
    /// A client of the daemon that listens on this socket.
    pub fn new(socket: impl Into<PathBuf>) -> Self {
        Client { socket: socket.into(), timeout: ANSWER_TIMEOUT }
    }

    /// Replaces the default timeout, [`ANSWER_TIMEOUT`].
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The path of the daemon's socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns the daemon's release and protocol versions.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn version(&self) -> Result<Version, Failure> {
        self.get(paths::VERSION, self.timeout).await
    }

    /// Returns the daemon's status.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn status(&self) -> Result<Status, Failure> {
        self.get(paths::STATUS, self.timeout).await
    }

    /// Waits until the members have the same state.
    /// A timeout is not an error: the reply lists the members that differ.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn convergence(&self, query: ConvergenceQuery) -> Result<Convergence, Failure> {
        let path = paths::CONVERGENCE.to_owned() + &paths::query(&query);
        // After the wait, the daemon counts the copies of files.
        let wait = self.timeout_for(query.timeout_ms.or(Some(CONVERGENCE_WAIT_MS)));
        self.get(&path, wait.saturating_add(self.timeout)).await
    }

    /// Runs the daemon's diagnostic checks.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn doctor(&self) -> Result<Doctor, Failure> {
        self.get(paths::DOCTOR, self.timeout).await
    }

    /// Lists the members and their states.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn members(&self) -> Result<Members, Failure> {
        self.get(paths::MEMBERS, self.timeout).await
    }

    /// Returns the evidence for the state of a member, given by name or id.
    ///
    /// # Errors
    /// `no_such_member`, or a transport error.
    pub async fn explain(&self, member: &str) -> Result<Explanation, Failure> {
        self.get(&format!("{}/{}", paths::EXPLAIN, paths::escape(member)), self.timeout).await
    }

    /// As [`Client::explain`], but the daemon first dials the member if it isn't connected. This is for a
    /// member that a person has named, and not for polling.
    ///
    /// # Errors
    /// As [`Client::explain`].
    pub async fn dial_and_explain(&self, member: &str) -> Result<Explanation, Failure> {
        self.get(&format!("{}/{}?dial=true", paths::EXPLAIN, paths::escape(member)), self.timeout).await
    }

    /// Tests the connectivity between all members.
    ///
    /// # Errors
    /// `busy`, or a transport error.
    pub async fn reach(&self) -> Result<Reach, Failure> {
        self.get(paths::REACH, self.timeout).await
    }

    /// Returns the recorded states of the members. `since` is the last Unix second and the `rows_rev` of the
    /// caller's copy; the reply then has only the newer seconds, unless the list of members has changed.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn history(&self, since: Option<(u64, u64)>) -> Result<History, Failure> {
        let (since_unix_s, rows) = since.unzip();
        let query = paths::query(&HistoryQuery { since_unix_s, rows });
        self.get(&(paths::TIMELINE.to_owned() + &query), self.timeout).await
    }

    /// Returns the latest changes to keys, newest first, and which members have each change.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn writes(&self, limit: u32) -> Result<Writes, Failure> {
        let query = paths::query(&WritesQuery { limit: Some(limit) });
        self.get(&(paths::WRITES.to_owned() + &query), self.timeout).await
    }

    /// Reads a key.
    ///
    /// # Errors
    /// `no_such_key`, `timeout` if `token` does not become visible in time, or a transport error.
    pub async fn cell(&self, key: &str, query: &CellQuery) -> Result<Cell, Failure> {
        self.field(key, &[], query).await
    }

    /// Reads the field at this path; an empty path reads the key itself.
    ///
    /// # Errors
    /// As for [`Client::cell`].
    pub async fn field(&self, key: &str, field: &[String], query: &CellQuery) -> Result<Cell, Failure> {
        let path = paths::cell(key, field, query);
        self.get_cells(&path, self.timeout_for(query.timeout_ms)).await
    }

    /// Reads one page of cells.
    ///
    /// # Errors
    /// `timeout` if `token` does not become visible in time, or a transport error.
    pub async fn cells(&self, query: &CellsQuery) -> Result<Cells, Failure> {
        self.unparsed_cells(query).await?.parse()
    }

    /// Lists one page of keys.
    ///
    /// # Errors
    /// `timeout` if `token` does not become visible in time, or a transport error.
    pub async fn keys(&self, query: &KeysQuery) -> Result<Keys, Failure> {
        self.unparsed_keys(query).await?.parse()
    }

    /// Applies a write. If too few members confirm in time, the write is still durable locally, and the reply
    /// has `met: false`.
    ///
    /// # Errors
    /// After an error reply, nothing is written. After a transport error, the write may have been applied.
    pub async fn write(&self, request: &WriteRequest) -> Result<WriteReply, Failure> {
        // The daemon may wait twice: for missed writes before a condition, and then for the confirmations.
        let has_condition = request.ops.iter().any(|operation| operation.condition.is_some());
        let waits = u64::from(has_condition) + u64::from(request.wait.is_some());
        // The shorter wait of a removal fits into the margin of a timeout.
        let default_ms = (waits > 0).then_some(waits * chinwag_base::limits::WAIT_DEFAULT_MS);
        let wait_ms = request.timeout_ms.or(default_ms);
        self.post_write(paths::WRITE, request, self.timeout_for(wait_ms)).await
    }

    /// Deletes keys by name and by pattern.
    ///
    /// # Errors
    /// An error reply, or a transport error. After either, some keys may be deleted.
    pub async fn delete(&self, request: &DeleteRequest) -> Result<WriteReply, Failure> {
        /// For the writes of a state at its limit, on a slow disk.
        const WRITES_TIMEOUT: Duration = Duration::from_hours(1);
        let timeout = self.timeout_for(request.timeout_ms).saturating_add(WRITES_TIMEOUT);
        self.post_bulk_write(paths::DELETE, request, timeout).await
    }

    /// Waits for the writes that the daemon has missed, as a removal does. Call this before you list keys or
    /// files in order to remove them.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn barrier(&self) -> Result<Barrier, Failure> {
        self.post(paths::BARRIER, &(), self.timeout).await
    }

    /// Creates an overlay.
    ///
    /// # Errors
    /// `has_overlay`, or a transport error.
    pub async fn init(&self, request: &InitRequest) -> Result<InitReply, Failure> {
        self.post(paths::INIT, request, self.timeout).await
    }

    /// Creates an invite.
    ///
    /// # Errors
    /// `no_overlay`, `not_admin`, or a transport error.
    pub async fn invite(&self, request: &InviteRequest) -> Result<InviteReply, Failure> {
        self.post(paths::INVITE, request, self.timeout).await
    }

    /// Joins an overlay.
    ///
    /// # Errors
    /// `has_overlay`, an `invite_*`, or a transport error.
    pub async fn join(&self, request: &JoinRequest) -> Result<JoinReply, Failure> {
        // The request's timeout is for reaching the inviter. Then the daemon connects and waits for the keys.
        const SYNC_TIMEOUT: Duration = Duration::from_secs(60);
        self.post(paths::JOIN, request, self.timeout_for(request.timeout_ms).saturating_add(SYNC_TIMEOUT))
            .await
    }

    /// Makes the daemon dial a member at an address that it doesn't know.
    ///
    /// # Errors
    /// `check_failed` if no daemon answers there, and `no_such_member` if that daemon is no known member.
    pub async fn connect(&self, request: &crate::ConnectRequest) -> Result<crate::ConnectReply, Failure> {
        // The daemon itself limits the lookup of a name and both dials, to 40 s in all.
        const DIALS_MS: u64 = 45_000;
        self.post(paths::CONNECT, request, self.timeout_for(Some(DIALS_MS))).await
    }

    /// Makes the daemon hand over its data to other members, leave the overlay and exit; the daemon replies
    /// before it exits. Dropping the future cancels the handoff.
    ///
    /// # Errors
    /// `refused` or `timeout` if the handoff fails; the daemon then stays a member.
    pub async fn leave(&self, request: crate::LeaveRequest) -> Result<crate::LeaveReply, Failure> {
        // The client's timeout can be very long, because the daemon itself ends a handoff that makes no
        // progress.
        const HANDOFF_TIMEOUT: Duration = Duration::from_hours(24);
        self.post(paths::LEAVE, &request, HANDOFF_TIMEOUT).await
    }

    /// Returns how many writes and records the daemon must still hand over before it can leave.
    ///
    /// # Errors
    /// A transport error.
    pub async fn pending_handoff(&self) -> Result<crate::PendingHandoff, Failure> {
        self.get(paths::LEAVE, self.timeout).await
    }

    /// Like [`Client::members`], but also lists the former members.
    ///
    /// # Errors
    /// A transport error.
    pub async fn all_members(&self) -> Result<Members, Failure> {
        self.get(&format!("{}?all=true", paths::MEMBERS), self.timeout).await
    }

    /// Stops or restarts the daemon, which stays a member. The daemon replies before it exits.
    ///
    /// # Errors
    /// `refused` if a service manager runs the daemon, or a transport error.
    pub async fn stop(&self, request: StopRequest) -> Result<StopReply, Failure> {
        self.post(paths::STOP, &request, self.timeout).await
    }

    /// Returns the unparsed JSON reply, of at most `bytes_max` bytes, to a `GET` of this path and query.
    /// Proxies use this method.
    ///
    /// # Errors
    /// An error reply, or a transport error.
    pub async fn forward(&self, path: &str, bytes_max: usize) -> Result<Vec<u8>, Failure> {
        Ok(self.get_body(path, request::JSON, bytes_max, self.timeout).await?.into())
    }

    fn timeout_for(&self, wait_ms: Option<u64>) -> Duration {
        wait_ms.map_or(self.timeout, |ms| Duration::from_millis(ms).saturating_add(TIMEOUT_MARGIN))
    }

    fn unreachable(&self, error: &std::io::Error) -> Failure {
        Failure::new(Kind::Unreachable, format!("no daemon answers on {}", self.socket.display()))
            .because(error.to_string())
            .hint("chinwag up")
    }
}

#[cfg(test)]
mod tests;
