//! The past: the values that this member has seen replaced or deleted, for `chinwag history`.
//!
//! It is local, and no part of the replicated state. The file `past` has a header, and then a checksummed row
//! for each value. Rows are appended and synced in the background, so a crash may lose those of the last
//! second. The file is rewritten when it has grown, and when it has values that were dropped an hour ago. A
//! second file has the [`Arrivals`] of late writes.

mod arrivals;
mod values;

pub(crate) use values::PastValue;
pub use values::TimedWrite;

use crate::layout::DataFile;
use crate::plain_file;
use crate::rows::{row_at, to_row};
use arrivals::Arrivals;
use chinwag_base::limits::{PAST_BYTES_MAX, PAST_TTL_MS};
use chinwag_base::{Key, NodeId, ReservedPrefix, WallTime};
use chinwag_crdt::Change;
use chinwag_os::fs::{private_options, replace, sync_dir};
use chinwag_os::task::spawn_blocking;
use chinwag_os::{clock, lock};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use values::PastValues;

/// The name that `join` gives the file.
const OLD_PAST: &str = DataFile::OldPast.name();
const ARRIVALS: &str = DataFile::Arrivals.name();
/// Minimum time between two writes of that file, which is rewritten as a whole.
const ARRIVALS_SAVE_SPACING: Duration = Duration::from_secs(10);
/// The format's name and version.
const HEADER: &[u8] = b"chinwag past 1\n";
/// The file is rewritten when it is twice as large as the values in memory, so it never exceeds this size.
const FILE_BYTES_MAX: usize = 2 * PAST_BYTES_MAX;
/// A smaller file isn't rewritten for its size, or a single busy key would cause a rewrite at each save.
const REWRITE_BYTES_MIN: usize = 64 * 1024;
/// Minimum time between two writes of the file, whose fsyncs compete with those of the clients' writes.
const SAVE_SPACING: Duration = Duration::from_secs(1);
/// The interval at which old values are dropped, and dropped values leave the file.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(3_600);

/// The earlier values of all keys, and their file. Clones share both.
#[derive(Clone)]
pub struct Past(Arc<SharedPast>);

struct SharedPast {
    is_recording: bool,
    memory: Mutex<PastMemory>,
    /// `None` once it is closed. It has a lock of its own, because a write to the disk may hang.
    file: Mutex<Option<PastFile>>,
    has_unsaved: Notify,
    has_unsaved_arrivals: Notify,
}

#[derive(Default)]
struct PastMemory {
    values: PastValues,
    /// The values to append to the file. Above [`PAST_BYTES_MAX`] they are only counted, and the file is
    /// rewritten.
    unsaved: Vec<PastValue>,
    unsaved_bytes: usize,
    arrivals: Arrivals,
    have_arrivals_changed: bool,
}

struct PastFile {
    path: PathBuf,
    /// The file's size; `None` if it is missing or may end in a torn row, so that it must be rewritten.
    bytes: Option<usize>,
    rows: usize,
}

impl Past {
    /// Loads the file at `path` as far as it is intact, or removes it if `is_recording` is false.
    pub(crate) fn open(path: PathBuf, is_recording: bool) -> Self {
        let arrivals = Arrivals::decode(&read_file(&path.with_file_name(ARRIVALS)));
        let mut memory = PastMemory { arrivals, ..PastMemory::default() };
        let mut file = PastFile { path, bytes: None, rows: 0 };
        // A process that was killed during a rewrite has left it.
        let _absent = fs::remove_file(plain_file::temporary_path(&file.path));
        if is_recording {
            file.read(&mut memory.values);
        } else {
            let _absent = fs::remove_file(&file.path);
            let _absent = fs::remove_file(file.path.with_file_name(OLD_PAST));
        }
        let file = Mutex::new(Some(file));
        Past(Arc::new(SharedPast {
            is_recording,
            memory: Mutex::new(memory),
            file,
            has_unsaved: Notify::new(),
            has_unsaved_arrivals: Notify::new(),
        }))
    }

