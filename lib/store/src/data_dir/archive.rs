//! Sets the data of an earlier membership aside when a node joins or creates an overlay.
//!
//! For example, bob's laptop was evicted, and joins again. It must begin with an empty store, because a thief
//! may have written to the old one. But the old store may also have values that never reached another member.
//! So [`DataDir::begin_membership`] exports its values to a file for bob to review (see `unsent.rs`), and
//! renames the databases. After the join, the overlay's vector clock shows which writes the other members
//! have, and [`DataDir::reduce_unsent`] removes those from the export.
//!
//! If bob joins another overlay, his services, snapshots and undo files move to a directory too. Otherwise
//! the daemon would publish the services there, and a restore would write the old overlay's values.

use super::{Credentials, DataDir};
use crate::dht::read_entries;
use crate::error::{ErrorKind, StoreError};
use crate::layout::{AtJoin, DataFile, FileGroup, OLD_OVERLAY, OwnFile, journal_path, own_files};
use crate::state::{read_replica, salvaged};
use crate::unsent;
use chinwag_api::export::encode;
use chinwag_api::{Cell, UnsentOrigin};
use chinwag_base::{Digest, Keypair, Name, OverlayId, WallTime};
use chinwag_crdt::{Clock, Replica};
use chinwag_dht::IndexEntry;
use chinwag_os::clock;
use chinwag_os::fs::{create_private_dir, create_private_dir_all, rename, sync_dir};
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The prefixes of the databases of an earlier membership.
const OLD_STORE: &str = "store-before-join";
const OLD_RECORDS: &str = "records-before-join";

impl DataDir {
    /// Makes this node the member `name` with the private `key` and `credentials`. The store must be closed.
    ///
    /// If the node was a member before, its values are saved as [`unsent`] and its store is set aside. So are
    /// its DHT records, unless it stays the same member of the same overlay. The chunks of shared files stay,
    /// so that the new member needn't fetch them again. The HTTP tokens of another membership are revoked.
    /// The snapshots and undo files of another overlay are set aside, and at a join also its services.
    ///
    /// # Errors
    /// If a file can't be read, written or renamed. The credentials are unchanged then, and another call
    /// completes the work.
    pub fn begin_membership(
        &self,
        name: &Name,
        key: &Keypair,
        credentials: &Credentials,
    ) -> Result<(), StoreError> {
        let old = read_replica(&self.file(DataFile::Store))?;
        let is_same_key = self.identity()?.is_some_and(|old| old.id() == key.id());
        let has_writes = *old.clock() != Clock::default();
        let is_incomplete = !old.integrity().may_read_all();
        let was_member = has_writes || is_incomplete || self.file(DataFile::Members).exists();
        let is_same_member = is_same_key && matches!(self.members(credentials.overlay()), Ok(Some(_)));

        // This comes first, because the later steps remove the traces of the earlier membership. Tokens from
        // before the first membership stay, so that a program can be set up before its daemon has joined.
        let had_credentials = !matches!(self.credentials(), Ok(None));
        if (was_member || had_credentials) && !is_same_member && self.file(DataFile::HttpSecret).exists() {
            self.remove(DataFile::HttpSecret.name())?;
        }

        if (was_member || had_credentials) && !self.is_from_overlay(credentials.overlay()) {
            self.set_overlay_files_aside(credentials)?;
        }

        if was_member {
            unsent::save(self.path(), &old, UnsentOrigin::Join)?;
            self.set_databases_aside(is_same_member)?;
        }
        self.discard_files_of_old_store()?;

        if !is_same_key {
            self.change_key(key)?;
        }

        self.write(DataFile::Name.name(), name.as_str().as_bytes())?;
        self.write(DataFile::Joined.name(), clock::wall().unix_ms().to_string().as_bytes())?;
        if credentials.grant.is_by_root() {
            // A founder awaits no keys. The marker would be that of an interrupted join.
            self.remove_join_marker()?;
        } else {
            self.write(DataFile::Joining.name(), b"")?;
        }

        // The credentials are written last. Otherwise a crash would leave a member that replicates the old
        // store.
        self.save_credentials(credentials)
    }

