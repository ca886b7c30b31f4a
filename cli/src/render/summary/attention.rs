//! Adds to a summary what `chinwag status` marks as needing attention.

use super::{DISK_PROBLEMS, NAMES_MAX, OFFLINE, Summary, View};
use crate::render::text::{count, list};
use chinwag_api::english::by_number;
use chinwag_api::status::CONFLICTS_COUNTED_MAX;
use chinwag_api::{Problem, Room};

/// The kind of problem that a daemon reports when no member answers, and the fault may be on either side.
const SILENT: &str = "silent";

/// Each fact gets a short sentence in the heading, because a small terminal cuts the details.
pub(super) fn add(mut summary: Summary, view: &View) -> Summary {
    for Summary { heading, line, .. } in [conflicts(view), room(view), problems(view)].into_iter().flatten() {
        let line = format!("{} {line}", summary.line);
        summary = Summary::new(format!("{} {heading}", summary.heading), line.trim());
    }
    summary
}

fn conflicts(view: &View) -> Option<Summary> {
    let keys = match view.conflicts {
        0 => return None,
        keys @ CONFLICTS_COUNTED_MAX.. => format!("At least {} are", count(keys, "key")),
        keys => format!("{keys} {}", by_number(keys, "key is", "keys are")),
    };
    Some(Summary::new(format!("{keys} in conflict."), "See `chinwag keys --conflicts`."))
}

fn room(view: &View) -> Option<Summary> {
    // These two reasons are the user's own choice.
    let faults =
        view.no_room.0.iter().filter(|(_, room)| !matches!(room, Room::Metered | Room::StoresNothing));
    let names = Vec::from_iter(faults.map(|(name, _)| name.clone()));
    let members = match names.len() {
        0 => return None,
        1..=NAMES_MAX => list(&names),
        many => format!("{many} members"),
    };
    Some(Summary::new(format!("{members} can't store more files."), "`chinwag status` says why."))
}

/// The problems that the rest of the summary doesn't describe.
fn problems(view: &View) -> Option<Summary> {
    let is_described = |kind: &str| [OFFLINE, SILENT].contains(&kind) || DISK_PROBLEMS.contains(&kind);
    let others: Vec<&Problem> = view.problems.iter().filter(|it| !is_described(&it.kind)).collect();
    let first = &others.first()?.message;
    let heading = format!("{} reports {}.", view.name, count(others.len() as u64, "problem"));
    Some(Summary::new(heading, format!("Problem: {first}. `chinwag doctor` says more.")))
}
