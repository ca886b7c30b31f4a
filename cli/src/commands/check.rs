use super::doctor;
use crate::context::Context;
use crate::exit::Abort;
use crate::{daemon, select};
use chinwag_api::{Check, CheckQuery, Exit, Failure, Kind};
use std::path::PathBuf;

/// Verify the store on disk
///
/// Every row's checksum is verified; the state is recovered as a start would recover it; and its cells, clock, log and
/// digests are compared with each other, and with those of the running daemon at the same commit. The index of the DHT's
/// records is verified too. Nothing is changed, and the daemon keeps running. Takes as long as a start, and as much
/// memory. Exits 1 if a problem needs attention.
#[derive(Debug, clap::Args)]
pub(crate) struct CheckArgs {
    /// Check this data directory, whether a daemon runs on it or not [default: the chosen daemon's]
    #[arg(long, value_name = "DIR", env = "CHINWAG_DATA")]
    data: Option<PathBuf>,
    /// Read every blob of the DHT as well, and compare it with its hash; this takes as long as reading them all
    #[arg(long)]
    blobs: bool,
}

impl CheckArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let check = self.check(context).await?;
        let exit = if check.healthy { Exit::Yes } else { Exit::No };
        if context.out.json(&check)? {
            return Ok(exit);
        }
        doctor::print_findings(context, &check.findings)?;
        Ok(exit)
    }

    async fn check(&self, context: &Context) -> Result<Check, Failure> {
        let is_chosen = context.global.name.is_some() || context.global.socket.is_some();
        let client = match &self.data {
            Some(data) if !is_chosen => select::find_at(data, &context.runtime)?,
            _ => select::find(&context.global.selector(), &context.runtime)?,
        };
        match (client, &self.data) {
            (Some(client), _) => client.check(&CheckQuery { blobs: self.blobs }).await,
            (None, Some(data)) => daemon::check_data_dir(data, self.blobs),
            (None, None) => {
                let data = daemon::default_dir()?;
                if data.is_dir() {
                    return daemon::check_data_dir(&data, self.blobs);
                }
                let none = "no chinwagd is running for this user, and there is no data directory";
                Err(Failure::new(Kind::Unreachable, none)
                    .because(format!("looked for {}", data.display()))
                    .hint("chinwag check --data DIR"))
            }
        }
    }
}
