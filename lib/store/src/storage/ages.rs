//! The file `ages`: the uptime for which this node has stored each expiring value, summed over restarts.
//!
//! Values are deleted by these ages, never by the wall clock. The file is written periodically and at a clean
//! shutdown. If it is outdated, damaged or missing, ages are too low, which only delays deletions.
//!
//! The file `scrub` beside it has the progress of the scrub, and is written at the same times.

use crate::rows::{Checksummed as _, to_row};
use crate::state::replaced::FileAges;
use chinwag_base::Moment;
use chinwag_dht::ScrubProgress;
use chinwag_node::{Ages, Node};
use chinwag_os::fs::{open_private, replace};
use chinwag_os::task::{BlockingTask, spawn_blocking};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The first interval between saves, which then doubles. It is short so that values age even if every process
/// is killed early.
const SAVE_EVERY_MIN: Duration = Duration::from_secs(10);
/// The longest interval between saves, and so the most time that a crash adds to a value's TTL.
const SAVE_EVERY_MAX: Duration = Duration::from_secs(600);

/// Writes the file in the background, at growing intervals.
pub(crate) struct AgesFile {
    path: PathBuf,
    saved: Moment,
    interval: Duration,
    /// The write in progress. It returns the ages of the `replaced-*.jsonl` files.
    writing: Option<BlockingTask<FileAges>>,
    /// The ages of the `replaced-*.jsonl` files as read at the start. The first write takes them.
    recovered: FileAges,
    /// The content of the file `scrub`.
    scrub: Option<ScrubProgress>,
}

impl AgesFile {
    /// Reads the file at `path`, which it creates if it is missing, and returns the ages of the node's
    /// expiring values.
    pub(crate) fn open(path: PathBuf, now: Moment) -> (Self, Ages) {
        let row = open_private(&path).and_then(|_| std::fs::read(&path));
        let content = row.ok().and_then(|row| <(Ages, FileAges)>::from_row(&row).ok());
        let (ages, recovered) = content.unwrap_or_default();
        let scrub = std::fs::read(scrub_path(&path)).ok().and_then(|row| ScrubProgress::from_row(&row).ok());
        (AgesFile { path, saved: now, interval: SAVE_EVERY_MIN, writing: None, recovered, scrub }, ages)
    }

    pub(crate) fn scrub(&self) -> Option<ScrubProgress> {
        self.scrub
    }

    /// Whether the interval has passed, and [`AgesFile::save`] won't wait for the disk.
    pub(crate) fn is_due(&self, now: Moment, has_values: bool) -> bool {
        // Without values only the `replaced-*.jsonl` files age, and they are kept for weeks.
        let interval = if has_values { self.interval } else { SAVE_EVERY_MAX };
        now.since(self.saved) >= interval && self.writing.as_ref().is_none_or(BlockingTask::is_finished)
    }

    /// Writes the file a last time.
    pub(crate) async fn close(mut self, now: Moment, node: &mut Node) {
        self.save(now, node).await;
        self.finish().await;
    }

    /// Starts a write, after the previous one has finished. Nothing is written until the node is ready.
    pub(crate) async fn save(&mut self, now: Moment, node: &mut Node) {
        let Some(ages) = node.ages(now) else { return };
        let progress = node.dht().scrub_progress();
        let has_scrubbed = node.dht().store().usage().blobs > 0 && self.scrub != Some(progress);
        if has_scrubbed {
            self.scrub = Some(progress);
        }
        self.interval = (2 * self.interval).min(SAVE_EVERY_MAX);
        let mut files = self.finish().await;
        let path = self.path.clone();
        let elapsed = now.since(std::mem::replace(&mut self.saved, now));
        self.writing = Some(spawn_blocking(move || {
            files.remove_old(path.parent().unwrap_or(Path::new(".")), elapsed);
            // A disk that refuses writes is reported by the store, and the next interval tries again.
            if let Err(error) = replace(&path, &to_row(&(ages, &files))) {
                tracing::debug!(target: "chinwag::store", %error, "cannot save the ages of values");
            }
            if has_scrubbed && let Err(error) = replace(&scrub_path(&path), &to_row(&progress)) {
                tracing::debug!(target: "chinwag::store", %error, "cannot save the scrub's progress");
            }
            files
        }));
    }

    async fn finish(&mut self) -> FileAges {
        match self.writing.take() {
            Some(writing) => writing.await.unwrap_or_default(),
            None => std::mem::take(&mut self.recovered),
        }
    }
}

fn scrub_path(ages: &Path) -> PathBuf {
    ages.with_file_name(crate::layout::DataFile::Scrub.name())
}
