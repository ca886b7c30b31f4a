//! Runs the tour's commands, and prints at a pace that a person can follow.

use super::log::TourLog;
use crate::exit::Abort;
use crate::lab::Lab;
use crate::lab::child::program;
use crate::lab::control::Controls;
use crate::lab::step::{Poll, check_failure};
use crate::render::log::LogFormat;
use crate::render::output::{Output, Tone};
use crate::render::text::wrap;
use chinwag_api::Failure;
use chinwag_api::event::EventKind;
use chinwag_api::runtime::Runtime;
use chinwag_os::hints;
use std::io;
use std::process::Stdio;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The width of the text, unless the terminal is narrower.
const COLUMNS: usize = 80;
/// The times that a person gets to read something before the next command or heading.
const COMMAND_READING_TIME: Duration = Duration::from_millis(900);
const LOG_READING_TIME: Duration = Duration::from_millis(1_500);
const SENTENCE_READING_TIME: Duration = Duration::from_millis(4_500);
/// The least pause between steps. A daemon that logs more than a few lines in one second summarises them.
const STEP_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The lab starts a daemon again only once it has noticed its end.
const EXIT_CHECK_PERIOD: Duration = Duration::from_millis(100);

pub(super) struct Session<'a> {
    lab: &'a mut Lab,
    controls: &'a mut Controls,
    out: &'a mut Output,
    log: TourLog,
    /// The earliest time for the next command or heading. Waiting for the daemons counts as reading time, so
    /// a slow machine adds little to the tour's length.
    next_output: Instant,
}

impl<'a> Session<'a> {
    pub(super) fn new(lab: &'a mut Lab, controls: &'a mut Controls, out: &'a mut Output) -> Self {
        let log = TourLog::new(lab.children.iter().map(|child| child.name().to_owned()).collect());
        let mut session = Session { lab, controls, out, log, next_output: Instant::now() };
        session.allow_reading(LOG_READING_TIME);
        session
    }

    pub(super) fn runtime(&self) -> &Runtime {
        &self.lab.lab_dir.runtime
    }

    /// Describes each daemon that has ended, which is the likely cause of a failed step.
    pub(super) fn ended_daemons(&mut self) -> Vec<String> {
        let ends = self.lab.children.iter_mut().filter_map(|child| child.check_running().err());
        ends.map(|failure| failure.message).collect()
    }

