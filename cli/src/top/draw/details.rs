//! The detail screens of `chinwag top`: the evidence about a member, the keys, the connectivity,
//! and the help.

use super::canvas::{BOLD, Canvas, FAINT, sentence};
use super::{lists, overview};
use crate::render::evidence::{conclusion, describe_dated_evidence};
use crate::render::text::{argument, count, cut, cut_label, list, thousands};
use crate::render::value::summary;
use crate::top::fetch::Detail;
use crate::top::model::{Model, short};
use chinwag_api::{
    Cell, Content, EvidenceKind, Explanation, MemberState, Reach, ReachAnswer, ReachMember, human,
};
use chinwag_base::HealthKind;
use chinwag_base::key::printable;
use ratatui::style::{Modifier, Style};
use ratatui::text::Span;

/// Returns the daemon's reply for the detail screen.
/// Without a reply, draws the error or the placeholder `asked`.
fn detail_or_placeholder<'m>(
    canvas: &mut Canvas<'_>,
    model: &'m Model,
    y: usize,
    asked: &str,
) -> Option<&'m Detail> {
    match &model.detail {
        Some(Ok(detail)) => return Some(detail),
        Some(Err(failure)) => {
            let why = failure.because.first().map(|why| printable(why).into_owned()).unwrap_or_default();
            sentence(canvas, y, &cut(&printable(&failure.message), 400), &cut(&why, 400));
        }
        None => drop(sentence(canvas, y, asked, "")),
    }
    None
}

/// Draws a member's state, its health strip (a bar chart over time), and the failure detector's evidence,
/// latest first.
pub(super) fn evidence(canvas: &mut Canvas<'_>, model: &Model, first: usize, last: usize) {
    let Some(Detail::Evidence(explained)) =
        detail_or_placeholder(canvas, model, first, "Asking for the evidence…")
    else {
        return;
    };

    let Explanation { member, evidence, .. } = &**explained;
    let name = short(&member.name);
    #[warn(clippy::wildcard_enum_match_arm)]
    let heading = match member.state {
        MemberState::Connecting => format!("This daemon is dialling {name}."),
        MemberState::Alive => format!("{name} is alive."),
        MemberState::Suspect => format!("{name} is suspected."),
        MemberState::Down => format!("{name} is down."),
        MemberState::Stopped => format!("{name} has stopped."),
        state => format!("{name} is {state}."),
    };

    let rest = conclusion(explained);
    // Strip the heading from the conclusion, which begins with the same words.
    let rest = rest
        .strip_prefix(heading.trim_end_matches('.'))
        .unwrap_or(&rest)
        .trim_start_matches([',', '.', ':', ';', ' ']);
    let heading = if member.state == MemberState::Down && member.unverified {
        format!("{} can't reach {name}.", short(&model.status.name))
    } else {
        heading
    };
    let y = sentence(canvas, first, &heading, &cut(&capitalise_first_letter(rest), 400)) + 1;
    if y >= last {
        return;
    }

    overview::strip(canvas, y, model, model.timeline.row(&member.id));
    let width = canvas.width();
    for (entry, y) in evidence.iter().rev().zip(y + 2..last) {
        let at = model.clock(model.end().saturating_sub(entry.last_ms / 1_000), "%H:%M:%S");
        let times =
            if entry.times > 1 { format!("{} times", thousands(entry.times.into())) } else { String::new() };
        let style = match &entry.what {
            EvidenceKind::Accused { state: MemberState::Suspect, .. } => {
                canvas.palette.word(HealthKind::Suspect)
            }
            EvidenceKind::Accused { .. } | EvidenceKind::SilenceTimeout { .. } => {
                canvas.palette.word(HealthKind::Down)
            }
            _ => Style::new(),
        };
        let text = vec![Span::styled(describe_dated_evidence(member, entry), style)];
        lists::draw_list_row(canvas, (0, width), y, &at, text, times);
    }
}

fn capitalise_first_letter(text: &str) -> String {
    let mut letters = text.chars();
    letters.next().map(|first| first.to_uppercase().chain(letters).collect()).unwrap_or_default()
}

