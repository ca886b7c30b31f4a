use super::backup::{self, BatchSize, Completeness, OmittedValues, Plan};
use crate::commands::write::WaitArgs;
use crate::context::Context;
use crate::exit::Abort;
use crate::input::at_line;
use crate::render::text;
use crate::render::time::now_unix_ms;
use crate::render::value::key_path;
use chinwag_api::{
    Cell, CellKind, CellQuery, Client, Condition, Content, Exit, Failure, Kind, Operation, Schema, WriteOp,
    WriteReply,
};
use serde::Serialize;
use std::path::PathBuf;

/// The most deletions of existing values in one request. Together with a full batch they stay within the request limit.
const DELETIONS_MAX: usize = 2 * BatchSize::BATCH_WRITES;
/// The most attempts to write a batch whose keys other clients keep changing.
const BATCH_ATTEMPTS_MAX: usize = 8;

/// Import keys from `chinwag data export` or `consul kv export`
///
/// The whole file is verified first. If it is damaged, truncated or empty, nothing is written and the exit code is 1. Lines
/// without a `checksum`, such as those written by hand, are not verified.
///
/// Keys are written in batches. A key that already exists is an error, unless --existing says otherwise. The first error
/// ends the import and names its line, and earlier batches stay written. To continue, run it again with `--existing skip`,
/// or with `--existing overwrite` if the file has sets of more than 256 elements, which may have been written in part.
///
/// A value with a --ttl gets the time that it has left, or is omitted if it has expired. Values written with --ephemeral
/// are skipped. A key that was in conflict gets all its values again. From Consul, flags other than 0 are skipped, and so
/// are keys and values beyond chinwag's limits. If anything is skipped, its key is listed and the exit code is 1.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  chinwag data import keys.jsonl --existing skip\n  consul kv export app/ | chinwag data import"
)]
pub(crate) struct ImportArgs {
    /// The file to import [default: standard input]
    file: Option<PathBuf>,
    /// What to do with a key that already exists
    #[arg(long, value_enum, value_name = "WHAT", default_value_t)]
    existing: Existing,
    /// Accept an export with missing lines, such as the output of grep or head
    #[arg(long)]
    partial: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

/// The value of `--existing`: what an import does with a key that the daemon already has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub(crate) enum Existing {
    /// End with an error
    #[default]
    Fail,
    /// Leave the key as it is
    Skip,
    /// Delete the key, then write the line
    Overwrite,
    /// Add the line's type beside the key's other types, as a conflict; skip a key that has this type
    AddType,
}

/// The numbers of keys that an import wrote or skipped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
struct Imported {
    /// Number of written keys, including overwritten keys.
    imported: u64,
    /// Number of written keys that existed before the import.
    overwritten: u64,
    /// Number of existing keys that the import left unchanged.
    kept: u64,
    #[serde(flatten)]
    omitted: OmittedValues,
}

impl Schema for Imported {
    const SCHEMA: &'static str = "chinwag.import/1";
}

impl ImportArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let completeness = if self.partial { Completeness::Partial } else { Completeness::Whole };
        let backup::Export { cells, omitted } =
            backup::read(self.file.as_deref(), completeness, |_| true, &mut context.out)
                .map_err(with_partial_hint)?;
        // Empty input usually comes from an export that failed at once, or from a truncated file.
        if cells.is_empty() && omitted.is_empty() {
            return Err(Failure::new(Kind::NoSuchKey, "the input has no keys").into());
        }
        let mut import = Import::new(client, self.existing, self.wait.clone());
        import.done.omitted = omitted;
        for (line, cell) in cells {
            import
                .add_line(line, &cell)
                .await
                .map_err(|failure| self.with_arguments(import.with_progress(failure)))?;
        }
        import.flush().await.map_err(|failure| self.with_arguments(import.with_progress(failure)))?;
        if !context.out.json(&import.done)? {
            context.out.line(&import.summary().await)?;
        }
        Ok(import.done.omitted.report(&mut context.out)?)
    }

    /// Adds this command's file and `--partial` to the hints that suggest another import.
    fn with_arguments(&self, mut failure: Failure) -> Failure {
        let file = self.file.as_ref().map_or_else(String::new, |file| format!(" {}", text::argument(file)));
        let partial = if self.partial { " --partial" } else { "" };
        for hint in &mut failure.tries {
            *hint = hint.replacen("chinwag data import", &format!("chinwag data import{file}{partial}"), 1);
        }
        failure
    }
}

