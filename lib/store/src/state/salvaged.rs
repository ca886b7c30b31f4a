//! The state that could be read in a damaged store, from the start that replaces that store until the
//! overlay has the state again.
//!
//! | file | content |
//! |---|---|
//! | `store-salvaged-DIGEST.redb` | the cells with their dots, and the clock of the damaged store |
//! | `unsent-DIGEST.pending.jsonl` | the keys among them that the overlay lacks, for a person to import |
//! | `unsent-DIGEST.files.txt` | the hash and the name of each file that the overlay lacks |
//!
//! The daemon never writes these values again by itself. It keeps the first file because only the dots show
//! which values the other members have returned. All three disappear once that is everything.

use crate::error::{ErrorKind, StoreError};
use crate::layout::{SALVAGED_PREFIX, dir_of};
use crate::state::{self, Content};
use crate::unsent;
use chinwag_api::UnsentOrigin;
use chinwag_crdt::{Clock, Replica};
use chinwag_node::files::{FileVersion, list_unsent};
use chinwag_os::fs::{rename, replace, sync_dir};
use std::fs;
use std::path::Path;

/// Durably saves `state` in the data directory `dir`. The names of the files depend only on `state`, so a
/// start that repeats an interrupted salvage replaces them.
pub(crate) fn save(dir: &Path, state: &Replica) -> Result<(), StoreError> {
    let path = dir.join(format!("{SALVAGED_PREFIX}{}.redb", unsent::digest_of(state)));
    let unfinished = path.with_extension("building");
    let content = Content { checkpoint: state.full_checkpoint(), ..Content::default() };
    // A part of the file would keep a full disk full.
    state::create(&unfinished, &content).inspect_err(|_| drop(fs::remove_file(&unfinished)))?;
    rename(&unfinished, &path)
        .and_then(|()| sync_dir(dir))
        .map_err(|error| StoreError::disk(format!("cannot write {}", path.display()), error))?;
    write_file_list(&path, &list_unsent(state, &Clock::default()))?;
    unsent::save(dir, state, UnsentOrigin::Salvaged)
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

/// Renames a salvaged store that is damaged. Returns the error that says so.
fn set_aside(path: &Path) -> Result<StoreError, StoreError> {
    let aside = path.with_extension("damaged");
    rename(path, &aside)
        .and_then(|()| sync_dir(dir_of(path)))
        .map_err(|error| StoreError::disk(format!("cannot rename {}", path.display()), error))?;
    let message = "the state that was saved from a damaged store is damaged too";
    let moved = format!("it was moved to {}; the export of its keys stays", aside.display());
    Ok(StoreError::new(ErrorKind::SalvagedDamaged, message).because(moved))
}

/// Forgets the keys and files whose writes `overlay` covers, and removes the store if none remains.
pub(crate) fn reduce(path: &Path, overlay: &Clock) -> Result<(), StoreError> {
    let state = read_state(path)?;
    unsent::reduce(dir_of(path), &state, overlay, UnsentOrigin::Salvaged)?;
    let has_export = unsent::path(dir_of(path), &state, UnsentOrigin::Salvaged).exists();
    let files = list_unsent(&state, overlay);
    if has_export || !files.is_empty() { write_file_list(path, &files) } else { remove(path) }
}

/// Replaces the list of files beside the salvaged store at `path`, or removes it if there are none.
pub(crate) fn write_file_list(path: &Path, files: &[FileVersion]) -> Result<(), StoreError> {
    let name =
        path.file_name().unwrap_or_default().to_string_lossy().replace(SALVAGED_PREFIX, unsent::PREFIX);
    let list = path.with_file_name(name).with_extension("files.txt");
    let text: String = files.iter().map(|file| format!("{}  {}\n", file.hash, file.name)).collect();
    let written = match files {
        [] if !list.exists() => Ok(()),
        [] => fs::remove_file(&list),
        _ => replace(&list, text.as_bytes()),
    };
    written.map_err(|error| StoreError::disk(format!("cannot write {}", list.display()), error))
}

/// Removes the salvaged store at `path` and its list of files. The export of its keys stays.
pub fn remove(path: &Path) -> Result<(), StoreError> {
    write_file_list(path, &[])?;
    fs::remove_file(path)
        .and_then(|()| sync_dir(dir_of(path)))
        .map_err(|error| StoreError::disk(format!("cannot remove {}", path.display()), error))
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
        save(dir.path(), &state).unwrap();
        let store = FileGroup::Salvaged.paths_in(dir.path()).remove(0);
        fs::write(&store, [7; 8_192]).unwrap();

        let failure = read_state(&store).map(drop).unwrap_err();
        assert!(FileGroup::Salvaged.paths_in(dir.path()).is_empty());
        let [keys] = &unsent::list(dir.path())[..] else { panic!("one file") };
        assert_eq!((keys.keys, keys.origin), (1, UnsentOrigin::Salvaged));
        assert_eq!(failure.kind, ErrorKind::SalvagedDamaged);
    }
}
