use crate::context::Global;
use crate::daemon::{self, DaemonArgs};
use crate::render::output::Color;
use crate::stopped;
use chinwag_api::{Failure, Kind};
use std::process::ExitCode;

/// Run the daemon in the foreground
///
/// For containers and system services. It logs to standard error, and runs until `chinwag down`,
/// TERM or Ctrl-C.
///
/// Flags apply to this run only; `chinwag config` saves settings. Of the global options it takes only --name.
#[derive(Debug, clap::Args)]
#[command(mut_arg("name", |name| name.short('n')))]
#[command(after_help = "Examples:
  chinwag daemon
  chinwag daemon --data /var/lib/chinwag --listen 7171")]
pub(crate) struct ForegroundArgs {
    #[command(flatten)]
    daemon: DaemonArgs,
}

impl ForegroundArgs {
    /// Runs the daemon until it stops. The daemon prints its own errors, to its log.
    pub(crate) fn run(self, global: &Global) -> Result<ExitCode, Failure> {
        let refusal = |flags: &str, hint: &str| {
            Err(Failure::new(Kind::BadRequest, format!("`chinwag daemon` doesn't take {flags}")).hint(hint))
        };
        if global.invocation.selects_daemon() {
            refusal("--overlay or --socket, which choose a running daemon", "--data DIR")
        } else if global.json {
            refusal("--json", "--log-format json")
        } else if global.color != Color::Auto {
            refusal("--color", &chinwag_os::hints::set_variable("NO_COLOR", "1"))
        } else {
            self.remember_directory();
            Ok(daemon::run(&self.daemon))
        }
    }

    /// Lists the data directory among the user's, so that later commands know of its member while it is
    /// stopped. The members of a lab are temporary.
    fn remember_directory(&self) {
        if let Some(data) = &self.daemon.data
            && !self.daemon.check
            && daemon::config::Config::from_args(&self.daemon).is_ok_and(|config| !config.lab)
        {
            stopped::remember(daemon::default_dir().ok().as_deref(), &daemon::canonical(data));
        }
    }
}
