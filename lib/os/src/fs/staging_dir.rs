//! A hidden directory, in which a new folder is built before it gets its name.
//!
//! The hidden name is predictable, because the next attempt must remove what a killed process has left. So
//! the owner of the parent can give that name to a directory of root, even without the right to empty it.
//!
//! Therefore the folder is one level deeper, as `.hidden/.hidden`, and only that inner directory is ever
//! removed with its content. No other user can create that name in a private directory of ours, or reach the
//! folder while it is built.

use super::{Location, changeable_mode, imp, set_exact_mode, sync_user_file};
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};

/// On Windows the folder would inherit the access of a private directory, and keep it.
const MODE: u32 = if cfg!(unix) { 0o700 } else { 0o755 };

/// Dropping it removes the hidden directory, and the folder if that is still in it.
#[derive(Debug)]
pub struct StagingDir {
    folder: Location,
    /// Dropped after `folder`, because Windows can't remove a directory that is open.
    _hidden: RemoveOnDrop,
}

#[derive(Debug)]
struct RemoveOnDrop(Location);

impl StagingDir {
    /// Creates the directory `hidden`, or takes over one that an earlier attempt has left.
    ///
    /// `own_file` is a file that this user has created beside it. It shows which owner this user's files get,
    /// because a file system such as FAT has one owner for all.
    ///
    /// # Errors
    /// If another directory has that name.
    pub fn create(hidden: Location, own_file: &File) -> io::Result<Self> {
        // Each of these steps fails if there is nothing to remove, and neither removes anything with content.
        let _ = hidden.remove_file();
        let _ = hidden.remove_dir();
        match hidden.create_dir(MODE) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }

        let dir = hidden.open_dir()?;
        if !is_private(&dir.metadata()?, own_file)? || dir.names()?.iter().any(|name| name != hidden.name()) {
            return Err(io::Error::other(format!("the directory {} is in the way", hidden.path().display())));
        }

        let folder = dir.at(hidden.name());
        match folder.remove_tree() {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            _ => Ok(StagingDir { folder, _hidden: RemoveOnDrop(hidden) }),
        }
    }

    /// The place at which the caller creates the folder.
    pub fn folder(&self) -> &Location {
        &self.folder
    }

    /// Gives the folder its name. The caller syncs the directory.
    ///
    /// # Errors
    /// `AlreadyExists` if the name is taken.
    pub fn finish(self, to: &Location) -> io::Result<()> {
        let folder = self.folder.open_to_read()?;
        let read_only_mode = changeable_mode(&folder.metadata()?).filter(|mode| mode & 0o200 == 0);
        let Some(mode) = read_only_mode else {
            // Windows may refuse to rename a directory that is open.
            drop(folder);
            return self.folder.rename_to_new(to);
        };
        // A move to another parent changes the entry `..`, so the folder must be writable meanwhile.
        set_exact_mode(&folder, mode | 0o200)?;
        self.folder.rename_to_new(to)?;
        set_exact_mode(&folder, mode)?;
        sync_user_file(&folder)
    }
}

/// Whether only this user can change the entries of a directory, as far as its file system has modes.
fn is_private(dir: &Metadata, own_file: &File) -> io::Result<bool> {
    let others_may_write = |about: &Metadata| changeable_mode(about).is_some_and(|mode| mode & 0o022 != 0);
    if !imp::has_same_owner(dir, &own_file.metadata()?) {
        return Ok(false);
    }
    if !others_may_write(dir) {
        return Ok(true);
    }
    // FAT may show all entries as writable, whatever their mode was set to.
    let _unsupported = set_exact_mode(own_file, 0o600);
    Ok(others_may_write(&own_file.metadata()?))
}

impl Drop for StagingDir {
    fn drop(&mut self) {
        // If this fails, only hidden files remain.
        let _ = self.folder.remove_tree();
    }
}

impl Drop for RemoveOnDrop {
    fn drop(&mut self) {
        let _ = self.0.remove_dir();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::Path;

    fn create_in(dir: &Path) -> io::Result<StagingDir> {
        let own_file = File::create(dir.join("own")).unwrap();
        StagingDir::create(Location::resolve(&dir.join(".hidden")).unwrap(), &own_file)
    }

    #[test]
    fn the_folder_of_a_killed_process_is_replaced() {
        let dir = tempfile::tempdir().unwrap();
        crate::fs::create_private_dir_all(&dir.path().join(".hidden/.hidden/old")).unwrap();

        let staging = create_in(dir.path()).unwrap();
        staging.folder().create_dir(0o755).unwrap();
        staging.finish(&Location::resolve(&dir.path().join("new")).unwrap()).unwrap();
        assert_eq!(dir.path().join("new").read_dir().unwrap().count(), 0);
        assert!(!dir.path().join(".hidden").exists());
    }

    #[test]
    #[cfg(unix)]
    fn a_read_only_folder_gets_its_name_and_keeps_its_mode() {
        use std::os::unix::fs::PermissionsExt as _;
        let dir = tempfile::tempdir().unwrap();
        let new = dir.path().join("new");
        let staging = create_in(dir.path()).unwrap();
        staging.folder().create_dir(0o500).unwrap();
        staging.finish(&Location::resolve(&new).unwrap()).unwrap();
        assert_eq!(new.metadata().unwrap().permissions().mode() & 0o777, 0o500);
    }

    #[test]
    fn another_directory_under_the_hidden_name_is_not_emptied() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join(".hidden/backups")).unwrap();

        let error = create_in(dir.path()).unwrap_err();
        assert!(error.to_string().ends_with(".hidden is in the way"), "{error}");
        assert!(dir.path().join(".hidden/backups").exists());
    }

    #[test]
    #[cfg(unix)]
    fn nothing_is_removed_from_a_hidden_directory_that_others_may_write() {
        use std::os::unix::fs::PermissionsExt as _;
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join(".hidden/.hidden/backups")).unwrap();
        fs::set_permissions(dir.path().join(".hidden"), fs::Permissions::from_mode(0o770)).unwrap();

        assert!(create_in(dir.path()).is_err());
        assert!(dir.path().join(".hidden/.hidden/backups").exists());
    }

    #[test]
    #[cfg(unix)]
    #[ignore = "needs root"]
    fn as_root_nothing_is_removed_from_a_hidden_directory_of_another_user() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir_all(dir.path().join(".hidden/.hidden/backups")).unwrap();
        std::os::unix::fs::chown(dir.path().join(".hidden"), Some(1_000), None).unwrap();

        assert!(create_in(dir.path()).is_err());
        assert!(dir.path().join(".hidden/.hidden/backups").exists());
    }
}
