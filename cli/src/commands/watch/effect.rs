//! A watch that keeps a file equal to keys, or runs a command.
//!
//! It is a service: it waits out every failure, and only a signal, a mistake in its arguments or another
//! overlay ends it.
//! A change only wakes the watch, which then reads the current state. So changes may be merged, and a lost
//! connection loses nothing.

use super::command::{CommandEvent, WatchCommand};
use super::file::{Source, WatchedFile};
use super::values::ValueHashes;
use super::{RECONNECT_DELAY, is_away, outage};
use crate::commands::conflicts;
use crate::commands::document::{CaseArg, Format, Layout};
use crate::context::Context;
use crate::exit::Abort;
use crate::process::{exit_after_signal, listen};
use crate::render::output::Tone;
use crate::render::time::{now_unix_ms, timestamp};
use crate::select::is_overlay_change;
use chinwag_api::client::Watch;
use chinwag_api::{AppliedOp, Change, Client, Exit, Failure, KeysQuery, Kind, WatchItem, human};
use chinwag_base::key::printable;
use chinwag_os::process::EXIT_TIMEOUT;
use chinwag_os::signal::ProcessSignal;
use std::collections::HashSet;
use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The time without a change after which the watch acts.
const QUIET_TIME: Duration = Duration::from_millis(200);
/// The time after which it acts although the changes go on.
const DELAY_MAX: Duration = Duration::from_secs(2);
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, clap::Args)]
#[group(conflicts_with_all = ["current", "count", "position", "json"])]
pub(super) struct EffectArgs {
    /// Write the key to this file, as `get --output` does; a deleted key empties the file
    ///
    /// If you have edited the file, the watch saves it in a hidden copy before it writes a new value. It does
    /// the same before it writes an empty value. Each edit gets its own copy. A file that only has an earlier
    /// value of the key is saved as .NAME.previous~, and the next such copy replaces that one.
    ///
    /// While the key is missing, a file is left alone unless this watch has written it, or it has an earlier
    /// value of the key.
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// With --to: write all keys that match, as `keys --format` prints them
    ///
    /// A deleted key's line is removed. While the format can't hold one of the keys, the file stays as it is.
    #[arg(long, value_enum, ignore_case = true, requires = "to")]
    format: Option<Format>,
    /// Run this program, without a shell, at the start and for each new value
    #[arg(last = true)]
    command: Vec<OsString>,
}

impl EffectArgs {
    pub(super) async fn run(
        self,
        context: &mut Context,
        pattern: Option<&str>,
        case: CaseArg,
    ) -> Result<Exit, Abort> {
        let layout = Layout::of(self.format, case)?;
        let watched = match self.to {
            Some(path) if path.as_os_str() == "-" || path.is_dir() => {
                let failure = Failure::new(Kind::BadRequest, "--to needs a file, not a directory or -");
                return Err(failure.hint("chinwag watch KEY --to FILE").into());
            }
            Some(path) => Watched::File(WatchedFile::new(Source::of(pattern, layout)?, path)),
            None => Watched::Keys(WatchedKeys::default()),
        };

        let command = self.command.split_first();
        let mut action = WatchAction {
            watched,
            pattern: pattern.map(str::to_owned),
            command: command.map(|(program, args)| WatchCommand::new(program, args, &context.global)),
            is_command_due: true,
            due: None,
            retry_delay: RETRY_DELAY_MIN,
            report: Vec::new(),
            last_failure: None,
        };

        // HUP keeps its action, which `nohup` sets.
        let mut interrupt = listen(&[ProcessSignal::Interrupt])?;
        let mut terminate = listen(&[ProcessSignal::Terminate])?;
        exit_after_signal(2 * EXIT_TIMEOUT);
        context.out.ignore_errors();

        let ended = tokio::select! {
            Err(mistake) = action.serve(context) => Err(mistake),
            () = interrupt.recv() => Ok(Exit::Interrupted),
            () = terminate.recv() => Ok(Exit::Yes),
        };

        if let Some(command) = action.command {
            command.terminate().await;
        }
        ended
    }
}

/// What a watch does after a change: it writes a file, runs a command, or both.
struct WatchAction {
    watched: Watched,
    pattern: Option<String>,
    command: Option<WatchCommand>,
    /// Whether the command has yet to run for the current state. It is true at the start, because an earlier
    /// watch may have ended between the write and the command.
    is_command_due: bool,
    /// The time of the next [`WatchAction::act`].
    due: Option<Instant>,
    retry_delay: Duration,
    /// The results that are not printed yet. The write of a file shares its line with the command.
    report: Vec<String>,
    /// The failure that the watch is waiting out, and has reported.
    last_failure: Option<Failure>,
}

