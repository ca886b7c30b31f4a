//! The file `members`: the members' signed records, and the access list.
//!
//! The records and the list decide which nodes may connect and how many members a write must reach, so they
//! are kept beside the identity and survive the loss of the store. The file is one line with its format, a
//! CRC-32, and the encoded overlay id and [`StoredMembers`].
//! Each snapshot replaces the whole file atomically.

use crate::error::{ErrorKind, StoreError, format_mismatch};
use crate::format::{FORMAT, stated_format};
use crate::layout::FIRST_FORMAT;
use crate::plain_file;
use chinwag_base::limits::MEMBERS_FILE_BYTES_MAX;
use chinwag_base::{DiskError, OverlayId, codec};
use chinwag_membership::StoredMembers;
use chinwag_os::fs::{replace, sync_dir};
use chinwag_os::task::spawn_blocking;
use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The delay before a failed write of a snapshot is retried.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The first line of the file.
pub(crate) fn header() -> Vec<u8> {
    header_of(FORMAT)
}

fn header_of(format: u64) -> Vec<u8> {
    format!("chinwag members {format}\n").into()
}

/// The formats that have this layout. `doctor` reads the file before a start has converted it.
const FORMATS: RangeInclusive<u64> = FIRST_FORMAT..=FORMAT;

/// Whether the file at `path` is a members file, and not a user's file of that name.
pub(crate) fn is_ours(path: &Path) -> bool {
    path.is_file() && plain_file::read(path, MEMBERS_FILE_BYTES_MAX).is_ok_and(|bytes| decode(&bytes).is_ok())
}

/// Reads the members of `overlay`. `None` if the file is missing, or is left from another overlay.
///
/// # Errors
/// If the file can't be read, has another format or is damaged. The file is left unchanged.
pub(crate) fn read(path: &Path, overlay: OverlayId) -> Result<Option<StoredMembers>, StoreError> {
    if let Some(found) = stated_format(path).filter(|found| !FORMATS.contains(found)) {
        return Err(format_mismatch(path, found, FORMAT));
    }
    let bytes = match plain_file::read(path, MEMBERS_FILE_BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => {
            let message = format!("cannot read {}", path.display());
            return Err(StoreError::new(ErrorKind::Other, message).caused_by(error));
        }
    };
    let (stored_overlay, members) = decode(&bytes).map_err(|why| {
        StoreError::new(ErrorKind::MembersDamaged, format!("{} is damaged", path.display())).because(why)
    })?;
    Ok((stored_overlay == overlay).then_some(members))
}

/// Replaces the file durably.
///
/// # Errors
/// If the write fails. The file then has either its old or its new content.
pub(crate) fn write(path: &Path, overlay: OverlayId, members: &StoredMembers) -> io::Result<()> {
    let body = codec::encode(&(overlay, members));
    replace(path, &[&header()[..], &crc32fast::hash(&body).to_le_bytes(), &body].concat())?;
    path.parent().map_or(Ok(()), sync_dir)
}

pub(crate) fn decode(bytes: &[u8]) -> Result<(OverlayId, StoredMembers), String> {
    let rest = FORMATS
        .into_iter()
        .find_map(|format| bytes.strip_prefix(&header_of(format)[..]))
        .ok_or("it is not a members file")?;
    let (sum, body) = rest.split_first_chunk::<4>().ok_or("it is truncated")?;
    if crc32fast::hash(body) != u32::from_le_bytes(*sum) {
        return Err("its checksum is wrong".into());
    }
    codec::decode::<MEMBERS_FILE_BYTES_MAX, _>(body).map_err(|e| e.to_string())
}

/// A snapshot of the member list, with its serial number.
type Snapshot = (u64, Arc<StoredMembers>);

/// The task that writes the newest snapshot of the members to the file, and retries while writes fail.
pub(crate) struct MembersWriter {
    newest: watch::Sender<Option<Snapshot>>,
    task: JoinHandle<()>,
}

