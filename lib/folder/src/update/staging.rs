//! The new entries of an update, under temporary names in their own directories.
//!
//! There they inherit what any new file would: the group, the default access control list, a security label.

use super::archive::Archive;
use super::mode::ModeChange;
use super::moves::Moves;
use crate::target::Target;
use crate::unpack::{create, entry_refusal};
use crate::{Content, Entry, is_own_name};
use cap_fs_ext::{FollowSymlinks, OpenOptionsFollowExt as _};
use cap_std::fs::{Metadata, OpenOptions};
use chinwag_base::BlobHash;
use chinwag_os::fs as os;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Dropping it removes the entries that still have their temporary names.
pub(super) struct StagedEntries<'a> {
    target: &'a Target,
    staged: Vec<Staged<'a>>,
}

struct Staged<'a> {
    /// An entry with those below it.
    tree: &'a [&'a Entry],
    mode: Option<ModeChange>,
    /// The mode of the file whose access it has got.
    old_mode: Option<u32>,
}

/// The temporary names begin with a hash of the target's name, because another target may be nested in it.
fn temporary_name(target: &Target, number: usize) -> String {
    format!(
        ".chinwag-{:.8}{number:08x}.new",
        BlobHash::of(target.name().as_os_str().as_encoded_bytes()).to_string()
    )
}

/// Whether a killed update of `target` has left this path.
pub(super) fn is_leftover(target: &Target, path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    is_own_name(path)
        && name.ends_with(".new")
        && name.starts_with(temporary_name(target, 0).trim_end_matches("00000000.new"))
}

/// Removes the replacement of the whole target that a killed update has left.
pub(super) fn remove_leftover_beside(target: &Target) {
    let _absent =
        target.sibling(Path::new(""), &temporary_name(target, 0)).and_then(|it| it.remove(Path::new("")));
}

impl<'a> StagedEntries<'a> {
    pub(super) fn new(target: &'a Target) -> Self {
        StagedEntries { target, staged: Vec::new() }
    }

    /// Creates an entry with those below it. A file that replaces one gets its access, and then `mode`.
    pub(super) async fn add(
        &mut self,
        archive: &mut Archive,
        tree: &'a [&'a Entry],
        mode: Option<ModeChange>,
    ) -> io::Result<()> {
        let entry = tree[0];
        let is_file = matches!(entry.content, Content::File { .. });
        let old = self.target.metadata(&entry.path)?.filter(|old| is_file && old.is_file());
        self.staged.push(Staged { tree, mode, old_mode: old.as_ref().and_then(os::changeable_mode) });
        let new = self.temporary(self.staged.len() - 1)?;
        let Some(Ok(old)) = old.map(|_| self.target.open_file(&entry.path)) else {
            return create(archive, tree, &new).await;
        };
        let private = Entry { mode: 0o600, ..entry.clone() };
        let file =
            new.create(Path::new(""), &private, archive).map_err(|error| entry_refusal(entry, error))?;
        let file = file.expect("a file, because the entry is one");
        give_access(&old, &file, mode)?;
        os::close_in_batch(file)
    }

    /// Gives each entry its name. Whatever has that name then goes to `moves`.
    pub(super) fn commit(&self, moves: &mut Moves) -> io::Result<()> {
        for (number, staged) in self.staged.iter().enumerate() {
            self.place(staged, &self.temporary(number)?, moves)
                .map_err(self.target.at(&staged.tree[0].path))?;
        }
        Ok(())
    }

    fn place(&self, staged: &Staged, new: &Target, moves: &mut Moves) -> io::Result<()> {
        let entry = staged.tree[0];
        let (dir, name) = self.target.locate(&entry.path)?;
        let take_vacant_name = || match os::rename_to_vacant(&dir, new.name(), &name) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            renamed => renamed.map(|()| true),
        };
        if take_vacant_name()? {
            return Ok(());
        }
        let before = self.target.metadata(&entry.path)?.ok_or_else(changed_meanwhile)?;
        // The user may have made the file private since its replacement was created.
        if staged.old_mode.is_some() && before.is_file() && os::changeable_mode(&before) != staged.old_mode {
            give_access(&self.target.open_file(&entry.path)?, &new.open_file(Path::new(""))?, staged.mode)?;
        }
        let is_single_file = !entry.is_dir() && entry.path.file_name().is_none();
        let must_write_in_place = |old: File| os::must_write_in_place(&old, new.path());
        let is_in_place = is_single_file
            && before.is_file()
            && self.target.open_file(&entry.path).and_then(must_write_in_place).unwrap_or(false);
        if is_in_place {
            moves.copy(&entry.path)?;
        } else if moves.exchange(new, staged.tree)? {
            return Ok(());
        } else if !moves.take(&entry.path, !entry.is_dir())? {
            return if take_vacant_name()? { Ok(()) } else { Err(changed_meanwhile()) };
        }
        // The old file still has its name, and its copy or link lacks a save since then.
        if self.target.metadata(&entry.path)?.is_some_and(|now| has_changed(&before, &now)) {
            return Err(changed_meanwhile());
        }
        if !is_in_place {
            match dir.rename(new.name(), &dir, &name) {
                Err(error) if error.kind() == ErrorKind::ResourceBusy => {}
                renamed => return renamed,
            }
        }
        let old = dir.open_with(&name, OpenOptions::new().write(true).follow(FollowSymlinks::No))?.into_std();
        staged.mode.map_or(Ok(()), |change| change.apply(&old, &old))?;
        os::move_into(new.path(), &old)
    }

    fn temporary(&self, number: usize) -> io::Result<Target> {
        self.target.sibling(&self.staged[number].tree[0].path, &temporary_name(self.target, number))
    }
}

fn give_access(old: &File, file: &File, mode: Option<ModeChange>) -> io::Result<()> {
    os::copy_access(old, file)?;
    mode.map_or(Ok(()), |change| change.apply(old, file))
}

fn has_changed(before: &Metadata, now: &Metadata) -> bool {
    before.len() != now.len() || before.modified().ok() != now.modified().ok()
}

fn changed_meanwhile() -> io::Error {
    io::Error::other("it has changed during the update; repeat the command")
}

impl Drop for StagedEntries<'_> {
    fn drop(&mut self) {
        for number in 0..self.staged.len() {
            // The next update removes what stays.
            let _ = self.temporary(number).and_then(|new| new.remove(Path::new("")));
        }
    }
}
