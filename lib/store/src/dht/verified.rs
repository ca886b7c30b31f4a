//! Remembers which blobs this process has written or hashed recently.
//!
//! An owner confirms a put of a chunk that it has already, and the user may then delete the original. So the
//! owner must know that its copy is intact. But a folder that is put every minute must not be read every
//! minute. Therefore a hash counts for an hour, unless the file's mtime shows that it was written since.
//! Damage within that hour is as likely as damage in the hour after the put, which no check can find.

use chinwag_base::Moment;
use chinwag_dht::Id;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

const VALID_FOR: Duration = Duration::from_secs(3_600);
/// Up to 16 GiB of chunks, in about 6 MiB of memory. A blob that is forgotten early is only hashed again.
const BLOBS_MAX: usize = 32_768;

#[derive(Debug, Default)]
pub(super) struct VerifiedBlobs {
    /// When each blob was verified, and the mtime of its file then.
    by_id: BTreeMap<Id, (Moment, SystemTime)>,
    by_age: BTreeSet<(Moment, Id)>,
}

impl VerifiedBlobs {
    pub(super) fn insert(&mut self, id: Id, modified: SystemTime, now: Moment) {
        self.remove(&id);
        while let Some(&(at, oldest)) = self.by_age.first()
            && (self.by_id.len() >= BLOBS_MAX || now.since(at) >= VALID_FOR)
        {
            self.remove(&oldest);
        }
        self.by_id.insert(id, (now, modified));
        self.by_age.insert((now, id));
    }

    pub(super) fn remove(&mut self, id: &Id) {
        if let Some((at, _)) = self.by_id.remove(id) {
            self.by_age.remove(&(at, *id));
        }
    }

    /// Whether the blob whose file has the mtime `modified` counts as intact.
    pub(super) fn contains(&self, id: &Id, modified: SystemTime, now: Moment) -> bool {
        self.by_id.get(id).is_some_and(|(at, then)| *then == modified && now.since(*at) < VALID_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::UNIX_EPOCH;

    fn id(number: usize) -> Id {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&(number as u64).to_be_bytes());
        Id::from_bytes(bytes)
    }

    #[test]
    fn a_hash_counts_for_an_hour_while_the_file_is_unchanged() {
        let second = Duration::from_secs(1);
        let mut verified = VerifiedBlobs::default();
        verified.insert(id(1), UNIX_EPOCH, Moment::ZERO);
        assert!(verified.contains(&id(1), UNIX_EPOCH, Moment::ZERO + (VALID_FOR - second)));
        assert!(!verified.contains(&id(1), UNIX_EPOCH, Moment::ZERO + VALID_FOR));
        assert!(!verified.contains(&id(1), UNIX_EPOCH + second, Moment::ZERO));
        assert!(!verified.contains(&id(2), UNIX_EPOCH, Moment::ZERO));
    }

    #[test]
    fn old_and_excess_blobs_are_forgotten() {
        let mut verified = VerifiedBlobs::default();
        (0..=BLOBS_MAX).for_each(|number| verified.insert(id(number), UNIX_EPOCH, Moment::ZERO));
        assert_eq!(verified.by_id.len(), BLOBS_MAX);
        verified.insert(id(1), UNIX_EPOCH, Moment::ZERO + VALID_FOR);
        assert_eq!((verified.by_id.len(), verified.by_age.len()), (1, 1));
    }
}
