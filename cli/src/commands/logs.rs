mod all;
mod merge;
mod reunion;

use super::watch::{OutageNotes, RECONNECT_DELAY, is_away};
use crate::context::Context;
use crate::duration;
use crate::exit::Abort;
use crate::render::log::LogFormat;
use crate::render::output::{Output, Tone};
use serde_json::Value;

use crate::select::Found;
use crate::{complete, daemon, stopped};
use all::MergedLog;
use chinwag_api::client::EventItem;
use chinwag_api::event::{EventKind, Field, FieldRole, Level};
use chinwag_api::{EventsQuery, Exit, Failure, Kind, NodeEvent, Pattern};
use chinwag_base::key::printable;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use std::path::{Path, PathBuf};

/// The number of past events that `--follow` shows first, unless `--since` is given.
const FOLLOW_PAST_EVENTS: usize = 20;

/// Show the daemon's log, or the logs of all members
///
/// Events about members, writes, conflicts and convergence are sentences, whose wording may change. For a
/// script, use --json.
///
/// The daemon keeps its last 10,000 or so events, and older warnings, across restarts. It also has its last
/// 1,000 debug events. Those of single writes and requests, and all trace events, appear only with --follow.
///
/// If no daemon is running, this shows the log that is saved in the data directory.
///
/// With --all, each member gives its warnings and its events about members, keys, files and services. A fact
/// that several members report has one line, by this machine's clock, and so has a waking. A member that is offline is
/// named, and without --follow the exit code is then 1.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag logs -f
  chinwag logs --all -f
  chinwag logs --member cleo --key 'cfg/*' --tail 5
  chinwag logs --all --since yesterday --level warn  # did anything go wrong?")]
