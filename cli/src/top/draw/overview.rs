//! The first screen: the summary, a row for each member, the incidents, and the latest writes.

use super::canvas::{BOLD, COLUMN_GAP, Canvas, FAINT, WIDE_LAYOUT_COLUMNS, sentence};
use super::lists;
use crate::render::text::{UNKNOWN, count, cut_label};
use crate::top::model::{Model, Row};
use crate::top::timeline::SPAN_S;
use chinwag_api::human;
use chinwag_base::{HealthKind, MemberHealth};
use ratatui::style::Modifier;
use ratatui::text::Span;

/// The smallest terminal width at which the last minute has its own health strip (a bar chart over time).
const MEDIUM_LAYOUT_COLUMNS: usize = 80;
/// The terminal widths from which the time since a member's last response, and its state in words, are shown.
const HEARD_SHOWN_FROM_COLUMNS: usize = 56;
const STATE_SHOWN_FROM_COLUMNS: usize = 44;
/// The width of the state column, which fits `suspected, down in 12 s`.
const STATE_WIDTH: usize = 23;
const NAME_WIDTH_MIN: usize = 8;
const NAME_WIDTH_MAX: usize = 20;

/// The column widths of the member table.
struct Columns {
    name: usize,
    /// The width of the health strip for the last 15 minutes.
    long: usize,
    /// The width of the health strip for the last minute; zero if that strip is hidden.
    short: usize,
    state: usize,
    heard: usize,
    /// The combined width of the columns for the round-trip time and φ.
    more: usize,
}

impl Columns {
    fn new(width: usize, name: usize) -> Self {
        let name = name.clamp(NAME_WIDTH_MIN, NAME_WIDTH_MAX).min(width / 3);
        let state = if width >= STATE_SHOWN_FROM_COLUMNS { STATE_WIDTH + COLUMN_GAP } else { 0 };
        let heard = if width >= HEARD_SHOWN_FROM_COLUMNS { 8 } else { 0 };
        let more = if width >= WIDE_LAYOUT_COLUMNS { 14 } else { 0 };
        let rest = width.saturating_sub(name + COLUMN_GAP + state + heard + more);
        let short = match width {
            WIDE_LAYOUT_COLUMNS.. => (rest - COLUMN_GAP) / 2,
            MEDIUM_LAYOUT_COLUMNS.. => (rest - COLUMN_GAP) * 3 / 7,
            _ => 0,
        };
        // A column covers at least one second.
        let short = short.min(60);
        let long = rest.saturating_sub(if short > 0 { short + COLUMN_GAP } else { 0 }).min(SPAN_S as usize);
        Columns { name, long, short, state, heard, more }
    }

    fn long_strip_x(&self) -> usize {
        self.name + COLUMN_GAP
    }

    fn short_strip_x(&self) -> usize {
        self.long_strip_x() + self.long + COLUMN_GAP
    }

    fn state_x(&self) -> usize {
        if self.short > 0 {
            self.short_strip_x() + self.short + COLUMN_GAP
        } else {
            self.long_strip_x() + self.long + COLUMN_GAP
        }
    }

    fn last_heard_x(&self) -> usize {
        self.state_x() + self.state.saturating_sub(COLUMN_GAP)
    }
}

/// The time axis of a health strip: `columns` columns of `step` seconds each, the last of which contains the
/// second `end`. Columns begin at multiples of `step`, so that they don't change as time passes.
#[derive(Clone, Copy)]
struct TimeScale {
    columns: u64,
    step: u64,
    end: u64,
}

impl TimeScale {
    fn new(span: u64, columns: usize, end: u64) -> Self {
        let columns = columns.max(1) as u64;
        TimeScale { columns, step: span.div_ceil(columns), end }
    }

    fn first(self) -> u64 {
        (self.end / self.step).saturating_sub(self.columns - 1)
    }

    fn samples(self, model: &Model, rows: &[Option<usize>]) -> Vec<HealthKind> {
        let column = |column: u64| {
            let from = column * self.step;
            let until = ((column + 1) * self.step).min(self.end + 1);
            rows.iter().map(|row| model.timeline.worst(*row, from, until)).max().unwrap_or_default().kind()
        };
        (self.first()..self.first() + self.columns).map(column).collect()
    }

    /// Returns the column that contains `second`; `None` if the second is outside the strip.
    fn column(self, second: u64) -> Option<usize> {
        usize::try_from((second / self.step).checked_sub(self.first())?)
            .ok()
            .filter(|n| *n < self.columns as usize)
    }
}

