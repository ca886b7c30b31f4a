//! The past, for `chinwag history`: the values that this member has seen replaced or deleted, and the [`edits`]
//! of sets, flags and counters.
//!
//! It is local, and no part of the replicated state. The file `past` has a header, and then checksummed
//! rows. They are appended and synced in the background, so a crash may lose those of the last second, and
//! the latest sums of counters, which aren't synced. A value
//! that is missing, for this or another reason, leaves a gap ([`row`]). The file is rewritten when it has
//! grown, and when it has values that were dropped an hour ago. A second file has the [`Arrivals`] of late
//! writes.

mod arrivals;
mod edits;
mod row;
mod values;

pub(crate) use arrivals::Arrivals;
pub(crate) use row::PastRow;
pub use values::TimedWrite;

use crate::layout::DataFile;
use crate::plain_file;
use crate::rows::{row_at, to_row};
use chinwag_base::limits::{PAST_BYTES_MAX, PAST_TTL_MS};
use chinwag_base::{Digest, Key, NodeId, ReservedPrefix, WallTime};
use chinwag_crdt::{Change, RegisterStamp, Replica};
use chinwag_os::fs::{private_options, replace, sync_dir};
use chinwag_os::task::spawn_blocking;
use chinwag_os::{clock, lock};
use edits::EditKind;
use row::Successor;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Notify;
use values::{PastValue, PastValues, is_of_register};

/// The name that `join` gives the file.
const OLD_PAST: &str = DataFile::OldPast.name();
/// The format's name and version.
const HEADER: &[u8] = b"chinwag past 2\n";
/// In this version each row is a [`PastValue`].
const HEADER_1: &[u8] = b"chinwag past 1\n";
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
}

#[derive(Default)]
struct PastMemory {
    values: PastValues,
    unsaved: UnsavedRows,
    /// The digest of the replica's clock whose writes are all recorded.
    covered: Option<Digest>,
    arrivals: Arrivals,
}

/// The rows to append to the file. Above [`PAST_BYTES_MAX`] they are only counted, and the file is rewritten.
#[derive(Default)]
struct UnsavedRows {
    rows: Vec<PastRow>,
    bytes: usize,
    /// Whether a [`PastRow::Covered`] is due.
    has_new_clock: bool,
}

struct PastFile {
    path: PathBuf,
    /// The file's size; `None` if it is missing or may end in a torn row, so that it must be rewritten.
    bytes: Option<usize>,
    /// The number of its values and edits.
    values: usize,
}

