//! The two lists below the members: what happened to members, and the latest writes.

use super::canvas::{COLUMN_GAP, Canvas, FAINT, WIDE_LAYOUT_COLUMNS};
use crate::render::text::{count, cut, list, thousands};
use crate::render::value::{change_value, key_path};
use crate::top::model::{Model, short};
use crate::top::timeline::{Incident, Length, SPAN_S};
use chinwag_api::english::by_number;
use chinwag_api::{AppliedOp, FormerMember, LatestWrite, RemovalReason, human};
use chinwag_base::HealthKind;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use std::cmp::Reverse;

/// A list with its heading, the latest entry first.
struct List {
    heading: &'static str,
    /// The row of a list without entries.
    placeholder: &'static str,
    entries: Vec<Entry>,
}

struct Entry {
    unix_s: u64,
    text: Vec<Span<'static>>,
    /// The text at the right edge.
    value: String,
}

/// Draws both lists in the lines `first..last`: side by side in a wide terminal,
/// and else one above the other.
pub(super) fn draw(canvas: &mut Canvas<'_>, model: &Model, first: usize, last: usize) {
    let width = canvas.width();
    let lines = last.saturating_sub(first);
    let incidents = List::of_incidents(canvas, model);
    let writes = List::of_writes(model);
    if width >= WIDE_LAYOUT_COLUMNS {
        let half = (width - 4) / 2;
        incidents.draw(canvas, model, (0, half), first, lines);
        writes.draw(canvas, model, (half + 4, width - half - 4), first, lines);
        return;
    }
    // Each list gets half of the lines, and those that the other doesn't need.
    // Fewer than four lines fit only one list.
    let share = if lines < 4 { lines } else { lines.div_ceil(2).max(lines.saturating_sub(writes.lines())) };
    let upper = incidents.lines().min(share);
    let used = upper + usize::from(upper + writes.lines() < lines);
    incidents.draw(canvas, model, (0, width), first, upper);
    writes.draw(canvas, model, (0, width), first + used, lines - used);
}

impl List {
    /// The outages and removals of members, and the pauses of the daemon itself, up to the displayed moment.
    fn of_incidents(canvas: &Canvas<'_>, model: &Model) -> Self {
        let end = model.past().unwrap_or_else(|| model.end());
        let former = &model.members.former;
        let mut entries = Vec::new();
        for member in former {
            let unix_s = member.at_unix_ms / 1_000;
            let is_recent = unix_s + SPAN_S > end;
            let is_after_displayed_moment = model.at.is_some_and(|at| unix_s > at);
            if is_recent && !is_after_displayed_moment {
                let text = vec![Span::raw(describe_removal(member))];
                entries.push(Entry { unix_s, text, value: String::new() });
            }
        }

        // The member list describes the present, so it is of no use for a past moment.
        let current = if model.at.is_none() { &model.members.members[..] } else { &[] };
        let pauses = model.timeline.pauses(&model.status.id, end);
        for incident in pauses.into_iter().chain(model.timeline.incidents(end, current, former)) {
            let value = format_length(&incident, end);
            let style =
                if incident.until.is_none() { canvas.palette.word(incident.kind) } else { Style::new() };
            let text = vec![Span::styled(describe_incident(model, &incident), style)];
            entries.push(Entry { unix_s: incident.from, text, value });
        }

        entries.sort_by_key(|entry| Reverse(entry.unix_s));
        List { heading: "WHAT HAPPENED", placeholder: "nothing in the last 15 minutes", entries }
    }

    /// The writes up to the displayed moment.
    /// The live view includes writes that are newer than the history's last second.
    fn of_writes(model: &Model) -> Self {
        let entry = |write: &LatestWrite| Entry {
            unix_s: write.at_unix_ms / 1_000,
            text: format_write(write),
            value: format_replication(write),
        };
        let entries =
            model.writes.iter().map(entry).filter(|entry| model.at.is_none_or(|at| entry.unix_s <= at));
        let placeholder =
            if model.at.is_some() { "none recorded before then" } else { "none since the daemon started" };
        List { heading: "LATEST WRITES", placeholder, entries: entries.collect() }
    }

    /// The number of lines that the whole list needs.
    fn lines(&self) -> usize {
        1 + self.entries.len().max(1)
    }

    /// Draws as much of the list as fits in `lines` lines from the line `y`.
    fn draw(
        self,
        canvas: &mut Canvas<'_>,
        model: &Model,
        (x, width): (usize, usize),
        y: usize,
        lines: usize,
    ) {
        // Don't draw a heading without rows.
        if lines < 2 {
            return;
        }

        canvas.put(x, y, width, Span::styled(self.heading, FAINT));
        if self.entries.is_empty() {
            canvas.put(x, y + 1, width, Span::styled(self.placeholder, FAINT));
        }
        for (entry, y) in self.entries.into_iter().zip(y + 1..y + lines) {
            draw_list_row(
                canvas,
                (x, width),
                y,
                &model.clock(entry.unix_s, "%H:%M:%S"),
                entry.text,
                entry.value,
            );
        }
    }
}

