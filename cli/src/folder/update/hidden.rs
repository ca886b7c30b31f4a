//! The private folder `.NAME.replaced` beside the target of an update.
//!
//! | path | content |
//! |---|---|
//! | `written.json` | the entries that a get has written, with their hashes |
//! | `TIME/` | what one update has replaced or removed |
//! | `TIME.hashes` | the hashes of those files that a get had written; only they expire |
//! | `work/` | the fetched chunks and the new files of an unfinished update |
//! | `lock` | locked by the running update |

use super::target::{LocalEntry, Target};
use crate::folder::{Entry, below};
use crate::source::at;
use cap_fs_ext::{FollowSymlinks, OpenOptionsFollowExt as _};
use cap_std::ambient_authority;
use cap_std::fs::{Dir, OpenOptions};
use chinwag_base::BlobHash;
use chinwag_base::limits::REMOVED_FILE_TTL_MS;
use chinwag_os::User;
use chinwag_os::fs::{self as os, Access};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

const WRITTEN: &str = "written.json";
const WORK: &str = "work";
const STAGING: &str = "work/new";
const HASHES: &str = "hashes";

/// The entries that gets have written. Without this list an update fetches more, and keeps more.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct WrittenEntries {
    /// The entries of the last archive, in its order.
    entries: Vec<Entry>,
    /// The entries of earlier archives that are still in the target.
    earlier: Vec<Entry>,
}

impl WrittenEntries {
    pub(super) fn new(mut entries: Vec<Entry>, earlier: Vec<Entry>) -> Self {
        // JSON can't hold a name that isn't Unicode.
        entries.retain(|entry| serde_json::to_writer(io::sink(), entry).is_ok());
        WrittenEntries { entries, earlier }
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().chain(&self.earlier)
    }
}

/// Whether a get has written `target`.
pub(crate) fn was_fetched(target: &Path) -> bool {
    path_beside(target).join(WRITTEN).exists()
}

fn path_beside(target: &Path) -> PathBuf {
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
    /// The hashes that expire among the files that this update moves here.
    expiring: BTreeSet<BlobHash>,
    /// The name of the directory with those files, from the first one on.
    moves: Option<String>,
}

impl HiddenFolder {
    /// Creates and locks the folder beside `target`.
    pub(super) fn open(target: &Path) -> io::Result<Self> {
        let path = path_beside(target);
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
        Ok(HiddenFolder { path, dir, lock, is_new, expiring: BTreeSet::new(), moves: None })
    }

    pub(super) fn written(&self) -> WrittenEntries {
        fs::read(self.path.join(WRITTEN))
            .ok()
            .and_then(|json| serde_json::from_slice(&json).ok())
            .unwrap_or_default()
    }

    pub(super) fn save_written(&self, written: WrittenEntries) -> io::Result<()> {
        os::replace(&self.path.join(WRITTEN), &serde_json::to_vec(&written)?)?;
        os::sync_dir(&self.path)
    }

    /// Creates the directory for the fetched chunks.
    pub(super) fn work_dir(&self) -> io::Result<PathBuf> {
        let path = self.path.join(WORK);
        os::create_private_dir_all(&path).map(|()| path)
    }

    /// A free path for the new entries.
    pub(super) fn staging_path(&self) -> io::Result<PathBuf> {
        let path = self.path.join(STAGING);
        match path.symlink_metadata() {
            Ok(about) if about.is_dir() => os::remove_tree(&path)?,
            Ok(_) => fs::remove_file(&path)?,
            Err(_) => {}
        }
        Ok(path)
    }

    /// Makes all changes here and in the target durable.
    pub(super) fn sync_all(&self) -> io::Result<()> {
        os::sync_batch(&self.lock)
    }

    /// Sets the hashes with which the files of [`HiddenFolder::take`] expire.
    pub(super) fn begin_moves(&mut self, expiring: BTreeSet<BlobHash>) {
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

    /// Like [`HiddenFolder::give`], but writes the target's file in place.
    pub(super) fn overwrite(&self, target: &Target, path: &Path) -> io::Result<()> {
        let (dir, name) = target.locate(path).map_err(target.at(path))?;
        let old = dir.open_with(&name, OpenOptions::new().write(true).follow(FollowSymlinks::No));
        let new = self.path.join(below(Path::new(STAGING), path));
        old.and_then(|old| os::move_into(&new, &old.into_std())).map_err(target.at(path))
    }

    /// Moves the new file or link at `path` into the target.
    pub(super) fn give(&self, target: &Target, path: &Path) -> io::Result<()> {
        let new = below(Path::new(STAGING), path);
        let (dir, name) = target.locate(path).map_err(target.at(path))?;
        match self.dir.rename(&new, &dir, &name) {
            Err(error) if error.kind() == ErrorKind::ResourceBusy => self.overwrite(target, path),
            renamed => renamed.map_err(target.at(path)),
        }
    }

    fn moves_dir(&mut self) -> io::Result<PathBuf> {
        if let Some(moves) = &self.moves {
            return Ok(moves.into());
        }
        let time = jiff::Zoned::now().strftime("%Y-%m-%dT%H-%M-%S").to_string();
        let mut names = std::iter::once(time.clone()).chain((2..).map(|number| format!("{time}_{number}")));
        let name =
            names.find(|name| !self.path.join(name).exists()).expect("a name, because the numbers don't end");
        let hashes: String = self.expiring.iter().map(|hash| format!("{hash}\n")).collect();
        fs::write(self.path.join(&name).with_extension(HASHES), hashes)?;
        Ok(PathBuf::from(&*self.moves.insert(name)))
    }

    /// Ends a dry run: removes what it has created.
    pub(super) fn abandon(self) -> io::Result<()> {
        let HiddenFolder { path, dir, lock, is_new, .. } = self;
        // Windows removes nothing that is open.
        drop((dir, lock));
        os::remove_tree(&if is_new { path } else { path.join(WORK) })
    }

    /// Ends an update: removes its work, and the files of earlier updates that have expired.
    pub(super) fn clean(self) -> io::Result<()> {
        os::remove_tree(&self.path.join(WORK))?;
        let ttl = Duration::from_millis(REMOVED_FILE_TTL_MS);
        for entry in self.path.read_dir()? {
            let path = entry?.path();
            if path.extension().is_some_and(|it| it == HASHES)
                && path.metadata()?.modified()?.elapsed().is_ok_and(|age| age > ttl)
            {
                let hashes =
                    fs::read_to_string(&path)?.lines().filter_map(|line| line.parse().ok()).collect();
                remove_known(&Target::open(&path.with_extension(""))?, Path::new(""), &hashes)?;
                fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

/// Removes the files at and below `path` that have one of the `hashes`, and the directories that become
/// empty. A file is hashed again, because a program may have written to it after its move.
fn remove_known(moved: &Target, path: &Path, hashes: &BTreeSet<BlobHash>) -> io::Result<()> {
    match moved.node(path)? {
        LocalEntry::Leaf(Some(hash)) if hashes.contains(&hash) => {
            let (dir, name) = moved.locate(path)?;
            cap_fs_ext::DirExt::remove_file_or_symlink(&dir, name)
        }
        // A directory that this user may not change stays.
        LocalEntry::Dir if moved.make_writable(path).is_ok() => {
            moved.children(path)?.iter().try_for_each(|child| remove_known(moved, child, hashes))?;
            moved.locate(path).map(|(dir, name)| drop(dir.remove_dir(name)))
        }
        LocalEntry::Dir | LocalEntry::Leaf(_) | LocalEntry::Absent => Ok(()),
    }
}
