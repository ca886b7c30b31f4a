//! Applies evictions, leaves and new grants to the members in the view.
//!
//! One change of the [access list](super::access) can concern many members. For example, the eviction of an
//! admin can void the grants that this admin has signed. So all members are reviewed after each change. One
//! that no grant admits becomes a *former member*, whose record is kept in case a grant admits it again.

use crate::context::{Context, Effect};
use crate::event::Event;
use crate::io::Output;
use crate::view::access::Access;
use crate::view::record::Record;
use crate::view::stored::StoredMember;
use crate::view::{View, merge, roles};
use chinwag_base::AccessChange;
use std::sync::Arc;
use std::time::Duration;

/// Adds changes to the access list, and applies them to all members. Returns the new changes, or `None` if a
/// change has no valid signature.
///
/// `forward` is called with the new changes, if any, before they close connections. So an evicted member is
/// still sent its eviction.
pub(crate) fn apply(
    cx: &mut Context,
    view: &mut View,
    changes: &[Arc<AccessChange>],
    forward: impl FnOnce(&mut Context, &[Arc<AccessChange>]),
) -> Option<Vec<Arc<AccessChange>>> {
    let was_removed = view.access().own_removal().is_some();
    let new = view.access_mut().merge(cx.config().overlay, changes)?;
    if !new.is_empty() {
        forward(cx, &new);
        if !was_removed && view.access().own_removal().is_some() {
            report_removal(cx, view.access(), view.own_record());
        }
        review_members(cx, view);
    }
    Some(new)
}

/// Updates all roles, and removes the members that no grant admits. Restores former members that are admitted
/// again, after a new grant or a voided eviction.
fn review_members(cx: &mut Context, view: &mut View) {
    let me = cx.me();
    roles::update(cx, view, me, true);
    cx.effect(Effect::OwnAccessChanged);

    let is_admitted = |record: &Arc<Record>| view.access().list().admits(record.grant());
    let others = view.records().filter(|record| record.id() != me).cloned();
    let (admitted, removed): (Vec<_>, Vec<_>) = others.partition(is_admitted);
    let restored: Vec<_> = view.former_records().filter(|record| is_admitted(record)).cloned().collect();

    for record in admitted {
        roles::update(cx, view, record.id(), true);
    }
    for record in removed {
        let id = record.id();
        report_removal(cx, view.access(), &record);
        view.remove(record);
        view.access_mut().clear_unsettled(&id);
        cx.effect(Effect::Removed(id));
        if cx.is_connected(&id) {
            cx.output(Output::Close { peer: id });
        }
    }
    for record in restored {
        merge::restore(cx, view, StoredMember { record, offline_for: Duration::ZERO });
    }
}

/// Emits the event that says why no grant admits a node.
fn report_removal(cx: &mut Context, access: &Access, record: &Record) {
    let Err(removal) = access.list().grant(record.grant()) else { return };
    let id = record.id();
    let name = record.statement().name.clone();
    if removal.is_leave() {
        cx.event(Event::Left { id, name });
        return;
    }
    // An evicted node isn't sent the new grants of the members that its evicted admin had invited, so it
    // can't know whether they are still members.
    let is_evicted_itself = access.list().eviction(&id).is_some();
    if id != cx.me() && access.own_removal().is_some() && !is_evicted_itself {
        return;
    }
    cx.event(Event::Evicted { id, name, by: removal.signer() });
}
