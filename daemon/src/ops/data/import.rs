//! Writes the keys of an export: an import, the restore of a snapshot, and the undo of a delete.
//!
//! For each page of the file ([`source`]), the present keys are read, and the writes that turn them into the
//! file's keys are planned ([`plan`]) and written in batches. A key is written only if it still has the
//! version that was read, so an import never overwrites a value that it hasn't seen.
//! Planning again after an interruption continues the import. Only a counter can count twice, so it has a rule
//! of its own ([`counters`]).

mod consul;
mod counters;
mod document;
mod line;
mod pending;
mod plan;
mod record;
mod source;

pub(crate) use record::Record;

use super::undo::{self, UndoTarget};
use super::{loss, snapshots};
use crate::engine::{State, awaited};
use crate::ops::keys::key::{parse_field, parse_pattern};
use crate::ops::keys::write::{self, Batch};
use crate::ops::keys::{barrier, read, reader};
use bytes::Bytes;
use chinwag_api::export::{UNDO_PREFIX, is_copy_of};
use chinwag_api::lines::at_line;
use chinwag_api::{
    Cell, Existing, Failure, ImportQuery, Imported, Kind, Operation, Pattern, PlannedChange, SkipReason,
    WriteOp, WriteReply, WriteRequest,
};
use chinwag_base::ReservedPrefix;
use chinwag_base::limits::{IMPORT_CHANGES_BYTES_MAX, IMPORTS_MAX, KEY_BYTES_MAX};
use chinwag_os::clock;
use chinwag_os::task::spawn_blocking;
use chinwag_store::unsent;
use counters::Counters;
use document::Document;
use futures::{Stream, TryStreamExt as _};
use plan::{Omitted, Plan};
use source::{LineLimits, ReadOptions};
use std::fs::File;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// Imports `body`, or the snapshot that `query` names. Skipped values and an unmet wait are not errors: see
/// [`Imported::is_complete`].
///
/// # Errors
/// If the file is damaged, or a pattern matches none of its keys, nothing is written. After a refused
/// batch, the earlier batches stay written.
pub(crate) async fn import(
    state: &State,
    query: ImportQuery,
    body: impl Stream<Item = Result<Bytes, Failure>>,
) -> Result<Imported, Failure> {
    let started = clock::now();
    state.overlay_engine().await?;

    if !query.dry_run {
        // A wait for more members than there are is refused before the body is read.
        write_nothing(state, &query, Some(0)).await.map_err(|mut failure| {
            if failure.kind == Kind::Inconclusive {
                failure.message =
                    "this member may lack keys that the import would write a second time".into();
            }
            failure
        })?;
    }
    barrier::pass(state, query.timeout_ms.map(Duration::from_millis)).await?;

    let Some(_slot) = state.locks().imports.try_take() else {
        return Err(Failure::new(Kind::Busy, format!("{IMPORTS_MAX} imports are already running")));
    };
    let patterns = query.pattern.as_deref().unwrap_or("*").split('\n').map(|text| parse_pattern(Some(text)));
    let patterns: Vec<Pattern> = patterns.collect::<Result<_, _>>()?;

    let document = Document::of(&query)?;

    let dir = state.data_dir().path();
    let mut import = Import::new(state, &query);
    let file = match &query.snapshot {
        None => source::receive(dir, body).await?,
        Some(_) if pin!(body).try_next().await?.is_some() => {
            return Err(Failure::new(Kind::BadRequest, "an import has a body or a snapshot, not both"));
        }
        Some(name) => {
            let (file, name) = snapshots::open(dir, name)?;
            import.done.snapshot = Some(name);
            file
        }
    };
    let file = Arc::new(file);

    let is_snapshot = query.snapshot.is_some();
    let is_own = !is_snapshot && is_own_file(state, file.clone()).await?;
    // This member has had the increments of an undo file, and those of unsent keys will never arrive.
    if is_own {
        import.counters = Counters::All;
    }
    // The daemon must restore whatever it has held and saved itself.
    let limits = if is_snapshot || is_own || query.force { LineLimits::LIFTED } else { LineLimits::DEFAULT };
    let options = ReadOptions { is_partial: query.partial, limits, document };

    if !query.dry_run && !query.force {
        check_not_awaited(state, is_snapshot, file.clone(), options.clone()).await?;
    }
    import.run(file.clone(), options, patterns).await.map_err(|failure| import.with_progress(failure))?;

    let has_all = import.done.kept.count == 0 && !import.done.skipped.contains_key(&SkipReason::Changed);
    if has_all && !query.dry_run && query.pattern.is_none() {
        let dir = dir.to_owned();
        // If this fails, `join` and `doctor` keep naming the file.
        let _ = spawn_blocking(move || unsent::mark_imported(&dir, &file)).await;
    }
    if let Some(reply) = &mut import.done.replication {
        reply.after_ms = clock::now().since(started).as_secs_f64() * 1_000.0;
    }
    Ok(import.done)
}

