//! The rule that a reported conflict is between writes that were really concurrent.
//!
//! A set with `concurrent`, or a delete with `survives`, claims that the key has a value which the writer
//! hadn't seen. So the member must have applied a *rival*: a write of such a value that isn't in the past of
//! the reported write, and that no other write has replaced.

use super::Verdict;
use super::pasts::{Pasts, Write};
use crate::observation::{Delivery, Host};
use chinwag_crdt::{ChangeKind, Dot, Kind};

/// Judges the conflict that an event reports; `None` if it reports none.
pub(super) fn judge(pasts: &Pasts, delivery: &Delivery) -> Option<Verdict> {
    let Delivery { host, key, what, .. } = delivery;
    if !matches!(what, ChangeKind::Set { concurrent: true, .. } | ChangeKind::Deleted { survives: true, .. })
    {
        return None;
    }
    let Some(dot) = delivery.write else { return Some(Verdict::Exempt(super::Exemption::Transfer)) };
    let Some(write) = pasts.write(dot) else { return Some(Verdict::Exempt(pasts.cause_of_unknown_writes())) };
    if pasts.writes_to(key).any(|other| other != dot && is_rival(pasts, *host, other, dot, write)) {
        return Some(Verdict::Correct);
    }
    // A late write meets the values of the writes that follow it.
    Some(match pasts.cause_of_delay(*host, dot).or(pasts.cause_of_wrong_cell(*host, key)) {
        Some(why) => Verdict::Exempt(why),
        None => Verdict::Violation(format!(
            "{host} reports a conflict of {key} for {}'s write {dot}, but has no concurrent value: {what:?}",
            write.writer
        )),
    })
}

/// Whether `host` has a value from the write `other` that can stay beside `write`, whose dot is `dot`.
fn is_rival(pasts: &Pasts, host: Host, other: Dot, dot: Dot, write: &Write) -> bool {
    let Some(rival) = pasts.write(other) else { return false };
    // A write without effect on its writer may have added an element again.
    let has_value =
        matches!(rival.what, ChangeKind::Set { .. } | ChangeKind::Added { .. } | ChangeKind::NoEffect);
    if !has_value || !pasts.has_applied(host, other) || rival.past.covers(dot) {
        return false;
    }
    let mut applied = pasts.writes_to(&write.key).filter(|dot| pasts.has_applied(host, *dot));
    let ends_rival =
        |later: &Write| replaces(later, other, rival) && !leaves_equal_value(pasts, later, rival);
    !applied.any(|later| pasts.write(later).is_some_and(ends_rival))
}

/// Whether `later` is an expiry that has removed only some of the values that equal the one of `earlier`.
/// For example, two members that remove a file at the same time write equal values.
fn leaves_equal_value(pasts: &Pasts, later: &Write, earlier: &Write) -> bool {
    let ChangeKind::Deleted { was, survives: true, .. } = &later.what else { return false };
    let ChangeKind::Set { value, .. } = &earlier.what else { return false };
    let is_equal =
        |write: &&Write| matches!(&write.what, ChangeKind::Set { value: other, .. } if other == value);
    let seen = pasts.writes_to(&later.key).filter(|dot| later.past.covers(*dot));
    let written = seen.filter_map(|dot| pasts.write(dot)).filter(is_equal).count();
    written > was.iter().filter(|removed| *removed == value).count()
}

/// Whether `later` removes the value of `earlier`, whose dot is `dot`.
fn replaces(later: &Write, dot: Dot, earlier: &Write) -> bool {
    if !later.past.covers(dot) {
        return false;
    }
    match (&later.what, &earlier.what) {
        (ChangeKind::Removed { element }, ChangeKind::Added { element: added }) => element == added,
        // Only an expiry leaves values that its writer has seen, and then it says so.
        (
            ChangeKind::Deleted { was, survives: true, .. },
            ChangeKind::Set { value, .. } | ChangeKind::Added { element: value },
        ) => was.contains(value),
        (ChangeKind::Deleted { kind: Kind::Register | Kind::Set, survives, .. }, _) => !survives,
        (ChangeKind::Set { .. }, _) => true,
        _ => false,
    }
}
