//! Commands to the driver, and their results.

use crate::events::{LogEvent, Reporter};
use crate::store::state::{Compacted, Snapshot};
use chinwag_api::{Failure, Kind};
use chinwag_base::{Digest, Generation, Moment, RequestId};
use chinwag_node::{Input, Node, Reply};
use tokio::sync::oneshot;

/// What clients ask of the driver.
pub(crate) enum Command {
    /// Give the node its replicated state, and log these rows about damage in it.
    Recover(Box<chinwag_gossip::Gossip>, Vec<LogEvent>),
    /// Pass a request to the node, and send back its reply.
    Call(Ask, oneshot::Sender<Reply>),
    /// Pass an input without a reply to the node.
    Input(Input),
    /// Look at the node. The closure runs on the driver's task and must be quick.
    Query(Query),
    /// Show the store as of a commit, and what the node holds at the same commit.
    Snapshot(oneshot::Sender<Result<(Snapshot, ReplicaSummary), String>>),
    /// Write the state down, and give back the room that its file does not need.
    Compact(oneshot::Sender<Result<Compacted, String>>),
    /// Stop.
    Stop(StopMode),
}

/// The input for a client's request, which gets this id.
pub(crate) type Ask = Box<dyn FnOnce(RequestId) -> Input + Send>;

/// What the node holds of the replicated state, at one commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReplicaSummary {
    pub(crate) position: u64,
    pub(crate) clock: Digest,
    pub(crate) state: Digest,
    pub(crate) keys: usize,
}

/// A look at the node, on the driver's task.
pub(crate) type Query = Box<dyn FnOnce(&Node, &Reporter, Moment) + Send>;

/// How a daemon is asked to end. It says goodbye in each case, so that its peers know at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum StopMode {
    /// It stays a member. The others see it as stopped, and keep the writes that it misses.
    #[default]
    Stop,
    /// As [`StopMode::Stop`], and then start again.
    Restart,
    /// It has left its overlay. Its key is erased and its data moved to an archive.
    Leave,
}

/// Why the driver stopped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum StopReason {
    /// It was asked to end, and has.
    Requested(StopMode),
    /// A newer process has this node's key.
    Superseded,
    /// It cannot go on.
    Failed(String),
    /// Peers remember this higher generation of the node, and ignore it until it restarts above.
    Outdated(Generation),
}

/// Why a request had no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EngineError {
    /// Too many requests wait.
    Busy,
    /// The node is stopping.
    Stopping,
}

/// The error for a request to a daemon that is stopping.
pub(crate) fn stopping() -> Failure {
    Failure::new(Kind::Leaving, "the daemon is stopping")
}

impl From<EngineError> for Failure {
    fn from(error: EngineError) -> Failure {
        match error {
            EngineError::Busy => Failure::new(Kind::Busy, "too many requests are waiting already")
                .hint("try again in a moment"),
            EngineError::Stopping => stopping(),
        }
    }
}