    /// Awaits `work`. Meanwhile it collects the log, and serves requests, such as the tour's own `lab cut`.
    pub(super) async fn serve_until<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        let mut check = tokio::time::interval(EXIT_CHECK_PERIOD);
        loop {
            tokio::select! {
                result = &mut work => return result,
                line = self.lab.log.next() => self.log.push(self.lab.number_of(&line), &line.text),
                Some(job) = self.controls.next_job() => job(self.lab),
                _ = check.tick() => self.lab.children.iter_mut().for_each(|child| _ = child.poll_exit()),
            }
        }
    }

    pub(super) async fn wait_for_log(
        &mut self,
        check: impl Fn(&TourLog) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let poll = Poll::start();
        while let Err(failure) = check(&self.log) {
            self.serve_until(poll.retry(failure)).await?;
        }
        Ok(())
    }

    /// Prints and runs `chinwag` with these arguments, and prints its output. Fails if the command fails.
    pub(super) async fn run(&mut self, arguments: &str) -> Result<(), Abort> {
        self.run_and_expect(arguments, &[]).await
    }

    /// Like [`Self::run`], and also fails unless the output has each of the `expected` texts.
    pub(super) async fn run_and_expect(&mut self, arguments: &str, expected: &[&str]) -> Result<(), Abort> {
        self.execute(arguments, expected, true).await
    }

    /// Like [`Self::run`], but prints the output only after a failure, because it has the lab's temporary path.
    pub(super) async fn run_quietly(&mut self, arguments: &str) -> Result<(), Abort> {
        self.execute(arguments, &[], false).await
    }

    /// Creates a directory where the commands run.
    pub(super) fn create_dir(&self, name: &str) -> io::Result<()> {
        std::fs::create_dir_all(self.lab.lab_dir.dir().join(name))
    }

    async fn execute(&mut self, arguments: &str, expected: &[&str], shows_output: bool) -> Result<(), Abort> {
        let line = format!("chinwag {arguments}");
        self.print_command(&line).await?;
        let failed = |why: String| check_failure(format!("`{line}` failed"), why);
        let mut command = command(self.runtime(), arguments).map_err(|error| failed(error.to_string()))?;
        command.current_dir(self.lab.lab_dir.dir());
        let output = self.serve_until(command.output()).await.map_err(|error| failed(error.to_string()))?;
        let stdout = String::from_utf8_lossy(&output.stdout);
        if shows_output || !output.status.success() {
            for line in stdout.lines().chain(String::from_utf8_lossy(&output.stderr).lines()) {
                self.out.line(&wrap(line, self.columns()))?;
            }
        }
        if !output.status.success() {
            return Err(failed(output.status.to_string()).into());
        }
        if let Some(missing) = expected.iter().find(|text| !stdout.contains(**text)) {
            return Err(failed(format!("it did not print {missing}")).into());
        }
        Ok(())
    }

    pub(super) async fn pause_daemon(&mut self, number: usize) -> io::Result<()> {
        let child = &self.lab.children[number];
        let line = format!("{}  # freezes {}, like a closed lid", hints::pause(child.pid()), child.name());
        self.print_command(&line).await?;
        self.lab.children[number].pause();
        Ok(())
    }

    pub(super) async fn resume_daemon(&mut self, number: usize) -> io::Result<()> {
        let child = &self.lab.children[number];
        self.print_command(&format!("{}  # wakes {}", hints::resume(child.pid()), child.name())).await?;
        self.lab.children[number].resume();
        Ok(())
    }

    async fn print_command(&mut self, line: &str) -> io::Result<()> {
        self.serve_until(sleep_until(self.next_output)).await;
        self.allow_reading(COMMAND_READING_TIME);
        self.print(|out| out.paint(Tone::Heading, &format!("$ {line}")))
    }

    pub(super) async fn print_heading(&mut self, title: &str) -> io::Result<()> {
        self.serve_until(sleep_until(self.next_output.max(Instant::now() + STEP_PAUSE_MIN))).await;
        // A line that has arrived late belongs to the previous step.
        self.print_log()?;
        self.allow_reading(COMMAND_READING_TIME);
        let columns = self.columns();
        let heading = format!("{:─<columns$}", format!("── {title} "));
        self.out.line("")?;
        self.print(|out| out.paint(Tone::Narration, &heading))
    }

    /// Prints what the reader should notice in a step.
    pub(super) fn print_sentence(&mut self, sentence: &str) -> io::Result<()> {
        self.allow_reading(SENTENCE_READING_TIME);
        let text = wrap(&format!("→ {sentence}"), self.columns());
        self.print(|out| out.paint(Tone::Narration, &text))
    }

    /// Explains a pause of several seconds.
    pub(super) fn print_waiting(&mut self, what: &str) -> io::Result<()> {
        self.print(|out| out.paint(Tone::Faint, &format!("({what})")))
    }

    pub(super) async fn print_end(&mut self) -> io::Result<()> {
        self.serve_until(sleep_until(self.next_output)).await;
        self.print_log()?;
        self.out.line("")?;
        self.out.done("The tour is over, and each step showed what it said.")
    }

    /// Prints the log lines that have arrived since the last call.
    pub(super) fn print_log(&mut self) -> io::Result<()> {
        let columns = self.out.row_width().unwrap_or(COLUMNS);
        for line in self.log.take(LogFormat::new(true, self.out.has_color(), Some(columns))) {
            self.out.line(&line)?;
            self.allow_reading(LOG_READING_TIME);
        }
        Ok(())
    }

    /// Like [`Self::print_log`], without the lines that only say that a daemon starts or stops.
    pub(super) fn print_log_of_writes(&mut self) -> io::Result<()> {
        use EventKind::{DaemonStarted, DaemonStopped, MemberAlive, MemberStopped};
        self.log.omit(&[DaemonStarted, DaemonStopped, MemberAlive, MemberStopped]);
        self.print_log()
    }

    /// Drops the log of the daemons' start.
    pub(super) async fn skip_log(&mut self) {
        self.serve_until(tokio::time::sleep(STEP_PAUSE_MIN)).await;
        self.log.skip();
    }

    pub(super) fn print(&mut self, line: impl FnOnce(&Output) -> String) -> io::Result<()> {
        self.out.line(&line(self.out))
    }

    fn allow_reading(&mut self, time: Duration) {
        if self.out.is_terminal() {
            self.next_output = Instant::now() + time;
        }
    }

    fn columns(&self) -> usize {
        self.out.row_width().map_or(COLUMNS, |columns| columns.min(COLUMNS))
    }
}

fn command(runtime: &Runtime, arguments: &str) -> io::Result<tokio::process::Command> {
    let mut command = program(runtime)?;
    command.args(arguments.split(' ')).stdin(Stdio::piped());
    // The hints of a program that isn't in `PATH` would have its whole path.
    if let Some(dir) = std::env::current_exe()?.parent() {
        command.env("PATH", dir);
    }
    Ok(command)
}
