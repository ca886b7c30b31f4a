//! Keeps the role in a member's entry equal to the one that the [access list](super::access) gives it.
//!
//! The role depends on the grant in the member's record and on the list, so it is derived again when either
//! changes. For example, when the grant that makes bob an admin arrives, his entry gets that role, and
//! [`Event::Granted`] reports it.

use crate::context::Context;
use crate::event::Event;
use crate::view::View;
use chinwag_base::{NodeId, Removal};

/// Derives a member's role again. A change is reported only if the member `was_known`, because a new member
/// had no role before.
///
/// Also reports, once, that the member is still admitted although an admin has evicted it: see
/// [`Event::EvictionUnsettled`].
pub(super) fn update(cx: &mut Context, view: &mut View, id: NodeId, was_known: bool) {
    let Some(entry) = view.get(&id) else { return };
    let record = entry.record().clone();
    let name = &record.statement().name;
    let access = view.access();
    let grant = if id == cx.me() { access.issued_grant() } else { record.grant() };
    // Only this node stays in the view without a role. It then refuses its own clients' writes.
    let role = if cx.config().has_overlay { access.role(grant) } else { None };
    let evictor = access.list().unsettled_eviction(grant).map(Removal::signer);

    let has_changed = view.set_role(&id, role);
    if has_changed
        && was_known
        && let Some(role) = role
    {
        cx.event(Event::Granted { id, name: name.clone(), role });
    }

    let Some(by) = evictor else {
        view.access_mut().clear_unsettled(&id);
        return;
    };
    if view.access_mut().mark_unsettled(id) {
        cx.event(Event::EvictionUnsettled { id, name: name.clone(), by });
    }
}
