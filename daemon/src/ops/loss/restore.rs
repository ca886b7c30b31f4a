//! Writes the keys of the salvaged stores again, and names their files again. [`chinwag_crdt::restore`] and
//! [`files::is_superseded`] decide what is written.
//!
//! Each batch records the keys that it restores, so a restore that is interrupted can be repeated. The
//! salvaged store is removed last. A key that takes several batches, and is interrupted between them, then
//! counts as changed, and is saved for an import.

use crate::data_dir::store_failure;
use crate::engine::State;
use crate::events::LogEvent;
use crate::ops::undo::{self, UndoTarget};
use crate::ops::write::commit;
use crate::ops::{self, reader};
use chinwag_api::convert::exported_cell;
use chinwag_api::{Cell, Failure, FilePutQuery, Kind, Restored, SavedFile};
use chinwag_base::limits::{BATCH_OPS_MAX, QUERY_STEP_VALUES_MAX, TTL_MS_MAX};
use chinwag_base::{Key, ReservedPrefix};
use chinwag_crdt::restore::record;
use chinwag_crdt::{KeyContent, KeyRestore, Op, Replica, Restore};
use chinwag_gossip::Wait;
use chinwag_node::files::{self, FileVersion};
use chinwag_os::clock;
use chinwag_store::salvaged;
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

/// The operations of one batch. With values of the largest size they take half of what a node stages.
const OPS_MAX: usize = BATCH_OPS_MAX / 4;

pub(super) async fn restore_all(state: &Arc<State>, stores: Vec<PathBuf>) -> Result<Restored, Failure> {
    let mut report = Restored::default();
    for store in stores {
        restore_store(state, store, &mut report).await.map_err(|failure| match failure.kind {
            // That store is set aside, so nothing continues.
            Kind::Damaged => failure,
            _ => {
                failure.because("the restore is unfinished").hint("chinwag data accept-loss    continues it")
            }
        })?;
    }
    if report.keys > 0 || !report.files.is_empty() {
        state.events().emit(LogEvent::StateRestored { count: report.keys, files: report.files.len() });
    }
    Ok(report)
}

async fn restore_store(state: &Arc<State>, store: PathBuf, report: &mut Restored) -> Result<(), Failure> {
    let source = store.clone();
    let (saved, pending) = blocking(move || {
        let saved = salvaged::read_state(&source).map_err(store_failure)?;
        let pending = salvaged::read_pending(&source, &saved).map_err(store_failure)?;
        Ok((saved, pending))
    })
    .await?;
    let engine = state.overlay_engine().await?;
    let restore = engine.query(move |node, _, _| Restore::new(saved, reader::unchecked(node))).await?;
    let mut run = RunningRestore { state, restore: Arc::new(restore), report, left: Vec::new() };
    run.restore_keys(pending.keys).await?;
    run.restore_files().await?;
    run.report_unreadable(pending.unreadable).await?;
    run.report.pages_failed |= pending.has_failed_pages;
    let RunningRestore { restore, left, .. } = run;
    let finish = move || salvaged::finish(&store, restore.saved(), &left).map_err(store_failure);
    report.unsent.extend(blocking(finish).await?);
    Ok(())
}

/// Runs `work` on a thread that may block.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|panic| Failure::new(Kind::Internal, panic.to_string()))?
}

/// The restore of one salvaged store.
struct RunningRestore<'a> {
    state: &'a Arc<State>,
    restore: Arc<Restore>,
    report: &'a mut Restored,
    /// The keys that the overlay lacks, and that are not written.
    left: Vec<Key>,
}

/// The writes that restore one key.
struct KeyWrite {
    key: Key,
    ops: Vec<Op>,
    /// The content that they change.
    present: Option<Cell>,
}

/// What became of one saved file.
enum FileRestore {
    Named,
    /// Its name has a newer version.
    Superseded,
    Expired,
}