/// Draws the overview in the lines `first..last`.
/// If space is short, the lists are dropped first and the summary last.
pub(super) fn draw(canvas: &mut Canvas<'_>, model: &Model, first: usize, last: usize) -> u64 {
    let summary = model.summary();
    let y = sentence(canvas, first, &summary.heading, &summary.line);

    let (rows, healthy) = model.rows();
    let all = rows.len() + usize::from(!healthy.is_empty());
    let left = last.saturating_sub(y);
    let has_heading = left > 3;
    // Reserve three lines: a blank line, the table's heading and the time axis.
    let available = if has_heading { left - 3 } else { left };
    let y = if has_heading { y + 1 } else { y };

    let width = rows
        .iter()
        .map(|row| chinwag_api::columns::width(&row.name) + 2 * usize::from(row.member.is_self))
        .max();
    let columns = Columns::new(canvas.width(), width.unwrap_or_default());
    let long = TimeScale::new(SPAN_S, columns.long, model.end());
    let minute = TimeScale::new(60, columns.short, model.end());

    // Scroll so that the selected member stays visible.
    let selected = rows.iter().position(|row| Some(row.member.id) == model.selected).unwrap_or_default();
    let shown = all.min(available);
    let from = (selected + 1).saturating_sub(shown);

    let mut y =
        if has_heading { draw_table_heading(canvas, y, model, &columns, (from, shown, all)) } else { y };
    for row in rows.iter().skip(from).take(shown) {
        draw_member_row(canvas, y, model, &columns, row, [long, minute]);
        y += 1;
    }

    if !healthy.is_empty() && from + shown >= all && shown > 0 {
        draw_healthy_row(canvas, y, model, &columns, &healthy, [long, minute]);
        y += 1;
    }

    if has_heading {
        draw_time_axis(canvas, y, model, &columns, long);
        lists::draw(canvas, model, y + 2, last);
    }
    long.step
}