    /// Stores the arrival of `change`, and the values that it has replaced in a user's key.
    /// `is_transferred` means that a state transfer has brought the change.
    pub fn record(&self, now: WallTime, change: &Change, is_transferred: bool) {
        self.record_arrival(now, change);
        if change.replaced.is_empty()
            || !self.0.is_recording
            || ReservedPrefix::of(change.key.as_str()).is_some()
        {
            return;
        }
        let PastMemory { values, unsaved, unsaved_bytes, .. } = &mut *lock(&self.0.memory);
        values.record(now, change, is_transferred, |value| {
            if *unsaved_bytes == 0 {
                self.0.has_unsaved.notify_one();
            }
            *unsaved_bytes = unsaved_bytes.saturating_add(value.bytes());
            unsaved.extend((*unsaved_bytes <= PAST_BYTES_MAX).then(|| value.clone()));
        });
    }

    fn record_arrival(&self, now: WallTime, change: &Change) {
        let (Some(dot), Some(hlc), false) = (change.dot, change.hlc, change.local) else { return };
        let mut memory = lock(&self.0.memory);
        if memory.arrivals.record(now, dot.replica.node, hlc.wall()) {
            memory.have_arrivals_changed = true;
            self.0.has_unsaved_arrivals.notify_one();
        }
    }

    /// A lookup for the writes that were made before `since`, and have arrived after it. It takes a writer
    /// and the time of a write, and returns the time of its arrival.
    pub fn arrivals_since(
        &self,
        since: WallTime,
    ) -> impl Fn(&NodeId, WallTime) -> Option<WallTime> + Send + Sync + use<> {
        let arrivals = lock(&self.0.memory).arrivals.since(since);
        move |writer, written| arrivals.get(writer, written)
    }

    /// The earlier values of `key` and their deletions, newest first. `name` names a writer.
    pub fn timed_writes(
        &self,
        key: &Key,
        now: WallTime,
        name: impl Fn(&NodeId) -> String,
    ) -> Vec<TimedWrite> {
        lock(&self.0.memory).values.writes(key, now, name)
    }

    /// The first `count` keys and fields from `start` on that have earlier values.
    pub fn keys(&self, start: Bound<&Key>, count: usize) -> Vec<Key> {
        lock(&self.0.memory).values.keys(start).take(count).cloned().collect()
    }

    /// Whether values that were replaced after `since` may have been dropped, for their age or for room.
    pub fn may_be_cut(&self, since: WallTime, now: WallTime) -> bool {
        since.plus_ms(PAST_TTL_MS) < now || lock(&self.0.memory).values.is_crowded()
    }

    /// Durably erases the values of `key` and of its fields, and returns their number. Blocks.
    ///
    /// # Errors
    /// If the file can neither be rewritten nor removed, and so may still have the values.
    pub fn clear(&self, key: &Key) -> io::Result<u64> {
        let mut file = lock(&self.0.file);
        let file = file.as_mut().ok_or_else(|| io::Error::other("the daemon is stopping"))?;
        let erased = lock(&self.0.memory).values.clear(key);
        // On a full disk, the other values are written again later.
        self.rewrite(file).or_else(|_| file.remove())?;
        Ok(erased)
    }

    /// Saves the file after each new value, or burst of values, and drops old ones. Never returns.
    pub async fn persist(self) {
        let save = async {
            loop {
                self.0.has_unsaved.notified().await;
                let past = self.clone();
                let _ = spawn_blocking(move || past.save()).await;
                tokio::time::sleep(SAVE_SPACING).await;
            }
        };
        let save_arrivals = async {
            loop {
                self.0.has_unsaved_arrivals.notified().await;
                let past = self.clone();
                let _ = spawn_blocking(move || past.save_arrivals()).await;
                tokio::time::sleep(ARRIVALS_SAVE_SPACING).await;
            }
        };
        let expire = async {
            loop {
                clock::tick(EXPIRY_INTERVAL).await;
                let past = self.clone();
                let _ = spawn_blocking(move || past.expire(clock::wall())).await;
            }
        };

        tokio::select! {
            () = save => {}
            () = save_arrivals => {}
            () = expire => {}
        }
    }

    /// Saves the file for the last time, so that it can be moved. Blocks.
    pub(crate) fn close(&self) {
        self.save();
        self.save_arrivals();
        lock(&self.0.file).take();
    }

    fn save(&self) {
        let mut file = lock(&self.0.file);
        let Some(file) = file.as_mut() else { return };
        let (unsaved, bytes) = lock(&self.0.memory).take_unsaved();
        let kept_bytes = lock(&self.0.memory).values.bytes();
        let file_bytes_max = (2 * kept_bytes).clamp(REWRITE_BYTES_MIN, FILE_BYTES_MAX);
        if bytes > PAST_BYTES_MAX || !unsaved.is_empty() && file.append(&unsaved, file_bytes_max).is_err() {
            // After a failure the next save tries again.
            if let Err(error) = self.rewrite(file) {
                tracing::debug!(target: "chinwag::store", %error, "cannot save the past values");
            }
        }
    }

