//! All output of the CLI: data is written to standard output, and messages to standard error.

use super::log::LogFormat;
use super::text::{Align, table};
use crate::backlog::Backlog;
use crate::invocation::Invocation;
use anstyle::{AnsiColor, Style};
use chinwag_api::{Failure, Schema, to_printable_json};
use chinwag_os::stdio::{discard_output, wait_for_stdout_close};
use std::io::{self, IsTerminal as _, Write};

/// The value of `--color`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub(crate) enum Color {
    /// On a terminal, unless NO_COLOR is set.
    #[default]
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// The meaning of a piece of text, which decides its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    Warning,
    Bad,
    Heading,
    /// The tour's own words, among the output of commands and daemons.
    Narration,
    /// Secondary text.
    Faint,
    /// The name of one of several sources of output, such as a lab's daemons. The index selects the colour.
    Source(usize),
    /// Black on white, for QR codes.
    Ink,
}

impl Tone {
    fn style(self) -> Style {
        const SOURCES: [AnsiColor; 6] = [
            AnsiColor::Cyan,
            AnsiColor::Magenta,
            AnsiColor::Yellow,
            AnsiColor::Green,
            AnsiColor::Blue,
            AnsiColor::BrightRed,
        ];
        let color = |c: AnsiColor| Style::new().fg_color(Some(c.into()));
        match self {
            Tone::Good => color(AnsiColor::Green),
            Tone::Warning => color(AnsiColor::Yellow),
            Tone::Bad => color(AnsiColor::Red).bold(),
            Tone::Heading => Style::new().bold(),
            Tone::Narration => color(AnsiColor::Cyan).bold(),
            Tone::Faint => Style::new().dimmed(),
            Tone::Source(number) => color(SOURCES[number % SOURCES.len()]),
            Tone::Ink => color(AnsiColor::Black).bg_color(Some(AnsiColor::BrightWhite.into())),
        }
    }
}

/// What follows if the output can't be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OnPrintError {
    Fail,
    Warn,
    Ignore,
}

struct Streams {
    data: Box<dyn Write + Send>,
    message: Box<dyn Write + Send>,
}

fn write_and_flush(stream: &mut dyn Write, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes)?;
    stream.flush()
}

pub(crate) struct Output {
    streams: Backlog<Streams>,
    color_data: bool,
    color_message: bool,
    is_terminal: bool,
    /// Whether the data goes to the process's standard output.
    is_standard: bool,
    on_error: OnPrintError,
    json: bool,
    invocation: Invocation,
}

impl Output {
    /// Standard output and standard error.
    pub(crate) fn standard(json: bool, color: Color, invocation: Invocation) -> Self {
        let colored = |is_terminal: bool, choice: anstream::ColorChoice| match color {
            Color::Always => true,
            Color::Never => false,
            Color::Auto => is_terminal && choice != anstream::ColorChoice::Never,
        };
        let data = io::stdout();
        let message = io::stderr();
        Output {
            color_data: colored(data.is_terminal(), anstream::AutoStream::choice(&data)),
            color_message: colored(message.is_terminal(), anstream::AutoStream::choice(&message)),
            is_terminal: data.is_terminal(),
            is_standard: true,
            on_error: OnPrintError::Fail,
            streams: Backlog::new(Streams { data: Box::new(data), message: Box::new(message) }),
            json,
            invocation,
        }
    }

    #[cfg(test)]
    pub(crate) fn from_writers(
        data: impl Write + Send + 'static,
        message: impl Write + Send + 'static,
        json: bool,
    ) -> Self {
        Output {
            streams: Backlog::new(Streams { data: Box::new(data), message: Box::new(message) }),
            color_data: false,
            color_message: false,
            is_terminal: true,
            is_standard: false,
            on_error: OnPrintError::Fail,
            json,
            invocation: Invocation::default(),
        }
    }

    /// Rewrites the commands in a hint for this invocation: `chinwag get x` becomes `chinwag -n beta get x`.
    pub(crate) fn localize_hint(&self, text: &str) -> String {
        self.invocation.localize_hint(text)
    }

    #[cfg(test)]
    pub(crate) fn piped(self) -> Self {
        Output { is_terminal: false, ..self }
    }

