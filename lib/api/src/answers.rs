//! The value of one key on each member.

use crate::{Digest, MemberState, Trace};
use chinwag_base::NodeId;
use serde::{Deserialize, Serialize};

/// `GET /v1/answers/KEY`: what a read of a key returns on each member.
///
/// The daemon asks each online member, and waits three seconds for its answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Answers {
    /// The key or field.
    pub key: String,
    /// Whether the members agree.
    pub result: ValueComparison,
    /// All members: the asking daemon first, then the others by name.
    pub members: Vec<MemberAnswer>,
    /// The way of the last write to the key that the asking daemon has seen, if it still remembers that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<Trace>,
}

/// The comparison of the members' answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ValueComparison {
    /// All members have answered, and have the same value or no such key.
    Agree,
    /// At least two answers differ.
    Differ,
    /// No answers differ, but a member has not read the key, or the member list is incomplete.
    Inconclusive,
}

/// One member with its answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberAnswer {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The member's state when it was to be asked.
    pub state: MemberState,
    /// The answer, or why there is none.
    #[serde(flatten)]
    pub answer: Answer,
}

/// A member's answer about a key, tagged by `"answer"`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "snake_case")]
pub enum Answer {
    /// The member has the key.
    Value {
        /// The digest of the type and the whole value, with all values of a conflict.
        digest: Digest,
        /// The beginning of the value, escaped, for people.
        preview: String,
    },
    /// The member doesn't have the key.
    NoSuchKey,
    /// The member refuses to read the key for now, for example after damage to its disk.
    NotReady {
        /// The member's reason.
        why: String,
    },
    /// The member is online, but the asking daemon has got no connection to it.
    NotConnected,
    /// The member is down or stopped, and was not asked.
    Offline {
        /// When any member is known to have last seen it; null if that is unknown.
        last_seen_unix_ms: Option<u64>,
    },
    /// The member has not answered in time.
    Timeout,
}

impl Answer {
    /// The digest by which answers are compared; `None` if the member has not read the key.
    pub fn digest(&self) -> Option<Digest> {
        match self {
            Answer::Value { digest, .. } => Some(*digest),
            Answer::NoSuchKey => Some(Digest::EMPTY),
            _ => None,
        }
    }
}