/// Draws the one row that stands for all members that were in sync throughout.
fn draw_healthy_row(
    canvas: &mut Canvas<'_>,
    y: usize,
    model: &Model,
    columns: &Columns,
    healthy: &[Row<'_>],
    [long, minute]: [TimeScale; 2],
) {
    let recorded: Vec<Option<usize>> = healthy.iter().map(|row| row.recorded).collect();
    canvas.put(0, y, columns.name, count(healthy.len() as u64, "other"));
    let strips =
        [(columns.long_strip_x(), long, columns.long), (columns.short_strip_x(), minute, columns.short)];
    for (x, scale, width) in strips.into_iter().filter(|(_, _, width)| *width > 0) {
        let strip = canvas.palette.strip(scale.samples(model, &recorded));
        canvas.put(x, y, width, strip);
    }
    canvas.put(columns.state_x(), y, columns.state, Span::styled("in sync", FAINT));
}

fn draw_table_heading(
    canvas: &mut Canvas<'_>,
    y: usize,
    model: &Model,
    columns: &Columns,
    (from, shown, all): (usize, usize, usize),
) -> usize {
    let mut put = |x: usize, width: usize, text: &str| {
        if width > 0 {
            canvas.put(x, y, width, Span::styled(text.to_owned(), FAINT));
        }
    };

    let members = if shown < all { format!("{}-{}/{all}", from + 1, from + shown) } else { "MEMBER".into() };
    put(0, columns.name, &members);
    put(columns.long_strip_x(), columns.long, "15 MINUTES");
    put(columns.short_strip_x(), columns.short, "LAST MINUTE");
    let then = model.past().map(|at| format!("AT {}", model.clock(at, "%H:%M:%S")));
    put(columns.state_x(), columns.state, then.as_deref().unwrap_or("NOW"));
    if then.is_some() {
        return y + 1;
    }

    if columns.heard > 0 {
        canvas.put_right(columns.last_heard_x(), y, columns.heard, Span::styled("SEEN", FAINT));
    }
    if columns.more > 0 {
        let x = columns.last_heard_x() + columns.heard;
        canvas.put_right(x, y, 8, Span::styled("RTT", FAINT));
        canvas.put_right(x + 8, y, 6, Span::styled("φ", FAINT));
    }
    y + 1
}

fn draw_member_row(
    canvas: &mut Canvas<'_>,
    y: usize,
    model: &Model,
    columns: &Columns,
    row: &Row<'_>,
    scales: [TimeScale; 2],
) {
    let is_selected = Some(row.member.id) == model.selected;
    let style = if is_selected { BOLD.add_modifier(Modifier::REVERSED) } else { BOLD };
    let star = if row.member.is_self { " *" } else { "" };
    let name = cut_label(&row.name, columns.name.saturating_sub(star.len()));
    canvas.put(0, y, columns.name, vec![Span::styled(name, style), Span::raw(star)]);

    let strips = [(columns.long_strip_x(), columns.long), (columns.short_strip_x(), columns.short)];
    for ((x, width), scale) in strips.into_iter().zip(scales) {
        if width > 0 {
            let strip = canvas.palette.strip(scale.samples(model, &[row.recorded]));
            canvas.put(x, y, width, strip);
        }
    }

    if columns.state > 0 {
        let text = Span::styled(format_member_state(model, row), canvas.palette.word(row.health.kind()));
        canvas.put(columns.state_x(), y, STATE_WIDTH, text);
    }

    // The remaining columns are live measurements, so they are not shown for a past moment.
    if row.member.is_self || model.past().is_some() {
        return;
    }
    draw_measurements(canvas, y, model, columns, row);
}

/// Draws how long the member has been silent, its round-trip time and its phi.
fn draw_measurements(canvas: &mut Canvas<'_>, y: usize, model: &Model, columns: &Columns, row: &Row<'_>) {
    let time = |ms: Option<f64>| ms.map_or(UNKNOWN.into(), human::duration_ms);
    if columns.heard > 0 {
        let now_unix_ms = (model.end() + 1) * 1_000;
        // Only an offline member has a time at which it was last seen.
        let silence_ms = match row.member.last_seen_unix_ms {
            Some(seen) => Some(now_unix_ms.saturating_sub(seen)),
            None => row.member.heard_ms,
        };
        canvas.put_right(columns.last_heard_x(), y, columns.heard, time(silence_ms.map(|ms| ms as f64)));
    }
    if columns.more > 0 {
        let x = columns.last_heard_x() + columns.heard;
        let answers = row.health.kind() < HealthKind::Suspect && row.health.kind() != HealthKind::Stopped;
        let rtt_ms = if answers { row.member.rtt_ms } else { None };
        canvas.put_right(x, y, 8, time(rtt_ms));
        let phi = row.member.phi.map_or(UNKNOWN.into(), |phi| format!("{phi:.1}"));
        canvas.put_right(x + 8, y, 6, phi);
    }
}

/// Formats a member's state in words, for the state column.
fn format_member_state(model: &Model, row: &Row<'_>) -> String {
    let is_live = model.past().is_none();
    match row.health.kind() {
        HealthKind::Behind => match row.member.behind.filter(|n| is_live && *n > 0) {
            Some(n) => format!("behind by {}", count(n, "write")),
            None => "behind".into(),
        },
        HealthKind::Suspect => match row.member.down_in_ms.filter(|_| is_live) {
            Some(ms) => format!("suspected, down in {} s", ms.div_ceil(1_000)),
            None => "suspected".into(),
        },
        kind => kind.name().into(),
    }
}

/// Draws the time labels below the strips, and a cursor at the displayed second.
fn draw_time_axis(canvas: &mut Canvas<'_>, y: usize, model: &Model, columns: &Columns, long: TimeScale) {
    let now = if model.is_daemon_unresponsive() { model.clock(model.end(), "%H:%M") } else { "now".into() };
    let begin = model.clock(long.first() * long.step, "%H:%M");
    let cursor = model.at.and_then(|at| Some((long.column(at)?, at)));
    match cursor {
        Some((column, at)) => {
            // Draw the displayed time beside the cursor's arrow if it fits.
            let time = model.clock(at, "%H:%M:%S");
            let is_left = column + 1 + time.len() <= columns.long;
            let (x, text) = if is_left {
                (column, format!("▲{time}"))
            } else {
                (column.saturating_sub(time.len()), format!("{time}▲"))
            };
            canvas.put(columns.long_strip_x() + x, y, columns.long, Span::styled(text, BOLD));
        }
        None => {
            canvas.put(columns.long_strip_x(), y, columns.long, Span::styled(begin, FAINT));
            if columns.long > 9 {
                canvas.put_right(columns.long_strip_x(), y, columns.long, Span::styled(now.clone(), FAINT));
            }
        }
    }

    if columns.short > 0 {
        canvas.put(columns.short_strip_x(), y, columns.short, Span::styled("-60 s", FAINT));
        canvas.put_right(columns.short_strip_x(), y, columns.short, Span::styled(now, FAINT));
    }
}

/// Draws one member's health strip across the full width of the terminal.
pub(super) fn strip(canvas: &mut Canvas<'_>, y: usize, model: &Model, recorded: Option<usize>) {
    let scale = TimeScale::new(SPAN_S, canvas.width().min(SPAN_S as usize), model.end());
    let samples =
        if recorded.is_some() { scale.samples(model, &[recorded]) } else { vec![MemberHealth::BLANK.kind()] };
    let strip = canvas.palette.strip(samples);
    canvas.put(0, y, canvas.width(), strip);
}
