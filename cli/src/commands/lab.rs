mod cut;

use crate::context::Context;
use crate::exit::Abort;
use crate::lab::{DAEMONS_MAX, Lab, LabDir, check};
use crate::process::StopSignals;
use chinwag_api::{Exit, Failure, Kind};
use std::path::PathBuf;

/// Run a test overlay of several daemons on this machine
///
/// Each daemon is a separate process on loopback. Kill or pause one to see how the others react. The lab
/// prints their log, without that of its own start.
/// Ctrl-C stops all daemons and deletes their data, unless --dir is given.
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "Examples:
  chinwag lab
  chinwag lab 5 --web
  chinwag lab 3 --dir lab
  chinwag lab cut gamma  # in a second terminal")]
pub(crate) struct LabArgs {
    /// The number of daemons
    #[arg(value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=i64::from(DAEMONS_MAX)))]
    daemons: u8,
    /// Run a smoke test (write, read, kill -9, restart, stop), and exit with 0 or 1
    #[arg(long)]
    check: bool,
    /// With --check, continue after a failed step
    #[arg(long, requires = "check")]
    keep_going: bool,
    /// Serve a page on 127.0.0.1 with buttons to write, pause, kill and partition
    #[arg(long, conflicts_with = "check")]
    web: bool,
    /// Print each daemon's own log line, instead of one line for each fact
    #[arg(long, conflicts_with = "check")]
    unfold: bool,
    /// Keep the daemons' data in this directory, and reuse it next time
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The timing of failure detection: fast, lan or wan [default: lan]
    #[arg(long, value_name = "PROFILE", value_parser = ["fast", "lan", "wan"])]
    profile: Option<String>,
    #[command(subcommand)]
    command: Option<LabCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum LabCommand {
    Cut(cut::CutArgs),
    Heal(cut::HealArgs),
}

impl LabArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        match self.command {
            Some(LabCommand::Cut(args)) => args.run(context).await,
            Some(LabCommand::Heal(args)) => args.run(context).await,
            None => self.start(context).await,
        }
    }

    async fn start(self, context: &mut Context) -> Result<Exit, Abort> {
        if self.check && self.daemons < check::DAEMONS_MIN {
            return Err(Failure::new(Kind::BadRequest, "--check needs three daemons or more")
                .because("one member alone cannot declare another one down")
                .hint("chinwag lab 3 --check")
                .into());
        }
        let mut stop = StopSignals::new()?;
        // With --check the daemons get a private runtime directory, so they don't affect the names or
        // selection of other daemons.
        let dir = LabDir::new(self.dir.as_deref(), self.check, &context.runtime)?;
        let mut lab = Lab::new(usize::from(self.daemons), dir, self.profile.clone());
        let result = tokio::select! {
            result = self.run_lab_or_check(&mut lab, context) => result,
            () = stop.wait() => Ok(Exit::Yes),
        };
        // The daemons stop, also after an error; a second signal kills them.
        let in_time = tokio::select! {
            in_time = lab.stop() => in_time,
            () = stop.wait() => lab.kill().await,
        };
        match result {
            Ok(Exit::Yes) if !in_time => {
                Err(Failure::new(Kind::CheckFailed, "a daemon did not end in time").into())
            }
            Err(Abort::Failure(failure)) => Err(lab.with_log(failure).into()),
            other => other,
        }
    }

    async fn run_lab_or_check(&self, lab: &mut Lab, context: &mut Context) -> Result<Exit, Abort> {
        if self.check {
            return check::run(lab, context, self.keep_going).await;
        }
        lab.run(context, self.web, self.unfold || context.out.is_json()).await
    }
}
