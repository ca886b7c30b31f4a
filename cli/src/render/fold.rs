//! Folds the events in which several members report one fact.
//!
//! Events are folded in *bursts*, which pauses separate. First, events that differ only in their measurements
//! become one fact. Then facts that differ only in their subject, a key or a member, share a line if the same
//! members report them. So each member of a line has reported all of it, and the two sides of a cut stay
//! apart. A member's events about one subject keep their order, and so do the writes that it reports.

mod story;

pub(crate) use story::Stories;

use chinwag_api::NodeEvent;
use chinwag_api::event::{EventKind, EventRule, Field, FieldRole, LoggedOp};
use chinwag_api::log::SUBJECTS;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The pause that ends a burst. Observers notice one cut up to a protocol period apart.
const PAUSE_MS: u64 = 2_000;
const BURST_MS_MAX: u64 = 5_000;
/// The time of a fold grows with the square of this.
const BURST_EVENTS_MAX: usize = 4_096;
/// The delay from which a receipt can't be logged before its write, even if the members' clocks differ.
const LATE_RECEIPT_MS: u64 = 500;
const LOOK_BACK_LINES: usize = 64;
/// The time for which a followed log waits for further reporters.
const HOLD_TIME: Duration = Duration::from_millis(900);
/// The most bytes of subjects that share a line, which can't break between them.
const SUBJECTS_BYTES_MAX: usize = 40;

/// An event, and the number of the member that has logged it.
pub(crate) type Report = (usize, NodeEvent);

/// The events that are held back.
#[derive(Default)]
pub(crate) struct Burst {
    reports: Vec<Report>,
    due: Option<Instant>,
}

impl Burst {
    /// Adds an event of the member with this number and name. Returns the lines of the burst that it ends.
    pub(crate) fn push(&mut self, member: usize, name: &str, mut event: NodeEvent) -> Vec<Folded> {
        let since =
            |report: Option<&Report>| report.map_or(0, |(_, it)| it.at_unix_ms.abs_diff(event.at_unix_ms));
        let has_ended = since(self.reports.last()) > PAUSE_MS
            || since(self.reports.first()) > BURST_MS_MAX
            || self.reports.len() == BURST_EVENTS_MAX;
        let lines = if has_ended { self.take() } else { Vec::new() };
        // A writer reports the same fact as the receivers, which name it.
        if event.has(EventRule::LoggedByAuthor) && event.get(FieldRole::Detour).is_none() {
            event.fields.entry(Field::FROM.name()).or_insert(name.into());
        }
        self.reports.push((member, event));
        self.due.get_or_insert_with(|| Instant::now() + HOLD_TIME);
        lines
    }

    /// Completes when the first event has been held for long enough.
    pub(crate) async fn wait_until_due(&self) {
        match self.due {
            Some(due) => sleep_until(due).await,
            None => std::future::pending().await,
        }
    }

    pub(crate) fn take(&mut self) -> Vec<Folded> {
        let mut facts = Vec::new();
        std::mem::take(self)
            .reports
            .into_iter()
            .for_each(|report| add_report(&mut facts, Folded::new(report)));
        let mut lines = Vec::new();
        facts.into_iter().for_each(|fact| add_fact(&mut lines, fact));
        lines
    }
}

/// Adds a report to the first equal fact after the member's last one about that subject.
fn add_report(facts: &mut Vec<Folded>, mut new: Folded) {
    let start = facts.iter().rposition(|fact| fact.must_precede(&new)).map_or(0, |at| at + 1);
    let is_same = |fact: &Folded| {
        fact.subjects == new.subjects
            && fact.claim == new.claim
            && !fact.is_receipt_of_write_before(&new)
            && !fact.is_write_long_before(&new)
    };
    let Some(at) = (start..facts.len()).find(|at| is_same(&facts[*at])) else { return facts.push(new) };

    let later = &facts[at + 1..];
    if !later.iter().any(|fact| fact.is_return_before(&new)) {
        return facts[at].absorb(new);
    }
    // A returning member may log the agreement before the others have logged its return. So the agreement
    // moves behind the return, unless it would pass a write or a digest of its first reporters.
    if !later.iter().any(|fact| fact.must_precede(&facts[at])) {
        new.absorb(facts.remove(at));
    }
    facts.push(new);
}

