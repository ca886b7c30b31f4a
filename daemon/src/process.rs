//! The daemon as a process: signals, restarts, and the start in the background.
//!
//! All tasks share one thread. One write passes through three tasks, each step is short, and tokio would wake
//! a second worker at most of them. Little parallelism is lost, because one task owns the state of the
//! protocols anyway, but one core must encrypt all traffic. A program that embeds the library chooses its
//! runtime itself.
//!
//! A task that blocks delays the answers to pings, so the other members may suspect this one. Work that may
//! take longer than a few milliseconds therefore runs on other threads: that of both databases, the writing
//! of other files, the encoding of large JSON, and the checks of signatures and hashes in messages above
//! 4 KiB. Each new call to the disk needs `spawn_blocking` (`lib/os/src/task.rs`).

mod background;
mod relay;
mod serve;
mod service;

pub use crate::config::launch::program;
pub use background::{Background, failure_in_log, last_failure, log_file};
pub use relay::{RelayArgs, serve_relay};

use crate::config::launch::{self, Launch};
use crate::config::{Config, DaemonArgs};
use crate::engine::StopMode;
use crate::handle::Handle;
use chinwag_api::{Exit, Failure, Kind};
use chinwag_os::autostart::launchd;
use chinwag_os::{process, reaper};
use std::io::{self, Write as _};
use std::process::ExitCode;
use std::time::Duration;

/// The timeout for blocking tasks at exit. The store is closed by then,
/// so abandoning the tasks loses nothing.
const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(200);
/// The time after which an idle blocking thread ends. Idle threads take tasks in turn, so with tokio's 10 s
/// occasional tasks would keep several alive.
const IDLE_THREAD_TIMEOUT: Duration = Duration::from_millis(100);

/// Runs a daemon until it stops, as the command `chinwag daemon`.
pub fn run(args: &DaemonArgs) -> ExitCode {
    if args.check {
        let checked = Config::from_args(args).and_then(|config| Handle::check(&config));
        let Err(failure) = checked else { return ExitCode::SUCCESS };
        let _ = writeln!(io::stdout(), "{}", chinwag_api::to_json(&failure));
        return ExitCode::from(failure.exit().code());
    }
    move_flags_to_environment(args);
    let result = match reaper::is_needed() {
        true => reaper::run().map_err(os_failure("the daemon cannot be started")),
        false => try_run(args).map(|()| ExitCode::SUCCESS),
    };
    result.unwrap_or_else(|failure| {
        let _ = writeln!(io::stderr(), "{}", failure.report());
        // A usage error would recur at every start, and launchd has no list of exit codes that end its
        // restarts.
        let is_final = failure.exit() == Exit::Usage && launchd::runs_this_process();
        if is_final { ExitCode::SUCCESS } else { ExitCode::from(failure.exit().code()) }
    })
}

/// Re-executes this process with two flags moved to its environment: the invite, because all users can read a
/// command line, and the runtime directory, in which the commands of `--on-member` must look for this daemon.
fn move_flags_to_environment(args: &DaemonArgs) {
    let has_invite = process::IS_COMMAND_LINE_PUBLIC && launch::is_invite_in_args(args);
    if (has_invite || args.runtime_dir.is_some())
        && let Ok(launch) = Launch::of_process(args)
    {
        let error = process::exec(&mut launch.command());
        if has_invite {
            let _ = writeln!(io::stderr(), "warning: the invite stays in the process list: {error}");
        }
    }
}

fn try_run(args: &DaemonArgs) -> Result<(), Failure> {
    let mut config = Config::from_args(args)?;
    let is_detached = process::is_detached();
    let launch = Launch::of_process(args)?;
    config.set_launch(&launch);
    let log_file = is_detached.then(|| log_file(&config.data));

    if is_detached {
        process::leave_terminal();
    }
    process::raise_open_files_limit();

    // A request passes from task to task, and a second worker would be woken at each step.
    // Long work has threads of its own.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .thread_keep_alive(IDLE_THREAD_TIMEOUT)
        .enable_all()
        .build();
    let runtime = runtime.map_err(os_failure("the system refuses threads or sockets"))?;

    let result = runtime.block_on(serve::serve(args, config, log_file));
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
    match result.map_err(|failure| background::with_running_daemon_hints(failure, args))? {
        StopMode::Stop | StopMode::Leave => Ok(()),
        // `exec` keeps the flags, the environment, the log and (except on Windows) the process id, and runs
        // an upgraded program.
        StopMode::Restart => {
            let error = process::exec(&mut launch.command());
            Err(os_failure("the daemon has stopped and cannot start again")(error))
        }
    }
}

/// Converts the error of a system call, for `map_err`.
fn os_failure(message: &'static str) -> impl Fn(io::Error) -> Failure {
    move |error| Failure::new(Kind::Permission, message).because(error.to_string())
}
