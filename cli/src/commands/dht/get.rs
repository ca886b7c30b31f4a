use super::common::with_find_hint;
use super::{lookup, trace};
use crate::commands::get::print;
use crate::commands::write::warn_of_silent_members;
use crate::context::Context;
use crate::duration::{timeout, to_ms};
use crate::exit::Abort;
use chinwag_api::{BlobHash, DhtCellQuery, Exit, Failure, Kind};
use std::time::Duration;

/// Print a value from the DHT
///
/// In a pipe or a file the value is the exact bytes, as with `chinwag get`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht get motto")]
pub(super) struct GetArgs {
    /// The key
    key: String,
    /// Show all values of a conflict with their writers and times, the winner first
    #[arg(long)]
    siblings: bool,
    /// Wait until this many owners have answered [default: a majority of those online]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    quorum: Option<u32>,
    /// Wait at most this long, such as 30s or 5m [default: 8s]
    ///
    /// With --timeout, --quorum also waits for offline members to return.
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    timeout: Option<Duration>,
    /// Print the exact bytes on a terminal too
    #[arg(long, conflicts_with_all = ["siblings", "json"])]
    raw: bool,
    /// Show how each member answered, and how long it took
    #[arg(long)]
    trace: bool,
    /// Find the owners by a Kademlia lookup even if the member list is complete, and show its steps
    #[arg(long)]
    lookup: bool,
}

impl GetArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let query = DhtCellQuery {
            quorum: self.quorum,
            siblings: self.siblings,
            trace: self.trace,
            lookup: self.lookup,
            timeout_ms: self.timeout.map(to_ms),
        };
        let cell = client.dht_cell(&self.key, &query).await.map_err(|e| self.explain(e))?;
        if !context.out.json(&cell)? {
            for line in cell.lookup.iter().flat_map(lookup::lines).chain(trace::lines(&cell.trace)) {
                context.out.note(&line)?;
            }
            warn_of_silent_members(&mut context.out, &cell.silent)?;
            print(context, "dht get", &self.key, &[], &cell.content, self.siblings, self.raw)?;
        }
        Ok(Exit::Yes)
    }

    fn explain(&self, failure: Failure) -> Failure {
        if matches!(failure.kind, Kind::NoSuchKey | Kind::Inconclusive)
            && self.key.parse::<BlobHash>().is_ok()
        {
            return Failure::new(
                failure.kind,
                "this looks like the hash of a file, and `dht get` reads keys",
            )
            .hint(format!("chinwag file get {}", self.key));
        }
        with_find_hint(failure, &self.key)
    }
}
