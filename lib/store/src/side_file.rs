//! Saves a small file in the background, and only if its content has changed.
//!
//! A *side file* has state whose loss costs no data, so it may be outdated after a crash: `ages`, `scrub`,
//! `matrix`, `past-arrivals`, `last-seen`, `file-copies` and `history`. For example, the driver offers the arrivals of late
//! writes whenever [`SideFile::is_due`] says that the last write is ten seconds old. On an idle daemon they
//! equal what the file has, so the disk can rest.
//!
//! Another thread writes, because a disk may hang. After a failure, the next offer is written in any case.

use chinwag_base::Moment;
use chinwag_os::lock;
use chinwag_os::task::{BlockingTask, spawn_blocking};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The content of a [`SideFile`].
pub trait SideContent: Clone + PartialEq + Send + 'static {
    /// # Errors
    /// If the disk fails.
    fn write(&self, path: &Path) -> io::Result<()>;

    /// Whether the difference from `stored` can wait until the file is closed.
    fn is_like(&self, stored: &Self) -> bool {
        self == stored
    }
}

#[derive(Debug)]
pub struct SideFile<T> {
    path: PathBuf,
    /// Locked while `writing` runs.
    last_write: Arc<Mutex<LastWrite<T>>>,
    writing: Option<BlockingTask<()>>,
    started_at: Moment,
}

#[derive(Debug)]
struct LastWrite<T> {
    content: T,
    result: io::Result<()>,
}

impl<T> LastWrite<T> {
    fn has(&self, content: &T, is_like: fn(&T, &T) -> bool) -> bool {
        self.result.is_ok() && is_like(content, &self.content)
    }
}

impl<T: SideContent> SideFile<T> {
    /// `content` is what the file has, or what a missing file stands for.
    pub fn new(path: PathBuf, content: T) -> Self {
        let last_write = Arc::new(Mutex::new(LastWrite { content, result: Ok(()) }));
        SideFile { path, last_write, writing: None, started_at: Moment::ZERO }
    }

    /// Whether the last write has ended, and has started at least `interval` ago.
    pub fn is_due(&self, now: Moment, interval: Duration) -> bool {
        !self.is_writing() && now.since(self.started_at) >= interval
    }

    /// Starts to write `content`, unless the file has it or a write is running.
    pub fn save(&mut self, now: Moment, content: &T) {
        if !self.is_writing() && !lock(&self.last_write).has(content, T::is_like) {
            let content = content.clone();
            self.save_with(now, |_| content);
        }
    }

    /// Like [`SideFile::save`]. `build` makes the content from the last one on the other thread, so it may block.
    pub fn save_with(&mut self, now: Moment, build: impl FnOnce(&T) -> T + Send + 'static) {
        if !self.is_writing() {
            self.started_at = now;
            self.writing = Some(self.start(build, T::is_like));
        }
    }

    /// Saves any difference for the last time, and waits for the disk.
    pub async fn close(&mut self, build: impl FnOnce(&T) -> T + Send + 'static) {
        if let Some(earlier) = self.writing.take() {
            let _panicked = earlier.await;
        }
        let _panicked = self.start(build, T::eq).await;
    }

    /// Why the last write has failed, once it has ended.
    pub fn failure(&self) -> Option<String> {
        if self.is_writing() {
            return None;
        }
        lock(&self.last_write).result.as_ref().err().map(ToString::to_string)
    }

    fn is_writing(&self) -> bool {
        self.writing.as_ref().is_some_and(|write| !write.is_finished())
    }

    fn start(
        &self,
        build: impl FnOnce(&T) -> T + Send + 'static,
        is_like: fn(&T, &T) -> bool,
    ) -> BlockingTask<()> {
        let path = self.path.clone();
        let last_write = self.last_write.clone();
        spawn_blocking(move || {
            let mut last_write = lock(&last_write);
            let content = build(&last_write.content);
            if last_write.has(&content, is_like) {
                return;
            }
            let result = content.write(&path);
            if let Err(error) = &result {
                tracing::debug!(target: "chinwag::store", %error, file = ?path.file_name(), "cannot save a side file");
            }
            *last_write = LastWrite { content, result };
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    /// A text whose case matters only at the end.
    impl SideContent for &'static str {
        fn write(&self, path: &Path) -> io::Result<()> {
            fs::write(path, self)
        }

        fn is_like(&self, stored: &Self) -> bool {
            self.eq_ignore_ascii_case(stored)
        }
    }

    /// Offers `content`, and returns what the file has afterwards.
    async fn save(file: &mut SideFile<&'static str>, content: &'static str) -> Option<String> {
        file.save(Moment::ZERO, &content);
        if let Some(write) = file.writing.take() {
            write.await.unwrap();
        }
        fs::read_to_string(&file.path).ok()
    }

    #[tokio::test]
    async fn only_a_change_is_written_and_a_small_one_only_at_the_end() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = SideFile::new(dir.path().join("file"), "old");
        assert_eq!(save(&mut file, "old").await, None);
        assert_eq!(save(&mut file, "new").await.unwrap(), "new");
        assert_eq!(save(&mut file, "NEW").await.unwrap(), "new");
        file.close(|_| "NEW").await;
        assert_eq!(fs::read_to_string(&file.path).unwrap(), "NEW");
    }

    #[tokio::test]
    async fn a_failed_write_is_repeated_although_nothing_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = SideFile::new(dir.path().join("absent/file"), "old");
        assert_eq!(save(&mut file, "new").await, None);
        assert!(file.failure().is_some());
        fs::create_dir(dir.path().join("absent")).unwrap();
        assert_eq!(save(&mut file, "new").await.unwrap(), "new");
        assert_eq!(file.failure(), None);
    }
}
