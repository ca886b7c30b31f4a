//! The client of the API: HTTP/1.1 over a daemon's Unix socket, one connection a request.
//!
//! Every error is a [`Failure`]: the daemon's own words where it answered, else what was tried and why it failed.
//! Whatever a daemon sends is bounded before it is parsed.

mod dht;
pub mod file;
mod request;
pub mod sse;
mod store;
mod stream;

pub use stream::{Events, Heard, Stream, Watch};

use crate::cell::{Cell, CellQuery, Cells, CellsQuery, Keys, KeysQuery};
use crate::convergence::{CONVERGENCE_WAIT_MS, Convergence, ConvergenceQuery};
use crate::doctor::Doctor;
use crate::explain::Explained;
use crate::failure::{Failure, Kind};
use crate::history::{History, HistoryQuery, Writes, WritesQuery};
use crate::member::Members;
use crate::overlay::{
    InitReply, InitRequest, InviteReply, InviteRequest, JoinReply, JoinRequest, StopReply, StopRequest,
};
use crate::paths;
use crate::reach::Reach;
use crate::status::{Status, Version};
use crate::write::{WriteReply, WriteRequest};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Bytes of one reply, unless it has cells. A bound against a program that is not a daemon.
const REPLY_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How long an answer may take that waits for nothing: a daemon that is only slow answers well within it.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How much longer than the daemon was asked to wait we wait for the daemon.
const GRACE: Duration = Duration::from_secs(5);

