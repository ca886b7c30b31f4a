use super::backup::{self, BatchSize, Completeness, OmissionReason, OmittedValues, Plan};
use super::snapshots::{FIRST_SNAPSHOT, list_snapshots};
use crate::commands::pattern::RULE;
use crate::commands::write::WaitArgs;
use crate::complete;
use crate::context::Context;
use crate::daemon::snapshots::Snapshot;
use crate::exit::Abort;
use crate::render::output::Output;
use crate::render::text;
use crate::render::time::now_unix_ms;
use crate::render::value::summary;
use chinwag_api::{
    Cell, CellQuery, Cells, CellsQuery, Client, Condition, Exit, Failure, Kind, Operation, Pattern, Schema,
    export,
};
use chinwag_base::key::printable;
use chinwag_os::fs::private_options;
use futures::future::try_join_all;
use jiff::Zoned;
use serde::Serialize;
use std::collections::VecDeque;
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// The most keys that are written concurrently.
const KEYS_IN_FLIGHT_MAX: usize = 64;

/// Restore keys from a snapshot
///
/// Matching keys that were changed or deleted since the snapshot get their old values back, on all members. Keys that are
/// not in the snapshot are left alone, and so are keys that another client writes during the restore.
///
/// The overwritten values are saved first, in a file for `chinwag data import`. After an error, run the same command again
/// to continue.
///
/// A value with a --ttl gets the time that it has left, or is omitted if it has expired. Values written with --ephemeral
/// are skipped. A key that was in conflict gets all its values again. If anything is skipped, its key is listed and the exit
/// code is 1.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag data restore latest 'app/*' --dry-run
  chinwag data restore 2026-12-23 greeting")]
pub(crate) struct RestoreArgs {
    /// `latest`, `yesterday`, or the start of a name from `chinwag data snapshots`, such as 2026-12-23
    snapshot: String,
    #[arg(required = true, value_name = "PATTERN", add = complete::keys())]
    #[arg(help = format!("The keys to restore, such as cfg/mail or 'cfg/*'. {RULE}"))]
    patterns: Vec<Pattern>,
    /// What to do with a key that has another value now
    #[arg(long, value_enum, value_name = "WHAT", default_value_t)]
    existing: Existing,
    /// Show what would be restored, and write nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

/// The value of `--existing`: what a restore does with a key that differs from the snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
enum Existing {
    /// Leave the key as it is, and restore only deleted keys
    Skip,
    /// Give the key its old value
    #[default]
    Overwrite,
}

/// The result of a restore or of a dry run.
#[derive(Debug, Default, Serialize)]
struct Restored {
    /// The name of the snapshot.
    snapshot: String,
    /// Number of keys that were restored.
    restored: u64,
    /// Number of keys that already had the snapshot's value.
    unchanged: u64,
    /// Number of keys with another value that `--existing skip` left as they are.
    kept: u64,
    #[serde(skip)]
    kept_keys: Vec<String>,
    #[serde(flatten)]
    omitted: OmittedValues,
    /// The file with the overwritten values, if there are any.
    overwritten: Option<PathBuf>,
}

impl Schema for Restored {
    const SCHEMA: &'static str = "chinwag.restore/1";
}

impl RestoreArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let data = client.status().await?.data;
        let snapshots = list_snapshots(&data)?;
        if snapshots.is_empty() {
            return Err(Failure::new(Kind::NotFound, "there are no snapshots yet")
                .because(FIRST_SNAPSHOT)
                .hint("chinwag data snapshots --take")
                .into());
        }
        let snapshot = find_snapshot(&snapshots, &self.snapshot, &Zoned::now())?;
        let is_wanted = |cell: &Cell| self.patterns.iter().any(|pattern| pattern.matches(&cell.key));
        let backup::Export { cells, .. } =
            backup::read(Some(&snapshot.path), Completeness::Whole, is_wanted, &mut context.out).map_err(
                |failure| {
                    let failure = failure.because(format!("the file is {}", snapshot.path.display()));
                    failure.hint("chinwag data snapshots    lists others; each member has its own")
                },
            )?;
        if cells.is_empty() {
            let patterns: Vec<&str> = self.patterns.iter().map(Pattern::as_str).collect();
            let message =
                format!("no key in the snapshot {} matches {}", snapshot.name, patterns.join(" or "));
            return Err(Failure::new(Kind::NoSuchKey, message).hint("chinwag data snapshots").into());
        }
        let mut present = CurrentCells::new(client.clone(), &self.patterns);
        let done = Restored { snapshot: snapshot.name.clone(), ..Restored::default() };
        let mut restore =
            Restore { client, wait: self.wait, data, waiting: Vec::new(), size: BatchSize::default(), done };
        for (_, was) in cells {
            let now = present.get(&was.key).await?;
            let Plan { ops, omitted } = Plan::new(&was, now.as_ref(), now_unix_ms());
            let is_unchanged = ops.is_empty() && omitted.is_empty();
            if self.existing == Existing::Skip && now.is_some() && !is_unchanged {
                restore.done.kept += 1;
                restore.done.kept_keys.push(was.key);
                continue;
            }
            restore.done.unchanged += u64::from(is_unchanged);
            restore.done.omitted.append(omitted);
            if ops.is_empty() {
                continue;
            }
            if !self.dry_run {
                restore.put(KeyRestore { key: was.key, now, ops }).await?;
                continue;
            }
            restore.done.restored += 1;
            if !context.out.is_json() {
                let now = now.map_or_else(|| "deleted".to_owned(), |now| summary(&now.content));
                context.out.line(&format!("{}: {now} → {}", printable(&was.key), summary(&was.content)))?;
            }
        }
        restore.flush().await?;
        let done = restore.done;
        if !context.out.json(&done)? {
            let report = done.summary(self.dry_run, &context.out);
            context.out.line(&report)?;
        }
        Ok(done.omitted.report(&mut context.out)?)
    }
}