enum Watched {
    Keys(WatchedKeys),
    File(WatchedFile),
}

impl WatchAction {
    /// Follows the daemon through all failures, except a mistake in the arguments and another overlay.
    async fn serve(&mut self, context: &mut Context) -> Result<!, Abort> {
        let mut has_connected = false;
        loop {
            let failure = match self.connect(context).await {
                Ok((client, watch)) => {
                    has_connected = true;
                    if self.last_failure.take_if(|failure| is_away(failure)).is_some() {
                        outage::note_back(&mut context.out)?;
                    }
                    let Err(ended) = self.follow(context, &client, watch).await;
                    let Abort::Failure(failure) = ended else { return Err(ended) };
                    outage::explain(&client, failure).await
                }
                Err(failure) if !has_connected && is_mistake(&failure) => return Err(failure.into()),
                Err(failure) => failure,
            };
            if is_overlay_change(&failure) {
                return Err(failure.into());
            }
            self.note_failure(context, failure)?;
            if let Ok(event) = timeout(RECONNECT_DELAY, next_event(&mut self.command)).await {
                self.on_command_event(context, event)?;
            }
        }
    }

    /// Subscribes to the changes.
    ///
    /// # Errors
    /// `inconclusive` while the daemon may lack some of the keys. A command would take them for deleted.
    async fn connect(&self, context: &Context) -> Result<(Client, Watch), Failure> {
        let client = context.client()?;
        client
            .keys(&KeysQuery { pattern: self.pattern.clone(), limit: Some(1), ..KeysQuery::default() })
            .await?;
        let mut watch = client.watch(self.pattern.as_deref()).await?;
        // The first item confirms the subscription, so no change falls between it and the first read.
        watch.next().await?;
        Ok((client, watch))
    }

    /// Acts at once and after each change, until a request fails.
    async fn follow(&mut self, context: &mut Context, client: &Client, mut watch: Watch) -> Result<!, Abort> {
        if let Watched::Keys(keys) = &mut self.watched {
            keys.written.clear();
            keys.values.outdate_all();
        }
        self.due = Some(Instant::now());

        let mut first_change = None;
        loop {
            tokio::select! {
                item = watch.next() => {
                    if self.on_item(&item?) {
                        let now = Instant::now();
                        self.due = Some((now + QUIET_TIME).min(*first_change.get_or_insert(now) + DELAY_MAX));
                    }
                }
                event = next_event(&mut self.command) => self.on_command_event(context, event)?,
                () = sleep_until(self.due.unwrap_or_else(Instant::now)), if self.due.is_some() => {
                    (self.due, first_change) = (None, None);
                    context.selection.check_overlay(client).await?;
                    self.act(context, client).await?;
                    if self.last_failure.take().is_some() {
                        context.out.note("the watch works again")?;
                    }
                }
            }
        }
    }

    /// Returns whether `item` is a reason to act.
    fn on_item(&mut self, item: &WatchItem) -> bool {
        let Watched::Keys(keys) = &mut self.watched else { return true };
        match item {
            WatchItem::Change(change) => keys.values.outdate(&change.key),
            _ => keys.values.outdate_all(),
        }
        let is_new = keys.is_new(item);
        self.is_command_due |= is_new;
        is_new
    }

    /// Writes the file and starts the command, as far as needed.
    async fn act(&mut self, context: &mut Context, client: &Client) -> Result<(), Abort> {
        self.print_report(context)?;

        match &mut self.watched {
            Watched::Keys(keys) => {
                let refreshed = keys.values.refresh(client, &self.pattern).await?;
                self.is_command_due |= refreshed.has_missed_change;
                conflicts::note(context, &refreshed.conflicts)?;
            }
            Watched::File(file) => match file.write(context, client).await {
                Ok(line) => self.report.extend(line),
                Err(Abort::Failure(why)) if why.kind == Kind::Permission => {
                    return self.retry(context, format!("{}: {}", why.message, why.because.join("; ")));
                }
                Err(Abort::Failure(why))
                    if matches!(why.kind, Kind::NoSuchKey | Kind::WrongKind | Kind::CheckFailed) =>
                {
                    let path = file.path();
                    let reason = [vec![why.message], why.because].concat().join(": ");
                    context.out.note(&format!(
                        "! {}; {} is left as it is",
                        printable(&reason),
                        path.display()
                    ))?;
                    self.is_command_due &= path.exists();
                }
                Err(end) => return Err(end),
            },
        }

        self.is_command_due |= !self.report.is_empty();
        match &mut self.command {
            Some(command) if command.is_running() => self.print_report(context),
            Some(command) if self.is_command_due => match command.start() {
                Ok(()) => {
                    self.is_command_due = false;
                    Ok(())
                }
                Err(line) => self.retry(context, line),
            },
            _ => {
                self.retry_delay = RETRY_DELAY_MIN;
                self.print_report(context)
            }
        }
    }