/// Adds the hint `--partial` to the error about a damaged or incomplete file.
fn with_partial_hint(failure: Failure) -> Failure {
    match failure.kind {
        Kind::CheckFailed => {
            failure.hint("--partial, to import the lines that are left; remove damaged ones first")
        }
        _ => failure,
    }
}

/// An import in progress.
pub(crate) struct Import {
    client: Client,
    existing: Existing,
    wait: WaitArgs,
    /// The operations of the next batch, which are not written yet.
    batch: Vec<LinePart>,
    done: Imported,
    /// The numbers of the lines that were skipped because their key exists. Later batches may have more parts of the last line.
    existing_lines: Vec<u64>,
    /// The keys or fields of `existing_lines`.
    kept_keys: Vec<String>,
    last: Option<WriteReply>,
}

/// One operation of an input line. A line with a large set or a map has several parts.
struct LinePart {
    line: u64,
    op: Operation,
    /// The path of the field that the line writes; empty if the line writes the whole key.
    at: Vec<String>,
    /// The types that the line writes.
    kinds: Vec<CellKind>,
    /// Whether this is the first part of its line. The first part has the condition that the key still matches `found`.
    is_first: bool,
    found: KeyState,
    /// Whether an existing map was deleted to make room for this part.
    has_replaced: bool,
    /// The values of the line that no part writes. Only the first part of a line has them.
    omitted: OmittedValues,
}

/// The state of a key when it was last read.
enum KeyState {
    Absent,
    Present { kinds: Vec<CellKind>, condition: Option<Condition> },
}

impl LinePart {
    /// Formats the key or field that the part's line writes, for messages.
    fn key_path(&self) -> String {
        key_path(self.op.op.key(), &self.at)
    }
}

/// Returns the types of a key's content: several if the key has a type conflict.
fn kinds_of(content: &Content) -> Vec<CellKind> {
    match content {
        Content::Conflict { contents } => contents.iter().map(Content::kind).collect(),
        content => vec![content.kind()],
    }
}

/// Returns the number of writes that are needed to delete `content`.
fn deletions_of(content: &Content) -> usize {
    match content {
        Content::Map { fields } => fields.values().map(deletions_of).sum(),
        Content::Conflict { contents } => contents.iter().map(deletions_of).sum(),
        _ => 1,
    }
}

impl Import {
    pub(crate) fn new(client: Client, existing: Existing, wait: WaitArgs) -> Self {
        let (batch, done) = (Vec::new(), Imported::default());
        Import {
            client,
            existing,
            wait,
            batch,
            done,
            existing_lines: Vec::new(),
            kept_keys: Vec::new(),
            last: None,
        }
    }

    /// Adds a line's operations to the batch. A full batch is written first.
    pub(crate) async fn add_line(&mut self, line: u64, cell: &Cell) -> Result<(), Failure> {
        let Plan { mut ops, mut omitted } = Plan::new(cell, None, now_unix_ms());
        if self.existing == Existing::AddType {
            ops.iter_mut().for_each(|op| op.concurrent = true);
        }
        for (number, op) in ops.into_iter().enumerate() {
            let is_first = number == 0;
            // If the batch already writes this key, flush it first, so that the second line sees the first line's write.
            let is_there = is_first && self.batch.iter().any(|part| part.op.op.key() == op.op.key());
            let size =
                self.batch.iter().fold(BatchSize::of(&op.op), |sum, part| sum + BatchSize::of(&part.op.op));
            if is_there || !size.fits_batch() {
                self.flush().await?;
            }
            let (at, omitted) = (cell.field.clone(), std::mem::take(&mut omitted));
            self.batch.push(LinePart {
                line,
                op,
                at,
                kinds: kinds_of(&cell.content),
                is_first,
                found: KeyState::Absent,
                has_replaced: false,
                omitted,
            });
        }
        self.done.omitted.append(omitted);
        Ok(())
    }

