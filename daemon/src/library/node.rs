//! A running node.

use super::time::to_ms;
use super::{
    Address, Builder, Bytes, Cell, Content, Convergence, Dht, Error, ErrorKind, Files, Import, InviteBuilder,
    Member, MemberEvents, NodeId, PastWrite, Problem, Result, Tags, Token, WatchBuilder, Write,
};
use crate::engine::{State, StopMode};
use crate::handle::Handle;
use crate::ops;
use crate::ops::overlay::leave::{OnSoleVersions, leave_unattended};
use chinwag_api::{
    CellsQuery, ConnectRequest, ConvergenceQuery, JoinRequest, KeysQuery, MembersQuery, WriteOp,
};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncRead;

/// A member of an overlay, running on the current tokio runtime. Share it between tasks with an [`Arc`].
///
/// Reads return this node's copy of the keys, without asking other members. A *pattern* matches whole keys:
/// `*` is any text, `?` is any character, and a final slash selects all keys below it.
///
/// Besides the errors that it lists, a method fails with [`ErrorKind::NotMember`] after this node was
/// evicted, and with [`ErrorKind::Leaving`] after it has stopped. Dropping a node stops it like
/// [`stop`](Self::stop), but without waiting.
pub struct Node {
    handle: Handle,
}

/// Starting and stopping.
impl Node {
    /// Prepares a node that keeps its identity and its copy of the keys in the directory `data`, which is
    /// created if necessary.
    pub fn builder(data: impl Into<PathBuf>) -> Builder {
        Builder::new(data.into())
    }

    pub(crate) fn new(handle: Handle) -> Self {
        Node { handle }
    }

    #[cfg(test)]
    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    pub(crate) fn state(&self) -> &Arc<State> {
        self.handle.state()
    }

    /// Notifies the other members, and closes the data directory.
    /// The node stays a member, and can start again.
    pub async fn stop(self) {
        // If archiving fails after a client's leave request, the next start reports that the node has left.
        let _ = self.shut_down().await;
    }

    /// Hands over the data that only this node has, leaves the overlay permanently, erases the node's key
    /// and its copy of the data, and stops. The only member leaves at once, and its data stays in a directory
    /// named `left-…`. So does the overlay's root key, if this node has it.
    ///
    /// # Errors
    /// If the handoff fails or doesn't finish within `timeout`. The node is stopped then, and still a member.
    /// The same happens, with [`ErrorKind::Refused`], while no remaining member could restore a removed or
    /// replaced version of a file; see [`leave_discarding_versions`](Self::leave_discarding_versions).
    pub async fn leave(self, timeout: Duration) -> Result<()> {
        self.leave_with(OnSoleVersions::Refuse, timeout).await
    }

    /// Like [`leave`](Self::leave), and gives up the removed or replaced versions of files that only this
    /// node can restore, because the remaining members have joined later.
    ///
    /// # Errors
    /// If the handoff fails or doesn't finish within `timeout`. The node is stopped then, and still a member.
    pub async fn leave_discarding_versions(self, timeout: Duration) -> Result<()> {
        self.leave_with(OnSoleVersions::Discard, timeout).await
    }

    async fn leave_with(self, on_sole: OnSoleVersions, timeout: Duration) -> Result<()> {
        let left = leave_unattended(self.state(), on_sole, timeout).await.map(drop);
        left.and(self.shut_down().await)
    }

    /// Stops the node and waits until its port is free, because the program may start another one there.
    async fn shut_down(self) -> Result<()> {
        let listened = self.state().addresses();
        let stopped = self.handle.shut_down(StopMode::Stop).await;
        chinwag_net::transport::wait_until_released(&listened).await;
        stopped
    }

    /// Waits until the node fails, or until a client of [its API](Builder::serve_api) requests a stop.
    /// Call [`stop`](Self::stop) afterwards.
    ///
    /// # Errors
    /// The failure that has stopped the node, such as a disk error.
    pub async fn stopped(&self) -> Result<()> {
        self.handle.stopped().await.map(drop)
    }