    fn on_command_event(&mut self, context: &mut Context, event: CommandEvent) -> Result<(), Abort> {
        match event {
            CommandEvent::StillRunning(line) => self.report.push(line),
            CommandEvent::Failed(line) if !self.is_command_due => {
                self.is_command_due = true;
                return self.retry(context, line);
            }
            CommandEvent::Succeeded(line) | CommandEvent::Failed(line) => {
                self.report.push(line);
                self.retry_delay = RETRY_DELAY_MIN;
                // The state has changed during the run.
                self.due = self.due.or(self.is_command_due.then(Instant::now));
            }
        }
        self.print_report(context)
    }

    /// Reports the failure of a write or of the command, and schedules the next attempt.
    fn retry(&mut self, context: &mut Context, line: String) -> Result<(), Abort> {
        self.report.extend([line, format!("again in {}", human::duration(self.retry_delay))]);
        self.due.get_or_insert(Instant::now() + self.retry_delay);
        self.retry_delay = RETRY_DELAY_MAX.min(2 * self.retry_delay);
        self.print_report(context)
    }

    fn print_report(&mut self, context: &mut Context) -> Result<(), Abort> {
        if !self.report.is_empty() {
            let report = std::mem::take(&mut self.report).join(" · ");
            context.out.line(&format!("{}  {report}", timestamp(now_unix_ms())))?;
        }
        Ok(())
    }

    /// Says what the watch waits for, unless it has said so already.
    fn note_failure(&mut self, context: &mut Context, failure: Failure) -> io::Result<()> {
        let is_repeated = |last: &Failure| last.kind == failure.kind || is_away(last) && is_away(&failure);
        if self.last_failure.as_ref().is_some_and(is_repeated) {
            return Ok(());
        }
        let failure = self.last_failure.insert(failure);
        let text = match failure.kind {
            Kind::Gone => return outage::note_stopped(&mut context.out),
            _ => format!("! {}; waiting", failure.message),
        };
        let text = context.out.paint_message(Tone::Warning, &text);
        context.out.note(&text)
    }
}

/// Whether waiting can't help, because the command line is wrong.
fn is_mistake(failure: &Failure) -> bool {
    failure.exit() == Exit::Usage || failure.kind == Kind::TooLarge
}

async fn next_event(command: &mut Option<WatchCommand>) -> CommandEvent {
    match command {
        Some(command) => command.next_event().await,
        None => std::future::pending().await,
    }
}

/// Tells writes of an equal value from changes. Otherwise a command that writes a watched key would never
/// come to rest.
#[derive(Default)]
struct WatchedKeys {
    /// The keys and fields that were written since the last change, including it. They have a value.
    written: HashSet<(String, Vec<String>)>,
    values: ValueHashes,
}

impl WatchedKeys {
    fn is_new(&mut self, item: &WatchItem) -> bool {
        let WatchItem::Change(
            change @ Change { what: AppliedOp::Set { value } | AppliedOp::Merge { value }, .. },
        ) = item
        else {
            self.written.clear();
            return true;
        };
        let place = (change.key.clone(), change.field.clone());
        // A merge of equal values lists none, whether or not the key had a value before.
        let had_value = !change.was.is_empty() || self.written.contains(&place);
        let is_new = !had_value || change.was.iter().any(|was| was != value);
        if is_new {
            self.written.clear();
        }
        self.written.insert(place);
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_that_is_known_to_leave_the_value_as_it_was_is_ignored() {
        let set = || AppliedOp::Set { value: "yes".into() };
        let merge = || AppliedOp::Merge { value: "yes".into() };
        let changes: [(AppliedOp, &[&str], bool); 9] = [
            (set(), &["yes"], false),
            (merge(), &[], false),
            (set(), &["yes", "yes"], false),
            (set(), &["yes", "no"], true),
            (merge(), &["no"], true),
            (AppliedOp::Del {}, &["yes"], true),
            // A state transfer brings two concurrent values at once.
            (merge(), &[], true),
            (merge(), &[], false),
            (AppliedOp::Add { value: "yes".into() }, &[], true),
        ];
        let mut keys = WatchedKeys::default();
        for (what, was, is_new) in changes {
            let was = was.iter().map(|was| (*was).into()).collect();
            let change = Change { was, ..crate::fixtures::change("applied", what, "ada") };
            assert_eq!(keys.is_new(&WatchItem::Change(change.clone())), is_new, "{change:?}");
        }
    }
}