/// Draws the list of keys, conflicts first. If `is_open`, draws the selected key's values instead.
pub(super) fn keys(
    canvas: &mut Canvas<'_>,
    model: &Model,
    selected: usize,
    is_open: bool,
    first: usize,
    last: usize,
) {
    let Some(Detail::Keys(cells)) = detail_or_placeholder(canvas, model, first, "Asking for the keys…")
    else {
        return;
    };

    let mut cells: Vec<&Cell> = cells.cells.iter().filter(|cell| cell.key.contains(&model.filter)).collect();
    cells.sort_by_key(|cell| !has_conflict(&cell.content));
    let selected = selected.min(cells.len().saturating_sub(1));
    if is_open && let Some(cell) = cells.get(selected) {
        return key(canvas, model, cell, first, last);
    }

    let conflicting: Vec<String> =
        cells.iter().filter(|cell| has_conflict(&cell.content)).map(|cell| short(&cell.key)).collect();
    let heading = match conflicting.len() {
        0 => format!("{}.", count(cells.len() as u64, "key")),
        1 => format!("{} is in conflict.", conflicting[0]),
        2 | 3 => format!("{} are in conflict.", list(&conflicting)),
        n => format!("{n} keys are in conflict."),
    };
    let line = if conflicting.is_empty() {
        ""
    } else {
        "The writes were concurrent: neither saw the other. All are kept."
    };
    let y = sentence(canvas, first, &heading, line) + 1;
    key_rows(canvas, &cells, selected, y, last);
}

fn key_rows(canvas: &mut Canvas<'_>, cells: &[&Cell], selected: usize, first: usize, last: usize) {
    // The list scrolls just far enough to show the selected key.
    let shown = last.saturating_sub(first);
    let from = (selected + 1).saturating_sub(shown);
    let widest = cells.iter().map(|cell| Span::raw(short(&cell.key)).width()).max().unwrap_or_default();
    let width = canvas.width();
    let key_width = widest.min(canvas.width() / 2);
    for ((n, cell), y) in cells.iter().enumerate().skip(from).zip(first..last) {
        let style = if n == selected { Style::new().add_modifier(Modifier::REVERSED) } else { Style::new() };
        canvas.put(0, y, key_width, Span::styled(cut(&short(&cell.key), key_width), style));
        let available = width.saturating_sub(key_width + 2);
        canvas.put(key_width + 2, y, available, Span::styled(cut(&summary(&cell.content), available), FAINT));
    }
}

/// Whether a key's content has concurrent values or concurrent types.
fn has_conflict(content: &Content) -> bool {
    content.siblings().len() > 1 || matches!(content, Content::Conflict { .. })
}

fn key(canvas: &mut Canvas<'_>, model: &Model, cell: &Cell, first: usize, last: usize) {
    let name = short(&cell.key);
    let width = canvas.width();
    let line = match &cell.content {
        Content::Register { siblings, .. } if siblings.len() > 1 => {
            let set =
                format!("chinwag -n {} set {} VALUE", argument(&model.status.name), argument(&cell.key));
            format!("{} values are in conflict. To replace them: {set}", siblings.len())
        }
        Content::Counter { siblings, .. } if siblings.len() > 1 => {
            format!("{} imports are in conflict. chinwag get says more.", siblings.len())
        }
        Content::Conflict { .. } => "Several types are in conflict. chinwag get says more.".into(),
        content => format!("A {}.", content.kind()),
    };
    let mut y = sentence(canvas, first, &name, &line) + 1;

    let siblings = cell.content.siblings();
    if !siblings.is_empty() {
        for sibling in siblings.iter().take(last.saturating_sub(y)) {
            let at = model.clock(sibling.at_unix_ms / 1_000, "%H:%M:%S");
            let value = cut(&sibling.value.to_string(), width);
            lists::draw_list_row(
                canvas,
                (0, width),
                y,
                &at,
                vec![Span::raw(value)],
                format!("by {}", short(&sibling.origin)),
            );
            y += 1;
        }
    } else if y < last {
        canvas.put(0, y, width, cut(&summary(&cell.content), width));
    }
}

/// The connectivity as a matrix: a row is the receiver, a column the sender.
pub(super) fn reach(canvas: &mut Canvas<'_>, model: &Model, first: usize, last: usize) {
    let asked = "Asking all members…";
    let Some(Detail::Reach(reach)) = detail_or_placeholder(canvas, model, first, asked) else { return };
    let Reach { answers, missing, down, after_ms, .. } = reach;
    let heading = reach_heading(reach);
    let all = answers.len() + missing.len() + down.len();
    let mut line = format!(
        "{} of {all} answered within {}. Each row receives from each column.",
        answers.len(),
        human::duration_ms(*after_ms)
    );
    if !down.is_empty() {
        line += &format!(" Not asked, because offline: {}.", reach_names(down));
    }
    let y = sentence(canvas, first, &heading, &line) + 1;
    reach_matrix(canvas, answers, y, last);
}

