//! The file `matrix`: what this node knows of absent members ([`StoredMatrix`]).
//!
//! The file is one row with a checksum, and is never synced. If it is outdated, damaged or missing, the
//! daemon shows less of those members until its next sync, and may repeat a `converged.known`.

use crate::plain_file;
use crate::rows::{Checksummed as _, to_row};
use chinwag_base::limits::ROW_BYTES_MAX;
use chinwag_gossip::StoredMatrix;
use chinwag_os::task::{BlockingTask, spawn_blocking};
use std::path::{Path, PathBuf};

pub(super) fn read(path: &Path) -> StoredMatrix {
    let row = plain_file::read(path, ROW_BYTES_MAX).ok();
    row.and_then(|row| StoredMatrix::from_row(&row).ok()).unwrap_or_default()
}

/// Writes the file in the background.
pub(super) struct MatrixFile {
    path: PathBuf,
    saved: StoredMatrix,
    writing: Option<BlockingTask<()>>,
}

impl MatrixFile {
    pub(super) fn new(path: PathBuf, recovered: StoredMatrix) -> Self {
        MatrixFile { path, saved: recovered, writing: None }
    }

    /// Saves `matrix` unless only time has passed, so that an idle daemon writes nothing.
    pub(super) fn save_if_changed(&mut self, matrix: StoredMatrix) {
        if !matrix.is_like(&self.saved) && self.writing.as_ref().is_none_or(BlockingTask::is_finished) {
            self.save(matrix);
        }
    }

    /// Saves for the last time.
    pub(super) async fn close(mut self, matrix: StoredMatrix) {
        self.finish().await;
        if matrix != self.saved {
            self.save(matrix);
            self.finish().await;
        }
    }

    fn save(&mut self, matrix: StoredMatrix) {
        self.saved = matrix.clone();
        let path = self.path.clone();
        self.writing = Some(spawn_blocking(move || {
            if let Err(error) = plain_file::replace(&path, &[&to_row(&matrix)]) {
                tracing::debug!(target: "chinwag::store", %error, "cannot save what absent members have");
            }
        }));
    }

    async fn finish(&mut self) {
        if let Some(writing) = self.writing.take() {
            let _ = writing.await;
        }
    }
}
