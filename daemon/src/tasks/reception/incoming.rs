//! Decides which arriving files to count, and which one to announce. Pure.
//!
//! Only a file's manifests show what is missing, and reading them may take round trips. So a file is counted
//! once, the arriving bytes are added to that count, and a second count confirms the end.

use chinwag_base::Moment;
use chinwag_base::limits::LOG_PENDING_MAX;
use chinwag_crdt::Dot;
use chinwag_dht::Reception;
use chinwag_node::files::FileVersion;
use std::collections::BTreeMap;
use std::time::Duration;

/// A file without a new chunk for this time is no longer on its way. It is the timeout of one chunk.
const IDLE_TIMEOUT: Duration = Duration::from_millis(chinwag_api::file::CHUNK_TIMEOUT_MS);
/// The interval of further counts, because the owners may change.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(30);

/// The files of which chunks have arrived, by their pins.
#[derive(Default)]
pub(super) struct IncomingFiles(BTreeMap<Dot, IncomingFile>);

#[derive(Default)]
struct IncomingFile {
    last_chunk: Moment,
    /// `None` until the file has a name.
    version: Option<FileVersion>,
    progress: ReceptionProgress,
}

#[derive(Default)]
enum ReceptionProgress {
    #[default]
    Uncounted,
    /// The count that was made `at` this time, with the bytes that have arrived since.
    Counted { reception: Reception, at: Moment },
    /// A complete file stays for a while, because a count may have included chunks that are reported later.
    Complete,
}

impl IncomingFiles {
    /// Adds the bytes that have arrived for each pin, and forgets the idle files.
    pub(super) fn on_chunks(&mut self, now: Moment, arrived: impl IntoIterator<Item = (Dot, u64)>) {
        self.0.retain(|_, file| now.since(file.last_chunk) < IDLE_TIMEOUT);
        for (pin, bytes) in arrived {
            let file = self.0.entry(pin).or_default();
            file.last_chunk = now;
            if let ReceptionProgress::Counted { reception, .. } = &mut file.progress {
                reception.bytes += bytes;
            }
        }
        // The chunks of an abandoned upload never get a name.
        if self.0.len() > LOG_PENDING_MAX {
            self.0.retain(|_, file| !matches!(file.progress, ReceptionProgress::Complete));
        }
        while self.0.len() > LOG_PENDING_MAX {
            self.0.pop_first();
        }
    }

    pub(super) fn lacks_names(&self) -> bool {
        self.0.values().any(|file| file.version.is_none())
    }

    pub(super) fn learn_names(&mut self, versions: Vec<FileVersion>) {
        for version in versions {
            self.0.entry(version.pin).and_modify(|file| file.version = Some(version));
        }
    }

    pub(super) fn due_for_count(&self) -> Vec<FileVersion> {
        let due = self.0.values().filter(|file| match file.progress {
            ReceptionProgress::Uncounted => true,
            ReceptionProgress::Counted { reception, at } => {
                reception.bytes >= reception.of_bytes || file.last_chunk > at + RECOUNT_INTERVAL
            }
            ReceptionProgress::Complete => false,
        });
        due.filter_map(|file| file.version.clone()).collect()
    }

    /// Records a count, which is `None` without a manifest. Returns the bytes received of a complete file.
    pub(super) fn on_count(
        &mut self,
        now: Moment,
        version: &FileVersion,
        count: Option<Reception>,
    ) -> Option<u64> {
        let file = self.0.get_mut(&version.pin)?;
        let reception =
            count.unwrap_or(Reception { pin: version.pin, bytes: 0, of_bytes: version.size.max(1) });
        if reception.bytes != reception.of_bytes {
            file.progress = ReceptionProgress::Counted { reception, at: now };
            return None;
        }
        file.progress = ReceptionProgress::Complete;
        // A member that has only stood in for an owner has nothing to report. The count includes the
        // manifests, which the file's size doesn't.
        (reception.bytes > 0).then_some(reception.bytes.min(version.size))
    }

    /// The progress of the file that lacks the most.
    pub(super) fn to_announce(&self) -> Option<Reception> {
        let receptions = self.0.values().filter_map(|file| match file.progress {
            ReceptionProgress::Counted { reception, .. } => Some(reception),
            ReceptionProgress::Uncounted | ReceptionProgress::Complete => None,
        });
        receptions.max_by_key(|reception| reception.of_bytes.saturating_sub(reception.bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::{BlobHash, ReplicaId, WallTime};

    const PIN: Dot = Dot { replica: ReplicaId::ZERO, counter: 1 };
    const START: Moment = Moment::ZERO;

    fn count(bytes: u64) -> Option<Reception> {
        Some(Reception { pin: PIN, bytes, of_bytes: 110 })
    }

    /// A file of 100 bytes with a manifest of 10, of which 40 have arrived and are counted.
    fn counted_file() -> (IncomingFiles, FileVersion) {
        let version = FileVersion {
            name: "film".parse().unwrap(),
            hash: BlobHash::from_bytes([0; 32]),
            size: 100,
            attributes: Default::default(),
            by: PIN.replica.node,
            added: WallTime::default(),
            expires: None,
            pin: PIN,
        };
        let mut files = IncomingFiles::default();
        files.on_chunks(START, [(PIN, 40)]);
        assert!(files.lacks_names() && files.due_for_count().is_empty());
        files.learn_names(vec![version.clone()]);
        assert_eq!(files.due_for_count().len(), 1);
        assert_eq!(files.on_count(START, &version, count(40)), None);
        (files, version)
    }

    #[test]
    fn a_file_is_counted_twice_and_completes_once() {
        let (mut files, version) = counted_file();
        files.on_chunks(START, [(PIN, 30)]);
        assert_eq!((files.to_announce(), files.due_for_count().len()), (count(70), 0));
        files.on_chunks(START, [(PIN, 40)]);
        assert_eq!(files.due_for_count().len(), 1);
        assert_eq!(files.on_count(START, &version, count(110)), Some(100));
        files.on_chunks(START, [(PIN, 40)]);
        assert_eq!((files.to_announce(), files.due_for_count().len()), (None, 0));
    }

    #[test]
    fn a_file_without_new_chunks_is_no_longer_announced() {
        let (mut files, _) = counted_file();
        files.on_chunks(START + IDLE_TIMEOUT, []);
        assert_eq!(files.to_announce(), None);
    }
}
