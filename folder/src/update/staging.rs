//! The new entries of an update, under temporary names in their own directories.
//!
//! There they inherit what any new file would: the group, the default access control list, a security label.

use super::archive::Archive;
use super::hidden::HiddenFolder;
use super::mode::ModeChange;
use crate::target::Target;
use crate::unpack::{create, entry_refusal};
use crate::{Content, Entry, is_own_name};
use cap_fs_ext::{FollowSymlinks, OpenOptionsFollowExt as _};
use cap_std::fs::OpenOptions;
use chinwag_base::BlobHash;
use chinwag_os::fs as os;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Dropping it removes the entries that still have their temporary names.
pub(super) struct StagedEntries<'a> {
    target: &'a Target,
    staged: Vec<(&'a Entry, Option<ModeChange>)>,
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

impl<'a> StagedEntries<'a> {
    pub(super) fn new(target: &'a Target) -> Self {
        let _absent =
            target.sibling(Path::new(""), &temporary_name(target, 0)).and_then(|it| it.remove(Path::new("")));
        StagedEntries { target, staged: Vec::new() }
    }

    /// Creates an entry with those below it. A file that replaces one gets its access, and then `mode`.
    pub(super) async fn add(
        &mut self,
        archive: &mut Archive,
        tree: &[&'a Entry],
        mode: Option<ModeChange>,
    ) -> io::Result<()> {
        let entry = tree[0];
        self.staged.push((entry, mode));
        let new = self.temporary(self.staged.len() - 1)?;
        let replaces_file = matches!(entry.content, Content::File { .. })
            && self.target.metadata(&entry.path)?.is_some_and(|it| it.is_file());
        let Some(Ok(old)) = replaces_file.then(|| self.target.open_file(&entry.path)) else {
            return create(archive, tree, &new).await;
        };
        let private = Entry { mode: 0o600, ..entry.clone() };
        let file =
            new.create(Path::new(""), &private, archive).map_err(|error| entry_refusal(entry, error))?;
        let file = file.expect("a file, because the entry is one");
        os::copy_access(&old, &file)?;
        mode.map_or(Ok(()), |change| change.apply(&old, &file))?;
        os::close_in_batch(file)
    }

    /// Gives each entry its name, after the old one has a name in `hidden`.
    pub(super) fn commit(&self, hidden: &mut HiddenFolder) -> io::Result<()> {
        for (number, (entry, mode)) in self.staged.iter().enumerate() {
            let new = self.temporary(number)?;
            let (dir, name) = self.target.locate(&entry.path)?;
            let overwrite = || {
                let old = dir.open_with(&name, OpenOptions::new().write(true).follow(FollowSymlinks::No))?;
                let old = old.into_std();
                mode.map_or(Ok(()), |change| change.apply(&old, &old))?;
                os::move_into(new.path(), &old)
            };
            let is_plain_file = !entry.is_dir() && entry.path.file_name().is_none();
            let written = if is_plain_file
                && self
                    .target
                    .open_file(&entry.path)
                    .and_then(|old| os::must_write_in_place(&old, new.path()))
                    .unwrap_or(false)
            {
                hidden.copy(self.target, &entry.path)?;
                overwrite()
            } else {
                hidden.take(self.target, &entry.path, !entry.is_dir())?;
                match dir.rename(new.name(), &dir, &name) {
                    Err(error) if error.kind() == ErrorKind::ResourceBusy => overwrite(),
                    renamed => renamed,
                }
            };
            written.map_err(self.target.at(&entry.path))?;
        }
        Ok(())
    }

    fn temporary(&self, number: usize) -> io::Result<Target> {
        self.target.sibling(&self.staged[number].0.path, &temporary_name(self.target, number))
    }
}

impl Drop for StagedEntries<'_> {
    fn drop(&mut self) {
        for number in 0..self.staged.len() {
            // The next update removes what stays.
            let _ = self.temporary(number).and_then(|new| new.remove(Path::new("")));
        }
    }
}
