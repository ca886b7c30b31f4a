//! Tells a sleep and a waking in one line each.
//!
//! When cleo closes her lid, the others suspect her, and seconds later declare her down. When she opens it, she
//! wakes, hears from ada, is heard by bob, finds that dan has gone, and gets two writes. [`Stories`] holds such
//! folded lines back for some seconds, and returns these:
//!
//! ```text
//! member.down  ada and bob declare cleo down after 6 s of silence (phi 8.0, suspected at phi 1.0)
//! self.slept   cleo wakes after sleeping for 2h, reaches ada and bob but not dan, and gets ada's 2 writes to a and b
//! ```
//!
//! One further line says what the members agree on, although each of them logs several steps towards that. A line
//! that says more than the story would, such as a delete or a conflict, stays a line of its own.

use super::Folded;
use chinwag_api::NodeEvent;
use chinwag_api::event::{EventKind, EventRule, FieldRole, LoggedOp};
use chinwag_api::log::story;
use serde_json::{Map, Value, json};
use std::collections::{BTreeSet, VecDeque};

/// The longest story. It covers a slow Wi-Fi, and a verdict about a member that often stalls.
const STORY_MS_MAX: u64 = 20_000;
/// After a shorter pause no member has missed this one, so there is nothing to tell.
const PAUSE_MS_MIN: u64 = 5_000;
const HELD_LINES_MAX: usize = 256;

/// The lines that are held back, oldest first.
#[derive(Default)]
pub(crate) struct Stories(VecDeque<Folded>);

impl Stories {
    /// Adds lines, and returns those that no later one can change. `names` has the members by their numbers.
    pub(crate) fn push(&mut self, lines: Vec<Folded>, names: &[&str]) -> Vec<Folded> {
        let mut complete = Vec::new();
        for line in lines {
            let at = line.at_unix_ms();
            self.0.push_back(line);
            while self.0.front().is_some_and(|first| {
                let is_open = first.is_waking() || first.claim.is(EventKind::MemberSuspect);
                !is_open || first.at_unix_ms().abs_diff(at) > STORY_MS_MAX || self.0.len() > HELD_LINES_MAX
            }) {
                complete.extend(self.pop(names));
            }
        }
        complete
    }

    pub(crate) fn take(&mut self, names: &[&str]) -> Vec<Folded> {
        let mut lines = Vec::new();
        while !self.0.is_empty() {
            lines.extend(self.pop(names));
        }
        lines
    }

    /// Removes the first line, with the later ones of its story. `None` if a later line tells it.
    fn pop(&mut self, names: &[&str]) -> Option<Folded> {
        let mut first = self.0.pop_front()?;
        if first.is_waking() {
            self.tell_waking(&mut first, names);
        } else if first.claim.is(EventKind::MemberSuspect)
            && let Some(verdict) = self.verdict_after(&first)
            && let Some(phi) = first.reports[0].1.fields.get("phi")
        {
            verdict.story.entry(story::SUSPECTED_PHI).or_insert(phi.clone());
            return None;
        }
        Some(first)
    }

    /// The verdict in which a suspicion has ended for all its reporters.
    fn verdict_after(&mut self, suspicion: &Folded) -> Option<&mut Folded> {
        let is_about_it = |line: &&mut Folded| {
            let is_state =
                [EventKind::MemberDown, EventKind::MemberAlive].iter().any(|kind| line.claim.is(*kind));
            is_state && suspicion.subjects.iter().any(|subject| line.subjects.contains(subject))
        };
        let next = self.0.iter_mut().find(is_about_it)?;
        let is_verdict = next.claim.is(EventKind::MemberDown)
            && next.at_unix_ms().abs_diff(suspicion.at_unix_ms()) <= STORY_MS_MAX
            && suspicion.reporters.is_subset(&next.reporters)
            && suspicion.subjects.iter().all(|subject| next.subjects.contains(subject));
        is_verdict.then_some(next)
    }

    fn tell_waking(&mut self, line: &mut Folded, names: &[&str]) {
        let mut waking = Waking::new(line, names);
        let len = self.0.iter().position(|later| waking.ends_before(later)).unwrap_or(self.0.len());
        let mut untold: Vec<Folded> = Vec::new();
        for later in Vec::from_iter(self.0.drain(..len)) {
            if waking.add(&later) {
                // The story precedes these lines, so they would seem to know of this write.
                if later.is_write() {
                    untold.retain(|line| !line.is_agreement() || line.reporters != later.reporters);
                }
                continue;
            }
            match untold.last_mut() {
                // The other members get the writes that the laptop has brought.
                Some(last)
                    if last.is_plain_receipt()
                        && later.is_plain_receipt()
                        && last.reporters == later.reporters =>
                {
                    last.reports.extend(later.reports);
                    let of_one =
                        last.reports.iter().filter(|(member, _)| last.reporters.first() == Some(member));
                    last.story = fetched(&Vec::from_iter(of_one.map(|(_, event)| event.clone())));
                }
                _ => untold.push(later),
            }
        }
        keep_one_agreement(&mut untold, !waking.writes.is_empty());
        untold.into_iter().rev().for_each(|later| self.0.push_front(later));
        line.story = waking.into_fields();
    }
}

