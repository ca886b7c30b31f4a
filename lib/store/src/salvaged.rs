//! The state that could be read in a damaged store, from the start that replaces that store until the
//! overlay has the state again.
//!
//! | file | content |
//! |---|---|
//! | `store-salvaged-DIGEST.redb` | the cells with their dots, and the clock of the damaged store |
//! | `unsent-DIGEST.pending.jsonl` | the keys among them that the overlay lacks, for a person to read |
//!
//! Both files disappear when other members have returned everything, or when `chinwag data accept-loss` has
//! restored the rest ([`chinwag_crdt::restore`]). Only the keys that the second file lists are restored, so a
//! person can leave keys out by deleting their lines.

use crate::state::{self, Content};
use crate::{disk, matching_paths, unsent};
use chinwag_api::{Failure, Kind, UnsentOrigin};
use chinwag_base::{DiskErrorKind, Key};
use chinwag_crdt::{Clock, Replica};
use chinwag_node::files::list_unsent;
use chinwag_os::fs::{rename, sync_dir};
use chinwag_os::hints::quote;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) const PREFIX: &str = "store-salvaged-";

/// The files of one damaged store's state.
#[derive(Debug, Clone)]
pub struct SalvagedStore {
    path: PathBuf,
}

/// What could not be read in the cells of a damaged store.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Unreadable {
    /// The keys and fields that have a damaged row.
    pub keys: BTreeSet<Key>,
    /// Whole pages have failed, so further keys may be lost or outdated.
    pub has_failed_pages: bool,
}

/// The salvaged stores in the data directory `dir`. The newest is first, because its values are the latest.
pub fn list(dir: &Path) -> Vec<SalvagedStore> {
    let mut paths = matching_paths(dir, PREFIX, ".redb");
    paths.sort_by_key(|path| Reverse(path.metadata().and_then(|meta| meta.modified()).ok()));
    paths.into_iter().map(|path| SalvagedStore { path }).collect()
}

/// Durably saves `state`, and what was `unreadable`, in the data directory `dir`. The names of the files
/// depend only on `state`, so a start that repeats an interrupted salvage replaces them.
pub(crate) fn save(dir: &Path, state: &Replica, unreadable: Unreadable) -> Result<(), Failure> {
    let path = dir.join(format!("{PREFIX}{}.redb", unsent::digest_of(state)));
    let unfinished = path.with_extension("building");
    let content = Content { checkpoint: state.full_checkpoint(), unreadable, ..Content::default() };
    // A part of the file would keep a full disk full.
    state::create(&unfinished, &content).inspect_err(|_| drop(fs::remove_file(&unfinished)))?;
    rename(&unfinished, &path)
        .and_then(|()| sync_dir(dir))
        .map_err(|error| disk::failure(format!("cannot write {}", path.display()), error))?;
    unsent::save(dir, state, UnsentOrigin::Pending)
}

impl SalvagedStore {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// # Errors
    /// If the disk fails, or has damaged this file too. The file is then set aside, so the error occurs once.
    pub fn read_state(&self) -> Result<Replica, Failure> {
        match state::read_replica(&self.path) {
            Err(failure) if failure.kind == Kind::Damaged => Err(self.set_aside()?),
            result => result,
        }
    }

    /// Leaves the pending keys to an import. Returns the failure that says so.
    fn set_aside(&self) -> Result<Failure, Failure> {
        let digest = self.path.file_stem().unwrap_or_default().to_string_lossy().replace(PREFIX, "");
        let keys = unsent::abandon_pending(self.dir(), &digest)?;
        let aside = self.path.with_extension("damaged");
        rename(&self.path, &aside)
            .and_then(|()| sync_dir(self.dir()))
            .map_err(|error| disk::failure(format!("cannot rename {}", self.path.display()), error))?;
        let mut failure =
            Failure::new(Kind::Damaged, "the state that was saved from a damaged store is damaged too")
                .because(format!(
                    "it was moved to {}, so its keys and the names of its files are not restored",
                    aside.display()
                ));
        if let Some(keys) = keys {
            failure = failure.hint(format!("chinwag data import {}    writes its keys", quote(keys)));
        }
        Ok(failure.hint(disk::hint(DiskErrorKind::Other)))
    }

    pub fn read_unreadable(&self) -> Result<Unreadable, Failure> {
        state::read_unreadable(&self.path)
    }

    /// The keys that wait for a restore. `state` is the result of [`SalvagedStore::read_state`].
    pub fn read_pending(&self, state: &Replica) -> Result<Vec<Key>, Failure> {
        unsent::pending_keys(self.dir(), state)
    }

    /// Forgets the keys whose writes `overlay` covers, and removes the store if no key or file remains.
    pub(crate) fn reduce(&self, overlay: &Clock) -> Result<(), Failure> {
        let state = self.read_state()?;
        unsent::reduce(self.dir(), &state, overlay, UnsentOrigin::Pending)?;
        if self.read_pending(&state)?.is_empty() && list_unsent(&state, overlay).is_empty() {
            self.finish(&state, &[])?;
        }
        Ok(())
    }

    /// Ends the restore for good. The keys `left` move to a file for an import, whose path is returned.
    pub fn finish(&self, state: &Replica, left: &[Key]) -> Result<Option<PathBuf>, Failure> {
        let file = unsent::end_pending(self.dir(), state, left)?;
        fs::remove_file(&self.path)
            .and_then(|()| sync_dir(self.dir()))
            .map_err(|error| disk::failure(format!("cannot remove {}", self.path.display()), error))?;
        Ok(file)
    }

    fn dir(&self) -> &Path {
        self.path.parent().expect("a directory, because the path is that of a file")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::{ReplicaId, WallTime};
    use chinwag_crdt::Op;

    #[test]
    fn a_damaged_salvaged_store_fails_once_and_leaves_its_keys_to_an_import() {
        let dir = tempfile::tempdir().unwrap();
        let mut state = Replica::new(ReplicaId::ZERO);
        state.stage_local(&[Op::Enable { key: "k".parse().unwrap() }], WallTime::from_unix_ms(1)).unwrap();
        state.commit();
        save(dir.path(), &state, Unreadable::default()).unwrap();
        let store = list(dir.path()).remove(0);
        fs::write(store.path(), [7; 8_192]).unwrap();

        let failure = store.read_state().map(drop).unwrap_err();
        assert!(list(dir.path()).is_empty());
        let [keys] = &unsent::list(dir.path())[..] else { panic!("one file") };
        assert_eq!((keys.keys, keys.origin), (1, UnsentOrigin::Salvaged));
        assert!(format!("{failure:?}").contains(&keys.file), "{failure:?}");
    }
}
