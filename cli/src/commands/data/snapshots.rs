use crate::commands::del::undo::newest_file_command;
use crate::context::Context;
use crate::daemon::snapshots::{self, Snapshot};
use crate::exit::Abort;
use crate::render::text::{self, Align};
use crate::render::time;
use chinwag_api::{Exit, Failure, Kind, Schema, human};
use serde::Serialize;

/// Why a daemon may have no snapshot.
pub(super) const FIRST_SNAPSHOT: &str = "a daemon takes its first one ten minutes after it has started";

/// List snapshots, or take one
///
/// Once a day the daemon saves all keys to a file in its data directory, if any have changed. It keeps every snapshot for
/// 24 hours, one a day for a week, and one a week for four more weeks. `chinwag data restore` restores keys from a
/// snapshot.
///
/// Also prints the commands that undo a `chinwag del`.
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
    /// The command that undoes the last `del` that saved its keys in a file.
    #[serde(skip_serializing_if = "Option::is_none")]
    undo: Option<String>,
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
                let (name, keys) = (&taken.name, text::count(taken.keys, "key"));
                let what = if taken.unchanged { "is up to date" } else { "taken" };
                context.out.done(&format!("snapshot {name} {what}: {keys}"))?;
            }
            return Ok(Exit::Yes);
        }
        let data = client.status().await?.data;
        let snapshots = list_snapshots(&data)?;
        let undo = newest_file_command(&data, &context.out);
        let row = |one: &Snapshot| {
            vec![one.name.clone(), time::timestamp(one.at.unix_ms()), human::size(one.bytes)]
        };
        let rows: Vec<Vec<String>> = snapshots.iter().map(row).collect();
        if context.out.json(&Snapshots { snapshots, undo: undo.clone() })? {
            return Ok(Exit::Yes);
        }
        if rows.is_empty() {
            let take = context.out.localize_hint("chinwag data snapshots --take");
            context.out.note(&format!("no snapshots: {FIRST_SNAPSHOT}\nto take one now: {take}"))?;
        } else {
            context.out.table(
                &[("NAME", Align::Left), ("TAKEN", Align::Left), ("SIZE", Align::Right)],
                &rows,
                |_| None,
            )?;
            let restore = context.out.localize_hint("chinwag data restore --existing skip NAME PATTERN");
            context.out.note(&format!("to bring back deleted keys: {restore}"))?;
        }
        if let Some(undo) = undo {
            context.out.note(&format!("to undo the last del: {undo}"))?;
        }
        Ok(Exit::Yes)
    }
}

/// Lists the snapshots in a data directory, newest first.
pub(super) fn list_snapshots(data: &std::path::Path) -> Result<Vec<Snapshot>, Failure> {
    snapshots::list(data).map_err(|error| {
        Failure::new(Kind::Permission, format!("cannot read the snapshots in {}", data.display()))
            .because(error.to_string())
    })
}
