//! The private folder `.NAME.replaced` beside the target of an update. It is `.chinwag.replaced` inside a
//! target that is a mount point, or whose parent isn't writable.
//!
//! | path | content |
//! |---|---|
//! | `index` | see [`Index`] |
//! | `TIME/` | what one update has replaced or removed |
//! | `TIME.copies` | those of them that a get had written; only they expire, see [`copies`] |
//! | `TIME.moving` | exists until an update has reported the edits in `TIME/`, see [`moves`](super::moves) |
//! | `work/` | the fetched chunks of an unfinished update, and its checks of the file system |
//! | `lock` | locked by the running update |

use super::copies::{self, Copies, KeptCopy, split_edits};
use super::index::Index;
use super::moves::UNREPORTED;
use crate::source::at;
use crate::target::Target;
use cap_std::fs::Metadata;
use chinwag_api::{DiskShortage, human};
use chinwag_base::BlobHash;
use chinwag_os::User;
use chinwag_os::fs::{self as os, Access, ChangeClock, DiskSpace};
use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const INSIDE: &str = ".chinwag.replaced";
const INDEX: &str = "index";
const WORK: &str = "work";
/// Copies leave this many times a daemon's reserve free. With one reserve the daemon would have no room for
/// the next version's chunks.
const FREE_RESERVES: u64 = 2;

/// Whether a get has written `target`.
pub fn was_fetched(target: &Path) -> bool {
    path_for(target).join(INDEX).exists()
}

fn path_for(target: &Path) -> PathBuf {
    if target.is_dir() && !os::has_room_beside(target) {
        return target.join(INSIDE);
    }
    // The target's name may have the maximum length already.
    let mut name = target.file_name().unwrap_or_default().to_string_lossy();
    if name.len() > 200 {
        name = BlobHash::of(name.as_bytes()).to_string().into();
    }
    target.with_file_name(format!(".{name}.replaced"))
}

pub(super) struct HiddenFolder {
    path: PathBuf,
    lock: File,
    is_new: bool,
    copies: Copies,
    /// The number of copies that this update has deleted before their time.
    deleted_for_room: u64,
}

impl HiddenFolder {
    /// Creates and locks the folder of `target`.
    pub(super) fn open(target: &Path) -> io::Result<Self> {
        let path = path_for(target);
        let is_new = path.symlink_metadata().is_err();
        if is_new {
            os::create_private_dir_all(&path).map_err(at(&path))?;
        }
        // The name is predictable, so another user may have prepared a link or a folder.
        let about = path.symlink_metadata()?;
        if !about.is_dir() || !is_new && Access::of(&path, &about)?.owner() != User::current() {
            return Err(at(&path)(io::Error::other("it is not a folder of this user")));
        }
        let lock = os::open_private(&path.join("lock"))?;
        if matches!(os::try_lock(&lock), Err(TryLockError::WouldBlock)) {
            return Err(io::Error::other("another process is updating it"));
        }
        Ok(HiddenFolder { copies: Copies::read(&path)?, path, lock, is_new, deleted_for_room: 0 })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn index(&self) -> Index {
        fs::read(self.path.join(INDEX)).ok().and_then(|bytes| Index::decode(&bytes)).unwrap_or_default()
    }

    pub(super) fn save_index(&self, encoded: &[u8]) -> io::Result<()> {
        os::replace(&self.path.join(INDEX), encoded)?;
        os::sync_dir(&self.path)
    }

    /// The directory for the fetched chunks, which may not exist yet.
    pub(super) fn work_dir(&self) -> PathBuf {
        self.path.join(WORK)
    }

    pub(super) fn remove_work(&self) -> io::Result<()> {
        if self.work_dir().exists() { os::remove_tree(&self.work_dir()) } else { Ok(()) }
    }

    pub(super) fn is_inside(&self) -> bool {
        self.path.ends_with(INSIDE)
    }

    pub(super) fn read_clock(&self) -> Option<ChangeClock> {
        ChangeClock::read(&self.lock)
    }

    /// Whether the file system stores modes, unlike FAT.
    pub(super) fn keeps_modes(&self) -> bool {
        let _ = os::set_exact_mode(&self.lock, 0o600);
        Metadata::from_file(&self.lock).is_ok_and(|about| os::changeable_mode(&about) == Some(0o600))
    }

    /// Deletes the copies that have expired, and others until the disk has room for `needed_bytes`.
    pub(super) fn make_room(&mut self, folder_bytes: u64, needed_bytes: u64) {
        self.copies.clean(folder_bytes, 0);
        let missing_bytes = self.disk().map_or(0, |disk| needed_bytes.saturating_sub(disk.free_bytes));
        // No copy is given up for an update that would fail all the same.
        if (1..=self.copies.bytes()).contains(&missing_bytes) {
            self.deleted_for_room += self.copies.clean(folder_bytes, missing_bytes);
        }
    }

    /// Deletes copies until the disk has room for the chunks of a daemon, which may use the same disk.
    /// Describes the folder if this update has found the disk short of room. `moved_to` has its own copies.
    pub(super) fn leave_reserve(
        &mut self,
        folder_bytes: u64,
        moved_to: Option<&Path>,
    ) -> Option<DiskShortage> {
        self.copies.clean(folder_bytes, 0);
        let missing_bytes = match self.disk() {
            Some(disk) => (FREE_RESERVES * disk.reserve_bytes()).saturating_sub(disk.free_bytes),
            None => 0,
        };
        if missing_bytes > 0 {
            self.deleted_for_room += self.copies.clean(folder_bytes, missing_bytes);
        }
        // A shortage concerns this folder only if it has lost copies, or has files that take room.
        let is_short = self.deleted_for_room > 0 || (missing_bytes > 0 && self.has_moved_files());
        if !is_short {
            return None;
        }
        Some(DiskShortage {
            hidden_folder: self.path.display().to_string(),
            hidden_bytes: tree_bytes(&self.path),
            deleted_files: self.deleted_for_room,
            kept_files: moved_to.map_or(0, |dir| self.copies.in_dir(dir).len() as u64),
        })
    }

    fn has_moved_files(&self) -> bool {
        let Ok(entries) = self.path.read_dir() else { return false };
        entries.flatten().any(|entry| entry.path().is_dir())
    }

    /// Adds this folder and its size to the error of a full disk, because a file manager doesn't show it.
    pub(super) fn explain(&self, error: io::Error) -> io::Error {
        if !matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) {
            return error;
        }
        let size = human::size(tree_bytes(&self.path));
        io::Error::new(
            error.kind(),
            format!("{error}; the hidden folder {} takes {size}", self.path.display()),
        )
    }