fn add_fact(lines: &mut Vec<Folded>, mut fact: Folded) {
    for step in Vec::from_iter(lines.extract_if(.., |line| line.is_step_towards(&fact))) {
        fact.reports.extend(step.reports);
    }
    for line in lines.iter_mut().rev().take(LOOK_BACK_LINES) {
        if line.can_share_line_with(&fact) {
            line.subjects.extend(fact.subjects);
            return line.reports.extend(fact.reports);
        }
        // A digest doesn't cover the writes after it, and a write may depend on an earlier one to any key.
        let is_earlier_write = line.is_write() && !line.reporters.is_disjoint(&fact.reporters);
        let stops_writes = line.is_about_state || is_earlier_write;
        if line.must_precede(&fact) || stops_writes && fact.is_write() {
            break;
        }
    }
    lines.push(fact);
}

/// One line of a folded log.
#[derive(Debug)]
pub(crate) struct Folded {
    /// The kind, the level and the fields on which the reporters agree.
    claim: NodeEvent,
    /// Whether the claim has the digest of a state.
    is_about_state: bool,
    subjects: Vec<String>,
    reporters: BTreeSet<usize>,
    reports: Vec<Report>,
    /// The fields for the other lines that this one tells too.
    story: Map<String, Value>,
}

impl Folded {
    fn new((member, event): Report) -> Self {
        let mut claim = NodeEvent { at_unix_ms: 0, event: kind(&event).to_owned(), ..event.clone() };
        claim.fields.retain(|field, _| !is_measurement(&event, field));
        let subject =
            subject_field(&event).and_then(|field| Some(claim.fields.remove(field)?.as_str()?.to_owned()));
        Folded {
            is_about_state: claim.get(FieldRole::State).is_some(),
            claim,
            subjects: Vec::from_iter(subject),
            reporters: [member].into(),
            reports: vec![(member, event)],
            story: Map::new(),
        }
    }

    /// Adds the reports of an equal fact.
    fn absorb(&mut self, same: Folded) {
        self.reporters.extend(same.reporters);
        self.reports.extend(same.reports);
    }

    /// Whether a member has logged this return, join or catch-up, and then the agreement `later`.
    fn is_return_before(&self, later: &Folded) -> bool {
        let kinds = [EventKind::MemberAlive, EventKind::MemberJoined, EventKind::TransferDone];
        let is_return = kinds.iter().any(|kind| self.claim.is(*kind));
        is_return && later.is_about_state && !self.reporters.is_disjoint(&later.reporters)
    }

    fn is_write(&self) -> bool {
        self.claim.get(FieldRole::Op).is_some() || self.claim.is(EventKind::Writes)
    }

    /// Whether this is a late receipt, and `later` is a new write of the same writer. The log has no dots, so
    /// only the delay tells the two writes apart.
    fn is_receipt_of_write_before(&self, later: &Folded) -> bool {
        let (_, first) = &self.reports[0];
        let delay_ms = first.get(FieldRole::Delay).and_then(Value::as_u64);
        later.reports[0].1.is(EventKind::WriteLocal) && delay_ms.is_some_and(|ms| ms >= LATE_RECEIPT_MS)
    }

    /// Whether `later` has received this write only after the time of its line. A connection that outlasts a
    /// short cut or a pause delivers the write without a detour, so only the time shows that.
    fn is_write_long_before(&self, later: &Folded) -> bool {
        let (_, first) = &self.reports[0];
        let (_, receipt) = &later.reports[0];
        let is_write = self.claim.has(EventRule::LoggedByAuthor) || self.claim.is(EventKind::Writes);
        is_write && receipt.at_unix_ms.abs_diff(first.at_unix_ms) >= LATE_RECEIPT_MS
    }

    /// Whether a member has reported both, and their order matters: they are about the same subject or topic,
    /// `later` has a digest that follows this write or digest, or `later` is the member's stop.
    fn must_precede(&self, later: &Folded) -> bool {
        if self.reporters.is_disjoint(&later.reporters) {
            return false;
        }
        if later.claim.is(EventKind::DaemonStopped) {
            return true;
        }
        if later.is_about_state {
            return self.is_about_state || self.is_write();
        }
        match later.subjects.first() {
            Some(subject) => self.subjects.contains(subject),
            None => {
                self.subjects.is_empty() && !self.is_about_state && self.claim.topic() == later.claim.topic()
            }
        }
    }

