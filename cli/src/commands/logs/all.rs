//! `logs --all`: polls the daemon for each member's log, and prints the merged events.
//!
//! This process keeps the cursors, so no line is lost or repeated when any daemon restarts.

use super::merge::{self, Absence, MemberLog};
use super::reunion::Reunion;
use super::{LogsArgs, note_no_events};
use crate::commands::watch::{OutageNotes, is_away};
use crate::context::Context;
use crate::daemon;
use crate::exit::Abort;
use crate::render::fold::{Burst, Folded, Stories};
use crate::render::output::{Output, Tone};
use crate::render::text::list;
use crate::render::time::{now_unix_ms, timestamp};
use crate::select::Selection;
use chinwag_api::columns;
use chinwag_api::english::by_number;
use chinwag_api::event::Level;
use chinwag_api::{Exit, Failure, Kind, LogQuery, NodeEvent, Schema, to_printable_json};
use chinwag_base::NodeId;
use chinwag_base::key::printable;
use chinwag_base::limits::CONNECTIONS_ON_DEMAND_MAX;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use serde::Serialize;
use std::collections::VecDeque;
use std::io;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time for which `--follow` waits for one member before it prints the later events of the others.
const SLOW_ANSWER_MS: u64 = 1_000;
/// Open requests. Each is a connection to the daemon.
const REQUESTS_MAX: usize = 64;
/// The events that `--tail` fetches of each member for one line, which may have several subjects.
const EVENTS_PER_LINE: usize = 8;

/// With `--json`, each line names its member.
#[derive(Serialize)]
struct MemberLine<'a, T> {
    member: &'a str,
    member_id: NodeId,
    #[serde(flatten)]
    content: &'a T,
}

/// A line about a member's log, instead of from it.
#[derive(Serialize)]
#[serde(tag = "notice", rename_all = "snake_case")]
enum LogInterruption {
    Absent {
        why: Absence,
    },
    Back {
        since_unix_ms: u64,
    },
    Gap,
    /// This member can't see the others' events from before its join.
    Joined {
        since_unix_ms: u64,
    },
}

impl Schema for MemberLine<'_, NodeEvent> {
    const SCHEMA: &'static str = NodeEvent::SCHEMA;
}

impl Schema for MemberLine<'_, LogInterruption> {
    const SCHEMA: &'static str = "chinwag.log_notice/1";
}

pub(super) struct MergedLog<'a> {
    args: &'a LogsArgs,
    selection: Selection,
    /// The members of `--member`; empty for all.
    selected: Vec<NodeId>,
    /// The first query to each member.
    first_query: LogQuery,
    started_unix_ms: u64,
    logs: Vec<MemberLog>,
    burst: Burst,
    stories: Stories,
    reunion: Reunion,
    has_noted_join: bool,
    /// The last past lines, until it is known that they are the last.
    tail: Option<(usize, VecDeque<String>)>,
    has_events: bool,
    outage: OutageNotes,
}

impl<'a> MergedLog<'a> {
    pub(super) async fn open(
        args: &'a LogsArgs,
        selection: Selection,
        since_unix_ms: u64,
    ) -> Result<Self, Failure> {
        let client = selection.client()?;
        if args.level < Level::Info {
            return Err(Failure::new(Kind::BadRequest, "members share only events from info up")
                .hint("--level debug without --all and --member, for this daemon's own"));
        }

        let mut selected = Vec::new();
        for name in &args.member {
            selected.push(client.dial_and_explain(name).await?.member.id);
        }

        let started_unix_ms = now_unix_ms();
        // A member doesn't know which of its events the filters will leave.
        let is_filtered = args.key.is_some() || args.level > Level::Info;
        let first_query = LogQuery {
            cursor: None,
            since_unix_ms: Some(since_unix_ms),
            tail: args
                .tail()
                .filter(|_| !is_filtered)
                .and_then(|tail| tail.saturating_mul(EVENTS_PER_LINE).try_into().ok()),
            tail_unix_ms: Some(started_unix_ms),
        };

        let tail = args.tail().map(|count| (count, VecDeque::new()));
        Ok(MergedLog {
            args,
            selection,
            selected,
            first_query,
            started_unix_ms,
            logs: Vec::new(),
            tail,
            burst: Burst::default(),
            stories: Stories::default(),
            reunion: Reunion::default(),
            has_noted_join: false,
            has_events: false,
            outage: OutageNotes::default(),
        })
    }

