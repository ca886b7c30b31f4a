//! The state of an entry: whether it is installed, and whether it would work at the next login.

use super::switch;
use crate::context::Context;
use crate::daemon;
use crate::exit::Abort;
use chinwag_api::{Exit, Failure, Schema, human};
use chinwag_os::autostart::{self, Autostart, MANAGER};
use serde::Serialize;
use std::path::{Path, PathBuf};

/// The output of `chinwag autostart status`, and with `--json` of `on` and `off` too.
#[derive(Serialize)]
pub(super) struct Report {
    on: bool,
    data: PathBuf,
    /// The entry's file or registry value.
    entry: Option<String>,
    program: Option<PathBuf>,
    /// The running daemon.
    pid: Option<u32>,
    /// Whether the service manager runs that daemon.
    managed: bool,
    /// Why the daemon won't start at the next login.
    problems: Vec<String>,
    warnings: Vec<String>,
}

impl Schema for Report {
    const SCHEMA: &'static str = "chinwag.autostart/1";
}

impl Report {
    pub(super) fn read(context: &Context, data: &Path) -> Result<Self, Failure> {
        let data = daemon::canonical(data);
        let autostart = Autostart::of(&data);
        let text = switch::read(&autostart)?;
        let pid = match context.runtime.find(&data) {
            Some(running) => Some(running.entry.pid),
            None => daemon::lock_holder(&data).and_then(|holder| holder.pid),
        };
        let mut report = Report {
            on: text.is_some(),
            entry: text.is_some().then(|| autostart.location()),
            program: text.as_deref().and_then(Autostart::program),
            managed: text.is_some() && pid.is_some() && autostart.pid() == pid,
            problems: Vec::new(),
            warnings: Vec::new(),
            data,
            pid,
        };
        if let Some(text) = text {
            report.examine(context, &autostart, &text)?;
        }
        Ok(report)
    }

    fn examine(&mut self, context: &Context, autostart: &Autostart, text: &str) -> Result<(), Failure> {
        let job = switch::job(context, &self.data)?;
        let this = job.program.display();
        match &self.program {
            Some(program) if !program.exists() => {
                self.problems.push(format!("the program was moved or deleted; this one is {this}"));
            }
            Some(program) if daemon::canonical(program) != daemon::canonical(&job.program) => {
                self.warnings.push(format!("the entry runs another program than this one, which is {this}"));
            }
            program => {
                // Another path to the same program is no difference.
                let job = autostart::Job { program: program.clone().unwrap_or(job.program), ..job };
                if autostart.render(&job).is_ok_and(|current| current != text) {
                    self.warnings.push("the entry was edited, or is out of date".into());
                }
            }
        }

        if !self.data.is_dir() {
            self.problems.push("the data directory does not exist".into());
        }

        match autostart::check_manager() {
            Err(error) => self.warnings.push(format!("the service manager does not answer: {error}")),
            Ok(()) if autostart.is_disabled() => self.problems.push("the entry is disabled".into()),
            Ok(()) => {}
        }
        Ok(())
    }

    /// Prints the report. The result is `No` unless the daemon starts at the next login.
    pub(super) fn print(&self, context: &mut Context) -> Result<Exit, Abort> {
        let exit = if self.on && self.problems.is_empty() { Exit::Yes } else { Exit::No };
        if context.out.json(self)? {
            return Ok(exit);
        }

        let state = match (self.on, self.problems.is_empty()) {
            (false, _) => "off",
            (true, true) => "on",
            (true, false) => "on, but the daemon will not start",
        };
        let daemon = match (self.pid, MANAGER.filter(|_| self.on)) {
            (None, _) => "not running".to_owned(),
            (Some(pid), None) => format!("running (pid {pid})"),
            (Some(pid), Some(manager)) if self.managed => format!("running under {manager} (pid {pid})"),
            (Some(pid), Some(manager)) => format!("running outside {manager} (pid {pid})"),
        };

        let mut rows = vec![("autostart", state.to_owned()), ("data", self.data.display().to_string())];
        if let Some(entry) = &self.entry {
            rows.push(("entry", entry.clone()));
        }
        if let Some(program) = &self.program {
            rows.push(("program", program.display().to_string()));
        }
        rows.push(("daemon", daemon));
        rows.extend(self.problems.iter().map(|problem| ("problem", problem.clone())));
        rows.extend(self.warnings.iter().map(|warning| ("warning", warning.clone())));

        for (label, text) in rows {
            context.out.line(&format!("{label:<9}  {text}"))?;
        }
        self.print_next_step(context)?;
        Ok(exit)
    }

    fn print_next_step(&self, context: &mut Context) -> Result<(), Abort> {
        if !self.on
            && let Err(failure) = switch::check_manager(&self.data)
        {
            // `autostart on` would fail, so this prints its error instead of suggesting it.
            context.out.note(&format!("! {}", failure.message))?;
            if !failure.tries.is_empty() {
                let tries: Vec<String> =
                    failure.tries.iter().map(|hint| context.out.localize_hint(hint)).collect();
                context.out.note(&format!("  try: {}", human::alternatives(&tries, 2)))?;
            }
            return Ok(());
        }

        let note = if !self.on {
            Some("To start the daemon at each login: chinwag autostart on".to_owned())
        } else if self.problems.is_empty() && self.warnings.is_empty() {
            autostart::caveat()
        } else if self.data.is_dir() {
            Some("To write the entry again: chinwag autostart on".to_owned())
        } else {
            Some("To remove the entry: chinwag autostart off".to_owned())
        };
        if let Some(note) = note {
            context.out.note(&context.out.localize_hint(&note))?;
        }
        Ok(())
    }
}
