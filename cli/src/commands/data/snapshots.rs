use crate::context::Context;
use crate::daemon::snapshots::{self, Snapshot};
use crate::exit::Abort;
use crate::render::text::{self, Align};
use crate::render::time;
use chinwag_api::{Exit, Failure, Kind, Schema, human};
use serde::Serialize;

/// List snapshots, or take one
///
/// Once a day the daemon saves all keys to a file in its data directory, if any have changed. It keeps every snapshot for
/// 24 hours, one a day for a week, and one a week for four more weeks. `chinwag data restore` restores keys from a
/// snapshot.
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
        let snapshots = list_snapshots(&client.status().await?.data)?;
        let row = |one: &Snapshot| {
            vec![one.name.clone(), time::timestamp(one.at.unix_ms()), human::size(one.bytes)]
        };
        let rows: Vec<Vec<String>> = snapshots.iter().map(row).collect();
        if !context.out.json(&Snapshots { snapshots })? {
            context.out.table(
                &[("NAME", Align::Left), ("TAKEN", Align::Left), ("SIZE", Align::Right)],
                &rows,
                |_| None,
            )?;
        }
        Ok(Exit::Yes)
    }
}

/// Lists the snapshots in a data directory, newest first. Fails if there is no snapshot.
pub(super) fn list_snapshots(data: &std::path::Path) -> Result<Vec<Snapshot>, Failure> {
    let snapshots = snapshots::list(data).map_err(|error| {
        Failure::new(Kind::Permission, format!("cannot read the snapshots in {}", data.display()))
            .because(error.to_string())
    })?;
    if snapshots.is_empty() {
        return Err(Failure::new(Kind::NotFound, "there are no snapshots yet")
            .because("a daemon takes its first one ten minutes after it has started")
            .hint("chinwag data snapshots --take"));
    }
    Ok(snapshots)
}