/// A restore in progress.
struct Restore {
    client: Client,
    wait: WaitArgs,
    /// The daemon's data directory.
    data: PathBuf,
    /// The keys for the next flush. They are written concurrently, each key in its own requests.
    waiting: Vec<KeyRestore>,
    /// The total size of the operations in `waiting`.
    size: BatchSize,
    done: Restored,
}

/// The operations that restore one key.
struct KeyRestore {
    key: String,
    /// The key's content when the operations were planned.
    now: Option<Cell>,
    ops: Vec<Operation>,
}

impl Restore {
    async fn put(&mut self, repair: KeyRestore) -> Result<(), Failure> {
        self.size = repair.ops.iter().fold(self.size, |sum, op| sum + BatchSize::of(&op.op));
        self.waiting.push(repair);
        if self.waiting.len() < KEYS_IN_FLIGHT_MAX && self.size.fits_batch() {
            Ok(())
        } else {
            self.flush().await
        }
    }

    /// Saves the values that will be overwritten to a file, and then writes the waiting keys.
    async fn flush(&mut self) -> Result<(), Failure> {
        let waiting = std::mem::take(&mut self.waiting);
        self.size = BatchSize::default();
        let overwritten = export::encode(waiting.iter().filter_map(|repair| repair.now.as_ref()));
        if !overwritten.is_empty() {
            // The daemon deletes this file thirty days after its last change.
            let path = self.done.overwritten.get_or_insert_with(|| {
                let name = format!("replaced-by-restore-{}.jsonl", Zoned::now().strftime("%Y-%m-%d-%H%M%S"));
                self.data.join(name)
            });
            append(path, &overwritten).map_err(|error| {
                Failure::new(Kind::Storage, "the values to overwrite can't be saved, so they stay")
                    .because(format!("{}: {error}", path.display()))
            })?;
        }
        let written = try_join_all(waiting.iter().map(|repair| self.write(repair))).await;
        for (repair, is_written) in
            waiting.iter().zip(written.map_err(|failure| self.with_progress(failure))?)
        {
            match is_written {
                true => self.done.restored += 1,
                false => self.done.omitted.skip(&repair.key, OmissionReason::Changed),
            }
        }
        Ok(())
    }

    /// Restores one key. Returns false if another client has changed the key since it was read.
    async fn write(&self, KeyRestore { key, now, ops }: &KeyRestore) -> Result<bool, Failure> {
        let version = now.as_ref().and_then(|now| now.version);
        let mut ops = ops.clone();
        match ops.first_mut().filter(|first| first.field.is_empty()) {
            Some(first) => first.condition = Some(version.map_or(Condition::Absent, Condition::Version)),
            // A condition on a field doesn't cover its map, so the map is read again.
            None => match self.client.cell(key, &CellQuery::default()).await {
                Ok(cell) if cell.version == version => {}
                Err(failure) if failure.kind != Kind::NoSuchKey => return Err(failure),
                Err(_) if version.is_none() => {}
                _ => return Ok(false),
            },
        }
        for batch in split_into_batches(ops) {
            match self.client.write(&self.wait.request(batch)).await {
                Ok(reply) => self.wait.check_met(&reply)?,
                Err(failure) => {
                    let is_changed =
                        matches!(failure.kind, Kind::ConditionFailed | Kind::WrongKind | Kind::Conflict);
                    return if is_changed { Ok(false) } else { Err(failure) };
                }
            }
        }
        Ok(true)
    }

    fn with_progress(&self, failure: Failure) -> Failure {
        let restored = text::count(self.done.restored, "key");
        failure.because(format!("{restored} restored before it from {}; run it again", self.done.snapshot))
    }
}