    /// While a cut heals, members report each growth of the group that has the final state.
    fn is_step_towards(&self, end: &Folded) -> bool {
        end.claim.is(EventKind::Converged)
            && self.claim.is(EventKind::ConvergedOnline)
            && self.claim.get(FieldRole::State) == end.claim.get(FieldRole::State)
            && self.reporters.is_subset(&end.reporters)
    }

    fn can_share_line_with(&self, other: &Folded) -> bool {
        // The writes of one batch share a line, but a deletion must be visible.
        let claim = |it: &Folded| {
            let mut claim = it.claim.clone();
            let additions = [LoggedOp::Set, LoggedOp::Incr, LoggedOp::Sadd].map(|op| json!(op));
            if claim.get(FieldRole::Op).is_some_and(|op| additions.contains(op)) {
                claim.remove(FieldRole::Op);
            }
            claim
        };
        let bytes: usize = self.subjects.iter().chain(&other.subjects).map(String::len).sum();
        !self.subjects.is_empty()
            && !other.subjects.is_empty()
            && bytes <= SUBJECTS_BYTES_MAX
            && self.reporters == other.reporters
            && claim(self) == claim(other)
    }

    pub(crate) fn reporters(&self) -> &BTreeSet<usize> {
        &self.reporters
    }

    pub(crate) fn has_several_events(&self) -> bool {
        self.reporters.len() > 1 || self.subjects.len() > 1
    }

    /// One event for the line. It has the subjects in the field [`SUBJECTS`], the fields that are equal in
    /// all events, and the longest of each duration unless the subjects differ in it.
    pub(crate) fn summary(&self) -> NodeEvent {
        let reported = self.reports.iter().map(|(_, event)| event);
        let events: Vec<&NodeEvent> = reported.filter(|event| self.claim.event == kind(event)).collect();
        let first = &self.reports[0].1;

        // The event with which the fact began is preferred to another member's receipt of it.
        let origin = events.iter().copied().find(|event| event.event == kind(event));
        let mut summary = origin.unwrap_or(first).clone();
        summary.at_unix_ms = first.at_unix_ms;

        summary.fields.retain(|field, value| {
            let values: Vec<&Value> = events.iter().filter_map(|event| event.fields.get(field)).collect();
            if values.len() < events.len() {
                return false;
            }
            if field.ends_with("_ms") {
                let durations: Vec<f64> = values.into_iter().filter_map(Value::as_f64).collect();
                let longest = durations.iter().copied().fold(0.0, f64::max);
                *value = longest.into();
                let are_alike = durations.iter().all(|ms| longest - ms <= BURST_MS_MAX as f64);
                return self.subjects.len() <= 1 || are_alike;
            }
            let is_subject = Some(field.as_str()) == subject_field(first);
            !is_subject && values.into_iter().all(|other| other == value)
        });

        if !self.subjects.is_empty() {
            summary.fields.shift_insert(0, SUBJECTS.to_owned(), self.counted_subjects());
        }
        summary.fields.extend(self.story.clone());
        summary
    }

    /// A list with each subject once, such as `["color×3", "size"]`.
    fn counted_subjects(&self) -> Value {
        let mut subjects = self.subjects.clone();
        if self.is_write() {
            // A key that was written repeatedly is counted at the place of its first write.
            subjects.sort_by_cached_key(|subject| self.subjects.iter().position(|first| first == subject));
        } else {
            subjects.sort();
        }
        let counted = subjects.chunk_by(String::eq).map(|same| match same.len() {
            1 => same[0].clone(),
            count => format!("{}×{count}", same[0]),
        });
        counted.collect()
    }
}

/// The name of the event with which a fact begins.
fn kind(event: &NodeEvent) -> &str {
    match event.kind().and_then(EventKind::receipt_of) {
        Some(origin) => origin.name(),
        None => &event.event,
    }
}

fn subject_field(event: &NodeEvent) -> Option<&'static str> {
    event.text(FieldRole::Subject).and(event.field(FieldRole::Subject)).map(Field::name)
}

/// Whether a field says how a member has learned the fact, so that members differ in it without disagreeing.
fn is_measurement(event: &NodeEvent, field: &str) -> bool {
    let declared = event.declared_fields().find(|declared| declared.name() == field);
    field.ends_with("_ms") || declared.is_some_and(|it| it.has(FieldRole::Measured) || it.has(FieldRole::Id))
}

#[cfg(test)]
mod tests;