    fn save_arrivals(&self) {
        let file = lock(&self.0.file);
        let Some(file) = file.as_ref() else { return };
        if !std::mem::take(&mut lock(&self.0.memory).have_arrivals_changed) {
            return;
        }
        let bytes = lock(&self.0.memory).arrivals.encode();
        if let Err(error) = plain_file::replace(&file.path.with_file_name(ARRIVALS), &[&bytes]) {
            tracing::debug!(target: "chinwag::store", %error, "cannot save the arrivals of writes");
            lock(&self.0.memory).have_arrivals_changed = true;
        }
    }

    fn expire(&self, now: WallTime) {
        let mut file = lock(&self.0.file);
        let mut memory = lock(&self.0.memory);
        memory.values.expire(now);
        let rows = memory.values.all().count();
        drop(memory);
        let Some(file) = file.as_mut() else { return };
        if file.rows != rows
            && let Err(error) = self.rewrite(file)
        {
            tracing::debug!(target: "chinwag::store", %error, "cannot save the past values");
        }
        let old = file.path.with_file_name(OLD_PAST);
        let age = old.metadata().and_then(|about| about.modified()).ok().and_then(|at| at.elapsed().ok());
        if age.is_some_and(|age| age > Duration::from_millis(PAST_TTL_MS))
            && let Err(error) = fs::remove_file(old)
        {
            tracing::debug!(target: "chinwag::store", %error, "cannot delete the old past values");
        }
    }

    fn rewrite(&self, file: &mut PastFile) -> io::Result<()> {
        let mut memory = lock(&self.0.memory);
        memory.take_unsaved();
        let values: Vec<PastValue> = memory.values.all().cloned().collect();
        drop(memory);
        file.replace(&values)
    }
}

impl PastMemory {
    fn take_unsaved(&mut self) -> (Vec<PastValue>, usize) {
        (std::mem::take(&mut self.unsaved), std::mem::take(&mut self.unsaved_bytes))
    }
}

impl PastFile {
    fn read(&mut self, values: &mut PastValues) {
        let bytes = read_file(&self.path);
        let Some(mut rest) = bytes.strip_prefix(HEADER) else { return };
        while let Some((value, len)) = row_at(rest) {
            values.insert(value);
            self.rows += 1;
            rest = &rest[len..];
        }
        self.bytes = rest.is_empty().then_some(bytes.len());
    }

    /// Fails if the file must be rewritten instead, for example because it would exceed `bytes_max`.
    fn append(&mut self, values: &[PastValue], bytes_max: usize) -> io::Result<()> {
        let rows = encode(values);
        let grown = self.bytes.take().map(|bytes| bytes + rows.len()).filter(|bytes| *bytes <= bytes_max);
        let grown = grown.ok_or(ErrorKind::FileTooLarge)?;
        let mut file = private_options().append(true).open(&self.path)?;
        file.write_all(&rows)?;
        file.sync_data()?;
        self.bytes = Some(grown);
        self.rows += values.len();
        Ok(())
    }

    fn replace(&mut self, values: &[PastValue]) -> io::Result<()> {
        if values.is_empty() {
            return self.remove();
        }
        self.bytes = None;
        let rows = encode(values);
        // On a full disk the store needs the space of the partial file.
        replace(&self.path, &[HEADER, &rows].concat())
            .inspect_err(|_| _ = fs::remove_file(plain_file::temporary_path(&self.path)))?;
        sync_dir(self.dir())?;
        self.bytes = Some(HEADER.len() + rows.len());
        self.rows = values.len();
        Ok(())
    }

    fn remove(&mut self) -> io::Result<()> {
        self.bytes = None;
        self.rows = 0;
        match fs::remove_file(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync_dir(self.dir())),
        }
    }

    fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }
}

/// Reads as much of a file as can be read.
fn read_file(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _partly = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes));
    bytes
}

fn encode(values: &[PastValue]) -> Vec<u8> {
    let mut rows = Vec::new();
    values.iter().for_each(|value| rows.extend_from_slice(&to_row(value)));
    rows
}

#[cfg(test)]
mod tests;
