//! Carries out the decisions of an import in batches, and saves what they overwrite.

use super::counters::Counters;
use super::decision::{Decision, Rules};
use super::plan::{self, Plan};
use super::record::Record;
use super::report::{Report, exists_failure, name_of};
use crate::engine::State;
use crate::ops::data::undo::{self, UndoTarget};
use crate::ops::keys::key::parse_field;
use crate::ops::keys::read::{self, FoundCell};
use crate::ops::keys::write::{self, Batch};
use chinwag_api::lines::at_line;
use chinwag_api::{
    Existing, Failure, ImportQuery, Imported, Kind, Operation, PlannedChange, SkipReason, WriteRequest,
};
use chinwag_os::clock;

/// An import in progress.
pub(crate) struct ImportWriter<'a> {
    state: &'a State,
    query: &'a ImportQuery,
    counters: Counters,
    /// The keys of the next batch. A key whose operations don't fit into one batch is alone.
    batch: Vec<KeyWrite>,
    report: Report,
}

/// The writes for one line.
struct KeyWrite {
    line: u64,
    name: String,
    /// The content that the writes replace.
    overwritten: Option<FoundCell>,
    guard: Operation,
    plan: Plan,
}

impl<'a> ImportWriter<'a> {
    /// `done` has what is known of the reply already.
    pub(super) fn new(state: &'a State, query: &'a ImportQuery, counters: Counters, done: Imported) -> Self {
        ImportWriter { state, query, counters, batch: Vec::new(), report: Report::new(done) }
    }

    #[cfg(test)]
    pub(crate) fn without_file(state: &'a State, query: &'a ImportQuery) -> Self {
        ImportWriter::new(state, query, Counters::new(query.counters), Imported::default())
    }

    /// Reads the page's keys, and adds their writes to the batch. A full batch is written.
    pub(crate) async fn plan(&mut self, page: Vec<Record>) -> Result<(), Failure> {
        // This precedes the read, so that the read shows the writes that it has waited for.
        self.counters.prepare(self.state, &page).await?;

        // An invalid key counts as absent, so that its batch is refused like any other.
        let keys = page.iter().map(|Record { cell, .. }| parse_field(&cell.key, &cell.field).ok());
        let found = read::find_all(self.state, keys.collect()).await?;
        for (record, found) in page.into_iter().zip(found) {
            let line = record.line;
            let name = name_of(&record.cell);
            let existing = self.query.existing;
            let rules = Rules { existing, counters: &self.counters, now_unix_ms: clock::wall().unix_ms() };

            match rules.decide(&record, found.as_ref().map(|found| &found.cell)) {
                Decision::Unchanged => self.report.count_unchanged(),
                Decision::Kept => self.report.count_kept(&name),
                Decision::Omitted(omitted) => self.report.count_omitted(&name, omitted),
                Decision::Exists => return Err(exists_failure(line, &name)),
                Decision::Write { plan, guard, overwrites } => {
                    if self.query.dry_run {
                        self.predict(&record, found.as_ref(), &name)?;
                    }
                    let mut overwritten = found.filter(|_| overwrites);
                    if let (Some(found), Some(wanted)) = (&mut overwritten, record.cell.content.value()) {
                        // Of the values in a conflict, the file's own is not lost.
                        found.writes.retain(|write| write.value.as_bytes() != wanted.as_bytes());
                    }
                    self.add(KeyWrite { line, name, overwritten, guard, plan }).await?;
                }
            }
        }
        Ok(())
    }

    /// Lists the change of a dry run, or fails as the guard of its write would.
    fn predict(&mut self, record: &Record, found: Option<&FoundCell>, name: &str) -> Result<(), Failure> {
        if self.query.existing == Existing::Fail && found.is_some() {
            return Err(exists_failure(record.line, name));
        }
        let present = found.map(|found| found.cell.content.clone());
        self.report.list_change(PlannedChange {
            key: name.to_owned(),
            present,
            wanted: record.cell.content.clone(),
        });
        Ok(())
    }

