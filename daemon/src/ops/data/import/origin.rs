//! Recognizes the files that this daemon has saved itself: undo files, unsent keys, and the keys of a damaged
//! store.
//!
//! Another member may still have the keys of a damaged store. If an import wrote them again, a counter would count
//! twice.

use super::panicked;
use super::source::{self, ReadOptions};
use crate::engine::{State, awaited};
use crate::ops::data::{loss, undo};
use crate::ops::keys::reader;
use chinwag_api::export::{UNDO_PREFIX, is_copy_of};
use chinwag_api::{Cell, Failure, Kind, UnsentOrigin};
use chinwag_os::task::spawn_blocking;
use chinwag_store::unsent;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;
use std::sync::Arc;

/// Whether `file` is one of this daemon's undo files, or has its unsent keys.
pub(super) async fn is_own_file(state: &State, file: Arc<File>) -> Result<bool, Failure> {
    let dir = state.data_dir().path().to_owned();
    let find = move || {
        let undos = undo::list(&dir, UNDO_PREFIX).into_iter().map(|undo| undo.path);
        let unsent = unsent::files(&dir).into_iter().map(|(file, _)| file);
        // A file that can't be read may just have been removed.
        undos.chain(unsent).any(|path| is_copy_of(&path, &file).unwrap_or(false))
    };
    spawn_blocking(find).await.map_err(panicked)
}

/// Refuses old state that this member has lost, and that another one may still have.
pub(super) async fn check_not_awaited(
    state: &State,
    is_snapshot: bool,
    file: Arc<File>,
    options: ReadOptions,
) -> Result<(), Failure> {
    let dir = state.data_dir().path().to_owned();
    let find = move || is_pending(&dir, &file, &options);
    if !is_snapshot && !spawn_blocking(find).await.map_err(panicked)?? {
        return Ok(());
    }

    let engine = state.engine().await?;
    let has_unsynced = engine.query(|node, _, _| reader::unchecked(node).loss().synced.is_some()).await?;
    let awaited = loss::find_awaited(state).await?;
    if !has_unsynced && awaited.is_none() {
        return Ok(());
    }
    let mut failure = Failure::new(Kind::Refused, "another member may still have these keys")
        .because("writing them again can double a counter and undo later writes, so it needs --force");
    if let Some(awaited) = awaited {
        failure.because.push(awaited.message);
        failure.tries.extend(awaited.hint);
    } else {
        failure = failure.hint(awaited::ACCEPT_LOSS_HINT);
    }
    Err(failure)
}

/// Whether `imported` gives a key the content that it has in a pending file of the data directory `dir`, as
/// each excerpt of that file does.
///
/// # Errors
/// As [`source::send_pages`].
fn is_pending(dir: &Path, imported: &File, options: &ReadOptions) -> Result<bool, Failure> {
    let mut pending = BTreeMap::new();
    for (path, origin) in unsent::files(dir) {
        if origin == UnsentOrigin::Salvaged
            && let Ok(file) = File::open(path)
        {
            pending.extend(cells_in(file).map(|cell| (cell.key, cell.content)));
        }
    }
    if pending.is_empty() {
        return Ok(false);
    }

    let mut is_pending = false;
    source::read(imported, options, &mut |record| {
        is_pending = pending.get(&record.cell.key) == Some(&record.cell.content);
        !is_pending
    })?;
    Ok(is_pending)
}

fn cells_in(file: impl io::Read) -> impl Iterator<Item = Cell> {
    serde_json::Deserializer::from_reader(BufReader::new(file)).into_iter().map_while(Result::ok)
}