/// Of the agreements that follow a waking, keeps the one that says the most. The story names the members that are
/// online, so their agreement is news only if a write has arrived: at the laptop (`has_fetched`), or in these lines.
fn keep_one_agreement(lines: &mut Vec<Folded>, has_fetched: bool) {
    // A new write has its own agreement.
    let is_new = |event: &NodeEvent| event.has(EventRule::LoggedByAuthor) || event.is(EventKind::Writes);
    let len = lines.iter().position(|line| line.reports.iter().any(|(_, event)| is_new(event)));
    let after = lines.split_off(len.unwrap_or(lines.len()));
    let has_news = has_fetched || lines.iter().any(Folded::is_write);

    let weight = |line: &Folded| {
        let number = |field| line.claim.fields.get(field).and_then(Value::as_u64);
        match line.claim.kind()? {
            EventKind::ConvergedOnline if has_news => Some((0, number("members"), line.reporters.len())),
            EventKind::ConvergedKnown => {
                Some((1, Some(line.known_keys().len() as u64), line.reporters.len()))
            }
            EventKind::Converged => Some((2, None, line.reporters.len())),
            _ => None,
        }
    };
    let best =
        lines.iter().enumerate().filter_map(|(at, line)| Some((weight(line)?, at))).max().map(|(_, at)| at);
    let is_told = |line: &Folded| match line.claim.kind() {
        Some(EventKind::ConvergedOnline) => true,
        Some(EventKind::ConvergedKnown) => best.map(|at| &lines[at]).is_some_and(|best| {
            let keys = line.known_keys();
            best.claim.is(EventKind::Converged) || !keys.is_empty() && keys.is_subset(&best.known_keys())
        }),
        _ => false,
    };
    let kept = Vec::from_iter(lines.iter().enumerate().map(|(at, line)| Some(at) == best || !is_told(line)));
    let mut kept = kept.into_iter();
    lines.retain(|_| kept.next() == Some(true));
    lines.extend(after);
}

/// What a member has found just after a pause.
struct Waking<'a> {
    member: usize,
    names: &'a [&'a str],
    at_unix_ms: u64,
    reached: BTreeSet<String>,
    unreached: BTreeSet<String>,
    /// The members for which it has left writes in the mail.
    mailed: BTreeSet<String>,
    writes: Vec<NodeEvent>,
    /// Whether the member has logged a write that the story doesn't tell. Later ones must not precede it.
    has_untold_write: bool,
}