impl Past {
    /// Loads the file at `path` as far as it is intact, or removes it if `is_recording` is false.
    pub(crate) fn open(path: PathBuf, is_recording: bool) -> Self {
        let arrivals = Arrivals::decode(&read_file(&path.with_file_name(DataFile::Arrivals.name())));
        let mut memory = PastMemory { arrivals, ..PastMemory::default() };
        let mut file = PastFile { path, bytes: None, values: 0 };
        // A process that was killed during a rewrite has left it.
        let _absent = fs::remove_file(plain_file::temporary_path(&file.path));
        if is_recording {
            file.read(&mut memory);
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
        }))
    }

    /// Finds the gaps that the end of the last process has left. Call it before the first change of `replica`.
    pub fn resume(&self, replica: &Replica) {
        if lock(&self.0.memory).covered != Some(replica.clock_digest()) {
            self.record_skipped_writes();
        }
        self.update(|values, on_row| values.check_registers(|key| replica.register_stamp(key), on_row));
    }

    /// Notes that each change of `replica` so far has been recorded.
    pub fn record_clock(&self, replica: &Replica) {
        let digest = Some(replica.clock_digest());
        let mut memory = lock(&self.0.memory);
        if std::mem::replace(&mut memory.covered, digest) != digest && memory.values.bytes() > 0 {
            self.wake_saver(&memory.unsaved);
            memory.unsaved.has_new_clock = true;
        }
    }

    /// Notes that the replica covers writes whose changes it has never shown, as after a state transfer.
    pub fn record_skipped_writes(&self) {
        self.update(|values, on_row| {
            if values.bytes() > 0 {
                values.add(PastRow::SkippedWrites, on_row);
            }
        });
    }

    /// Stores a gap in place of the values that `change` has replaced.
    pub fn record_gap(&self, change: &Change) {
        if is_of_register(change) {
            self.update(|values, on_row| values.set_successor(&change.key, Successor::Gap, on_row));
        }
    }

    /// Stores the arrival of `change`, and the values that it has replaced or edited in a user's key.
    /// `is_transferred` means that a state transfer has brought the change.
    pub fn record(&self, now: WallTime, change: &Change, is_transferred: bool) {
        self.record_arrival(now, change);
        if !self.0.is_recording || ReservedPrefix::of(change.key.as_str()).is_some() {
            return;
        }
        if is_of_register(change) {
            self.update(|values, on_row| values.record(now, change, is_transferred, on_row));
        }
        let edits = EditKind::all_of(change);
        if !edits.is_empty() {
            self.update(|values, on_row| values.record_edits(now, change, edits, is_transferred, on_row));
        }
    }

    /// Changes the values, and queues the rows that `change` reports for the file.
    fn update(&self, change: impl FnOnce(&mut PastValues, &mut dyn FnMut(&PastRow))) {
        let PastMemory { values, unsaved, .. } = &mut *lock(&self.0.memory);
        change(values, &mut |row| {
            self.wake_saver(unsaved);
            unsaved.bytes = unsaved.bytes.saturating_add(row.bytes());
            unsaved.rows.extend((unsaved.bytes <= PAST_BYTES_MAX).then(|| row.clone()));
        });
    }

    /// Call it before an addition to `unsaved`.
    fn wake_saver(&self, unsaved: &UnsavedRows) {
        if unsaved.bytes == 0 && !unsaved.has_new_clock {
            self.0.has_unsaved.notify_one();
        }
    }

    fn record_arrival(&self, now: WallTime, change: &Change) {
        let (Some(dot), Some(hlc), false) = (change.dot, change.hlc, change.local) else { return };
        lock(&self.0.memory).arrivals.record(now, dot.replica.node, hlc.wall());
    }

    pub(crate) fn read_arrivals<T>(&self, read: impl FnOnce(&Arrivals) -> T) -> T {
        read(&lock(&self.0.memory).arrivals)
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

    /// The changes of the set, the flag or the counter at `key`, newest first.
    pub fn edits(&self, key: &Key, now: WallTime, name: impl Fn(&NodeId) -> String) -> Vec<TimedWrite> {
        lock(&self.0.memory).values.edits().writes(key, now, name)
    }

    /// Whether the register with this stamp has directly followed the newest earlier value of `key`.
    pub fn is_followed_by(&self, key: &Key, stamp: RegisterStamp) -> bool {
        lock(&self.0.memory).values.successor(key) == Some(Successor::Register(stamp))
    }

    /// When the oldest of all earlier values has ended, by this machine's clock.
    pub fn oldest(&self, now: WallTime) -> Option<WallTime> {
        lock(&self.0.memory).values.oldest(now)
    }

    /// The first `count` keys and fields from `start` on that have earlier values or edits.
    pub fn keys(&self, start: Bound<&Key>, count: usize) -> Vec<Key> {
        let values = &lock(&self.0.memory).values;
        let keys =
            BTreeSet::from_iter(values.keys(start).take(count).chain(values.edits().keys(start).take(count)));
        keys.into_iter().take(count).cloned().collect()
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
        let expire = async {
            loop {
                clock::tick(EXPIRY_INTERVAL).await;
                let past = self.clone();
                let _ = spawn_blocking(move || past.expire(clock::wall())).await;
            }
        };

        tokio::select! {
            () = save => {}
            () = expire => {}
        }
    }

    /// Saves the file for the last time, so that it can be moved. Blocks.
    pub(crate) fn close(&self) {
        self.save();
        lock(&self.0.file).take();
    }

    fn save(&self) {
        let mut file = lock(&self.0.file);
        let Some(file) = file.as_mut() else { return };
        let mut memory = lock(&self.0.memory);
        let UnsavedRows { rows: mut unsaved, bytes, has_new_clock } = std::mem::take(&mut memory.unsaved);
        if has_new_clock || bytes > 0 {
            unsaved.extend(memory.covered.map(PastRow::Covered));
        }
        let kept_bytes = memory.values.bytes();
        drop(memory);
        let file_bytes_max = (2 * kept_bytes).clamp(REWRITE_BYTES_MIN, FILE_BYTES_MAX);
        if bytes > PAST_BYTES_MAX || !unsaved.is_empty() && file.append(&unsaved, file_bytes_max).is_err() {
            // After a failure the next save tries again.
            if let Err(error) = self.rewrite(file) {
                tracing::debug!(target: "chinwag::store", %error, "cannot save the past values");
            }
        }
    }

    fn expire(&self, now: WallTime) {
        let mut file = lock(&self.0.file);
        let mut memory = lock(&self.0.memory);
        memory.values.expire(now);
        let values = memory.values.count();
        drop(memory);
        let Some(file) = file.as_mut() else { return };
        if file.values != values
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
        memory.unsaved = UnsavedRows::default();
        let mut rows = Vec::from_iter(memory.values.rows());
        rows.extend(memory.covered.map(PastRow::Covered));
        drop(memory);
        file.replace(&rows)
    }
}