    /// Writes the batch.
    pub(crate) async fn flush(&mut self) -> Result<(), Failure> {
        self.read_maps().await?;
        for _ in 0..BATCH_ATTEMPTS_MAX {
            let skipped = self.existing_lines.last().copied();
            self.batch.retain(|part| skipped != Some(part.line));
            if self.batch.is_empty() {
                return Ok(());
            }
            let (ops, part_of) = self.request();
            let failure = match self.client.write(&self.wait.request(ops)).await {
                Ok(reply) => return self.record_written_batch(reply),
                Err(failure) => failure,
            };
            let part = failure.op.map_or(0, |op| part_of.get(op).copied().unwrap_or_default());
            // A key has changed since it was read, or was not read yet.
            let is_changed = matches!(
                failure.kind,
                Kind::ConditionFailed | Kind::WrongKind | Kind::NoSuchKey | Kind::Conflict
            );
            if self.existing == Existing::Fail || !is_changed {
                return Err(self.refused_batch_failure(part, failure));
            }
            self.read_keys(part).await?;
            // The field does not exist, and its parent is not a map, so a retry can't succeed.
            let part_at = self.batch.get(part).filter(|_| failure.kind == Kind::WrongKind);
            if part_at.is_some_and(|part| !part.at.is_empty() && matches!(part.found, KeyState::Absent)) {
                return Err(self.refused_batch_failure(part, failure));
            }
        }
        Err(Failure::new(Kind::Busy, "other clients keep writing the same keys")
            .because(format!("line {} and those near it", self.batch.first().map_or(0, |part| part.line))))
    }

    /// Returns the number of keys that were written.
    pub(crate) fn imported(&self) -> u64 {
        self.done.imported
    }

    /// The values that were not written.
    pub(crate) fn omitted(&self) -> &OmittedValues {
        &self.done.omitted
    }

    /// The numbers of the lines that were skipped because their key exists.
    pub(crate) fn existing_lines(&self) -> &[u64] {
        &self.existing_lines
    }

    /// Returns the operations of the batch, and for each operation the index of its part.
    fn request(&self) -> (Vec<Operation>, Vec<usize>) {
        let (mut ops, mut part_of) = (Vec::new(), Vec::new());
        for (number, part) in self.batch.iter().enumerate() {
            if part.is_first {
                match &part.found {
                    KeyState::Absent => {
                        ops.push(Operation { condition: Some(Condition::Absent), ..part.op.clone() });
                    }
                    KeyState::Present { .. } if self.existing == Existing::AddType => {
                        ops.push(part.op.clone())
                    }
                    KeyState::Present { kinds, condition } => {
                        let mut condition = condition.clone();
                        for kind in kinds {
                            let op = WriteOp::Del { key: part.op.op.key().to_owned(), kind: Some(*kind) };
                            let (field, condition) = (part.at.clone(), condition.take());
                            ops.push(Operation { field, condition, ..op.into() });
                        }
                        ops.push(part.op.clone());
                    }
                }
            } else {
                ops.push(part.op.clone());
            }
            part_of.resize(ops.len(), number);
        }
        (ops, part_of)
    }

    /// Reads the maps that the batch writes, because a condition on a field does not cover the whole map. A map to overwrite is
    /// deleted in a separate request, because its deletion can fill a batch.
    async fn read_maps(&mut self) -> Result<(), Failure> {
        for number in 0..self.batch.len() {
            let part = &self.batch[number];
            if !part.is_first || part.op.field.len() == part.at.len() {
                continue;
            }
            let Some(cell) = self.cell(number).await? else { continue };
            match self.existing {
                Existing::Fail => {
                    let exists = Failure::new(Kind::ConditionFailed, format!("{} exists", part.key_path()));
                    return Err(self.refused_batch_failure(number, exists));
                }
                Existing::Skip | Existing::AddType => return self.read_keys(number).await,
                Existing::Overwrite if cell.content.kind() == CellKind::Map => {
                    self.delete_map(number, &cell)
                        .await
                        .map_err(|failure| self.refused_batch_failure(number, failure))?;
                }
                // A value of another type makes the daemon refuse the batch; the retry deletes that value.
                Existing::Overwrite => {}
            }
        }
        Ok(())
    }