    /// The node's problems, such as a full disk; empty if it is healthy.
    /// It returns even while the disk hangs.
    pub async fn problems(&self) -> Vec<Problem> {
        ops::monitoring::status::health(self.state()).await.problems.into_iter().map(Problem::new).collect()
    }
}

/// Writes. Each returns a [`Write`], which takes options and runs when it is awaited.
impl Node {
    /// Sets `key` to a value of up to 64 KiB.
    pub fn set(&self, key: impl Into<String>, value: impl Into<Bytes>) -> Write<'_> {
        Write::new(self.state(), WriteOp::Set { key: key.into(), value: value.into() })
    }

    /// Deletes `key`. An absent key is not an error: see [`WriteReply::changed`](super::WriteReply::changed).
    pub fn del(&self, key: impl Into<String>) -> Write<'_> {
        Write::new(self.state(), WriteOp::Del { key: key.into(), kind: None })
    }

    /// Adds `by` to a counter, which starts at 0. Concurrent increments all count.
    /// [`WriteReply::count`](super::WriteReply::count) is the new sum.
    pub fn incr(&self, key: impl Into<String>, by: i64) -> Write<'_> {
        Write::new(self.state(), WriteOp::Incr { key: key.into(), by })
    }

    /// Adds an element to a set. An add wins over a concurrent removal.
    pub fn sadd(&self, key: impl Into<String>, element: impl Into<Bytes>) -> Write<'_> {
        Write::new(self.state(), WriteOp::Add { key: key.into(), elements: vec![element.into()] })
    }

    /// Removes an element from a set. An absent element is not an error.
    pub fn srem(&self, key: impl Into<String>, element: impl Into<Bytes>) -> Write<'_> {
        Write::new(self.state(), WriteOp::Rm { key: key.into(), elements: vec![element.into()] })
    }

    /// Switches a flag on or off. On wins over a concurrent off, and a flag that is off doesn't exist.
    pub fn set_flag(&self, key: impl Into<String>, is_on: bool) -> Write<'_> {
        let key = key.into();
        Write::new(self.state(), if is_on { WriteOp::Enable { key } } else { WriteOp::Disable { key } })
    }

    /// Combines writes, so that all or none are applied: `node.batch([node.del("a"), node.incr("n", 1)])`.
    ///
    /// Other members can see a part of the batch for a moment.
    /// Call [`Write::wait`] on the batch, not on its parts.
    pub fn batch<'a>(&'a self, writes: impl IntoIterator<Item = Write<'a>>) -> Write<'a> {
        Write::batch(self.state(), writes)
    }
}

/// Bringing keys back.
impl Node {
    /// Writes the keys of an export, like `chinwag data import`. `reader` is verified first, and may be a
    /// `&[u8]` or a `tokio::fs::File`. Some values can't be written again: see
    /// [`Imported::skipped`](super::Imported::skipped).
    pub fn import<'a>(&'a self, reader: impl AsyncRead + Unpin + Send + 'a) -> Import<'a> {
        Import::from_reader(self.state(), reader)
    }

    /// Writes the keys of one of this node's snapshots, like `chinwag data restore`.
    /// `snapshot` is `latest`, `yesterday`, or the start of a snapshot's name.
    pub fn restore(&self, snapshot: &str) -> Import<'_> {
        Import::from_snapshot(self.state(), snapshot)
    }
}

/// Reads.
impl Node {
    /// Reads a key; `None` if it doesn't exist. [`Content::text`], [`Content::count`] and
    /// [`Content::elements`] unwrap the result.
    ///
    /// # Errors
    /// [`ErrorKind::BadRequest`] or [`ErrorKind::TooLarge`] if `key` is not a valid key;
    /// [`ErrorKind::NoOverlay`].
    pub async fn get(&self, key: &str) -> Result<Option<Content>> {
        Ok(self.cell(key).await?.map(|cell| cell.content))
    }