impl PastFile {
    fn read(&mut self, memory: &mut PastMemory) {
        let bytes = read_file(&self.path);
        if let Some(mut rest) = bytes.strip_prefix(HEADER_1) {
            // The size stays unknown, so the next save rewrites the file in the present version.
            while let Some((value, len)) = row_at::<PastValue>(rest) {
                memory.values.apply(value.into_row());
                self.values += 1;
                rest = &rest[len..];
            }
        }
        let Some(mut rest) = bytes.strip_prefix(HEADER) else { return };
        while let Some((row, len)) = row_at(rest) {
            match row {
                PastRow::Value(..) | PastRow::Edit(_) => self.values += 1,
                PastRow::Covered(digest) => memory.covered = Some(digest),
                PastRow::Successor(..) | PastRow::SkippedWrites => {}
            }
            memory.values.apply(row);
            rest = &rest[len..];
        }
        self.bytes = rest.is_empty().then_some(bytes.len());
    }

    /// Fails if the file must be rewritten instead, for example because it would exceed `bytes_max`.
    fn append(&mut self, rows: &[PastRow], bytes_max: usize) -> io::Result<()> {
        let encoded = encode(rows);
        let grown = self.bytes.take().map(|bytes| bytes + encoded.len()).filter(|bytes| *bytes <= bytes_max);
        let grown = grown.ok_or(ErrorKind::FileTooLarge)?;
        let mut file = private_options().append(true).open(&self.path)?;
        file.write_all(&encoded)?;
        // A busy counter would otherwise cause an fsync each second, and no undo depends on its sums.
        let may_be_lost = |row: &PastRow| match row {
            PastRow::Edit(edit) => edit.is_sum(),
            row => matches!(row, PastRow::Covered(_)),
        };
        if !rows.iter().all(may_be_lost) {
            file.sync_data()?;
        }
        self.bytes = Some(grown);
        self.values += count_values(rows);
        Ok(())
    }

    fn replace(&mut self, rows: &[PastRow]) -> io::Result<()> {
        let values = count_values(rows);
        if values == 0 {
            return self.remove();
        }
        self.bytes = None;
        let encoded = encode(rows);
        // On a full disk the store needs the space of the partial file.
        replace(&self.path, &[HEADER, &encoded].concat())
            .inspect_err(|_| _ = fs::remove_file(plain_file::temporary_path(&self.path)))?;
        sync_dir(self.dir())?;
        self.bytes = Some(HEADER.len() + encoded.len());
        self.values = values;
        Ok(())
    }

    fn remove(&mut self) -> io::Result<()> {
        self.bytes = None;
        self.values = 0;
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

fn encode(rows: &[PastRow]) -> Vec<u8> {
    let mut bytes = Vec::new();
    rows.iter().for_each(|row| bytes.extend_from_slice(&to_row(row)));
    bytes
}

fn count_values(rows: &[PastRow]) -> usize {
    rows.iter().filter(|row| matches!(row, PastRow::Value(..) | PastRow::Edit(_))).count()
}

#[cfg(test)]
mod tests;
