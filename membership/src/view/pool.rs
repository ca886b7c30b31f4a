//! A cache of verified [`Record`]s (the members' signed descriptions), shared by all nodes of a process.
//!
//! Checking a record's signature and grant takes some hundred microseconds. A daemon checks each record once,
//! because it ignores records that it knows. With many nodes in one process, as in the simulator, each of N
//! nodes would check the same N records and keep a copy of each. With a shared pool, a record that equals a
//! verified one byte for byte is accepted and replaced by the shared copy.

use crate::view::record::{Record, RecordError};
use crate::view::version::Version;
use chinwag_base::limits::VERIFIED_RECORDS_MAX;
use chinwag_base::{Grant, NodeId, OverlayId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

/// A cache of verified records. The default pool caches nothing;
/// the clones of a shared pool use the same cache.
#[derive(Debug, Clone, Default)]
pub struct RecordPool(Option<Arc<Mutex<VerifiedRecords>>>);

#[derive(Debug, Default)]
struct VerifiedRecords {
    records: BTreeMap<(NodeId, Version), Arc<Record>>,
    /// The keys of `records`, oldest first.
    order: VecDeque<(NodeId, Version)>,
}

impl RecordPool {
    /// A pool shared by its clones. It holds the last [`VERIFIED_RECORDS_MAX`] verified records.
    pub fn shared() -> Self {
        RecordPool(Some(Arc::default()))
    }

    /// Verifies a record, unless an equal one is cached. Returns the copy to keep.
    /// The signatures of the verified grant `known` aren't checked again.
    pub(crate) fn verify(
        &self,
        record: Arc<Record>,
        overlay: OverlayId,
        known: Option<&Grant>,
    ) -> Result<Arc<Record>, RecordError> {
        let Some(pool) = &self.0 else {
            record.verify_with_known_grant(overlay, known)?;
            return Ok(record);
        };
        // The pool is consistent at every moment, so a poisoned lock is harmless.
        let mut pool = pool.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (record.id(), record.version());
        // For one overlay, two equal records are both valid or both invalid.
        if record.statement().overlay == overlay
            && let Some(verified) = pool.records.get(&key)
            && *verified == record
        {
            return Ok(verified.clone());
        }
        record.verify_with_known_grant(overlay, known)?;
        pool.insert(key, record.clone());
        Ok(record)
    }
}

impl VerifiedRecords {
    fn insert(&mut self, key: (NodeId, Version), record: Arc<Record>) {
        if self.records.insert(key, record).is_some() {
            return; // Another process with the same key signed a different record.
        }
        self.order.push_back(key);
        if self.order.len() > VERIFIED_RECORDS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.records.remove(&oldest);
        }
    }
}

/// Pools are equal if they share their records.
impl PartialEq for RecordPool {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (None, None) => true,
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::network::{identity, overlay, record, root};
    use chinwag_base::{Incarnation, OverlayId};

    #[test]
    fn equal_records_share_one_allocation() {
        let pool = RecordPool::shared();
        let first = pool.verify(record(1, 1, 1), overlay(), None).unwrap();
        let second = pool.clone().verify(record(1, 1, 1), overlay(), None).unwrap();
        assert!(Arc::ptr_eq(&first, &second));
        let other = RecordPool::default().verify(record(1, 1, 1), overlay(), None).unwrap();
        assert!(!Arc::ptr_eq(&first, &other));
        assert_ne!(pool, RecordPool::shared());
    }

    /// Tries a changed statement that another member has signed,
    /// and a pooled record presented in another overlay.
    #[test]
    fn a_forgery_of_a_pooled_record_is_refused() {
        let pool = RecordPool::shared();
        let honest = pool.verify(record(1, 1, 1), overlay(), None).unwrap();
        let mut statement = honest.statement().clone();
        statement.name = "eve".parse().unwrap();
        let forged = Record::sign_statement(&identity(2, 1).keypair, honest.grant().clone(), statement);
        assert_eq!(pool.verify(Arc::new(forged), overlay(), None), Err(RecordError::Forged));
        let elsewhere = OverlayId::of_root(&identity(9, 1).keypair.id());
        assert_ne!(elsewhere, OverlayId::of_root(&root().id()));
        assert_eq!(pool.verify(honest, elsewhere, None), Err(RecordError::Foreign));
    }

    #[test]
    fn the_pool_of_verified_records_is_bounded() {
        let mut verified = VerifiedRecords::default();
        let record = record(1, 1, 1);
        for n in 0..VERIFIED_RECORDS_MAX as u64 + 10 {
            let version = Version { incarnation: Incarnation::new(n), ..record.version() };
            verified.insert((record.id(), version), record.clone());
        }
        assert_eq!(
            (verified.records.len(), verified.order.len()),
            (VERIFIED_RECORDS_MAX, VERIFIED_RECORDS_MAX)
        );
    }
}
