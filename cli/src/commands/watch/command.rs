//! The command of a watch, which runs in its own process group while the watch goes on.

use crate::context::Global;
use crate::select::{NAME_ENV, OVERLAY_ENV};
use chinwag_api::human;
use chinwag_os::process::ProcessGroup;
use std::ffi::{OsStr, OsString};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep, timeout_at};

/// A command that still runs is reported after this time, and then at growing intervals.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(10);
const REPORT_INTERVAL_MAX: Duration = Duration::from_hours(1);

const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct WatchCommand {
    command: Command,
    run: Option<RunningCommand>,
}

struct RunningCommand {
    child: Child,
    group: ProcessGroup,
    started: Instant,
    next_report: Instant,
}

/// An event of the command, with a line about it.
pub(super) enum CommandEvent {
    StillRunning(String),
    Succeeded(String),
    Failed(String),
}

impl WatchCommand {
    pub(super) fn new(program: &OsStr, args: &[OsString], global: &Global) -> Self {
        let mut command = Command::new(program);
        command.args(args).stdin(Stdio::null());
        // A `chinwag` in the command reaches the same daemon.
        command.envs(global.name.as_ref().map(|name| (NAME_ENV, name.to_string())));
        command.envs(global.overlay.as_ref().map(|overlay| (OVERLAY_ENV, overlay.to_string())));
        WatchCommand { command, run: None }
    }

    pub(super) fn is_running(&self) -> bool {
        self.run.is_some()
    }

    /// # Errors
    /// A line about the reason why the program can't be started.
    pub(super) fn start(&mut self) -> Result<(), String> {
        let (child, group) = ProcessGroup::spawn(&mut self.command).map_err(|error| {
            let is_script = self.command.as_std().get_program().as_encoded_bytes().contains(&b' ');
            self.line(error) + if is_script { "; a line for the shell needs sh -c" } else { "" }
        })?;
        let started = Instant::now();
        self.run = Some(RunningCommand { child, group, started, next_report: started + REPORT_INTERVAL_MIN });
        Ok(())
    }

    /// Waits for the next event; forever if the command doesn't run. Cancel safe.
    pub(super) async fn next_event(&mut self) -> CommandEvent {
        let Some(run) = &mut self.run else { return std::future::pending().await };
        let is_stopped = async {
            while !run.group.waits_for_terminal() {
                sleep(STOP_CHECK_INTERVAL).await;
            }
        };
        let status = tokio::select! {
            status = timeout_at(run.next_report, run.child.wait()) => status,
            () = is_stopped => return self.end_stopped(),
        };

        let elapsed = run.started.elapsed();
        let after = human::duration(elapsed);
        let Ok(status) = status else {
            run.next_report = Instant::now() + elapsed.min(REPORT_INTERVAL_MAX);
            return CommandEvent::StillRunning(self.line(format!("still running after {after}")));
        };

        if let Some(run) = self.run.take() {
            // The command may have started a server.
            run.group.release();
        }
        match status.map(|status| (status.code(), status)) {
            Ok((Some(0), _)) => CommandEvent::Succeeded(self.line(format!("exit 0 after {after}"))),
            Ok((Some(code), _)) => CommandEvent::Failed(self.line(format!("exit {code} after {after}"))),
            Ok((None, signal)) => CommandEvent::Failed(self.line(format!("{signal} after {after}"))),
            Err(error) => CommandEvent::Failed(self.line(error)),
        }
    }

    /// A watch runs unattended, so its command gets no terminal.
    fn end_stopped(&mut self) -> CommandEvent {
        if let Some(run) = self.run.take() {
            tokio::spawn(run.group.terminate(run.child));
        }
        CommandEvent::Failed(
            self.line("ended, because it wants the terminal; it must not ask for a password"),
        )
    }

    /// Ends the command and its descendants, if it runs.
    pub(super) async fn terminate(self) {
        if let Some(run) = self.run {
            run.group.terminate(run.child).await;
        }
    }

    fn line(&self, text: impl std::fmt::Display) -> String {
        format!("{}: {text}", self.command.as_std().get_program().display())
    }
}
