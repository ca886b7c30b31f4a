//! Commands to the driver, and their results.

use super::requests::BuildInput;
use crate::config::MailFolder;
use crate::events::LogEvent;
use crate::roster::{Names, Roster};
use chinwag_api::export::ExportFile;
use chinwag_api::{Failure, Kind, Writes};
use chinwag_base::DiskError;
use chinwag_base::{Digest, Generation, Moment};
use chinwag_crdt::Deleted;
use chinwag_node::queries::{KeyQuestion, KeyReport};
use chinwag_node::{Input, Node, Reply};
use chinwag_store::{Compacted, Snapshot};
use std::any::Any;
use tokio::sync::oneshot;

pub(crate) enum Command {
    /// Give the node its recovered state, and log the given events about damaged rows.
    Recover(Box<chinwag_gossip::Gossip>, Vec<LogEvent>),
    /// Pass a request to the node, and send back its reply.
    Call(BuildInput, Client),
    /// Pass an input without a reply to the node.
    Input(Box<Input>),
    /// Run a closure on the driver's task. The closure must be quick, because it blocks the node.
    Query(Query, oneshot::Sender<QueryAnswer>),
    /// Return a snapshot of the store, and a summary of the replica at the same commit.
    Snapshot(oneshot::Sender<Result<(Snapshot, ReplicaSummary), DiskError>>),
    /// Write a checkpoint, and compact the store's file.
    Compact(oneshot::Sender<Result<Compacted, DiskError>>),
    /// Return at most this many of the latest writes.
    LatestWrites(usize, oneshot::Sender<Writes>),
    /// Use this folder for mail.
    MailFolder(Option<MailFolder>),
    /// Announce the shutdown to the peers, and stop.
    Stop(StopMode),
}

impl Command {
    pub(crate) fn input(input: impl Into<Input>) -> Self {
        Command::Input(Box::new(input.into()))
    }
}

/// The sender of a request to the node.
pub(crate) struct Client {
    pub(super) reply: oneshot::Sender<Reply>,
    /// For a write with an undo, until its batch goes to the disk.
    pub(super) save_undo: Option<SaveUndo>,
}

impl From<oneshot::Sender<Reply>> for Client {
    fn from(reply: oneshot::Sender<Reply>) -> Self {
        Client { reply, save_undo: None }
    }
}

/// Saves the values that a write deletes, on the storage thread. It returns `None` if that has failed.
pub(crate) type SaveUndo = Box<dyn FnOnce(Deleted) -> Option<ExportFile> + Send>;

/// The in-memory replica at one commit, for comparison with the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplicaSummary {
    pub(crate) position: u64,
    pub(crate) clock: Digest,
    pub(crate) state: Digest,
    pub(crate) keys: usize,
}

/// A closure that reads the node's state, and runs on the driver's task.
pub(crate) type Query = Box<dyn FnOnce(&Node, &Roster, Moment) -> QueryAnswer + Send>;

/// The result of a [`Query`]. Its type is erased, so that all queries use one type of channel.
pub(crate) type QueryAnswer = Box<dyn Any + Send>;

/// Answers a peer's query for a key. The rules for reads are in a higher layer, which passes this function.
pub(crate) type KeyReader = fn(&Node, &Names, &KeyQuestion) -> KeyReport;

/// The kind of a requested shutdown. In each case the daemon notifies its peers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum StopMode {
    /// The node stays a member. Other members see it as stopped, and keep the writes that it misses.
    #[default]
    Stop,
    /// As [`StopMode::Stop`], and then start again.
    Restart,
    /// The node has left its overlay. Its key is erased, and its data is moved to an archive.
    Leave,
}

/// The reason why an engine or a daemon has stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// A client, a signal or the embedding program has requested the shutdown.
    Requested(StopMode),
    /// A newer process has this node's key.
    Superseded,
    /// A fatal error.
    Failed(String),
    /// Peers know this higher generation of the node, and ignore the node until it restarts with a still
    /// higher generation.
    Outdated(Generation),
}

/// The reason why a request got no reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EngineError {
    /// The driver's queue is full.
    Busy,
    Stopping,
}

/// The error for a request to a daemon that is stopping.
pub(crate) fn stopping() -> Failure {
    Failure::new(Kind::Leaving, "the daemon is stopping")
}

impl From<EngineError> for Failure {
    fn from(error: EngineError) -> Failure {
        match error {
            EngineError::Busy => Failure::new(Kind::Busy, "too many requests are already waiting")
                .hint("try again in a moment"),
            EngineError::Stopping => stopping(),
        }
    }
}
