mod cut;

use crate::context::Context;
use crate::exit::Abort;
use crate::lab::{DAEMONS_MAX, DaemonOptions, Lab, LabDir, check, tour};
use crate::process::StopSignals;
use chinwag_api::{Exit, Failure, Kind};
use std::path::PathBuf;

/// Run a test overlay of several daemons on this machine
///
/// Each daemon is a separate process on loopback. Kill or pause one to see how the others react. The lab
/// prints their log, without that of its own start.
/// Ctrl-C stops all daemons and deletes their data, unless --dir is given.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag lab --tour
  chinwag lab 5 --web
  chinwag lab 3 --dir lab
  chinwag lab cut gamma  # in a second terminal")]
pub(crate) struct LabArgs {
    /// The number of daemons
    #[arg(value_name = "N", default_value_t = tour::DAEMONS, value_parser = daemon_count)]
    daemons: u8,
    /// Show each algorithm at work, in about a minute
    ///
    /// The tour runs commands on three daemons, prints their log, and says what to notice. On a terminal the
    /// daemons then keep running. Otherwise the tour ends, with exit code 0 if each step showed what it said.
    #[arg(long, conflicts_with_all = ["check", "unfold", "dir", "profile"])]
    tour: bool,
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

/// Parses `N`. Any word that isn't a subcommand ends up here, so the error lists the alternatives.
fn daemon_count(word: &str) -> Result<u8, String> {
    match word.parse() {
        Ok(count @ 1..=DAEMONS_MAX) => Ok(count),
        _ => Err(format!("expected 1 to {DAEMONS_MAX} daemons, `cut`, `heal` or `--tour`")),
    }
}

impl LabArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        // clap's own check would also refuse the global flags, as in `chinwag lab --json heal`.
        let has_flag = self.tour || self.check || self.web || self.unfold;
        let has_value = self.daemons != tour::DAEMONS || self.dir.is_some() || self.profile.is_some();
        if self.command.is_some() && (has_flag || has_value) {
            let what = "`cut` and `heal` change a running lab, and take no options for a new one";
            return Err(Failure::new(Kind::BadRequest, what).into());
        }
        match self.command {
            Some(LabCommand::Cut(args)) => args.run(context).await,
            Some(LabCommand::Heal(args)) => args.run(context).await,
            None => self.start(context).await,
        }
    }

    async fn start(self, context: &mut Context) -> Result<Exit, Abort> {
        self.check_flags(context)?;

        let mut stop = StopSignals::new()?;
        // Daemons that no person will use get a private runtime directory, so they don't affect the names or
        // selection of other daemons.
        let is_private = self.check || self.tour && !context.out.is_terminal();
        let dir = LabDir::new(self.dir.as_deref(), is_private, &context.runtime)?;
        let options = DaemonOptions { profile: self.profile.clone(), ignores_log_filter: self.tour };
        let mut lab = Lab::new(usize::from(self.daemons), dir, options);

        let result = tokio::select! {
            result = self.run_lab(&mut lab, context) => result,
            () = stop.wait() => Ok(Exit::Yes),
        };

        // The daemons stop, also after an error; a second signal kills them.
        let in_time = tokio::select! {
            in_time = lab.stop() => in_time,
            () = stop.wait() => lab.kill().await,
        };

        let is_unfinished = (self.tour || self.check) && !lab.has_passed();
        match result {
            Ok(Exit::Yes) | Err(Abort::BrokenPipe) if is_unfinished => Ok(Exit::Interrupted),
            Ok(Exit::Yes) if !in_time => {
                Err(Failure::new(Kind::CheckFailed, "a daemon did not end in time").into())
            }
            Err(Abort::Failure(failure)) => Err(lab.with_log(failure).into()),
            other => other,
        }
    }

    fn check_flags(&self, context: &Context) -> Result<(), Failure> {
        if self.check && self.daemons < check::DAEMONS_MIN {
            return Err(Failure::new(Kind::BadRequest, "--check needs three daemons or more")
                .because("one member alone cannot declare another one down")
                .hint("chinwag lab 3 --check"));
        }
        if self.tour && self.daemons != tour::DAEMONS {
            return Err(Failure::new(Kind::BadRequest, "the tour has exactly three daemons")
                .hint("chinwag lab --tour"));
        }
        if self.tour && context.out.is_json() {
            return Err(Failure::new(Kind::BadRequest, "the tour prints only text")
                .hint("chinwag lab --check --json"));
        }
        Ok(())
    }

    async fn run_lab(&self, lab: &mut Lab, context: &mut Context) -> Result<Exit, Abort> {
        if self.check {
            return check::run(lab, context, self.keep_going).await;
        }
        if self.tour {
            return tour::run(lab, context, self.web).await;
        }
        lab.run(context, self.web, self.unfold || context.out.is_json()).await
    }
}