    pub(crate) fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// Completes when the reader of standard output has closed it, as in `chinwag watch | head -1`.
    /// Without this, a command that streams would notice only at its next write, which may never come.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let (sender, closed) = tokio::sync::oneshot::channel();
        if self.is_standard {
            let report_close = move || {
                if wait_for_stdout_close().is_ok() {
                    let _ = sender.send(());
                }
            };
            // If the thread can't be spawned, the command still ends at its next write to the closed pipe.
            let _ = std::thread::Builder::new().spawn(report_close);
        }
        async {
            if closed.await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Makes every later write succeed, for a command that must outlast a full disk and its reader.
    pub(crate) fn ignore_errors(&mut self) {
        self.on_error = OnPrintError::Ignore;
    }

    /// Call this once a write is stored. The exit code must then be that of the write, and further writes of
    /// the command must follow, even if nothing can be printed.
    pub(crate) fn on_stored(&mut self) {
        if self.on_error == OnPrintError::Fail {
            self.on_error = OnPrintError::Warn;
        }
    }

    /// Call this before printing while the daemon's answer is incomplete. No output blocks afterwards, until
    /// [`Self::wait_for_reader`] or the end of the command.
    pub(crate) fn run_ahead_of_reader(&mut self) {
        self.streams.defer();
    }

    /// Blocks until all output is written. Later output blocks again.
    pub(crate) fn wait_for_reader(&mut self) -> io::Result<()> {
        let written = self.streams.wait();
        self.check(written)
    }

    fn check(&mut self, written: io::Result<()>) -> io::Result<()> {
        match written {
            Err(error) if self.on_error == OnPrintError::Warn => {
                if error.kind() == io::ErrorKind::BrokenPipe {
                    return Ok(());
                }
                self.on_error = OnPrintError::Ignore;
                self.note(&format!("! The write is stored, but the output cannot be written: {error}"))
            }
            Err(error) if self.on_error == OnPrintError::Ignore => {
                // A child process would inherit the pipe, and die at its first write.
                if self.is_standard && error.kind() == io::ErrorKind::BrokenPipe {
                    discard_output();
                }
                Ok(())
            }
            written => written,
        }
    }

    pub(crate) fn is_json(&self) -> bool {
        self.json
    }

    /// Prints a line to standard output.
    pub(crate) fn line(&mut self, text: &str) -> io::Result<()> {
        self.raw(format!("{text}\n").as_bytes())
    }

    /// Prints a success message after a tick.
    pub(crate) fn done(&mut self, text: &str) -> io::Result<()> {
        let tick = self.paint(Tone::Good, "✓");
        self.line(&format!("{tick} {text}"))
    }

    /// Prints `rows` as a table with a heading. `tone` returns the colour of the row at an index.
    pub(crate) fn table(
        &mut self,
        columns: &[(&str, Align)],
        rows: &[Vec<String>],
        tone: impl Fn(usize) -> Option<Tone>,
    ) -> io::Result<()> {
        let tones = std::iter::once(Some(Tone::Heading)).chain((0..).map(tone));
        for (line, tone) in table(columns, rows).iter().zip(tones) {
            let painted = tone.map(|tone| self.paint(tone, line));
            self.line(painted.as_ref().unwrap_or(line))?;
        }
        Ok(())
    }

    /// Writes bytes to standard output unchanged.
    pub(crate) fn raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        let written = self.streams.write(|to, bytes| write_and_flush(&mut to.data, bytes), bytes);
        self.check(written)
    }

    /// Prints `reply` as one JSON object if `--json` is set. Returns whether it was printed.
    pub(crate) fn json<T: Schema>(&mut self, reply: &T) -> io::Result<bool> {
        if self.json {
            self.line(&to_printable_json(reply))?;
        }
        Ok(self.json)
    }

    /// Prints a message to standard error, unless `--json` is set.
    pub(crate) fn note(&mut self, text: &str) -> io::Result<()> {
        if self.json { Ok(()) } else { self.message(text) }
    }

    /// Prints a line to standard error, even if `--json` is set.
    pub(crate) fn message(&mut self, text: &str) -> io::Result<()> {
        let line = format!("{text}\n");
        let written =
            self.streams.write(|to, bytes| write_and_flush(&mut to.message, bytes), line.as_bytes());
        self.check(written)
    }

    /// Whether [`Self::paint`] adds colours.
    pub(crate) fn has_color(&self) -> bool {
        self.color_data
    }

    /// The format of log lines for [`Self::line`].
    pub(crate) fn log_format(&self) -> LogFormat {
        LogFormat::new(self.is_terminal, self.color_data, self.columns(self.is_terminal))
    }

    /// The format of log lines for [`Self::message`].
    pub(crate) fn message_log_format(&self) -> LogFormat {
        LogFormat::new(true, self.color_message, self.columns(io::stderr().is_terminal()))
    }

    /// The width of the terminal of [`Self::line`]; `None` for a pipe or a file.
    pub(crate) fn row_width(&self) -> Option<usize> {
        const USUAL_COLUMNS: usize = 80;
        self.is_terminal.then(|| self.columns(true).unwrap_or(USUAL_COLUMNS))
    }

    fn columns(&self, is_terminal: bool) -> Option<usize> {
        let (columns, _) = (self.is_standard && is_terminal).then(crossterm::terminal::size)?.ok()?;
        (columns > 0).then_some(columns.into())
    }

    /// Colours `text` for [`Self::line`], if standard output has colours.
    pub(crate) fn paint(&self, tone: Tone, text: &str) -> String {
        paint_if_enabled(self.color_data, tone, text)
    }

    /// Colours `text` for [`Self::note`], if standard error has colours.
    pub(crate) fn paint_message(&self, tone: Tone, text: &str) -> String {
        paint_if_enabled(self.color_message, tone, text)
    }

    /// Prints an error to standard error: what failed, why, and what to try.
    pub(crate) fn failure(&mut self, failure: &Failure) -> io::Result<()> {
        let mut failure = failure.clone();
        failure.tries.iter_mut().for_each(|hint| *hint = self.localize_hint(hint));
        if self.json {
            return self.message(&to_printable_json(&failure));
        }
        let error = self.paint_message(Tone::Bad, "error:");
        let hint = self.paint_message(Tone::Heading, "try:");
        self.message(&failure.report_with_labels(&error, &hint))
    }
}

fn paint_if_enabled(color: bool, tone: Tone, text: &str) -> String {
    let style = tone.style();
    if color { format!("{style}{text}{style:#}") } else { text.to_owned() }
}