/// Draws a list row: a time, a text, and a right-aligned value.
/// The text is truncated before it reaches the value.
pub(super) fn draw_list_row(
    canvas: &mut Canvas<'_>,
    (x, width): (usize, usize),
    y: usize,
    at: &str,
    text: Vec<Span<'_>>,
    value: String,
) {
    let value = Span::styled(value, FAINT);
    let end = value.width() + COLUMN_GAP;
    canvas.put(x, y, width, Span::styled(at.to_owned(), FAINT));
    let x_text = at.len() + COLUMN_GAP;
    let available = width.saturating_sub(x_text + end);
    let line = Line::from(text);
    let is_cut = line.width() > available;
    canvas.put(x + x_text, y, available, line);
    if is_cut && available > 0 {
        canvas.put(x + x_text + available - 1, y, 1, "…");
    }
    canvas.put_right(x, y, width, value);
}

/// Formats the length that an incident has at the second `now`: `46 s`, or a bound such as `at least 7 s`.
fn format_length(incident: &Incident, now: u64) -> String {
    let format = |seconds: u64| {
        if seconds < 60 { format!("{seconds} s") } else { human::duration_ms(seconds as f64 * 1_000.0) }
    };
    let seconds = incident.until.unwrap_or(now + 1) - incident.from;
    match incident.length {
        Length::Exact => format(seconds),
        Length::AtMost => format!("up to {}", format(seconds)),
        Length::AtMostMinutes => format!("up to {} min", seconds.div_ceil(60)),
        Length::AtLeast(0) => String::new(),
        Length::AtLeast(seconds) => format!("at least {}", format(seconds)),
    }
}

/// Formats an incident: `attic, pi and vps were down`.
fn describe_incident(model: &Model, incident: &Incident) -> String {
    let names: Vec<String> = incident.names.iter().map(|name| short(name)).collect();
    let who = if names.len() <= 3 { list(&names) } else { count(names.len() as u64, "member") };
    let are = match (incident.until.is_some(), names.len()) {
        (false, 1) => "is",
        (false, _) => "are",
        (true, 1) => "was",
        (true, _) => "were",
    };
    match (incident.kind, incident.until.is_some()) {
        (HealthKind::Blank, _) => format!("{who} did not run"),
        (HealthKind::Asleep, _) => format!("{who} slept"),
        (HealthKind::Silent | HealthKind::Unreachable, false) => {
            format!("{} can't reach {who}", short(&model.status.name))
        }
        (HealthKind::Silent | HealthKind::Unreachable, true) => {
            format!("{} couldn't reach {who}", short(&model.status.name))
        }
        (HealthKind::Stopped, true) => format!("{who} had stopped"),
        (HealthKind::Stopped, false) => {
            format!("{who} {} stopped", by_number(names.len(), "has", "have"))
        }
        (kind, _) => format!("{who} {are} {}", kind.name()),
    }
}

/// Formats the end of a membership: `nas was evicted`.
fn describe_removal(member: &FormerMember) -> String {
    let what = match member.removal {
        RemovalReason::Left => "left",
        RemovalReason::Evicted => "was evicted",
    };
    format!("{} {what}", short(&member.name))
}

/// Formats a write and its writer: `visits + 4 by pi`.
fn format_write(write: &LatestWrite) -> Vec<Span<'static>> {
    let key = short(&key_path(&write.key, &write.field));
    let shown = match write.what.value() {
        Some(start) if write.cut && start.as_text().is_none() => {
            format!("<over {} bytes>", start.as_bytes().len())
        }
        _ => change_value(&write.what),
    };
    #[warn(clippy::wildcard_enum_match_arm)]
    let value = match &write.what {
        AppliedOp::Set { .. } => format!(" = {shown}"),
        AppliedOp::Merge { .. } => format!(" = {shown} in conflict"),
        AppliedOp::Add { .. } => format!(" gains {shown}"),
        AppliedOp::Rm { .. } => format!(" loses {shown}"),
        AppliedOp::Incr { by, .. } if by.0 < 0 => format!(" - {}", by.0.unsigned_abs()),
        AppliedOp::Incr { by, .. } => format!(" + {}", by.0),
        AppliedOp::Enable {} => " on".into(),
        AppliedOp::Disable {} => " off".into(),
        AppliedOp::Del {} => " deleted".into(),
        other => format!(" {other}"),
    };
    let value = cut(&value, 200);
    let transfer = if write.transferred { " (state transfer)" } else { "" };
    vec![Span::raw(key), Span::styled(format!("{value} by {}{transfer}", short(&write.origin)), FAINT)]
}

/// Formats how many members have a write, or which members lack it.
fn format_replication(write: &LatestWrite) -> String {
    match (&write.lacked_by[..], write.after_ms) {
        (_, Some(ms)) => format!("on {} after {}", thousands(write.on), human::duration_ms(ms as f64)),
        ([], None) => format!("on {} of {}", thousands(write.on), thousands(write.of)),
        ([one], None) => format!("missing on {}", short(one)),
        (_, None) => format!("missing on {}", count(write.of.saturating_sub(write.on), "member")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_a_truncated_binary_value_is_shown_as_a_bound() {
        let write = serde_json::json!({
            "at_unix_ms": 0, "key": "k", "what": "set", "value_base64": "/wA=", "cut": true, "origin": "ada",
            "on": 1, "of": 1, "after_ms": null,
        });
        let spans = format_write(&serde_json::from_value(write).unwrap());
        assert_eq!(Line::from(spans).to_string(), "k = <over 2 bytes> by ada");
    }
}