/// Splits operations into batches that stay within a daemon's request limits.
fn split_into_batches(ops: Vec<Operation>) -> Vec<Vec<Operation>> {
    let (mut batches, mut size) = (Vec::<Vec<Operation>>::new(), BatchSize::default());
    for op in ops {
        size = size + BatchSize::of(&op.op);
        match batches.last_mut().filter(|_| size.fits_batch()) {
            Some(batch) => batch.push(op),
            None => {
                size = BatchSize::of(&op.op);
                batches.push(vec![op]);
            }
        }
    }
    batches
}

fn append(path: &Path, lines: &str) -> std::io::Result<()> {
    let mut file = private_options().append(true).create(true).open(path)?;
    file.write_all(lines.as_bytes())?;
    file.sync_all()
}

impl Restored {
    fn summary(&self, is_dry_run: bool, out: &Output) -> String {
        let would_be = if is_dry_run { "would be " } else { "" };
        let restored = text::count(self.restored, "key");
        let mut summary = format!("{restored} {would_be}restored from {}", self.snapshot);
        if self.unchanged > 0 {
            summary += &format!(" · {} unchanged", text::thousands(self.unchanged));
        }
        if self.kept > 0 {
            summary += &format!(" · {} kept ({})", text::thousands(self.kept), text::names(&self.kept_keys));
        }
        summary += &self.omitted.summary();
        match &self.overwritten {
            None => summary,
            Some(path) => {
                let (import, path) = (out.localize_hint("chinwag data import"), text::argument(path));
                format!("{summary}\nthe overwritten values: {import} {path} --existing overwrite")
            }
        }
    }
}

/// Returns the newest snapshot whose name begins with `wanted`. `latest` means the newest of all, and
/// `yesterday` the newest from before today.
fn find_snapshot<'a>(snapshots: &'a [Snapshot], wanted: &str, now: &Zoned) -> Result<&'a Snapshot, Failure> {
    let midnight = now.start_of_day().map_or(0, |midnight| midnight.timestamp().as_millisecond());
    let is_selected = |snapshot: &&Snapshot| match wanted {
        "latest" => true,
        "yesterday" => i64::try_from(snapshot.at.unix_ms()).is_ok_and(|at| at < midnight),
        _ => snapshot.name.starts_with(wanted),
    };
    snapshots.iter().find(is_selected).ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("there is no snapshot {}", printable(wanted)))
            .hint("chinwag data snapshots")
    })
}

/// A paged cursor over the daemon's current cells, in the same key order as a snapshot.
struct CurrentCells {
    client: Client,
    /// The query for the next page; `None` after the last page.
    query: Option<CellsQuery>,
    page: VecDeque<Cell>,
}

impl CurrentCells {
    /// Covers at least the keys that match `patterns`.
    fn new(client: Client, patterns: &[Pattern]) -> Self {
        let pattern = if let [only] = patterns { Some(only.to_string()) } else { None };
        CurrentCells {
            client,
            query: Some(CellsQuery { pattern, ..CellsQuery::default() }),
            page: VecDeque::new(),
        }
    }

    async fn peek(&mut self) -> Result<Option<&Cell>, Failure> {
        while self.page.is_empty() {
            let Some(mut query) = self.query.take() else { return Ok(None) };
            let Cells { cells, next } = self.client.cells(&query).await?;
            if next.is_some() && !cells.is_empty() {
                query.cursor = next;
                self.query = Some(query);
            }
            self.page = cells.into();
        }
        Ok(self.page.front())
    }

    /// Returns the current cell of `key`. Keys must be requested in order.
    async fn get(&mut self, key: &str) -> Result<Option<Cell>, Failure> {
        while self.peek().await?.is_some_and(|cell| cell.key.as_str() < key) {
            self.page.pop_front();
        }
        let is_there = self.peek().await?.is_some_and(|cell| cell.key == key);
        Ok(if is_there { self.page.pop_front() } else { None })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::WallTime;

    #[test]
    fn a_snapshot_is_selected_by_prefix_or_by_day() {
        let now: Zoned = "2026-12-23T09:00+01:00[Europe/Berlin]".parse().unwrap();
        let at = |hours_ago: u64| {
            WallTime::from_unix_ms(now.timestamp().as_millisecond() as u64 - hours_ago * 3_600_000)
        };
        let snapshot = |name: &str, hours_ago| Snapshot {
            name: name.into(),
            path: name.into(),
            at: at(hours_ago),
            bytes: 1,
        };
        let all = [
            snapshot("2026-12-23-060000", 2),
            snapshot("2026-12-22-230500", 8),
            snapshot("2026-12-22-220500", 10),
            snapshot("2026-12-21-220500", 33),
        ];
        let named = |wanted| find_snapshot(&all, wanted, &now).map(|snapshot| snapshot.name.as_str());
        assert_eq!(named("latest"), Ok("2026-12-23-060000"));
        assert_eq!(named("yesterday"), Ok("2026-12-22-220500"), "by this machine's midnight");
        assert_eq!(named("2026-12-22"), Ok("2026-12-22-230500"));
        assert!(named("2025").is_err());
    }
}
