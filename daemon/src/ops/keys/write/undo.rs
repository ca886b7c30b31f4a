//! Writes whose deleted values are saved in an undo file first.
//!
//! The commit reads those values when it stages the write, and the storage thread saves them before it writes the
//! delete. So the file has exactly what the delete removes, however busy the keys are. If an earlier operation of
//! the same request changes a key, the file has the value from before the request.

use super::failure::write_failure;
use crate::engine::{SaveUndo, State};
use crate::ops::data::undo::{self, UndoTarget};
use chinwag_api::Failure;
use chinwag_api::convert::exported_read;
use chinwag_crdt::{Deleted, Op};
use chinwag_gossip::{Wait, Written};
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::oneshot;

/// The last cause of the failure to save an undo.
pub(super) const NOTHING_DELETED: &str = "nothing was deleted";

/// Like [`super::commit`], and also returns the undo file, if any values were deleted.
/// With `earlier`, that file is continued.
pub(super) async fn commit(
    state: &State,
    ops: Vec<Op>,
    wait: Wait,
    timeout: Option<Duration>,
    earlier: Option<PathBuf>,
) -> Result<(Written, Option<PathBuf>), Failure> {
    let dir = state.data_dir().path().to_owned();
    let (report, mut saved) = oneshot::channel();
    let save: SaveUndo = Box::new(move |Deleted { values, keeps_other_kinds }| {
        let target =
            earlier.map_or(UndoTarget::Delete { is_one_type: keeps_other_kinds }, UndoTarget::Earlier);
        let cells = Vec::from_iter(values.iter().map(|(key, read)| exported_read(key, read)));
        let file = undo::append(&dir, target, &cells);
        let _ = report.send(file.as_ref().map(|file| file.path().to_owned()).map_err(Failure::clone));
        file.ok()
    });

    let written = super::submit(state, ops, wait, timeout, Some(save)).await?;
    let file = saved.try_recv().ok().transpose().map_err(|failure| failure.because(NOTHING_DELETED))?;
    let written = written.map_err(write_failure)?;
    if let Some(file) = &file {
        undo::remove_old(state, file).await;
    }
    Ok((written, file))
}
