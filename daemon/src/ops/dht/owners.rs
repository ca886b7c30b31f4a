//! Converts the `wait` of a write to a quorum of a record's owners.
//!
//! Only online members own records. But `all` and `majority` count offline members too, as they do for
//! replicated keys, so that neither is met by a single machine that is cut off from the others.

use super::request::dial_offline_members;
use crate::engine::Engine;
use chinwag_api::{Failure, Kind, Wait};
use chinwag_dht::{Quorum, RecordKey};

pub(in crate::ops) struct Owners {
    online: usize,
    /// The number of owners while every member is online.
    full: usize,
    /// The sorted names of the offline members; empty if other members have replaced them as owners.
    offline: Vec<String>,
}

impl Owners {
    pub(in crate::ops) async fn of(engine: &Engine, key: RecordKey) -> Result<Self, Failure> {
        let owners = engine.query(move |node, names, _| {
            let dht = node.dht();
            let online = dht.owners_of(&key).len();
            let full = dht.full_owner_count(&key);
            let missing = dht.unavailable_members().filter(|_| online < full);
            let mut offline: Vec<String> = missing.map(|member| names.label(&member)).collect();
            offline.sort();
            Owners { online, full, offline }
        });
        Ok(owners.await?)
    }

    /// Like [`of`](Self::of), for a write. If its `wait` needs offline members, they are dialled: without a
    /// timeout the write ends before any dial, but its repetition should find them.
    pub(in crate::ops) async fn for_write(
        engine: &Engine,
        key: RecordKey,
        wait: Option<Wait>,
    ) -> Result<Self, Failure> {
        let owners = Self::of(engine, key).await?;
        if owners.needed(wait).is_some_and(|needed| needed > owners.online) {
            dial_offline_members(engine).await?;
        }
        Ok(owners)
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

    /// Returns the quorum for `wait`. `None` is the DHT's default, a majority of the online owners.
    /// As for a replicated key, offline members are awaited only if the client has given a timeout.
    ///
    /// # Errors
    /// `bad_request` if `wait` exceeds the owners that a record can have.
    pub(in crate::ops) fn quorum(
        &self,
        wait: Option<Wait>,
        timeout_ms: Option<u64>,
    ) -> Result<Option<Quorum>, Failure> {
        if let Some(needed) = self.needed(wait).filter(|needed| *needed > self.full) {
            let message = format!("cannot wait for {needed} owners: a record has {}", self.full);
            let failure = Failure::new(Kind::BadRequest, message).because("nothing was written");
            return Err(failure.hint("--wait all, or --wait majority"));
        }
        Ok(wait.map(|wait| quorum_of(wait).awaiting_offline(timeout_ms.is_some())))
    }

    /// Like [`quorum`](Self::quorum), but without a timeout it refuses a `wait` that too few online owners
    /// could meet. A file has many blobs, and so fails at its first blob instead of after its last.
    pub(in crate::ops) fn quorum_for_blob(
        &self,
        wait: Option<Wait>,
        timeout_ms: Option<u64>,
    ) -> Result<Option<Quorum>, Failure> {
        let quorum = self.quorum(wait, timeout_ms)?;
        if timeout_ms.is_none() && self.needed(wait).is_some_and(|needed| needed > self.online) {
            return Err(Failure::new(Kind::Refused, "too few members are online to meet --wait")
                .because(format!("offline: {}", self.offline.join(", ")))
                .hint("--wait online, or --timeout TIME to wait for their return"));
        }
        Ok(quorum)
    }

    /// The number of holders that meets `wait`; `None` if that depends on the members that answer.
    pub(in crate::ops) fn needed(&self, wait: Option<Wait>) -> Option<usize> {
        // If no member stores blobs, the DHT refuses the put, and says why.
        quorum_of(wait?).fixed_size(self.full).filter(|_| self.full > 0)
    }
}

fn quorum_of(wait: Wait) -> Quorum {
    #[warn(clippy::wildcard_enum_match_arm)]
    match wait {
        // No record travels by mail.
        Wait::All | Wait::Sent => Quorum::ALL,
        Wait::Majority => Quorum::MAJORITY,
        Wait::Online => Quorum::ONLINE,
        Wait::Members(n) => Quorum::of((n as usize).max(1)),
        // The strictest rule, so that no wait is reported as met too early.
        _ => Quorum::ALL,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_and_majority_count_offline_owners() {
        let owners = Owners { online: 2, full: 5, offline: Vec::new() };
        for (wait, needed, is_refused) in [
            (None, None, false),
            (Some(Wait::Members(1)), Some(1), false),
            (Some(Wait::Online), None, false),
            (Some(Wait::Majority), Some(3), true),
            (Some(Wait::All), Some(5), true),
        ] {
            assert_eq!(owners.needed(wait), needed, "{wait:?}");
            assert_eq!(owners.quorum_for_blob(wait, None).is_err(), is_refused, "{wait:?}");
            assert!(owners.quorum_for_blob(wait, Some(1_000)).is_ok(), "{wait:?} with a timeout");
        }
        assert_eq!(owners.quorum(Some(Wait::Members(6)), None).unwrap_err().kind, Kind::BadRequest);
    }

    #[test]
    fn a_put_is_never_on_more_owners_than_the_record_has() {
        let owners = Owners { online: 2, full: 5, offline: Vec::new() };
        assert_eq!([3, 5, 7].map(|holders| owners.stored_count(holders)), [3, 5, 5]);
    }
}