    /// Without `--follow`, it ends with [`Exit::No`] if a member's log is missing.
    pub(super) async fn print(mut self, context: &mut Context) -> Result<Exit, Abort> {
        self.update_members(&mut context.out).await?;
        let mut requests = FuturesUnordered::new();
        let mut polls = interval(POLL_INTERVAL);
        polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
        polls.reset();

        loop {
            // `--follow` never ends, so it waits for its reader whenever no request can time out.
            if self.args.follow && requests.is_empty() {
                context.out.wait_for_reader()?;
            }
            context.out.run_ahead_of_reader();
            self.print_released(&mut context.out)?;
            if !self.args.follow && self.logs.iter().all(MemberLog::is_finished) {
                self.print_burst(&mut context.out)?;
                self.print_tail(&mut context.out)?;
                if !self.has_events {
                    note_no_events(&mut context.out)?;
                }
                return Ok(if self.logs.iter().any(MemberLog::is_absent) { Exit::No } else { Exit::Yes });
            }

            while requests.len() < REQUESTS_MAX
                && let Some(at) = merge::next_to_ask(&self.logs)
            {
                let query = LogQuery { cursor: self.logs[at].ask(now_unix_ms()), ..self.first_query.clone() };
                let member = self.logs[at].id().to_string();
                let client = self.selection.client();
                let page = async move { client?.log(&member, &query).await };
                requests.push(async move { (at, page.await) });
            }

            let result = tokio::select! {
                Some((at, page)) = requests.next() => self.on_reply(&mut context.out, at, page),
                () = self.burst.wait_until_due(), if self.args.follow => Ok(self.print_burst(&mut context.out)?),
                _ = polls.tick() => self.update_members(&mut context.out).await,
            };
            match result {
                Err(Abort::Failure(failure)) if self.args.follow && is_away(&failure) => {
                    // A daemon whose runtime directory was deleted keeps running, and soon has a new socket.
                    let is_locked = self.selection.reached_data().and_then(daemon::lock_holder).is_some();
                    if !(is_locked && failure.kind == Kind::Unreachable) {
                        self.outage.on_stopped(&mut context.out)?;
                    }
                }
                result => result?,
            }
        }
    }

    /// Adds new members, and names those that are offline. With `--follow`, the others are due again.
    async fn update_members(&mut self, out: &mut Output) -> Result<(), Abort> {
        let mut members = self.selection.client()?.members().await?.members;
        self.outage.on_answer(out)?;
        members.retain(|member| self.selected.is_empty() || self.selected.contains(&member.id));
        if members.iter().filter(|member| member.state.is_online()).count() > CONNECTIONS_ON_DEMAND_MAX {
            let message = format!("the logs of at most {CONNECTIONS_ON_DEMAND_MAX} members can be merged");
            return Err(Failure::new(Kind::TooLarge, message).hint("chinwag logs --member NAME").into());
        }
        for member in &members {
            match self.logs.iter_mut().find(|log| log.id() == member.id) {
                Some(log) => log.rename(member.name.clone()),
                None => self.logs.push(MemberLog::new(member.id, member.name.clone())),
            }
        }
        for log in self.logs.iter_mut().filter(|log| self.args.follow || !log.is_finished()) {
            match members.iter().find(|member| member.id == log.id()) {
                None => report_absence(out, log, Absence::Removed)?,
                Some(member) if !member.state.is_online() => report_absence(out, log, Absence::Offline)?,
                Some(_) if self.args.follow => log.poll_again(),
                Some(_) => {}
            }
        }
        Ok(())
    }

    fn on_reply(
        &mut self,
        out: &mut Output,
        at: usize,
        page: Result<chinwag_api::LogPage, Failure>,
    ) -> Result<(), Abort> {
        let log = &mut self.logs[at];
        let page = match page {
            Ok(page) => page,
            Err(failure) => {
                log.on_failure();
                let absence = match failure.kind {
                    Kind::Inconclusive | Kind::Busy => Absence::Silent,
                    Kind::NoSuchMember => Absence::Removed,
                    _ => return Err(failure.into()),
                };
                return Ok(report_absence(out, log, absence)?);
            }
        };

        let has_gap = page.gap;
        let join = page.hidden_before_unix_ms.filter(|_| self.args.since.is_some() && !self.has_noted_join);
        let is_folded = self.is_folded(out);
        if is_folded && self.args.follow {
            self.reunion.on_events(now_unix_ms(), &page.events, &self.logs);
        }

        let log = &mut self.logs[at];
        match log.on_page(page, self.args.follow) {
            Some(since_unix_ms) if is_folded && self.args.follow => {
                self.reunion.on_log_back(now_unix_ms(), at, since_unix_ms);
            }
            Some(since_unix_ms) => print_notice(out, log, &LogInterruption::Back { since_unix_ms })?,
            None => {}
        }
        if has_gap {
            print_notice(out, log, &LogInterruption::Gap)?;
        }
        if let Some(since_unix_ms) = join {
            self.has_noted_join = true;
            print_notice(out, log, &LogInterruption::Joined { since_unix_ms })?;
        }
        Ok(())
    }

    /// Whether the members that report one fact share a line.
    fn is_folded(&self, out: &Output) -> bool {
        !out.is_json() && !self.args.unfold && self.selected.is_empty()
    }

