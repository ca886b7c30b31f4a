//! Moving a node's data aside when it joins or leaves an overlay. Nothing but the node's key is erased.

use super::{Credentials, DataDir};
use crate::store::dht::BlobFiles;
use crate::store::state::journal_path;
use chinwag_api::{Failure, Kind};
use chinwag_base::NodeId;
use chinwag_os::fs::{create_private_dir, sync_dir};
use std::fs;
use std::path::{Path, PathBuf};

/// The prefix of the directory with the data of a member that has left.
const ARCHIVE_PREFIX: &str = "left-";

/// The files that move to an archive when a member leaves, by the beginning of their names. The root key is among them: it may be the
/// only copy, so it is not erased.
const ARCHIVED: [&str; 13] = [
    "blobs",
    "store.",
    "store-before-join.",
    "records.",
    "records-before-join.",
    "history",
    "ages",
    "services.json",
    "snapshots",
    "replaced-",
    "unsent-",
    "root.key",
    "root-",
];

impl DataDir {
    /// Writes this node's credentials and renames the store's files, so that the node restarts with an empty store. Handles to
    /// the open store stay valid. The previous renamed file is replaced.
    ///
    /// # Errors
    /// If a file can't be written or renamed. The store keeps its name then, and there are no credentials.
    pub(crate) fn save_credentials_without_store(&self, credentials: &Credentials) -> Result<(), Failure> {
        self.save_credentials(credentials)?;
        self.rename_store(&self.store_path(), &self.store_aside_path()).or_else(|failure| {
            self.remove_credentials()?;
            Err(failure)
        })
    }

    /// Reverses [`DataDir::save_credentials_without_store`]. The credentials are removed first: if they remained, the next
    /// start would send the old store's values to all members.
    ///
    /// # Errors
    /// If a file can't be removed or renamed.
    pub(crate) fn restore_store(&self) -> Result<(), Failure> {
        self.remove_credentials()?;
        self.rename_store(&self.store_aside_path(), &self.store_path())
    }

    /// Renames the store and the DHT's records, so that the node restarts without them. Handles to the open files stay valid.
    /// Previously renamed databases are replaced, but blobs never are.
    ///
    /// # Errors
    /// If a file can't be renamed. Another call renames the remaining files.
    pub(crate) fn set_databases_aside(&self) -> Result<(), Failure> {
        // The blobs move first, because a start removes files that the index lacks.
        BlobFiles::beside(&self.records_path()).set_aside("blobs-before-join").map_err(|e| {
            Failure::new(Kind::Storage, "cannot rename blobs to blobs-before-join").because(e.to_string())
        })?;
        if self.records_path().exists() {
            self.rename(&self.records_path(), &self.path().join("records-before-join.redb"))?;
        }
        if self.store_path().exists() {
            self.rename_store(&self.store_path(), &self.store_aside_path())?;
        }
        Ok(())
    }

    /// Moves the data of the member `id`, which has left its overlay, to an archive directory, and erases its key, so that
    /// the daemon next starts as a new node. The store must be closed.
    ///
    /// # Errors
    /// If a file can't be moved or removed. The daemon then next starts as a member that has left, and can repeat the leave.
    pub(crate) fn archive(&self, id: NodeId) -> Result<(), Failure> {
        let mut archive = self.archive_path(id);
        // After an interrupted attempt, the new empty store must not replace the archived one.
        while archive.exists() {
            archive.push("again");
        }
        create_private_dir(&archive).map_err(|e| {
            Failure::new(Kind::Storage, format!("cannot create {}", archive.display())).because(e.to_string())
        })?;
        let files = fs::read_dir(self.path()).map_err(|e| {
            Failure::new(Kind::Storage, format!("cannot read {}", self.path().display()))
                .because(e.to_string())
        })?;
        let files: Vec<String> =
            files.flatten().filter_map(|file| file.file_name().into_string().ok()).collect();
        for file in &files {
            if ARCHIVED.iter().any(|prefix| file.starts_with(prefix)) {
                self.rename(&self.path().join(file), &archive.join(file))?;
            } else if file.starts_with("identity-") {
                self.remove(file)?;
            }
        }
        let exists = |file: &&str| self.path().join(file).exists();
        // The grant is removed before the key: a key without a grant starts as a node without an overlay, but a grant
        // without its key can't start.
        ["port", "overlay.toml", "identity.key", "members"]
            .into_iter()
            .filter(exists)
            .try_for_each(|file| self.remove(file))
    }

    /// The directory to which [`DataDir::archive`] moves the data of the member `id`.
    pub(crate) fn archive_path(&self, id: NodeId) -> PathBuf {
        self.path().join(format!("{ARCHIVE_PREFIX}{}", crate::store::convert::id_suffix(&id)))
    }

    /// A directory that [`DataDir::archive`] has made, if there is one.
    pub(crate) fn find_archive(&self) -> Option<PathBuf> {
        let mut entries = fs::read_dir(self.path()).ok()?.filter_map(Result::ok);
        let archive = entries.find(|entry| entry.file_name().to_string_lossy().starts_with(ARCHIVE_PREFIX));
        archive.map(|entry| entry.path())
    }

    /// Renames a store and its journal. On error both keep their names.
    fn rename_store(&self, from: &Path, to: &Path) -> Result<(), Failure> {
        self.rename(from, to)?;
        if !journal_path(from).exists() {
            return Ok(());
        }
        self.rename(&journal_path(from), &journal_path(to)).or_else(|failure| {
            self.rename(to, from)?;
            Err(failure)
        })
    }

    fn store_aside_path(&self) -> PathBuf {
        self.path().join("store-before-join.redb")
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), Failure> {
        chinwag_os::fs::rename(from, to).and_then(|()| sync_dir(self.path())).map_err(|e| {
            Failure::new(Kind::Storage, format!("cannot rename {} to {}", from.display(), to.display()))
                .because(e.to_string())
        })
    }
}
