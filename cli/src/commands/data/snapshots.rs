use crate::commands::del::undo::{SavedDelete, recent_deletes};
use crate::context::Context;
use crate::daemon::snapshots::{self, FIRST_SNAPSHOT, Snapshot};
use crate::daemon::undo::DELETE_PREFIX;
use crate::exit::Abort;
use crate::render::text::{self, Align};
use crate::render::time;
use chinwag_api::status::{AWAITED_PROBLEM, INCOMPLETE_PROBLEM, Status};
use chinwag_api::{Exit, Failure, Kind, Problem, Schema, human};
use chinwag_base::key::printable;
use serde::Serialize;
use std::path::Path;

/// List snapshots and recent deletes, or take a snapshot
///
/// Once a day the daemon saves all keys to a file in its data directory, if any have changed. It keeps every
/// snapshot for 24 hours, one a day for a week, and one a week for four more weeks.
/// `chinwag data restore` restores keys from a snapshot.
///
/// Also lists the last 10 deletes that were saved on this machine, each with the command that
/// undoes it. A delete can be undone only on the machine that made it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag data snapshots
  chinwag data snapshots --take")]
pub(crate) struct SnapshotsArgs {
    /// Take a snapshot now
    #[arg(long)]
    take: bool,
}

/// The output of `snapshots --json`, newest snapshot first.
#[derive(Debug, Serialize)]
struct Snapshots {
    snapshots: Vec<Snapshot>,
    /// The latest deletes on this machine, newest first.
    deletes: Vec<SavedDelete>,
    /// The number of older deletes that have an undo file and are not listed.
    older_deletes: usize,
}

impl Schema for Snapshots {
    const SCHEMA: &'static str = "chinwag.snapshots/1";
}

impl SnapshotsArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        if self.take {
            let taken = client.snapshot().await?;
            if !context.out.json(&taken)? {
                let name = &taken.name;
                let keys = text::count(taken.keys, "key");
                let what = if taken.unchanged { "is up to date" } else { "taken" };
                context.out.done(&format!("snapshot {name} {what}: {keys}"))?;
            }
            return Ok(Exit::Yes);
        }

        // The daemon only names its directory. This command reads the files itself.
        let Status { data, problems, .. } = client.status().await?;
        let snapshots = list_snapshots(&data)?;
        let (deletes, older_deletes) = recent_deletes(&data, &context.out);
        let row = |one: &Snapshot| {
            vec![one.name.clone(), time::timestamp(one.at.unix_ms()), human::size(one.bytes)]
        };
        // Built now, because the listing takes the snapshots.
        let rows: Vec<Vec<String>> = snapshots.iter().map(row).collect();
        let listing = Snapshots { snapshots, deletes, older_deletes };
        if context.out.json(&listing)? {
            return Ok(Exit::Yes);
        }

        print_deletes(context, &listing, &data)?;

        if rows.is_empty() {
            let take = context.out.localize_hint("chinwag data snapshots --take");
            context.out.note(&format!("no snapshots yet: {FIRST_SNAPSHOT}\nto take one now: {take}"))?;
        } else {
            let columns = [("NAME", Align::Left), ("TAKEN", Align::Left), ("SIZE", Align::Right)];
            context.out.table(&columns, &rows, |_| None)?;
            let (advice, command) = next_step(&problems, &data);
            context.out.note(&format!("{advice}: {}", context.out.localize_hint(command)))?;
        }
        Ok(Exit::Yes)
    }
}

/// Prints the deletes as notes, so that standard output has only the table of snapshots.
fn print_deletes(context: &mut Context, listing: &Snapshots, data: &Path) -> Result<(), Abort> {
    if listing.deletes.is_empty() {
        context.out.note("no deletes are saved on this machine")?;
    } else {
        context.out.note("deletes on this machine, newest first:")?;
    }
    for delete in &listing.deletes {
        let at = delete.at_unix_ms.map_or_else(|| text::UNKNOWN.to_owned(), time::timestamp);
        context.out.note(&format!("  {at}  {}\n    undo: {}", format_keys(delete), delete.undo))?;
    }
    if listing.older_deletes > 0 {
        let older = text::count(listing.older_deletes as u64, "older delete");
        let files = data.join(format!("{DELETE_PREFIX}*.jsonl"));
        context.out.note(&format!("  {older}: see the files {}", files.display()))?;
    }

    // Undo files are not replicated, so a delete that is missing here may be listed elsewhere.
    context.out.note("the undo of a delete is on the machine that made it")?;
    if !listing.deletes.is_empty() {
        context.out.note("")?;
    }
    Ok(())
}

/// The advice for a member that has snapshots, and the command that follows it.
fn next_step(problems: &[Problem], data: &Path) -> (&'static str, &'static str) {
    if problems.iter().any(|it| [INCOMPLETE_PROBLEM, AWAITED_PROBLEM].contains(&it.kind.as_str())) {
        ("don't restore yet; lost keys may still return", "chinwag status")
    } else if snapshots::has_salvaged_keys(data) {
        ("first import or delete the export of the damaged store", "chinwag data accept-loss")
    } else {
        ("to bring back deleted keys", "chinwag data restore --existing skip NAME PATTERN")
    }
}

/// Formats the keys of a delete: `14 keys: a, b, c, …`.
fn format_keys(delete: &SavedDelete) -> String {
    if delete.first_keys.is_empty() {
        return "its keys can't be read".to_owned();
    }
    let names: Vec<String> = delete.first_keys.iter().map(|key| printable(key).into_owned()).collect();
    let at_least = if delete.complete { "" } else { "at least " };
    let more = if delete.keys > names.len() as u64 { ", …" } else { "" };
    format!("{at_least}{}: {}{more}", text::count(delete.keys, "key"), names.join(", "))
}

/// Lists the snapshots in a data directory, newest first.
fn list_snapshots(data: &std::path::Path) -> Result<Vec<Snapshot>, Failure> {
    snapshots::list(data).map_err(|error| {
        Failure::new(Kind::Permission, format!("cannot read the snapshots in {}", data.display()))
            .because(error.to_string())
    })
}