/// Names one finding. Broken pairs come first, then members that do not answer.
fn reach_heading(reach: &Reach) -> String {
    let Reach { answers, missing, down, slow, .. } = reach;
    let pairs = broken_pairs(answers);
    if let [[a, b]] = &pairs[..] {
        format!("{a} and {b} can't reach each other.")
    } else if !pairs.is_empty() {
        format!("{} pairs of members can't reach each other.", pairs.len())
    } else if missing.len() == 1 {
        format!("{} does not answer.", reach_names(missing))
    } else if !missing.is_empty() {
        format!("{} do not answer.", reach_names(missing))
    } else if !slow.is_empty() {
        format!("A round trip to {} takes too long for this test.", reach_names(slow))
    } else if answers.len() < 2 {
        "There is no other member to ask.".into()
    } else if answers.iter().any(|answer| answer.reachable as usize + 1 < answers.len()) {
        // In a large overlay a member pings only some of the others.
        "Each member reaches those that it is connected to.".into()
    } else if !down.is_empty() {
        format!("{} of {} members reach each other.", answers.len(), answers.len() + down.len())
    } else {
        "All members reach each other.".into()
    }
}

fn reach_names(members: &[ReachMember]) -> String {
    let names: Vec<_> = members.iter().take(8).map(|member| short(&member.name)).collect();
    list(&names)
}

/// The names of each two members of which at least one can't reach the other.
fn broken_pairs(answers: &[ReachAnswer]) -> Vec<[String; 2]> {
    let mut pairs = Vec::new();
    for (row, answer) in answers.iter().enumerate() {
        for unreachable in &answer.unreachable {
            // A member that hasn't answered has no row, and is reported as missing instead of in pairs.
            let Some(other) = answers.iter().position(|other| other.id == unreachable.id) else { continue };
            // If both members report each other as unreachable, list the pair only once.
            if row < other || !cannot_reach(&answers[other], answer) {
                pairs.push([short(&answer.name), short(&unreachable.name)]);
            }
        }
    }
    pairs
}

fn cannot_reach(by: &ReachAnswer, to: &ReachAnswer) -> bool {
    by.unreachable.iter().any(|unreachable| unreachable.id == to.id)
}

fn reach_matrix(canvas: &mut Canvas<'_>, answers: &[ReachAnswer], y: usize, last: usize) {
    let name_width =
        answers.iter().map(|a| Span::raw(short(&a.name)).width()).max().unwrap_or_default().clamp(6, 16);
    // A column takes six cells and a gap of two. Those that do not fit are left out.
    let columns = canvas.width().saturating_sub(name_width) / 8;
    for (n, to) in answers.iter().enumerate().take(columns) {
        canvas.put(name_width + 2 + 8 * n, y, 6, Span::styled(cut_label(&short(&to.name), 6), FAINT));
    }
    for ((by, answer), y) in answers.iter().enumerate().zip(y + 1..last) {
        canvas.put(0, y, name_width, Span::styled(cut_label(&short(&answer.name), name_width), BOLD));
        for to in (0..answers.len().min(columns)).filter(|to| *to != by) {
            let x = name_width + 2 + 8 * to;
            if cannot_reach(answer, &answers[to]) {
                canvas.put(x + 2, y, 4, Span::styled("no", canvas.palette.word(HealthKind::Down)));
            } else {
                // A working pair looks like a healthy stretch of the overview's timeline.
                let strip = canvas.palette.strip([HealthKind::InSync; 6]);
                canvas.put(x, y, 6, strip);
            }
        }
    }
}

/// Draws the key bindings, and the legend of the health bars.
pub(super) fn help(canvas: &mut Canvas<'_>, first: usize, last: usize) {
    const KEYS: [(&str, &str); 11] = [
        ("↑ ↓", "choose a member or a key"),
        ("⏎", "why a member is in its state; what a key holds"),
        ("k", "keys and their values"),
        ("r", "connectivity: which members reach each other"),
        ("← →", "go back and forth in time; with Shift by a second"),
        ("s", "sort by name, state, round trip, last answer"),
        ("p", "pause"),
        ("/", "filter members and keys by name"),
        ("esc", "back"),
        ("q", "quit"),
        ("", ""),
    ];

    let mut y = first;
    for (key, text) in KEYS.into_iter().take(last.saturating_sub(y)) {
        canvas.put(0, y, 5, Span::styled(key, BOLD));
        canvas.put(6, y, canvas.width(), text);
        y += 1;
    }

    // The legend has two columns, so that it fits a terminal of 24 lines.
    const LEGEND_COLUMN_WIDTH: usize = 22;
    let kinds = Vec::from_iter(HealthKind::ALL.into_iter().rev());
    for (column, kinds) in kinds.chunks(kinds.len().div_ceil(2)).enumerate() {
        let x = column * LEGEND_COLUMN_WIDTH;
        for (kind, y) in kinds.iter().zip(y..last) {
            let strip = canvas.palette.strip([*kind; 4]);
            canvas.put(x, y, 5, strip);
            canvas.put(x + 6, y, canvas.width(), kind.name());
        }
    }
}
