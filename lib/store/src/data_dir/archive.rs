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

use super::{Credentials, DataDir, http_secret, ports};
use crate::dht::read_entries;
use crate::error::{ErrorKind, StoreError};
use crate::layout::{DataFile, FileGroup, OLD_OVERLAY, REPLACED_PREFIX, journal_path};
use crate::state::{confirmed, read_replica, salvaged};
use crate::unsent;
use chinwag_api::export::encode;
use chinwag_api::{Cell, UnsentOrigin};
use chinwag_base::{Digest, Keypair, Name, OverlayId, WallTime};
use chinwag_crdt::{Clock, Replica};
use chinwag_dht::IndexEntry;
use chinwag_os::clock;
use chinwag_os::fs::{create_private_dir, sync_dir};
use std::fs;
use std::path::{Path, PathBuf};

/// The file with the time of the last `init` or `join`.
pub(super) const JOINED: &str = "joined";
/// An empty file that exists from a join until the new member's store is first opened.
const JOINING: &str = "joining";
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
        if (was_member || had_credentials) && !is_same_member && self.path().join(http_secret::FILE).exists()
        {
            self.remove(http_secret::FILE)?;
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

        self.write("name", name.as_str().as_bytes())?;
        self.write(JOINED, clock::wall().unix_ms().to_string().as_bytes())?;
        if credentials.grant.is_by_root() {
            // A founder awaits no keys. The marker would be that of an interrupted join.
            self.remove_join_marker()?;
        } else {
            self.write(JOINING, b"")?;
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
        let mut files = self.names_starting_with(&["snapshots", REPLACED_PREFIX]);
        // A founder keeps its services: it chooses all members that will see them.
        if !credentials.grant.is_by_root() {
            files.extend(self.names_starting_with(&["services.json"]));
        }
        if files.is_empty() {
            return Ok(());
        }
        let aside = self.unused_path(OLD_OVERLAY, "");
        self.create_dir(&aside)?;
        files.iter().try_for_each(|file| self.rename(&self.path().join(file), &aside.join(file)))
    }

    /// Sets aside or removes the other files that describe the store of an earlier membership.
    fn discard_files_of_old_store(&self) -> Result<(), StoreError> {
        self.set_salvaged_aside()?;

        // This file lists the writes that peers have confirmed, and the new store has none of them.
        if self.path().join(confirmed::FILE_NAME).exists() {
            self.remove(confirmed::FILE_NAME)?;
        }

        if self.path().join(super::first_sync::FILE).exists() {
            self.remove(super::first_sync::FILE)?;
        }

        // The earlier values that `chinwag history` shows belong to the old store too.
        if self.file(DataFile::Past).exists() {
            self.rename(&self.file(DataFile::Past), &self.path().join(crate::past::OLD_PAST))?;
        }
        Ok(())
    }

    pub(crate) fn has_join_marker(&self) -> bool {
        self.path().join(JOINING).exists()
    }

    pub(crate) fn remove_join_marker(&self) -> Result<(), StoreError> {
        if self.has_join_marker() { self.remove(JOINING) } else { Ok(()) }
    }

    fn set_databases_aside(&self, is_same_member: bool) -> Result<(), StoreError> {
        // A start that finds a saved port reports missing databases as lost.
        if self.has_listened() {
            self.remove(ports::FILE)?;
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
        let unix_ms = fs::read_to_string(self.path().join(JOINED)).ok().and_then(|text| text.parse().ok());
        // A clock that was ahead at the join would hide all events until then.
        unix_ms.map(WallTime::from_unix_ms).filter(|at| *at <= clock::wall()).unwrap_or_default()
    }

    /// Removes from the exports of old values all that the clock of the `overlay` covers. Returns the errors.
    ///
    /// For a damaged store only the writes count that this node has `received`, because the peer of a state
    /// transfer may never finish it.
    pub fn reduce_unsent(&self, overlay: &Clock, received: &Clock) -> Vec<StoreError> {
        let mut results = Vec::new();
        for store in self.old_databases(OLD_STORE) {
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
        self.old_databases(OLD_STORE).map(|path| read_replica(&path)).collect()
    }

    /// Reads the DHT records that [`DataDir::begin_membership`] has set aside.
    pub fn read_old_records(&self) -> Result<Vec<IndexEntry>, StoreError> {
        let mut records = Vec::new();
        for path in self.old_databases(OLD_RECORDS) {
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

    fn old_databases(&self, prefix: &'static str) -> impl Iterator<Item = PathBuf> {
        let is_old = move |name: &String| name.starts_with(prefix) && name.ends_with(".redb");
        self.file_names().into_iter().filter(is_old).map(|name| self.path().join(name))
    }

    fn file_names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.path()).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
    }

    /// The names of the files that begin with one of the `prefixes`, in the order of those.
    pub(super) fn names_starting_with(&self, prefixes: &[&str]) -> Vec<String> {
        let position = |name: &str| prefixes.iter().position(|prefix| name.starts_with(prefix));
        let mut names = self.file_names();
        names.retain(|name| position(name).is_some());
        names.sort_by_key(|name| (position(name), name.clone()));
        names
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
        chinwag_os::fs::rename(from, to).and_then(|()| dirs.try_for_each(sync_dir)).map_err(|e| {
            StoreError::new(ErrorKind::Other, format!("cannot rename {} to {}", from.display(), to.display()))
                .caused_by(e)
        })
    }
}
