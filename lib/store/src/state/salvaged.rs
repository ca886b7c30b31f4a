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

use crate::error::{ErrorKind, StoreError};
use crate::layout::{SALVAGED_PREFIX, dir_of};
use crate::state::{self, Content, Unreadable};
use crate::unsent;
use chinwag_api::UnsentOrigin;
use chinwag_base::Key;
use chinwag_crdt::{Clock, Replica};
use chinwag_node::files::list_unsent;
use chinwag_os::fs::{rename, sync_dir};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// What a salvaged store has left to restore, and what could not be read in the damaged one.
#[derive(Debug)]
pub struct Pending {
    /// The keys that wait for the restore.
    pub keys: Vec<Key>,
    /// The keys and fields that had a damaged row.
    pub unreadable: BTreeSet<Key>,
    /// Whole pages had failed, so further keys may be lost or outdated.
    pub has_failed_pages: bool,
}

/// Durably saves `state`, and what was `unreadable`, in the data directory `dir`. The names of the files
/// depend only on `state`, so a start that repeats an interrupted salvage replaces them.
pub(crate) fn save(dir: &Path, state: &Replica, unreadable: Unreadable) -> Result<(), StoreError> {
    let path = dir.join(format!("{SALVAGED_PREFIX}{}.redb", unsent::digest_of(state)));
    let unfinished = path.with_extension("building");
    let content = Content { checkpoint: state.full_checkpoint(), unreadable, ..Content::default() };
    // A part of the file would keep a full disk full.
    state::create(&unfinished, &content).inspect_err(|_| drop(fs::remove_file(&unfinished)))?;
    rename(&unfinished, &path)
        .and_then(|()| sync_dir(dir))
        .map_err(|error| StoreError::disk(format!("cannot write {}", path.display()), error))?;
    unsent::save(dir, state, UnsentOrigin::Pending)
}

/// Reads the salvaged store at `path`.
///
/// # Errors
/// If the disk fails, or has damaged this file too. The file is then set aside, so the error occurs once.
pub fn read_state(path: &Path) -> Result<Replica, StoreError> {
    match state::read_replica(path) {
        Err(error) if error.kind == ErrorKind::Damaged => Err(set_aside(path)?),
        result => result,
    }
}

/// Leaves the pending keys to an import. Returns the error that says so.
fn set_aside(path: &Path) -> Result<StoreError, StoreError> {
    let digest = path.file_stem().unwrap_or_default().to_string_lossy().replace(SALVAGED_PREFIX, "");
    let keys = unsent::abandon_pending(dir_of(path), &digest)?;
    let aside = path.with_extension("damaged");
    rename(path, &aside)
        .and_then(|()| sync_dir(dir_of(path)))
        .map_err(|error| StoreError::disk(format!("cannot rename {}", path.display()), error))?;
    let message = "the state that was saved from a damaged store is damaged too";
    let moved = format!(
        "it was moved to {}, so its keys and the names of its files are not restored",
        aside.display()
    );
    Ok(StoreError::new(ErrorKind::SalvagedDamaged { keys }, message).because(moved))
}

/// Reads what is left to restore. `state` is the result of [`read_state`].
pub fn read_pending(path: &Path, state: &Replica) -> Result<Pending, StoreError> {
    let keys = unsent::pending_keys(dir_of(path), state)?;
    let unreadable = state::read_unreadable(path)?;
    Ok(Pending { keys, unreadable: unreadable.keys, has_failed_pages: unreadable.has_failed_pages })
}

/// Forgets the keys whose writes `overlay` covers, and removes the store if no key or file remains.
pub(crate) fn reduce(path: &Path, overlay: &Clock) -> Result<(), StoreError> {
    let state = read_state(path)?;
    unsent::reduce(dir_of(path), &state, overlay, UnsentOrigin::Pending)?;
    if unsent::pending_keys(dir_of(path), &state)?.is_empty() && list_unsent(&state, overlay).is_empty() {
        finish(path, &state, &[])?;
    }
    Ok(())
}

/// Ends the restore for good. The keys `left` move to a file for an import, whose path is returned.
pub fn finish(path: &Path, state: &Replica, left: &[Key]) -> Result<Option<PathBuf>, StoreError> {
    let file = unsent::end_pending(dir_of(path), state, left)?;
    fs::remove_file(path)
        .and_then(|()| sync_dir(dir_of(path)))
        .map_err(|error| StoreError::disk(format!("cannot remove {}", path.display()), error))?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::FileGroup;
    use chinwag_base::{ReplicaId, WallTime};
    use chinwag_crdt::Op;

    #[test]
    fn a_damaged_salvaged_store_fails_once_and_leaves_its_keys_to_an_import() {
        let dir = tempfile::tempdir().unwrap();
        let mut state = Replica::new(ReplicaId::ZERO);
        state.stage_local(&[Op::Enable { key: "k".parse().unwrap() }], WallTime::from_unix_ms(1)).unwrap();
        state.commit();
        save(dir.path(), &state, Unreadable::default()).unwrap();
        let store = FileGroup::Salvaged.paths_in(dir.path()).remove(0);
        fs::write(&store, [7; 8_192]).unwrap();

        let failure = read_state(&store).map(drop).unwrap_err();
        assert!(FileGroup::Salvaged.paths_in(dir.path()).is_empty());
        let [keys] = &unsent::list(dir.path())[..] else { panic!("one file") };
        assert_eq!((keys.keys, keys.origin), (1, UnsentOrigin::Salvaged));
        assert_eq!(failure.kind, ErrorKind::SalvagedDamaged { keys: Some(PathBuf::from(&keys.file)) });
    }
}
