//! The private folder `.NAME.replaced` beside the target of an update. It is `.chinwag.replaced` inside a
//! target that is a mount point, or whose parent isn't writable.
//!
//! | path | content |
//! |---|---|
//! | `index` | see [`Index`] |
//! | `TIME/` | what one update has replaced or removed |
//! | `TIME.copies` | those of them that a get had written; only they expire, see [`copies`] |
//! | `work/` | the fetched chunks of an unfinished update, and its check of names |
//! | `lock` | locked by the running update |

use super::copies::{self, KeptCopy};
use super::index::Index;
use crate::below;
use crate::source::at;
use crate::target::Target;
use cap_std::ambient_authority;
use cap_std::fs::{Dir, Metadata};
use chinwag_base::BlobHash;
use chinwag_os::User;
use chinwag_os::fs::{self as os, Access, ChangeClock};
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const INSIDE: &str = ".chinwag.replaced";
const INDEX: &str = "index";
const WORK: &str = "work";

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
    dir: Dir,
    lock: File,
    is_new: bool,
    /// Those of the files that this update moves here that expire.
    expiring: Vec<KeptCopy>,
    /// The name of the directory with those files, from the first one on.
    moves: Option<String>,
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
        let dir = Dir::open_ambient_dir(&path, ambient_authority())?;
        Ok(HiddenFolder { path, dir, lock, is_new, expiring: Vec::new(), moves: None })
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
    pub(super) fn make_room(&self, folder_bytes: u64, needed_bytes: u64) -> io::Result<()> {
        // Some network file systems report no size at all.
        let disk = os::disk_space(&self.path).ok().filter(|disk| disk.total_bytes > 0);
        copies::clean(
            &self.path,
            folder_bytes,
            disk.map_or(0, |disk| needed_bytes.saturating_sub(disk.free_bytes)),
        )
    }

    /// Makes all changes here and in the target durable.
    pub(super) fn sync_all(&self) -> io::Result<()> {
        os::sync_batch(&self.lock)
    }

    /// Lists those of the files of [`HiddenFolder::take`] that expire.
    pub(super) fn begin_moves(&mut self, expiring: Vec<KeptCopy>) {
        self.expiring = expiring;
    }

    /// The directory with what [`HiddenFolder::take`] has taken.
    pub(super) fn moved_to(&self) -> Option<PathBuf> {
        self.moves.as_ref().map(|moves| self.path.join(moves))
    }

    /// Durably moves what the target has at `path` here, if anything. With `may_stay`, a file also keeps its
    /// name until a rename replaces it, so that no reader finds it missing.
    pub(super) fn take(&mut self, target: &Target, path: &Path, may_stay: bool) -> io::Result<()> {
        let (dir, name) = target.locate(path).map_err(target.at(path))?;
        let is_dir = match dir.symlink_metadata(&name) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            about => about.map_err(target.at(path))?.is_dir(),
        };
        let kept = below(&self.moves_dir()?.join(target.name()), path);
        let parent = self.path.join(&kept).with_file_name("");
        os::create_private_dir_all(&parent)?;
        if is_dir {
            // A move changes its entry `..`.
            target.make_writable(path)?;
        }
        // FAT has no links.
        if is_dir || !may_stay || dir.hard_link(&name, &self.dir, &kept).is_err() {
            match dir.rename(&name, &self.dir, &kept) {
                // A file that is mounted by itself can't move.
                Err(error) if error.kind() == ErrorKind::ResourceBusy && !is_dir && may_stay => {
                    self.copy(target, path)?;
                }
                renamed => renamed.map_err(target.at(path))?,
            }
        }
        os::sync_dir(&parent)
    }

    /// Like [`HiddenFolder::take`], for a file that will be written in place.
    pub(super) fn copy(&mut self, target: &Target, path: &Path) -> io::Result<()> {
        let kept = below(&self.moves_dir()?.join(target.name()), path);
        let kept = self.path.join(kept);
        os::create_private_dir_all(&kept.with_file_name(""))?;
        let mut copy = os::open_private(&kept)?;
        io::copy(&mut target.open_file(path)?, &mut copy)?;
        copy.sync_all()?;
        os::sync_dir(&kept.with_file_name(""))
    }

    fn moves_dir(&mut self) -> io::Result<PathBuf> {
        if let Some(moves) = &self.moves {
            return Ok(moves.into());
        }
        let time = jiff::Zoned::now().strftime("%Y-%m-%dT%H-%M-%S").to_string();
        let mut names = std::iter::once(time.clone()).chain((2..).map(|number| format!("{time}_{number}")));
        let name =
            names.find(|name| !self.path.join(name).exists()).expect("a name, because the numbers don't end");
        copies::write_list(&self.path.join(&name), self.expiring.iter(), SystemTime::now())?;
        Ok(PathBuf::from(&*self.moves.insert(name)))
    }

    /// Ends an update: removes its work, and after a dry run a folder that it has created.
    pub(super) fn close(self, is_dry_run: bool) -> io::Result<()> {
        self.remove_work()?;
        let HiddenFolder { path, dir, lock, is_new, .. } = self;
        // Windows removes nothing that is open.
        drop((dir, lock));
        if is_new && is_dry_run { os::remove_tree(&path) } else { Ok(()) }
    }
}