/// A client of one daemon. It holds no connection and costs nothing to make.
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

    /// With another time limit for answers that wait for nothing.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// The socket.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// What the daemon is.
    ///
    /// # Errors
    /// The daemon's, or why it could not be asked.
    pub async fn version(&self) -> Result<Version, Failure> {
        self.get(paths::VERSION, self.timeout).await
    }

    /// How the daemon is.
    ///
    /// # Errors
    /// The daemon's, or why it could not be asked.
    pub async fn status(&self) -> Result<Status, Failure> {
        self.get(paths::STATUS, self.timeout).await
    }

    /// Waits until the members hold the same state. A time-out is no error: the reply says which members don't.
    ///
    /// # Errors
    /// The daemon's, or why it could not be asked.
    pub async fn convergence(&self, query: ConvergenceQuery) -> Result<Convergence, Failure> {
        let path = paths::CONVERGENCE.to_owned() + &paths::query(&query);
        self.get(&path, self.patience(query.timeout_ms.or(Some(CONVERGENCE_WAIT_MS)))).await
    }

    /// What it finds when it examines itself.
    ///
    /// # Errors
    /// The daemon's, or why it could not be asked.
    pub async fn doctor(&self) -> Result<Doctor, Failure> {
        self.get(paths::DOCTOR, self.timeout).await
    }

    /// Who is alive.
    ///
    /// # Errors
    /// The daemon's, or why it could not be asked.
    pub async fn members(&self) -> Result<Members, Failure> {
        self.get(paths::MEMBERS, self.timeout).await
    }

    /// Why a member, by its name or id, is held for what it is.
    ///
    /// # Errors
    /// `no_such_member`, or why the daemon could not be asked.
    pub async fn explain(&self, member: &str) -> Result<Explained, Failure> {
        self.get(&format!("{}/{}", paths::EXPLAIN, paths::escape(member)), self.timeout).await
    }

    /// Calls all members, and returns which answer and which cannot reach each other.
    ///
    /// # Errors
    /// `busy`, or why the daemon could not be asked.
    pub async fn reach(&self) -> Result<Reach, Failure> {
        self.get(paths::REACH, self.timeout).await
    }

    /// The recorded states of the members. `after` is the last second that the caller has, with the `rows_rev` of its
    /// rows; the reply then has only what came since, unless the rows have changed.
    ///
    /// # Errors
    /// The daemon's, or why it could not be asked.
    pub async fn history(&self, after: Option<(u64, u64)>) -> Result<History, Failure> {
        let (after, rows) = after.unzip();
        let query = paths::query(&HistoryQuery { after, rows });
        self.get(&(paths::HISTORY.to_owned() + &query), self.timeout).await
    }

    /// The latest changes, newest first, and which members have them.
    ///
    /// # Errors
    /// The daemon's, or why it could not be asked.
    pub async fn writes(&self, limit: u32) -> Result<Writes, Failure> {
        let query = paths::query(&WritesQuery { limit: Some(limit) });
        self.get(&(paths::WRITES.to_owned() + &query), self.timeout).await
    }

    /// What a key holds.
    ///
    /// # Errors
    /// `no_such_key`, `timeout` where `after` was waited for in vain, or why the daemon could not be asked.
    pub async fn cell(&self, key: &str, query: &CellQuery) -> Result<Cell, Failure> {
        self.field(key, &[], query).await
    }

    /// What a field of a key holds: the names down to it. None is the key itself.
    ///
    /// # Errors
    /// Those of [`Client::cell`].
    pub async fn field(&self, key: &str, field: &[String], query: &CellQuery) -> Result<Cell, Failure> {
        let path = paths::cell(key, field) + &paths::query(query);
        self.get_cells(&path, self.patience(query.timeout_ms)).await
    }

    /// One page of cells.
    ///
    /// # Errors
    /// `timeout` where `after_write` was waited for in vain, or why it could not be asked.
    pub async fn cells(&self, query: &CellsQuery) -> Result<Cells, Failure> {
        let path = paths::CELLS.to_owned() + &paths::query(query);
        self.get_cells(&path, self.patience(query.after_write.as_ref().and(query.timeout_ms))).await
    }

    /// One page of keys.
    ///
    /// # Errors
    /// `timeout` where `after_write` was waited for in vain, or why it could not be asked.
    pub async fn keys(&self, query: &KeysQuery) -> Result<Keys, Failure> {
        let path = paths::KEYS.to_owned() + &paths::query(query);
        self.get(&path, self.patience(query.after_write.as_ref().and(query.timeout_ms))).await
    }

    /// Writes. A wait that was not met is no error: the write is durable, and the reply says so.
    ///
    /// # Errors
    /// The daemon's, and then nothing is written; or why it could not be asked, and then it may be.
    pub async fn write(&self, request: &WriteRequest) -> Result<WriteReply, Failure> {
        let wait_ms = request.timeout_ms.or(request.wait.map(|_| chinwag_base::limits::WAIT_DEFAULT_MS));
        self.post(paths::WRITE, request, self.patience(wait_ms)).await
    }

    /// Makes an overlay.
    ///
    /// # Errors
    /// `has_overlay`, or why the daemon could not be asked.
    pub async fn init(&self, request: &InitRequest) -> Result<InitReply, Failure> {
        self.post(paths::INIT, request, self.timeout).await
    }

    /// Makes an invite.
    ///
    /// # Errors
    /// `no_overlay`, `not_admin`, or why the daemon could not be asked.
    pub async fn invite(&self, request: &InviteRequest) -> Result<InviteReply, Failure> {
        self.post(paths::INVITE, request, self.timeout).await
    }

    /// Joins an overlay.
    ///
    /// # Errors
    /// `has_overlay`, `has_keys`, an `invite_*`, or why the daemon could not be asked.
    pub async fn join(&self, request: &JoinRequest) -> Result<JoinReply, Failure> {
        self.post(paths::JOIN, request, self.patience(request.timeout_ms)).await
    }

    /// Makes the daemon hand its data over, leave its overlay for good and end. It answers before it is gone. Dropping the future
    /// cancels the hand-over.
    ///
    /// # Errors
    /// `refused` or `timeout` if the hand-over fails; the daemon goes on as a member then.
    pub async fn leave(&self, request: crate::LeaveRequest) -> Result<crate::LeaveReply, Failure> {
        // The daemon ends a hand-over that makes no progress.
        const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
        self.post(paths::LEAVE, &request, HAND_OVER_TIMEOUT).await
    }

    /// What a leave has still to hand over.
    ///
    /// # Errors
    /// Why the daemon could not be asked.
    pub async fn hand_over(&self) -> Result<crate::HandOver, Failure> {
        self.get(paths::LEAVE, self.timeout).await
    }

    /// As [`Client::members`], with the former members.
    ///
    /// # Errors
    /// Why the daemon could not be asked.
    pub async fn all_members(&self) -> Result<Members, Failure> {
        self.get(&format!("{}?all=true", paths::MEMBERS), self.timeout).await
    }

    /// Makes the daemon end, or start again, without leaving its overlay. It answers before it is gone.
    ///
    /// # Errors
    /// `refused` if a service manager runs it, or why it could not be asked.
    pub async fn stop(&self, request: StopRequest) -> Result<StopReply, Failure> {
        self.post(paths::STOP, &request, self.timeout).await
    }

    /// The JSON that the daemon sends for a `GET` of this path with its query, of at most `bytes_max` bytes. For programs
    /// that pass it on.
    ///
    /// # Errors
    /// The daemon's, or why it could not be asked.
    pub async fn forward(&self, path: &str, bytes_max: usize) -> Result<Vec<u8>, Failure> {
        Ok(self.get_body(path, request::JSON, bytes_max, self.timeout).await?.into())
    }

    fn patience(&self, waits_ms: Option<u64>) -> Duration {
        waits_ms.map_or(self.timeout, |ms| Duration::from_millis(ms).saturating_add(GRACE))
    }

    fn unreachable(&self, error: &std::io::Error) -> Failure {
        Failure::new(Kind::Unreachable, format!("no chinwagd answers on {}", self.socket.display()))
            .because(error.to_string())
            .hint("chinwag up")
    }
}

#[cfg(test)]
mod tests;