    fn disk(&self) -> Option<DiskSpace> {
        // Some network file systems report no size at all.
        os::disk_space(&self.path).ok().filter(|disk| disk.total_bytes > 0)
    }

    /// Makes all changes here and in the target durable.
    pub(super) fn sync_all(&self) -> io::Result<()> {
        os::sync_batch(&self.lock)
    }

    /// The directories with moved files whose edits no update has reported.
    pub(super) fn unreported_dirs(&self) -> io::Result<BTreeSet<PathBuf>> {
        let paths = self.path.read_dir()?.flatten().map(|file| file.path());
        let markers = paths.filter(|path| path.extension().is_some_and(|extension| extension == UNREPORTED));
        Ok(markers.map(|marker| marker.with_extension("")).collect())
    }

    /// Hashes the files in one of the [`HiddenFolder::unreported_dirs`], and lets those expire that a get had
    /// written. Returns the others, by their paths in `dir`.
    pub(super) fn find_edits(&mut self, dir: &Path, index: &Index) -> io::Result<Vec<PathBuf>> {
        let marker = dir.with_extension(UNREPORTED);
        let mut known = BTreeSet::from_iter(copies::decode(&String::from_utf8_lossy(&fs::read(&marker)?)));
        // An interrupted update may have saved its list, and then replaced the index.
        known.extend(self.copies.in_dir(dir).iter().cloned());
        let written = index.hashes();
        let was_written = |copy: &KeptCopy| written.contains(&copy.hash()) || known.contains(copy);
        let moved = Target::open(dir)?;
        let (copies, edited) = split_edits(&moved, &moved.leaves(Path::new("")), was_written);
        self.copies.insert(dir, marker.metadata()?.modified()?, index.folder_bytes(), copies);
        Ok(edited)
    }

    /// Stores what [`HiddenFolder::find_edits`] has found.
    pub(super) fn save_lists(&mut self) -> io::Result<()> {
        self.copies.save()
    }

    /// Ends an update whose report is complete. After a dry run it removes a folder that it has created.
    pub(super) fn close(self, is_dry_run: bool) -> io::Result<()> {
        self.remove_work()?;
        if !is_dry_run {
            // An error here must not withhold the report. The next update then only names the edits again.
            for dir in self.unreported_dirs().unwrap_or_default() {
                let _ = fs::remove_file(dir.with_extension(UNREPORTED));
            }
        }
        let HiddenFolder { path, lock, is_new, .. } = self;
        // Windows removes nothing that is open.
        drop(lock);
        if is_new && is_dry_run { os::remove_tree(&path) } else { Ok(()) }
    }
}

/// The size of the files below `dir` that can be listed.
fn tree_bytes(dir: &Path) -> u64 {
    let mut bytes = 0;
    let mut waiting = vec![dir.to_owned()];
    while let Some(dir) = waiting.pop() {
        for entry in dir.read_dir().into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(about) if about.is_dir() => waiting.push(entry.path()),
                Ok(about) => bytes += about.len(),
                Err(_) => {}
            }
        }
    }
    bytes
}