impl RunningRestore<'_> {
    /// Runs `read` with the present replica, on the driver's task.
    async fn query<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Restore, &Replica) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let restore = self.restore.clone();
        let engine = self.state.overlay_engine().await?;
        Ok(engine.query(move |node, _, _| read(&restore, reader::unchecked(node))).await?)
    }

    async fn restore_keys(&mut self, keys: Vec<Key>) -> Result<(), Failure> {
        let mut keys = keys.into_iter().peekable();
        while keys.peek().is_some() {
            // A page is small, so that it delays no other work of the driver.
            let mut page = Vec::new();
            let mut values = 0;
            while values < QUERY_STEP_VALUES_MAX
                && let Some(key) = keys.next()
            {
                values += self.restore.saved().get(&key).as_ref().map_or(1, KeyContent::values);
                page.push(key);
            }
            let writes = self.plan(page).await?;
            self.save_for_undo(&writes).await?;
            self.write_page(writes).await?;
        }
        Ok(())
    }

    async fn plan(&mut self, page: Vec<Key>) -> Result<Vec<KeyWrite>, Failure> {
        let wall = clock::wall();
        let planned = self.query(move |restore, present| {
            let plan = |key: Key| (restore.plan(present, &key, wall), exported_cell(present, &key), key);
            page.into_iter().map(plan).collect::<Vec<_>>()
        });
        let mut writes = Vec::new();
        for (step, present, key) in planned.await? {
            match step {
                KeyRestore::Unneeded => {}
                KeyRestore::Superseded => {
                    self.report.superseded.push(key.as_str());
                    self.left.push(key);
                }
                KeyRestore::Expired => {
                    self.report.expired.push(key.as_str());
                    self.left.push(key);
                }
                KeyRestore::Write(ops) => writes.push(KeyWrite { key, ops, present }),
            }
        }
        Ok(writes)
    }

    async fn save_for_undo(&mut self, writes: &[KeyWrite]) -> Result<(), Failure> {
        let cells: Vec<Cell> = writes.iter().filter_map(|write| write.present.clone()).collect();
        if !cells.is_empty() {
            let target = self.report.undo_file.clone().map_or(UndoTarget::Restore, UndoTarget::Earlier);
            let file = undo::save(self.state.data_dir().path(), target, cells).await?;
            self.report.undo_file = Some(file.path().to_owned());
        }
        Ok(())
    }

    /// Writes the keys in batches. A key whose operations don't fit into one batch is alone.
    async fn write_page(&mut self, writes: Vec<KeyWrite>) -> Result<(), Failure> {
        let mut batch = Vec::<KeyWrite>::new();
        let mut ops = 0;
        for write in writes {
            if ops + write.ops.len() > OPS_MAX {
                self.write_batch(std::mem::take(&mut batch)).await?;
                ops = 0;
            }
            ops += write.ops.len();
            batch.push(write);
        }
        self.write_batch(batch).await
    }

    /// Writes the batch without the keys whose operations are refused.
    async fn write_batch(&mut self, mut batch: Vec<KeyWrite>) -> Result<(), Failure> {
        while let Err(failure) = self.commit_batch(&batch).await {
            let list = match failure.kind {
                Kind::ConditionFailed => &mut self.report.superseded,
                Kind::WrongKind | Kind::Conflict | Kind::Overflow | Kind::TooLarge => {
                    &mut self.report.refused
                }
                _ => return Err(failure),
            };
            let mut owners =
                batch.iter().enumerate().flat_map(|(at, write)| write.ops.iter().map(move |_| at));
            let Some(at) = failure.op.and_then(|op| owners.nth(op)) else { return Err(failure) };
            let KeyWrite { key, .. } = batch.remove(at);
            list.push(key.as_str());
            self.left.push(key);
        }
        self.report.keys += batch.len() as u64;
        Ok(())
    }

    async fn commit_batch(&self, batch: &[KeyWrite]) -> Result<(), Failure> {
        let ops: Vec<Op> = batch.iter().flat_map(|write| write.ops.iter().cloned()).collect();
        for (number, part) in ops.chunks(OPS_MAX).enumerate() {
            let mut part = part.to_vec();
            if number == 0 {
                part.push(record(batch.iter().map(|write| &write.key), rand::random()));
            }
            commit(self.state, part, Wait::Local, None).await?;
        }
        Ok(())
    }

    async fn restore_files(&mut self) -> Result<(), Failure> {
        for file in self.query(|restore, present| files::list_lost(restore.saved(), present)).await? {
            let saved = SavedFile { name: file.name.to_string(), hash: file.hash };
            match self.restore_file(file).await {
                Ok(FileRestore::Named) => {
                    self.report.files.push(saved.name);
                    continue;
                }
                Ok(FileRestore::Superseded) => self.report.superseded_files.push(saved.clone()),
                Ok(FileRestore::Expired) => self.report.expired.push(&saved.name),
                Err(Failure { kind: Kind::NoSuchKey | Kind::Incompatible, .. }) => {
                    // The chunks on an absent disk are not lost.
                    crate::ops::files::check_blob_disk(&*self.state.engine().await?).await?;
                    self.report.unavailable_files.push(saved.clone());
                }
                Err(failure) => return Err(failure),
            }
            // The salvaged store is removed, so the log is the last place that has the hash.
            self.state.events().emit(LogEvent::FileUnsent {
                name: saved.name.as_str().to_owned(),
                hash: saved.hash.to_string(),
            });
        }
        Ok(())
    }

    async fn restore_file(&mut self, file: FileVersion) -> Result<FileRestore, Failure> {
        let now = clock::wall().unix_ms();
        let ttl_ms = file.expires.map(|end| end.unix_ms().saturating_sub(now).min(TTL_MS_MAX));
        if ttl_ms == Some(0) {
            return Ok(FileRestore::Expired);
        }
        if self.is_superseded(&file).await? {
            return Ok(FileRestore::Superseded);
        }
        let put =
            ops::files::put_again(self.state, &file, FilePutQuery { ttl_ms, ..FilePutQuery::default() });
        let put = put.await?;
        // Reading a large file takes minutes.
        if self.is_superseded(&file).await? {
            return Ok(FileRestore::Superseded);
        }
        put.finish().await?;
        let restored = record([&files::key_of_name(&file.name)], rand::random());
        commit(self.state, vec![restored], Wait::Local, None).await?;
        Ok(FileRestore::Named)
    }

    async fn is_superseded(&self, file: &FileVersion) -> Result<bool, Failure> {
        let file = file.clone();
        self.query(move |restore, present| files::is_superseded(restore, present, &file)).await
    }

    async fn report_unreadable(&mut self, mut keys: BTreeSet<Key>) -> Result<(), Failure> {
        // The daemon writes its services again by itself, and its own notes concern no person.
        keys.retain(|key| matches!(ReservedPrefix::of(key.as_str()), None | Some(ReservedPrefix::Files)));
        let found = self.query(move |_, present| {
            Vec::from_iter(keys.into_iter().map(|key| (present.get(&key).is_some(), key)))
        });
        for (exists, key) in found.await? {
            let list = if exists { &mut self.report.partial } else { &mut self.report.unreadable };
            list.push(&key.to_string());
        }
        Ok(())
    }
}