    /// Reads the key or field that a part writes.
    async fn cell(&self, number: usize) -> Result<Option<Cell>, Failure> {
        let part = &self.batch[number];
        match self.client.field(part.op.op.key(), &part.at, &CellQuery::default()).await {
            Ok(cell) => Ok(Some(cell)),
            Err(failure) if failure.kind == Kind::NoSuchKey => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    async fn delete_map(&mut self, number: usize, cell: &Cell) -> Result<(), Failure> {
        let part = &self.batch[number];
        let op = WriteOp::Del { key: part.op.op.key().to_owned(), kind: Some(CellKind::Map) };
        let condition = cell.version.map(Condition::Version);
        let op = Operation { field: part.at.clone(), condition, ..op.into() };
        self.client.write(&self.wait.request(vec![op])).await?;
        self.batch[number].has_replaced = true;
        Ok(())
    }

    /// Reads the current state of the batch's keys, starting at the part with index `from`.
    async fn read_keys(&mut self, from: usize) -> Result<(), Failure> {
        let mut deletions = 0;
        for number in from..self.batch.len() {
            if !self.batch[number].is_first {
                continue;
            }
            let mut cell = self.cell(number).await?;
            if let Some(found) = &cell
                && self.existing == Existing::Overwrite
            {
                deletions += deletions_of(&found.content);
                // Further deletions would not fit into the batch, so the map is deleted in a separate request.
                if deletions > DELETIONS_MAX && kinds_of(&found.content).contains(&CellKind::Map) {
                    match self.delete_map(number, found).await {
                        Ok(()) => cell = self.cell(number).await?,
                        // Another client changed the map: the daemon will refuse the batch, and the retry reads the key again.
                        Err(failure) if matches!(failure.kind, Kind::ConditionFailed | Kind::NoSuchKey) => {}
                        Err(failure) => return Err(self.refused_batch_failure(number, failure)),
                    }
                }
            }
            self.batch[number].found = match cell {
                Some(Cell { content, version, .. }) => KeyState::Present {
                    kinds: kinds_of(&content),
                    condition: version.map(Condition::Version),
                },
                None => KeyState::Absent,
            };
        }
        if matches!(self.existing, Existing::Skip | Existing::AddType) {
            let is_any_type = self.existing == Existing::Skip;
            let exists = |part: &&LinePart| match &part.found {
                KeyState::Present { kinds, .. } => {
                    is_any_type || kinds.iter().any(|kind| part.kinds.contains(kind))
                }
                KeyState::Absent => false,
            };
            let lines: Vec<u64> = self.batch.iter().filter(exists).map(|part| part.line).collect();
            self.done.kept += lines.len() as u64;
            self.kept_keys.extend(self.batch.iter().filter(exists).map(LinePart::key_path));
            self.batch.retain(|part| !lines.contains(&part.line));
            self.existing_lines.extend(lines);
        }
        Ok(())
    }

    fn record_written_batch(&mut self, reply: WriteReply) -> Result<(), Failure> {
        for part in self.batch.drain(..).filter(|part| part.is_first) {
            self.done.imported += 1;
            let has_replaced = part.has_replaced || matches!(part.found, KeyState::Present { .. });
            self.done.overwritten += u64::from(has_replaced && self.existing == Existing::Overwrite);
            self.done.omitted.append(part.omitted);
        }
        let met = self.wait.check_met(&reply);
        self.last = Some(reply);
        met
    }

    /// Converts the daemon's refusal of a batch to an error that names the line of the failed part.
    fn refused_batch_failure(&self, part: usize, mut failure: Failure) -> Failure {
        let Some(of_line) = self.batch.get(part) else { return failure };
        let line = &of_line.line;
        if failure.kind == Kind::ConditionFailed {
            failure.message = format!("{} already exists", of_line.key_path());
            failure.because.truncate(1);
            failure.tries =
                ["chinwag data import --existing skip", "chinwag data import --existing overwrite"]
                    .map(Into::into)
                    .to_vec();
        }
        if failure.op.is_some() || self.batch.len() == 1 || failure.kind == Kind::ConditionFailed {
            failure = at_line(*line, failure);
        }
        failure.op = None;
        let lines = self.batch.iter().map(|part| part.line);
        let (first, last) = (lines.clone().min().unwrap_or_default(), lines.max().unwrap_or_default());
        match first == last {
            true => failure,
            false => failure.because(format!("lines {first} to {last} were not written")),
        }
    }

    /// Adds to `failure` the number of keys that were already written.
    fn with_progress(&self, failure: Failure) -> Failure {
        match self.done.imported {
            0 => failure,
            1 => failure.because("1 key before this line was written"),
            count => failure.because(format!("{} before this line were written", text::count(count, "key"))),
        }
    }

    async fn summary(&self) -> String {
        let Imported { imported, overwritten, kept, ref omitted } = self.done;
        let mut summary = format!("{} imported", text::count(imported, "key"));
        if overwritten > 0 {
            summary += &format!(" ({} overwritten)", text::thousands(overwritten));
        }
        if kept > 0 {
            summary += &format!(" · {} kept ({})", text::thousands(kept), text::names(&self.kept_keys));
        }
        summary += &omitted.summary();
        match &self.last {
            // With --wait, every batch has reached the required members, so the last reply is representative of all batches.
            Some(reply) => format!("{summary} · {}", self.wait.format_replication(&self.client, reply).await),
            None => summary,
        }
    }
}
