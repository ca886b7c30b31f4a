//! A daemon that the service manager runs, because autostart is on for its data directory.

use crate::daemon;
use chinwag_api::runtime::{Entry, Runtime};
use chinwag_api::{Exit, Failure, Kind};
use chinwag_os::autostart::{self, Autostart, MANAGER, Request};
use clap::Args as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The time that the daemon has to publish its entry in the runtime directory.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The service of one data directory.
pub(crate) struct Service {
    autostart: Autostart,
    manager: &'static str,
    program: Option<PathBuf>,
    data: PathBuf,
}

impl Service {
    /// The service of the canonical directory `data`; `None` if autostart is off,
    /// or the system has no manager for it.
    pub(crate) fn of(data: &Path) -> Option<Self> {
        let manager = MANAGER?;
        let autostart = Autostart::of(data);
        let program = Autostart::program(&autostart.read().ok()??);
        Some(Service { autostart, manager, program, data: data.to_owned() })
    }

    /// The service whose process is `pid`. A daemon may also run outside its service,
    /// for example in a terminal.
    pub(crate) fn of_process(data: &Path, pid: u32) -> Option<Self> {
        Service::of(data).filter(|service| service.autostart.pid() == Some(pid))
    }

    /// Checks that the manager answers, and that the program still exists.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        if let Some(program) = self.program.as_ref().filter(|program| !program.exists()) {
            let message = format!("autostart runs {}, which no longer exists", program.display());
            return Err(Failure::new(Kind::Refused, message).hint("chinwag autostart on"));
        }
        autostart::check_manager().map_err(|error| {
            Failure::new(Kind::Refused, format!("{} does not answer", self.manager))
                .because(error.to_string())
        })
    }

    /// Starts the daemon, or restarts its process `running`, and waits until it serves requests.
    ///
    /// # Errors
    /// The daemon's own error, if it has logged one.
    /// The service is stopped then, so that the manager doesn't keep trying.
    pub(crate) async fn start(&self, runtime: &Runtime, running: Option<u32>) -> Result<Entry, Failure> {
        let log_offset = daemon::log_len(&self.data);
        let has_logged = || daemon::log_len(&self.data) > log_offset;
        let logged_failure =
            || daemon::failure_in_log(&self.data, log_offset, Some(Exit::Refused.code().into()));

        let requested = match running {
            Some(_) => self.request(Request::Restart, "restart"),
            None => self.request(Request::Start, "start"),
        };

        let deadline = Instant::now() + START_TIMEOUT;
        let failure = loop {
            if let Err(failure) = requested {
                break if has_logged() { logged_failure() } else { failure };
            }

            if let Some(found) = runtime.find(&self.data).filter(|found| Some(found.entry.pid) != running) {
                return Ok(found.entry);
            }

            // launchd doesn't wait for the start, so only the log shows a failure.
            // A restart has no process for a moment.
            let is_due = running.is_none() || Instant::now() > deadline;
            if is_due && has_logged() && self.autostart.pid().is_none() {
                break logged_failure();
            }
            if Instant::now() > deadline {
                let message = format!("{} has started the daemon, but it does not answer", self.manager);
                return Err(Failure::new(Kind::Timeout, message)
                    .because(format!("see {}", daemon::log_file(&self.data).display()))
                    .hint("chinwag autostart status"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        };

        if self.autostart.pid().is_none() {
            let _ = self.stop();
        }
        Err(failure)
    }

    /// Asks the manager to stop the daemon. Its process may still exist afterwards.
    pub(crate) fn stop(&self) -> Result<(), Failure> {
        self.request(Request::Stop, "stop")
    }

    fn request(&self, request: Request, verb: &str) -> Result<(), Failure> {
        self.autostart.request(request).map_err(|error| {
            Failure::new(Kind::Refused, format!("{} cannot {verb} the daemon", self.manager))
                .because(error.to_string())
                .hint("chinwag autostart status")
        })
    }
}

/// A warning if this process has variables with settings, which a daemon that starts at login doesn't
/// inherit.
pub(crate) fn ignored_variables_warning() -> Option<String> {
    let command = daemon::DaemonArgs::augment_args(clap::Command::new("daemon"));
    let variables =
        command.get_arguments().filter(|flag| flag.get_id() != "data").filter_map(clap::Arg::get_env);
    let set: Vec<_> = variables
        .filter(|name| std::env::var_os(name).is_some())
        .map(|name| name.to_string_lossy())
        .collect();
    (!set.is_empty()).then(|| {
        format!(
            "! With autostart the daemon doesn't see {}. To save a setting: chinwag config set",
            set.join(", ")
        )
    })
}