    /// Whether the earlier membership is known to have been in `overlay`.
    fn is_from_overlay(&self, overlay: OverlayId) -> bool {
        match self.credentials() {
            Ok(Some(old)) => old.overlay() == overlay,
            Ok(None) | Err(_) => matches!(self.members(overlay), Ok(Some(_))),
        }
    }

    /// Sets aside the files that outlast a membership, before one in another overlay with `credentials`.
    fn set_overlay_files_aside(&self, credentials: &Credentials) -> Result<(), StoreError> {
        let files = own_files(self.path(), |kind| match kind.at_join() {
            AtJoin::Moves => true,
            // A founder keeps its services: it chooses all members that will see them.
            AtJoin::MovesUnlessFounder => !credentials.grant.is_by_root(),
            AtJoin::Stays | AtJoin::OwnStep | AtJoin::Removed => false,
        });
        if files.is_empty() {
            return Ok(());
        }
        let aside = self.unused_path(OLD_OVERLAY, "");
        self.create_dir(&aside)?;
        files.iter().try_for_each(|file| self.move_into(file, &aside))
    }

    /// Sets aside or removes the other files that describe the store of an earlier membership.
    fn discard_files_of_old_store(&self) -> Result<(), StoreError> {
        self.set_salvaged_aside()?;

        for file in own_files(self.path(), |kind| kind.at_join() == AtJoin::Removed) {
            self.remove(&file.name)?;
        }

        // The earlier values that `chinwag history` shows belong to the old store too.
        if self.file(DataFile::Past).exists() {
            self.rename(&self.file(DataFile::Past), &self.file(DataFile::OldPast))?;
        }
        Ok(())
    }

    pub(crate) fn has_join_marker(&self) -> bool {
        self.file(DataFile::Joining).exists()
    }

    pub(crate) fn remove_join_marker(&self) -> Result<(), StoreError> {
        if self.has_join_marker() { self.remove(DataFile::Joining.name()) } else { Ok(()) }
    }

    fn set_databases_aside(&self, is_same_member: bool) -> Result<(), StoreError> {
        // A start that finds a saved port reports missing databases as lost.
        if self.has_listened() {
            self.remove(DataFile::Port.name())?;
        }
        if !is_same_member && self.file(DataFile::Records).exists() {
            self.rename(&self.file(DataFile::Records), &self.unused_path(OLD_RECORDS, ".redb"))?;
        }
        if self.file(DataFile::Store).exists() {
            self.rename_store(&self.file(DataFile::Store), &self.unused_path(OLD_STORE, ".redb"))?;
        }
        Ok(())
    }

    /// When the membership began, by this machine's clock. It is 1970 if the file is lost.
    pub fn joined_at(&self) -> WallTime {
        let unix_ms = fs::read_to_string(self.file(DataFile::Joined)).ok().and_then(|text| text.parse().ok());
        // A clock that was ahead at the join would hide all events until then.
        unix_ms.map(WallTime::from_unix_ms).filter(|at| *at <= clock::wall()).unwrap_or_default()
    }

    /// Removes from the exports of old values all that the clock of the `overlay` covers. Returns the errors.
    ///
    /// For a damaged store only the writes count that this node has `received`, because the peer of a state
    /// transfer may never finish it.
    pub fn reduce_unsent(&self, overlay: &Clock, received: &Clock) -> Vec<StoreError> {
        let mut results = Vec::new();
        for store in self.list(FileGroup::OldStores) {
            let old = read_replica(&store);
            results.push(old.and_then(|old| unsent::reduce(self.path(), &old, overlay, UnsentOrigin::Join)));
        }
        results.extend(self.list(FileGroup::Salvaged).iter().map(|store| salvaged::reduce(store, received)));
        results.into_iter().filter_map(Result::err).collect()
    }

    /// Sets aside each salvaged store, which has the values that could be read from a damaged database.
    ///
    /// After a join they may be a thief's or another overlay's, so they count as those of an earlier
    /// membership, which a person reviews first.
    fn set_salvaged_aside(&self) -> Result<(), StoreError> {
        for store in self.list(FileGroup::Salvaged) {
            let old = salvaged::read_state(&store)?;
            let pending = unsent::path(self.path(), &old, UnsentOrigin::Salvaged);
            if pending.exists() {
                self.rename(&pending, &unsent::path(self.path(), &old, UnsentOrigin::Join))?;
            }
            salvaged::write_file_list(&store, &[])?;
            self.rename(&store, &self.unused_path(OLD_STORE, ".redb"))?;
        }
        Ok(())
    }

