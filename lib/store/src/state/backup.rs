//! The values that must be durable before the commit that removes them.

use super::job::StorageEvent;
use super::replaced;
use chinwag_api::export::ExportFile;
use chinwag_crdt::Replaced;
use chinwag_gossip::BatchId;
use chinwag_os::clock;
use std::fmt;
use std::path::Path;

/// What the writer thread saves before it writes a batch.
#[derive(Default)]
pub enum Backup {
    #[default]
    Nothing,
    /// The values that a state transfer replaces.
    Replaced(Vec<Replaced>),
    /// Saves the values of a client's delete durably. It returns `None` if that has failed.
    Undo(Box<dyn FnOnce() -> Option<ExportFile> + Send>),
    /// The values are at the end of this file.
    Saved(ExportFile),
}

impl From<Vec<Replaced>> for Backup {
    fn from(replaced: Vec<Replaced>) -> Self {
        if replaced.is_empty() { Backup::Nothing } else { Backup::Replaced(replaced) }
    }
}

impl fmt::Debug for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Backup").finish_non_exhaustive()
    }
}

impl Backup {
    /// Saves the values in the data directory `dir`, unless they are saved already. The error is the result of
    /// `batch`.
    pub(super) fn save(&mut self, dir: &Path, batch: BatchId) -> Result<(), Box<StorageEvent>> {
        *self = match std::mem::take(self) {
            Backup::Replaced(values) => {
                let saved = replaced::save(dir, &values, clock::wall());
                Backup::Saved(saved.map_err(|why| StorageEvent::NotSaved(batch, why))?)
            }
            Backup::Undo(save) => {
                Backup::Saved(save().ok_or_else(|| Box::new(StorageEvent::UndoFailed(batch)))?)
            }
            done => done,
        };
        Ok(())
    }

    /// Removes the saved values again, because their batch has failed and they still exist.
    pub(super) fn roll_back(self) {
        if let Backup::Saved(file) = self {
            file.roll_back();
        }
    }
}
