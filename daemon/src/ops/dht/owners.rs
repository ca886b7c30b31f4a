//! Converts the `wait` of a write to a quorum of a record's owners.
//!
//! Only online members own records. But `all` and `majority` count offline members too, as they do for
//! replicated keys, so that neither is met by a single machine that is cut off from the others.

use crate::engine::Engine;
use chinwag_api::{Failure, Kind, Wait};
use chinwag_dht::RecordKey;

pub(in crate::ops) struct Owners {
    online: usize,
    /// The number of owners while every member is online.
    full: usize,
    /// The sorted names of the offline members; empty if other members have replaced them as owners.
    offline: Vec<String>,
}

impl Owners {
    pub(in crate::ops) async fn of(engine: &Engine, key: RecordKey) -> Result<Self, Failure> {
        let owners = engine.query(move |node, reporter, _| {
            let dht = node.dht();
            let online = dht.owners_of(&key).len();
            let full = dht.full_owner_count(&key);
            let missing = dht.unavailable_members().filter(|_| online < full);
            let mut offline: Vec<String> = missing.map(|member| reporter.name(&member)).collect();
            offline.sort();
            Owners { online, full, offline }
        });
        Ok(owners.await?)
    }

    pub(in crate::ops) fn full_count(&self) -> u64 {
        self.full as u64
    }

    /// The number of owners for which `holders` members have stored a put.
    /// A stand-in counts in the place of an owner, so it adds nothing once that owner has stored the put too.
    pub(in crate::ops) fn stored_count(&self, holders: usize) -> u64 {
        holders.min(self.full) as u64
    }

    pub(in crate::ops) fn into_offline(self) -> Vec<String> {
        self.offline
    }

    /// Returns the quorum for `wait`, which is at most the online owners. `None` is the DHT's default, a
    /// majority of those.
    ///
    /// # Errors
    /// `bad_request` if `wait` exceeds the owners that a record can have.
    pub(in crate::ops) fn quorum(&self, wait: Option<Wait>) -> Result<Option<usize>, Failure> {
        let Some(needed) = wait.map(|wait| self.needed(wait)) else { return Ok(None) };
        if needed > self.full {
            let message = format!("cannot wait for {needed} owners: a record has {}", self.full);
            let failure = Failure::new(Kind::BadRequest, message).because("nothing was written");
            return Err(failure.hint("--wait all, or --wait majority"));
        }
        Ok(Some(needed.min(self.online).max(1)))
    }

    /// Like [`quorum`](Self::quorum), but refuses a `wait` that too few online owners could meet.
    /// A file has many blobs, and so fails at its first blob instead of after its last.
    pub(in crate::ops) fn quorum_for_blob(&self, wait: Option<Wait>) -> Result<Option<usize>, Failure> {
        let quorum = self.quorum(wait)?;
        if !self.can_meet(wait) {
            return Err(Failure::new(Kind::Refused, "too few members are online to meet --wait")
                .because(format!("offline: {}", self.offline.join(", ")))
                .hint("--wait online"));
        }
        Ok(quorum)
    }

    /// Whether enough owners are online to meet `wait`.
    fn can_meet(&self, wait: Option<Wait>) -> bool {
        wait.is_none_or(|wait| self.needed(wait) <= self.online)
    }

    /// Whether this many holders meet `wait`. The DHT itself decides which members `online` waits for.
    pub(in crate::ops) fn is_met(&self, wait: Option<Wait>, holders: usize) -> bool {
        wait.is_none_or(|wait| wait == Wait::Online || self.needed(wait) <= holders)
    }

    fn needed(&self, wait: Wait) -> usize {
        #[warn(clippy::wildcard_enum_match_arm)]
        match wait {
            Wait::All => self.full,
            Wait::Majority => self.full / 2 + 1,
            Wait::Online => self.online,
            Wait::Members(n) => n as usize,
            // The strictest rule, so that no wait is reported as met too early.
            _ => self.full,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_and_majority_count_offline_owners() {
        let owners = Owners { online: 2, full: 5, offline: Vec::new() };
        for (wait, quorum, can_meet) in [
            (None, None, true),
            (Some(Wait::Members(1)), Some(1), true),
            (Some(Wait::Online), Some(2), true),
            (Some(Wait::Majority), Some(2), false),
            (Some(Wait::All), Some(2), false),
        ] {
            assert_eq!((owners.quorum(wait), owners.can_meet(wait)), (Ok(quorum), can_meet), "{wait:?}");
        }
        assert_eq!(owners.quorum(Some(Wait::Members(6))).unwrap_err().kind, Kind::BadRequest);
    }

    #[test]
    fn a_put_is_never_on_more_owners_than_the_record_has() {
        let owners = Owners { online: 2, full: 5, offline: Vec::new() };
        assert_eq!([3, 5, 7].map(|holders| owners.stored_count(holders)), [3, 5, 5]);
    }
}