impl MembersWriter {
    /// Starts the task for the file at `path`. The channel gets the serial number of each durable snapshot,
    /// or the error of its write.
    pub(crate) fn start(
        path: PathBuf,
        overlay: OverlayId,
    ) -> (Self, mpsc::UnboundedReceiver<Result<u64, DiskError>>) {
        let (newest, snapshots) = watch::channel(None::<Snapshot>);
        let (report, results) = mpsc::unbounded_channel();
        let task = tokio::spawn(write_snapshots(path, overlay, snapshots, report));
        (MembersWriter { newest, task }, results)
    }

    /// Queues a snapshot for writing, replacing any snapshot that is still queued.
    pub(crate) fn store(&self, serial: u64, members: Arc<StoredMembers>) {
        self.newest.send_replace(Some((serial, members)));
    }

    /// Stops the task, and waits until the write of the newest snapshot has succeeded or failed.
    pub(crate) async fn close(self) {
        drop(self.newest);
        let _ = self.task.await;
    }
}

/// Writes each newest snapshot, and repeats a failed write after [`RETRY_AFTER`]. Ends when the sender of
/// the snapshots is dropped.
async fn write_snapshots(
    path: PathBuf,
    overlay: OverlayId,
    mut snapshots: watch::Receiver<Option<Snapshot>>,
    report: mpsc::UnboundedSender<Result<u64, DiskError>>,
) {
    let mut has_failed = false;
    loop {
        let changed = match has_failed {
            true => timeout(RETRY_AFTER, snapshots.changed()).await.unwrap_or(Ok(())),
            false => snapshots.changed().await,
        };
        let snapshot = snapshots.borrow_and_update().clone();
        let (Ok(()), Some((serial, members))) = (changed, snapshot) else { return };

        let path = path.clone();
        let written = spawn_blocking(move || write(&path, overlay, &members)).await;
        let written = written.unwrap_or_else(|panic| Err(panic.into()));
        has_failed = written.is_err();
        // A driver that is stopping reads no more results.
        let _ = report.send(written.map(|()| serial).map_err(DiskError::from));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::{AccessChange, Keypair, Removal, WallTime};

    fn root() -> Keypair {
        Keypair::from_secret([1; 32])
    }

    fn overlay() -> OverlayId {
        OverlayId::of_root(&root().id())
    }

    fn members_with_an_eviction() -> Arc<StoredMembers> {
        let node = Keypair::from_secret([2; 32]).id();
        let eviction = Removal::by_root(&root(), node, "bob".parse().unwrap(), WallTime::default());
        Arc::new(StoredMembers {
            access_changes: vec![Arc::new(AccessChange::Removal(eviction))],
            ..Default::default()
        })
    }

    #[test]
    fn a_truncated_or_corrupt_members_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("members");
        assert_eq!(read(&path, overlay()), Ok(None));
        write(&path, overlay(), &members_with_an_eviction()).unwrap();
        assert_eq!(read(&path, overlay()).unwrap().as_ref(), Some(&*members_with_an_eviction()));
        let other = OverlayId::of_root(&Keypair::from_secret([3; 32]).id());
        assert_eq!(read(&path, other), Ok(None));
        let bytes = std::fs::read(&path).unwrap();
        for at in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert!(decode(&bytes[..at]).is_err() && decode(&flipped).is_err(), "at byte {at}");
        }
    }

    #[tokio::test]
    async fn a_failed_write_of_the_members_file_is_retried_until_it_succeeds() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("missing/members");
        let (writer, mut results) = MembersWriter::start(path.clone(), overlay());
        writer.store(1, members_with_an_eviction());
        assert!(matches!(results.recv().await, Some(Err(_))));
        std::fs::create_dir(path.parent().unwrap()).unwrap();
        while results.recv().await != Some(Ok(1)) {}
        writer.store(2, Arc::default());
        writer.close().await;
        assert_eq!(read(&path, overlay()), Ok(Some(StoredMembers::default())));
    }
}