/// Whether `file` is one of this daemon's undo files, or has its unsent keys.
async fn is_own_file(state: &State, file: Arc<File>) -> Result<bool, Failure> {
    let dir = state.data_dir().path().to_owned();
    let find = move || {
        let undos = undo::list(&dir, UNDO_PREFIX).into_iter().map(|undo| undo.path);
        let unsent = unsent::files(&dir).into_iter().map(|(file, _)| file);
        // A file that can't be read may just have been removed.
        undos.chain(unsent).any(|path| is_copy_of(&path, &file).unwrap_or(false))
    };
    spawn_blocking(find).await.map_err(panicked)
}

fn panicked(panic: impl std::fmt::Display) -> Failure {
    Failure::new(Kind::Internal, panic.to_string())
}

/// Refuses old state that this member has lost, and that another one may still have.
async fn check_not_awaited(
    state: &State,
    is_snapshot: bool,
    file: Arc<File>,
    options: ReadOptions,
) -> Result<(), Failure> {
    let dir = state.data_dir().path().to_owned();
    let is_pending = move || pending::is_pending(&dir, &file, &options);
    if !is_snapshot && !spawn_blocking(is_pending).await.map_err(panicked)?? {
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

/// Deletes a key that can't exist. That is refused like any write,
/// and its wait is for all writes that this daemon has.
async fn write_nothing(
    state: &State,
    query: &ImportQuery,
    timeout_ms: Option<u64>,
) -> Result<WriteReply, Failure> {
    let ops = vec![WriteOp::Del { key: ReservedPrefix::Services.as_str().to_owned(), kind: None }.into()];
    let request = WriteRequest { ops, wait: query.wait, timeout_ms, ..WriteRequest::default() };
    Ok(WriteReply {
        results: Vec::new(),
        ..write::write(state, Batch::new(request)?.without_barrier()).await?
    })
}

/// An import in progress.
pub(crate) struct Import<'a> {
    state: &'a State,
    query: &'a ImportQuery,
    /// The keys of the next batch. A key whose operations don't fit into one batch is alone.
    batch: Vec<KeyWrite>,
    /// The size of a dry run's changes as JSON.
    changes_bytes: usize,
    counters: Counters,
    done: Imported,
}

/// The writes for one line.
struct KeyWrite {
    line: u64,
    name: String,
    /// The content that the writes replace.
    overwritten: Option<Cell>,
    /// The condition that the key is as it was read.
    guard: Operation,
    plan: Plan,
}

impl<'a> Import<'a> {
    pub(crate) fn new(state: &'a State, query: &'a ImportQuery) -> Self {
        let counters = Counters::new(query.counters);
        Import { state, query, batch: Vec::new(), changes_bytes: 0, counters, done: Imported::default() }
    }

    async fn run(
        &mut self,
        file: Arc<File>,
        options: ReadOptions,
        patterns: Vec<Pattern>,
    ) -> Result<(), Failure> {
        let (sender, mut pages) = tokio::sync::mpsc::channel(1);
        let reader = spawn_blocking(move || source::send_pages(&file, &options, &patterns, &sender));
        while let Some(page) = pages.recv().await {
            self.plan(page).await?;
            self.flush().await?;
        }
        let survey = reader.await.map_err(panicked)??;
        if !survey.unmatched.is_empty() {
            return Err(self.no_keys_failure(&survey.unmatched));
        }
        self.done.unverified = survey.unverified;
        if !self.query.dry_run {
            self.done.replication = Some(write_nothing(self.state, self.query, self.query.timeout_ms).await?);
        }
        Ok(())
    }

    /// Reads the page's keys, and adds their writes to the batch. A full batch is written.
    pub(crate) async fn plan(&mut self, page: Vec<Record>) -> Result<(), Failure> {
        // This precedes the read, so that the read shows the writes that it has waited for.
        self.counters.prepare(self.state, &page).await?;

        // An invalid key counts as absent, so that its batch is refused like any other.
        let keys: Vec<_> =
            page.iter().map(|Record { cell, .. }| parse_field(&cell.key, &cell.field).ok()).collect();
        let present = read::find_all(self.state, keys).await?;
        for (record, present) in page.into_iter().zip(present) {
            let Some(write) = self.plan_key(record, present)? else { continue };
            let ops = self.batch.iter().chain([&write]).flat_map(|write| &write.plan.ops);
            if ops.map(plan::weight).sum::<usize>() > plan::BATCH_WEIGHT_MAX {
                self.flush().await?;
            }
            self.batch.push(write);
        }
        Ok(())
    }

    /// Returns the writes for a line. A line without writes is counted instead.
    fn plan_key(&mut self, record: Record, present: Option<Cell>) -> Result<Option<KeyWrite>, Failure> {
        let Record { line, cell: wanted, skipped } = record;
        let existing = self.query.existing;
        let name = name_of(&wanted);
        let has_type = |present: &Cell| {
            wanted.content.types().iter().any(|content| present.content.has_type(content.kind()))
        };
        let is_added = existing == Existing::AddType && !present.as_ref().is_some_and(has_type);

        // For `Fail`, the key is expected to be absent. The write's condition refuses the batch, and
        // describes the key.
        let expected = if existing == Existing::Fail { None } else { present.as_ref() };
        // A type that is added beside the key's other types replaces nothing.
        let compared = if is_added { None } else { expected };
        let mut plan = Plan::new(&wanted, compared, existing == Existing::Skip, clock::wall().unix_ms());
        plan.omitted.skipped.extend(skipped);

        if plan.ops.is_empty() && plan.omitted == Omitted::default() {
            if present.is_some() {
                self.done.unchanged += 1;
            }
            return Ok(None);
        }
        if compared.is_some() && existing != Existing::Overwrite {
            self.done.kept.push(&name);
            return Ok(None);
        }

        if is_added {
            for op in &mut plan.ops {
                op.concurrent = true;
            }
        }
        if plan.ops.is_empty() {
            self.count_omitted(&name, plan.omitted);
            return Ok(None);
        }

        let guard = plan::guard(&wanted, expected);
        let write = KeyWrite { line, name, overwritten: compared.cloned(), guard, plan };
        let is_skipped = write.plan.writes_counter() && !self.counters.allows(&wanted);
        if !self.query.dry_run && !is_skipped {
            return Ok(Some(write));
        }

        // Nothing is written, so the failure of the write's condition must be predicted.
        if existing == Existing::Fail && present.is_some() {
            return Err(write.refusal(Failure::new(Kind::ConditionFailed, "")));
        }
        if is_skipped {
            // The whole key is skipped, because `Existing::Skip` would never add the counter to a map.
            self.count_omitted(&write.name, Omitted { expired: 0, skipped: [SkipReason::Counter].into() });
        } else {
            self.record_dry_run(write, present, wanted);
        }
        Ok(None)
    }

    /// Counts and lists a write that a dry run leaves out.
    fn record_dry_run(&mut self, write: KeyWrite, present: Option<Cell>, wanted: Cell) {
        let key = write.name.clone();
        let present = present.map(|cell| cell.content);
        let change = PlannedChange { key, present, wanted: wanted.content };
        self.changes_bytes += serde_json::to_vec(&change).map_or(0, |json| json.len());
        if self.changes_bytes <= IMPORT_CHANGES_BYTES_MAX {
            self.done.changes.push(change);
        }
        self.count_written(write);
    }

    /// Saves the values that the batch overwrites, and writes it without the keys that other clients have
    /// written since the plan.
    pub(crate) async fn flush(&mut self) -> Result<(), Failure> {
        let mut batch = std::mem::take(&mut self.batch);
        if self.query.undo && batch.iter().any(|write| write.overwritten.is_some()) {
            let cells = batch.iter().filter_map(|write| write.overwritten.clone()).collect();
            let target = match &self.done.undo_file {
                Some(file) => UndoTarget::Earlier(file.clone()),
                None => UndoTarget::Restore,
            };
            let file = undo::save(self.state, target, cells).await?;
            self.done.undo_file = Some(file.path().to_owned());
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
                Existing::Skip => self.done.kept.push(&name),
                _ => self.count_omitted(&name, Omitted { expired: 0, skipped: [SkipReason::Changed].into() }),
            }
        }
        Ok(())
    }

    async fn write(&self, ops: Vec<Operation>) -> Result<(), Failure> {
        write::write(self.state, Batch::new(WriteRequest { ops, ..WriteRequest::default() })?).await.map(drop)
    }

    fn count_written(&mut self, write: KeyWrite) {
        self.done.imported += 1;
        self.done.overwritten += u64::from(write.overwritten.is_some());
        self.count_omitted(&write.name, write.plan.omitted);
    }

    fn count_omitted(&mut self, name: &str, omitted: Omitted) {
        self.done.expired += omitted.expired;
        self.done.incomplete += u64::from(!omitted.skipped.is_empty());
        for reason in omitted.skipped {
            self.done.skipped.entry(reason).or_default().push(name);
        }
    }

    #[cfg(test)]
    pub(crate) fn into_reply(self) -> Imported {
        self.done
    }

    fn no_keys_failure(&self, unmatched: &[Pattern]) -> Failure {
        let snapshot = self.done.snapshot.as_ref().map(|name| format!("the snapshot {name}"));
        let file = snapshot.as_deref().unwrap_or("the input");
        let unmatched: Vec<&str> = unmatched.iter().map(Pattern::as_str).collect();
        let message = match &self.query.pattern {
            Some(_) => format!("no key in {file} matches {}", unmatched.join(" or ")),
            // Empty input usually comes from an export that failed at once, or from a truncated file.
            None => format!("{file} has no keys"),
        };
        let mut failure = Failure::new(Kind::NoSuchKey, message);
        failure.tries.extend(snapshot.map(|_| "chinwag data snapshots".into()));
        failure
    }

    fn with_progress(&self, failure: Failure) -> Failure {
        let failure = match self.done.imported {
            _ if failure.kind == Kind::CheckFailed && self.done.snapshot.is_some() => {
                failure.hint("chinwag data snapshots    lists others; each member has its own")
            }
            count if count == 0 || self.query.dry_run => failure,
            1 => failure.because("1 key before this line was written"),
            count => failure.because(format!("{count} keys before this line were written")),
        };
        match &self.done.undo_file {
            Some(file) => failure.because(format!("the overwritten values are in {}", file.display())),
            None => failure,
        }
    }
}

impl KeyWrite {
    /// Converts the refusal of a write to an error that names the line.
    fn refusal(&self, mut failure: Failure) -> Failure {
        if failure.kind == Kind::ConditionFailed {
            failure.message = format!("{} already exists", self.name);
            failure.because.truncate(1);
            failure.tries =
                ["skip", "overwrite"].map(|what| format!("chinwag data import --existing {what}")).into();
        }
        failure.op = None;
        at_line(self.line, failure)
    }
}

/// Formats a key or field for the reply: `key[field]`. An invalid key may be of any length, and is cut.
fn name_of(cell: &Cell) -> String {
    let name = cell.field.iter().fold(cell.key.clone(), |name, field| format!("{name}[{field}]"));
    name.chars().take(2 * KEY_BYTES_MAX).collect()
}