impl<'a> Waking<'a> {
    fn new(line: &Folded, names: &'a [&'a str]) -> Self {
        Waking {
            member: line.reports[0].0,
            names,
            at_unix_ms: line.at_unix_ms(),
            reached: BTreeSet::new(),
            unreached: BTreeSet::new(),
            mailed: BTreeSet::new(),
            writes: Vec::new(),
            has_untold_write: false,
        }
    }

    /// Whether a line is too late, or shows that the member has gone again or that another one has returned.
    fn ends_before(&self, line: &Folded) -> bool {
        let is_absence =
            [EventKind::MemberSuspect, EventKind::MemberDown].iter().any(|kind| line.claim.is(*kind));
        let has_gone = is_absence && self.is_subject_of(line) && !self.reached.is_empty();
        let is_start = line.is_waking() || line.claim.is(EventKind::DaemonStarted);
        has_gone || is_start || line.at_unix_ms().abs_diff(self.at_unix_ms) > STORY_MS_MAX
    }

    fn is_subject_of(&self, line: &Folded) -> bool {
        line.subjects.iter().any(|subject| subject == self.names[self.member])
    }

    fn reach(&mut self, members: impl IntoIterator<Item = String>) {
        self.reached.extend(members.into_iter().filter(|name| name != self.names[self.member]));
        self.unreached.retain(|name| !self.reached.contains(name));
    }

    fn reach_reporters_of(&mut self, line: &Folded) {
        let names = self.names;
        self.reach(line.reporters.iter().map(|member| names[*member].to_owned()));
    }

    /// Adds what a line says about this waking. Returns whether the story tells all of it.
    fn add(&mut self, line: &Folded) -> bool {
        let is_reporter = line.reporters.contains(&self.member);
        let is_own = is_reporter && line.reporters.len() == 1;
        match line.claim.kind() {
            Some(EventKind::MemberAlive) if is_own => self.reach(line.subjects.iter().cloned()),
            Some(EventKind::MemberAlive) if line.subjects.len() == 1 && self.is_subject_of(line) => {
                self.reach_reporters_of(line);
            }
            Some(EventKind::MemberDown)
                if is_own && line.claim.fields.get("time") == Some(&json!("earlier")) =>
            {
                self.unreached.extend(line.subjects.iter().filter(|it| !self.reached.contains(*it)).cloned());
            }
            Some(EventKind::Converged | EventKind::ConvergedOnline) if is_reporter => {
                // The line names the members that don't agree, and not the others, whose logs may be unavailable.
                let missing = line.claim.fields.get("missing").and_then(Value::as_array);
                let is_missing = |name: &str| missing.is_some_and(|missing| missing.contains(&json!(name)));
                let agreeing = Vec::from_iter(
                    self.names.iter().filter(|name| !is_missing(name)).map(ToString::to_string),
                );
                // The list of members may have changed since.
                if line.claim.fields.get("members") == Some(&json!(agreeing.len())) {
                    self.reach(agreeing);
                }
                self.reach_reporters_of(line);
                return false;
            }
            Some(EventKind::MailLeft) if is_own && !self.has_untold_write && line.names_no_file() => {
                self.mailed.extend(line.subjects.iter().cloned());
            }
            _ if is_own && !self.has_untold_write && line.is_plain_receipt() => {
                self.writes.extend(line.reports.iter().map(|(_, event)| event.clone()));
            }
            _ => {
                self.has_untold_write |= is_reporter && line.is_write();
                return false;
            }
        }
        true
    }

    fn into_fields(self) -> Map<String, Value> {
        let mut fields = fetched(&self.writes);
        fields.insert(story::REACHED.to_owned(), json!(self.reached));
        fields.insert(story::UNREACHED.to_owned(), json!(self.unreached));
        fields.insert(story::MAILED.to_owned(), json!(self.mailed));
        fields
    }
}

/// The fields that tell these receipts of one member.
fn fetched(writes: &[NodeEvent]) -> Map<String, Value> {
    let distinct = |role| {
        let mut texts = Vec::from_iter(writes.iter().filter_map(|write| write.text(role)));
        let mut seen = BTreeSet::new();
        texts.retain(|text| seen.insert(*text));
        texts
    };
    let mut fields = Map::new();
    if !writes.is_empty() {
        let detour = Some(distinct(FieldRole::Detour)).filter(|all| all.len() == 1);
        fields.insert(story::WRITES.to_owned(), json!(writes.len()));
        fields.insert(story::AUTHORS.to_owned(), json!(distinct(FieldRole::Author)));
        fields.insert(story::KEYS.to_owned(), json!(distinct(FieldRole::Subject)));
        fields.insert(story::DETOUR.to_owned(), json!(detour.map(|all| all[0])));
    }
    fields
}

impl Folded {
    fn at_unix_ms(&self) -> u64 {
        self.reports[0].1.at_unix_ms
    }

    /// Whether the line only says that missed writes have added something to keys.
    fn is_plain_receipt(&self) -> bool {
        let additions = [LoggedOp::Set, LoggedOp::Incr, LoggedOp::Sadd, LoggedOp::Enable].map(|op| json!(op));
        self.reports.iter().all(|(_, event)| {
            event.is(EventKind::WriteReceived)
                && event.get(FieldRole::Detour).is_some()
                && event.get(FieldRole::Op).is_some_and(|op| additions.contains(op))
                && !event.fields.values().any(|value| *value == Value::Bool(true))
        })
    }

    fn is_agreement(&self) -> bool {
        self.claim.is(EventKind::ConvergedOnline) || self.claim.is(EventKind::ConvergedKnown)
    }

    fn names_no_file(&self) -> bool {
        self.claim.get(FieldRole::Keys).is_none()
    }

    /// The keys that a `converged.known` names.
    fn known_keys(&self) -> BTreeSet<&str> {
        let keys = self.claim.get(FieldRole::Keys).and_then(Value::as_array);
        keys.into_iter().flatten().filter_map(Value::as_str).collect()
    }

    /// Whether one member has logged the end of a sleep or of a long pause.
    fn is_waking(&self) -> bool {
        let [(_, event)] = &self.reports[..] else { return false };
        let lasted_ms = event.fields.get("lasted_ms").and_then(Value::as_u64);
        event.is(EventKind::SelfSlept) || event.is(EventKind::SelfStalled) && lasted_ms >= Some(PAUSE_MS_MIN)
    }
}