pub(crate) struct LogsArgs {
    /// Show the last 20 events, then new ones as they happen, also after a restart of the daemon
    #[arg(long, short)]
    follow: bool,
    /// Merge the logs of all members
    #[arg(long, short, conflicts_with = "data")]
    all: bool,
    /// With --all, print each member's own line
    #[arg(long)]
    unfold: bool,
    /// Merge the logs of only these members; may be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with = "data", add = complete::members())]
    member: Vec<String>,
    /// Show only events that name a matching key or file, such as note or 'cfg/*', and summaries that end in
    /// …
    #[arg(long, value_name = "PATTERN", add = complete::keys())]
    key: Option<Pattern>,
    /// Show only events newer than this, such as 10m, 09:00, yesterday, friday or 2026-12-24
    #[arg(long, value_name = "TIME", value_parser = duration::since)]
    since: Option<u64>,
    /// Show only the last N of the past lines
    #[arg(long, value_name = "N")]
    tail: Option<usize>,
    /// Show events at this level and above
    #[arg(long, value_name = "LEVEL", default_value = "info", value_parser = level_parser())]
    level: Level,
    /// Show the log in this data directory, whether or not its daemon is running
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

fn level_parser() -> impl TypedValueParser<Value = Level> {
    PossibleValuesParser::new(Level::ALL.map(Level::as_str)).try_map(|name| {
        Level::ALL.into_iter().find(|level| level.as_str().eq_ignore_ascii_case(&name)).ok_or("no such level")
    })
}

impl LogsArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let number = context.global.name.as_ref().and_then(|name| name.as_str().parse::<usize>().ok());
        let selection = context.selection.clone();
        match (selection.in_same_overlay(self.print(context)).await, number) {
            (Err(Abort::Failure(failure)), Some(number)) if failure.kind == Kind::Unreachable => {
                Err(Failure::new(Kind::Unreachable, format!("no daemon named {number} is running"))
                    .because("-n selects a daemon by its name")
                    .hint(format!("--tail {number} instead of -n {number}, for the last events"))
                    .into())
            }
            (result, _) => result,
        }
    }

    /// How many of the past events are shown; `None` for all.
    fn tail(&self) -> Option<usize> {
        self.tail.or((self.follow && self.since.is_none()).then_some(FOLLOW_PAST_EVENTS))
    }

    /// How many of `past` events are too old to be shown.
    fn skipped(&self, past: usize) -> usize {
        self.tail().map_or(0, |shown| past.saturating_sub(shown))
    }

    fn is_shown(&self, event: &NodeEvent) -> bool {
        let names_key = |pattern: &Pattern| {
            // These lines stand for events whose keys are unknown.
            event.is(EventKind::LogTruncated)
                || named_keys(event).any(|key| pattern.matches(key) || key == "…")
        };
        event.level >= self.level && self.key.as_ref().is_none_or(names_key)
    }

    async fn print(&self, context: &mut Context) -> Result<Exit, Abort> {
        let since = self.since.unwrap_or(0);
        if self.all || !self.member.is_empty() {
            return MergedLog::open(self, context.selection.clone(), since).await?.print(context).await;
        }
        let found = match &self.data {
            Some(data) => context.selection.find_at(data),
            None => context.selection.find()?,
        };
        match found {
            Found::Running(_) => self.print_daemon_log(context, since).await?,
            Found::Directory(data) => self.print_stored_log(context, &data, since)?,
            // The flags name a daemon, and the default data directory may belong to another one.
            Found::Nothing if !context.selection.selector().is_empty() => {
                self.print_daemon_log(context, since).await?
            }
            Found::Nothing => self.print_stored_log(context, &daemon::default_dir()?, since)?,
        }
        Ok(Exit::Yes)
    }

    async fn print_daemon_log(&self, context: &mut Context, since: u64) -> Result<(), Abort> {
        let query = EventsQuery { level: Some(self.level), since_unix_ms: Some(since) };
        let mut seen = None;
        let mut outage = OutageNotes::default();
        loop {
            match self.print_stream(context, query, &mut seen, &mut outage).await {
                Err(Abort::Failure(failure)) if self.follow && seen.is_some() && is_away(&failure) => {
                    outage.on_stopped(&mut context.out)?;
                    tokio::time::sleep(RECONNECT_DELAY).await;
                }
                result => return result,
            }
        }
    }

    /// Prints the events of one connection. `seen` is set once a connection has succeeded,
    /// with the last event received.
    async fn print_stream(
        &self,
        context: &mut Context,
        query: EventsQuery,
        seen: &mut Option<Option<NodeEvent>>,
        outage: &mut OutageNotes,
    ) -> Result<(), Abort> {
        let mut events = context.client()?.events_with_query(query).await?;
        let mut past = Vec::new();
        let name = loop {
            match events.next().await? {
                EventItem::Event(event) => past.extend(self.is_shown(&event).then_some(event)),
                EventItem::Ready(ready) => break Some(ready.name),
                EventItem::Reset(_) => break None,
            }
        };
        let name = name.as_deref();
        outage.on_answer(&mut context.out)?;

        let skipped = seen.as_ref().map_or(self.skipped(past.len()), |last| count_seen(&past, last.as_ref()));
        past[skipped..].iter().try_for_each(|event| self.print_event(context, name, event))?;
        let last = seen.insert(past.pop());
        if !self.follow {
            if last.is_none() {
                note_no_events(&mut context.out)?;
            }
            return Ok(());
        }

        loop {
            match events.next().await? {
                EventItem::Event(event) if self.is_shown(&event) => {
                    self.print_event(context, name, last.insert(event))?
                }
                EventItem::Reset(reset) => {
                    if !context.out.json(&reset)? {
                        let text = context.out.paint_message(Tone::Warning, &printable(&reset.message));
                        context.out.note(&text)?;
                    }
                }
                EventItem::Event(_) | EventItem::Ready(_) => {}
            }
        }
    }

    /// `name` is that of the daemon that has logged the event.
    fn print_event(&self, context: &mut Context, name: Option<&str>, event: &NodeEvent) -> Result<(), Abort> {
        let out = &mut context.out;
        if !out.json(event)? {
            out.line(&self.format(out).event("", name, event))?;
        }
        Ok(())
    }

    /// With `--key`, a shortened list could lack the very key that was asked for.
    fn format(&self, out: &Output) -> LogFormat {
        out.log_format().with_all_keys(self.key.is_some())
    }

    /// Prints the events that a stopped daemon has stored in its data directory.
    fn print_stored_log(&self, context: &mut Context, data: &Path, since: u64) -> Result<(), Abort> {
        let (note, no_daemon) = match stopped::check(data) {
            Err(failure) => (failure.to_string(), failure),
            Ok(()) => {
                let message = format!("no daemon runs on {}", data.display());
                let up = stopped::up_command(context.default_data.as_deref(), data);
                (message.clone(), Failure::new(Kind::Unreachable, message).hint(up))
            }
        };
        let events = daemon::stored_events(data)
            .map_err(|error| no_daemon.clone().because(format!("its log can't be read: {error}")))?;
        let last_start = events.iter().rfind(|event| event.is(EventKind::DaemonStarted));
        let name = last_start.and_then(|start| start.fields.get("name")?.as_str());
        let wanted: Vec<&NodeEvent> =
            events.iter().filter(|event| self.is_shown(event) && event.at_unix_ms >= since).collect();
        wanted[self.skipped(wanted.len())..]
            .iter()
            .try_for_each(|event| self.print_event(context, name, event))?;
        if self.follow || self.level < Level::Info {
            return Err(no_daemon.because("only past events from info up are kept").into());
        }
        Ok(context.out.note(&note)?)
    }
}

/// The number of `past` events up to `last`. Times decide only if the daemon hasn't kept that event, because
/// its clock may be set back.
fn count_seen(past: &[NodeEvent], last: Option<&NodeEvent>) -> usize {
    let by_time =
        || past.iter().rposition(|event| last.is_some_and(|last| event.at_unix_ms <= last.at_unix_ms));
    past.iter().rposition(|event| Some(event) == last).or_else(by_time).map_or(0, |at| at + 1)
}

/// Tells a person that an empty output is the answer.
fn note_no_events(out: &mut Output) -> std::io::Result<()> {
    if out.is_terminal() { out.note("No event matches.") } else { Ok(()) }
}

/// The keys, records and files that an event names. A summary of many has a list, which may be cut.
fn named_keys(event: &NodeEvent) -> impl Iterator<Item = &str> {
    let keys = event.get(FieldRole::Keys);
    let more = keys.and(event.fields.get(Field::MORE.name()));
    let values = keys.into_iter().chain(more);
    let items = values.flat_map(|value| value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice));
    items.filter_map(Value::as_str)
}