    /// Reads the replicas that [`DataDir::begin_membership`] has set aside.
    pub fn read_old_replicas(&self) -> Result<Vec<Replica>, StoreError> {
        self.list(FileGroup::OldStores).iter().map(|path| read_replica(path)).collect()
    }

    /// Reads the DHT records that [`DataDir::begin_membership`] has set aside.
    pub fn read_old_records(&self) -> Result<Vec<IndexEntry>, StoreError> {
        let mut records = Vec::new();
        for path in self.list(FileGroup::OldRecords) {
            records.extend(read_entries(&path)?);
        }
        Ok(records)
    }

    /// Durably saves the values of such records as an export, for a person to review. The file's name depends
    /// on its content, so a repetition replaces no other values.
    pub fn save_old_records(&self, cells: &[Cell]) -> Result<PathBuf, StoreError> {
        let export = encode(cells);
        let digest = Digest::of("chinwag old records", export.as_bytes()).to_string();
        let name = format!("{OLD_RECORDS}-{digest:.8}.jsonl");
        self.write(&name, export.as_bytes())?;
        Ok(self.path().join(name))
    }

    /// Moves `file` into the directory `dir`. Of a directory that also has a user's files, only ours move.
    pub(super) fn move_into(&self, file: &OwnFile, dir: &Path) -> Result<(), StoreError> {
        let to = dir.join(&file.name);
        let is_dir = file.kind.is_dir() && !file.path.is_symlink();
        let entries = if is_dir { file.kind.entries_in(&file.path).ok() } else { None };
        let Some(entries) = entries.filter(|entries| entries.has_foreign) else {
            return self.rename(&file.path, &to);
        };

        let move_each = || {
            create_private_dir_all(&to)?;
            entries.own.iter().try_for_each(|name| rename(file.path.join(name), to.join(name)))?;
            sync_dir(&to)?;
            sync_dir(&file.path)
        };
        move_each().map_err(|error| {
            // This fails unless the directory is empty, as it is if the files are on a mount.
            let _ = fs::remove_dir(&to);
            not_renamed(&file.path, &to, error)
        })
    }

    /// Renames a store and its journal. On error both keep their names.
    fn rename_store(&self, from: &Path, to: &Path) -> Result<(), StoreError> {
        self.rename(from, to)?;
        if !journal_path(from).exists() {
            return Ok(());
        }
        self.rename(&journal_path(from), &journal_path(to)).or_else(|failure| {
            self.rename(to, from)?;
            Err(failure)
        })
    }

    /// The path `NAME` + `suffix`, with a number between them if that exists.
    /// A repeated join must not replace the old databases with empty ones.
    fn unused_path(&self, name: &str, suffix: &str) -> PathBuf {
        let numbers = std::iter::once(String::new()).chain((2..).map(|number: u32| format!("-{number}")));
        let mut paths = numbers.map(|number| self.path().join(format!("{name}{number}{suffix}")));
        paths.find(|path| !path.exists()).expect("a path, because the numbers don't end")
    }

    pub(super) fn create_dir(&self, path: &Path) -> Result<(), StoreError> {
        create_private_dir(path).and_then(|()| sync_dir(self.path())).map_err(|e| {
            StoreError::new(ErrorKind::Other, format!("cannot create {}", path.display())).caused_by(e)
        })
    }

    pub(super) fn rename(&self, from: &Path, to: &Path) -> Result<(), StoreError> {
        let mut dirs = to.parent().filter(|dir| *dir != self.path()).into_iter().chain([self.path()]);
        rename(from, to)
            .and_then(|()| dirs.try_for_each(sync_dir))
            .map_err(|error| not_renamed(from, to, error))
    }
}

fn not_renamed(from: &Path, to: &Path, error: io::Error) -> StoreError {
    StoreError::new(ErrorKind::Other, format!("cannot rename {} to {}", from.display(), to.display()))
        .caused_by(error)
}
