//! The files that this node and its peers are receiving. They are only shown to people.
//!
//! For example, bob announces every few seconds that he has 30 of the 80 MiB that he must store of a file, so
//! that a command on ada's machine can show his progress.
//!
//! The DHT doesn't know which blobs make a file, so the driver measures this node's reception.

use chinwag_base::{Moment, NodeId};
use chinwag_crdt::Dot;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time after which an announcement that wasn't repeated is void. A full lane may drop the last one.
const TTL: Duration = Duration::from_secs(10);

/// A member's progress with the chunks of one file that it owns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reception {
    /// The file's pin.
    pub pin: Dot,
    /// The size of the chunks that the member has.
    pub bytes: u64,
    /// The size of all that it owns.
    pub of_bytes: u64,
}

/// The latest announcement of this node and of each connected peer, and its time.
#[derive(Debug, Default)]
pub(crate) struct Receptions(BTreeMap<NodeId, (Reception, Moment)>);

impl Receptions {
    pub(crate) fn set(&mut self, now: Moment, member: NodeId, reception: Option<Reception>) {
        match reception {
            Some(reception) => self.0.insert(member, (reception, now)),
            None => self.0.remove(&member),
        };
    }

    pub(crate) fn current(&self, now: Moment) -> impl Iterator<Item = (NodeId, Reception)> + '_ {
        let current = self.0.iter().filter(move |(_, (_, at))| now.since(*at) < TTL);
        current.map(|(member, (reception, _))| (*member, *reception))
    }
}