    /// Like [`get`](Self::get), with the key's expiry, and its version for [`Write::only_if`].
    ///
    /// # Errors
    /// As for [`get`](Self::get).
    pub async fn cell(&self, key: &str) -> Result<Option<Cell>> {
        Ok(ops::keys::read::find(self.state(), key).await?.map(Cell::new))
    }

    /// Lists the current values of `key`, and the last ones that this node has seen replaced or deleted,
    /// newest first. For a set, a flag or a counter, lists its last changes.
    /// `field` is the path to a field of a map, and empty for the key itself.
    /// Check [`PastWrite::has_gap_after`] before you undo a write.
    ///
    /// # Errors
    /// [`ErrorKind::NoSuchKey`] or [`ErrorKind::WrongKind`] if there is no such value.
    pub async fn past(&self, key: &str, field: &[String]) -> Result<Vec<PastWrite>> {
        let past = ops::keys::past::list(self.state(), key, field).await?;
        Ok(past.writes.into_iter().map(PastWrite::new).collect())
    }

    /// Erases this node's earlier values of `key` and of its fields, and returns their number.
    ///
    /// # Errors
    /// [`ErrorKind::Storage`] if they may still be on the disk.
    pub async fn clear_past(&self, key: &str) -> Result<u64> {
        Ok(ops::keys::past::clear(self.state(), key, &[]).await?.values)
    }

    /// Lists the keys that match `pattern`, sorted.
    ///
    /// # Errors
    /// [`ErrorKind::BadRequest`] if the pattern is too long; [`ErrorKind::NoOverlay`].
    pub async fn keys(&self, pattern: &str) -> Result<Vec<String>> {
        let mut query = KeysQuery { pattern: Some(pattern.to_owned()), ..KeysQuery::default() };
        let mut keys = Vec::new();
        loop {
            let page = ops::keys::read::keys(self.state(), query.clone()).await?;
            keys.extend(page.keys.into_iter().map(|row| row.key));
            query.cursor = page.next;
            if query.cursor.is_none() {
                return Ok(keys);
            }
        }
    }

    /// Reads the keys that match `pattern` with their contents, sorted by key.
    /// The result shows this node at one moment.
    ///
    /// # Errors
    /// As for [`keys`](Self::keys).
    pub async fn cells(&self, pattern: &str) -> Result<Vec<Cell>> {
        let mut query = CellsQuery { pattern: Some(pattern.to_owned()), ..CellsQuery::default() };
        let mut cells = Vec::new();
        loop {
            let page = ops::keys::read::cells_of(&*self.state().read_engine().await?, query.clone()).await?;
            cells.extend(page.cells.into_iter().map(Cell::new));
            query.cursor = page.next;
            if query.cursor.is_none() {
                return Ok(cells);
            }
        }
    }

    /// Watches the keys that match `pattern`, from the moment that the result is awaited.
    pub fn watch(&self, pattern: &str) -> WatchBuilder<'_> {
        WatchBuilder::new(self.state(), pattern)
    }

    /// Waits until a write of any member is visible on this node. `token` is from the write's reply.
    ///
    /// # Errors
    /// [`ErrorKind::Timeout`] if the write doesn't arrive in time.
    pub async fn wait_for_write(&self, token: &Token, timeout: Duration) -> Result<()> {
        let engine = self.state().read_engine().await?;
        ops::keys::token::wait_until_visible(&engine, Some(token), Some(to_ms(timeout))).await
    }

    /// The overlay's files.
    pub fn files(&self) -> Files<'_> {
        Files::new(self.state())
    }

    /// The DHT, for records that only a few members store. Larger data belongs in files.
    pub fn dht(&self) -> Dht<'_> {
        Dht::new(self.state())
    }
}

/// The overlay.
impl Node {
    /// The member's name. With [`Builder::serve_api`] it has a suffix if another daemon of this user has the
    /// same name.
    pub fn name(&self) -> &str {
        self.state().name().as_str()
    }