    async fn add(&mut self, write: KeyWrite) -> Result<(), Failure> {
        if self.query.dry_run {
            self.count_written(write);
            return Ok(());
        }
        let ops = self.batch.iter().chain([&write]).flat_map(|write| &write.plan.ops);
        if ops.map(plan::weight).sum::<usize>() > plan::BATCH_WEIGHT_MAX {
            self.flush().await?;
        }
        self.batch.push(write);
        Ok(())
    }

    /// Saves the values that the batch overwrites, and writes it without the keys that other clients have
    /// written since the plan.
    pub(crate) async fn flush(&mut self) -> Result<(), Failure> {
        let mut batch = std::mem::take(&mut self.batch);
        if self.query.undo {
            self.save_overwritten(&batch).await?;
        }

        self.write_guarded(&mut batch).await?;
        for write in batch {
            // A large set or map needs more operations than one write can have.
            let mut rest = &write.plan.ops[plan::batch_len(&write.plan.ops)..];
            while !rest.is_empty() {
                let (ops, later) = rest.split_at(plan::batch_len(rest));
                let partly = |failure| write.refusal(failure).because("it was written in part");
                self.write(ops.to_vec()).await.map_err(partly)?;
                rest = later;
            }
            self.count_written(write);
        }
        Ok(())
    }

    async fn save_overwritten(&mut self, batch: &[KeyWrite]) -> Result<(), Failure> {
        let overwritten = batch.iter().filter_map(|write| write.overwritten.as_ref());
        let cells = Vec::from_iter(overwritten.map(|found| found.cell.clone()));
        if cells.is_empty() {
            return Ok(());
        }
        let target = self.report.undo_file().cloned().map_or(UndoTarget::Restore, UndoTarget::Earlier);
        let file = undo::save(self.state, target, cells).await?;
        self.report.set_undo_file(file.path());
        Ok(())
    }

    /// Writes the first operations of all keys at once. If another client has changed a key, its guard fails
    /// the whole write. That key is then removed from `batch`, and the others are tried again.
    async fn write_guarded(&mut self, batch: &mut Vec<KeyWrite>) -> Result<(), Failure> {
        while let (Some(first), Some(last)) = (batch.first(), batch.last()) {
            let mut ops = Vec::new();
            // For each operation, the position of its key in `batch`.
            let mut positions = Vec::new();
            for (position, write) in batch.iter().enumerate() {
                ops.push(write.guard.clone());
                ops.extend_from_slice(&write.plan.ops[..plan::batch_len(&write.plan.ops)]);
                positions.resize(ops.len(), position);
            }

            let Err(failure) = self.write(ops).await else { break };
            let at = positions[failure.op.unwrap_or(0)];
            if failure.kind != Kind::ConditionFailed || self.query.existing == Existing::Fail {
                let mut failure = batch[at].refusal(failure);
                if batch.len() > 1 && !matches!(failure.kind, Kind::Gone | Kind::Timeout) {
                    failure.because.push(format!("lines {} to {} were not written", first.line, last.line));
                }
                return Err(failure);
            }

            let name = batch.remove(at).name;
            match self.query.existing {
                Existing::Skip => self.report.count_kept(&name),
                _ => self.report.count_omitted(&name, SkipReason::Changed.into()),
            }
        }
        Ok(())
    }

    async fn write(&self, ops: Vec<Operation>) -> Result<(), Failure> {
        write::write(self.state, Batch::new(WriteRequest { ops, ..WriteRequest::default() })?).await.map(drop)
    }

    fn count_written(&mut self, write: KeyWrite) {
        self.report.count_omitted(&write.name, write.plan.omitted);
        self.report.count_written();
        if let Some(found) = write.overwritten {
            self.report.count_overwritten(write.name, found.writes);
        }
    }

    pub(crate) fn finish(self) -> Imported {
        self.report.finish()
    }
}

impl KeyWrite {
    /// The import's error for a refusal of this write.
    fn refusal(&self, mut failure: Failure) -> Failure {
        if failure.kind != Kind::ConditionFailed {
            failure.op = None;
            return at_line(self.line, failure);
        }
        // The first cause of an unmet condition describes the key.
        failure.because.into_iter().take(1).fold(exists_failure(self.line, &self.name), Failure::because)
    }
}
