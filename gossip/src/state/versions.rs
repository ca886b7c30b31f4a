//! Numbers the states of the local clock, so that a peer can be sent only what has changed.
//!
//! A clock has a part for each replica that has ever written (see the [terms](crate#terms)), so it grows with
//! the age of the overlay. Suppose that bob got the whole clock at commit 40, and that only ada has written
//! since. Then [`Versions::changed_since`] returns her replica, and the next report to bob contains only that
//! part.

use chinwag_base::{Digest, ReplicaId};
use std::collections::{BTreeMap, VecDeque};

/// Number of recent clock digests kept, enough for some seconds of commits.
/// A peer that is further behind gets an exchange.
const RECENT_DIGESTS_MAX: usize = 128;

/// Identifies the local clock as of one commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    pub(crate) commit: u64,
    pub(crate) digest: Digest,
}

#[derive(Debug)]
pub(crate) struct Versions {
    now: Version,
    /// The commit at which each replica's part of the local clock last changed.
    /// Replicas unchanged since the start are absent.
    changed: BTreeMap<ReplicaId, u64>,
    /// The clock's digest after each of the latest commits, oldest first.
    recent: VecDeque<Digest>,
}

impl Versions {
    pub(crate) fn new(digest: Digest) -> Self {
        let now = Version { commit: 1, digest };
        Versions { now, changed: BTreeMap::new(), recent: VecDeque::from([digest]) }
    }

    /// Starts a new version with the clock digest `digest`,
    /// after a commit that changed the clock for `replicas`.
    pub(crate) fn commit(&mut self, replicas: impl IntoIterator<Item = ReplicaId>, digest: Digest) {
        self.now = Version { commit: self.now.commit + 1, digest };
        self.changed.extend(replicas.into_iter().map(|replica| (replica, self.now.commit)));
        if self.recent.len() == RECENT_DIGESTS_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(digest);
    }

    pub(crate) fn now(&self) -> Version {
        self.now
    }

    pub(crate) fn changed_since(&self, version: Version) -> impl Iterator<Item = ReplicaId> {
        self.changed.iter().filter(move |(_, commit)| **commit > version.commit).map(|(replica, _)| *replica)
    }

    pub(crate) fn has_changed_since(&self, replica: ReplicaId, commit: u64) -> bool {
        self.changed.get(&replica).is_some_and(|changed| *changed > commit)
    }

    /// The recent commit after which the local clock had this digest.
    pub(crate) fn recent_commit_with(&self, digest: Digest) -> Option<u64> {
        let age = self.recent.iter().rev().position(|recent| *recent == digest)?;
        Some(self.now.commit - age as u64)
    }

    /// Whether the local clock recently had this digest. A peer with such a clock is merely behind, and has
    /// no entries that this node lacks.
    pub(crate) fn had_recent_digest(&self, digest: Digest) -> bool {
        self.recent_commit_with(digest).is_some()
    }
}