    /// The node's id, which is its public key.
    ///
    /// # Errors
    /// [`ErrorKind::Leaving`] if the node has stopped.
    pub async fn id(&self) -> Result<NodeId> {
        Ok(self.state().engine().await?.id())
    }

    /// The addresses at which the node listens, with their actual ports; empty without an overlay.
    pub fn addresses(&self) -> Vec<Address> {
        self.state().addresses()
    }

    /// Lists all members, online or not: this node first, then the others by name.
    ///
    /// # Errors
    /// [`ErrorKind::Busy`] if the node is overloaded.
    pub async fn members(&self) -> Result<Vec<Member>> {
        let list = ops::members::list(self.state(), MembersQuery::default()).await?;
        Ok(list.members.into_iter().map(Member::new).collect())
    }

    /// Replaces this member's tags until it stops.
    ///
    /// # Errors
    /// [`ErrorKind::BadRequest`] if the tags are invalid or too many.
    pub async fn set_tags(&self, tags: Tags) -> Result<()> {
        chinwag_base::tag::check(&tags).map_err(|why| Error::new(ErrorKind::BadRequest, why.to_string()))?;
        self.state().set_tags(tags).await
    }

    /// Subscribes to the changes of members, from now on. To keep a list, subscribe first and then call
    /// [`members`](Self::members), so that no change falls between the two.
    ///
    /// The node's other events, which `chinwag logs` shows, go to the program's subscriber of `tracing`.
    pub fn member_events(&self) -> MemberEvents {
        MemberEvents::new(self.state().bus().member_channel().subscribe())
    }

    /// Creates an invite, for [`Builder::join`] or `chinwag join`.
    pub fn invite(&self) -> InviteBuilder<'_> {
        InviteBuilder::new(self.state())
    }

    /// Joins the overlay of `invite`, like `chinwag join`. A member only connects to the inviter, which helps
    /// if all addresses that it knows are out of date. An evicted node joins with a new id; its keys that the
    /// overlay lacks are saved to `unsent-*.jsonl` in the data directory.
    ///
    /// # Errors
    /// [`ErrorKind::HasOverlay`] if the node is a member of another overlay, or the reason why the invite
    /// failed.
    pub async fn join(&self, invite: impl Into<String>) -> Result<()> {
        let request = JoinRequest { token: invite.into(), timeout_ms: None };
        ops::overlay::join::join(self.state(), request).await?;
        self.opened().await
    }

    /// Dials a member at an address that this node doesn't know, like `chinwag connect`, and returns its id.
    /// `address` is an IP address or a DNS name, with or without a port.
    ///
    /// # Errors
    /// [`ErrorKind::CheckFailed`] if no node answers there, and [`ErrorKind::NoSuchMember`] if that node is no
    /// known member.
    pub async fn connect(&self, address: impl Into<String>) -> Result<NodeId> {
        let request = ConnectRequest { address: address.into() };
        Ok(ops::members::connect::connect(self.state(), request).await?.id)
    }

    /// Waits for the sockets, and on a new member for the overlay's keys.
    pub(super) async fn opened(&self) -> Result<()> {
        self.handle.opened().await?;
        ops::overlay::join::wait_until_ready(self.state()).await
    }

    /// Waits until all members, online or not, have confirmed that they have the same keys as this node, and
    /// have handed their DHT records and files to all owners.
    ///
    /// # Errors
    /// [`ErrorKind::Timeout`], with the names of the members that are not in sync; [`ErrorKind::NoOverlay`];
    /// [`ErrorKind::Inconclusive`] if the keys are in sync, but copies of records or files may be missing.
    pub async fn wait_until_in_sync(&self, timeout: Duration) -> Result<Convergence> {
        let query = ConvergenceQuery { timeout_ms: Some(to_ms(timeout)), ..ConvergenceQuery::default() };
        let reply = ops::monitoring::convergence::wait(self.state(), query).await?;
        Convergence::new(reply, timeout)
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("name", &self.name()).finish_non_exhaustive()
    }
}