    fn print_released(&mut self, out: &mut Output) -> io::Result<()> {
        if self.reunion.is_waiting(now_unix_ms()) {
            return Ok(());
        }
        if let Some((members, since_unix_ms)) = self.reunion.take_returned() {
            // The notice of a return follows the lines that came before it.
            self.print_burst(out)?;
            let names =
                Vec::from_iter(members.iter().map(|at| printable(self.logs[*at].name()).into_owned()));
            print_notice_text(out, &format_return(&names, since_unix_ms))?;
        }

        let is_live = self.args.follow && self.tail.is_none();
        let slow_before = if is_live { now_unix_ms().saturating_sub(SLOW_ANSWER_MS) } else { 0 };
        while let Some((at, event)) = merge::pop(&mut self.logs, slow_before) {
            if !self.args.is_shown(&event) || self.reunion.is_outdated(at, &event) {
                continue;
            }
            if self.args.follow && event.at_unix_ms >= self.started_unix_ms {
                self.print_tail(out)?;
            }
            self.print_event(out, at, event)?;
        }
        if self.args.follow && merge::complete_until(&self.logs, slow_before) >= self.started_unix_ms {
            self.print_tail(out)?;
        }
        Ok(())
    }

    fn print_tail(&mut self, out: &mut Output) -> io::Result<()> {
        if self.tail.is_some() {
            self.print_burst(out)?;
        }
        let (_, lines) = self.tail.take().unwrap_or_default();
        lines.iter().try_for_each(|line| out.line(line))
    }

    fn print_event(&mut self, out: &mut Output, at: usize, event: NodeEvent) -> io::Result<()> {
        self.has_events = true;
        let log = &self.logs[at];
        let line = if out.is_json() {
            to_printable_json(&MemberLine { member: log.name(), member_id: log.id(), content: &event })
        } else if !self.is_folded(out) {
            let width = self.logs.iter().map(|log| columns::width(log.name())).max().unwrap_or(0);
            let name = out.paint(Tone::Source(at), &(columns::pad(&printable(log.name()), width) + "  "));
            self.args.format(out).shared_event(&name, log.name(), event)
        } else {
            let ended = self.burst.push(at, log.name(), event);
            let complete = self.stories.push(ended, &names(&self.logs));
            return self.print_folded(out, &complete);
        };
        self.print_line(out, line)
    }

    fn print_burst(&mut self, out: &mut Output) -> io::Result<()> {
        let names = names(&self.logs);
        let mut lines = self.stories.push(self.burst.take(), &names);
        lines.extend(self.stories.take(&names));
        self.print_folded(out, &lines)
    }

    fn print_folded(&mut self, out: &mut Output, lines: &[Folded]) -> io::Result<()> {
        lines.iter().try_for_each(|line| {
            let line = self.args.format(out).folded(line, &names(&self.logs));
            self.print_line(out, line)
        })
    }

    fn print_line(&mut self, out: &mut Output, line: String) -> io::Result<()> {
        let Some((count, lines)) = &mut self.tail else { return out.line(&line) };
        lines.push_back(line);
        lines.drain(..lines.len().saturating_sub(*count));
        Ok(())
    }
}

fn names(logs: &[MemberLog]) -> Vec<&str> {
    logs.iter().map(MemberLog::name).collect()
}

fn report_absence(out: &mut Output, log: &mut MemberLog, why: Absence) -> io::Result<()> {
    if log.on_absence(why) { print_notice(out, log, &LogInterruption::Absent { why }) } else { Ok(()) }
}

fn print_notice(out: &mut Output, log: &MemberLog, notice: &LogInterruption) -> io::Result<()> {
    if out.json(&MemberLine { member: log.name(), member_id: log.id(), content: notice })? {
        return Ok(());
    }
    let name = printable(log.name());
    let text = match notice {
        LogInterruption::Absent { why: Absence::Silent } => format!("{name} does not answer"),
        LogInterruption::Absent { why: Absence::Offline } => format!("{name} is offline"),
        LogInterruption::Absent { why: Absence::Removed } => format!("{name} is no longer a member"),
        LogInterruption::Back { since_unix_ms } => format_return(&[name.into_owned()], *since_unix_ms),
        LogInterruption::Gap => format!("{name} no longer has all its events; some may be missing"),
        LogInterruption::Joined { since_unix_ms } => {
            format!(
                "this member can't see the others' events from before its join, {}",
                timestamp(*since_unix_ms)
            )
        }
    };
    print_notice_text(out, &text)
}

fn format_return(names: &[String], since_unix_ms: u64) -> String {
    let back = by_number(names.len(), "is back; its log", "are back; their logs");
    format!("{} {back} since {}", list(names), timestamp(since_unix_ms))
}

fn print_notice_text(out: &mut Output, text: &str) -> io::Result<()> {
    out.line(&out.paint(Tone::Warning, &format!("— {text} —")))
}
