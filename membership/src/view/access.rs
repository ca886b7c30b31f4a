//! Access: derives each member's role from the access list and the wall clock, and removes the members that no grant
//! admits.

use crate::context::{Context, Effect};
use crate::event::Event;
use crate::io::Output;
use crate::view::record::Record;
use crate::view::snapshots::StoredMember;
use crate::view::{View, merge};
use chinwag_base::{AccessChange, AccessList, Digest, Exclusion, Grant, NodeId, Removal, Role, WallTime};
use std::sync::Arc;
use std::time::Duration;

/// The access list, and the wall clock by which guests' grants expire.
#[derive(Debug)]
pub(crate) struct Access {
    /// This node's grant as it was issued. The access list may have a grant with more rights.
    issued: Grant,
    list: AccessList,
    digest: Digest,
    wall: WallTime,
}

impl Access {
    /// The access list that consists of the `stored` changes.
    pub(crate) fn new(issued: Grant, stored: &[Arc<AccessChange>]) -> Self {
        let list = AccessList::recovered(issued.overlay(), stored);
        Access { issued, digest: list.digest(), list, wall: WallTime::default() }
    }

    pub(crate) fn list(&self) -> &AccessList {
        &self.list
    }

    /// The digest of the access list.
    pub(crate) fn digest(&self) -> Digest {
        self.digest
    }

    /// The grant that this node presents to peers: the grant that gives its current rights, or the issued grant if it isn't a
    /// member.
    pub(crate) fn own_grant(&self) -> &Grant {
        self.rights(&self.issued).unwrap_or(&self.issued)
    }

    /// The eviction or the leave of this node, if it is removed.
    pub(crate) fn own_removal(&self) -> Option<&Removal> {
        self.list.grant(&self.issued).err()
    }

    /// Whether the subject of a grant belongs to the overlay now.
    pub(crate) fn admits(&self, shown: &Grant) -> bool {
        self.rights(shown).is_ok()
    }

    /// The role of a grant's subject; `None` if the subject isn't a member.
    pub(crate) fn role(&self, shown: &Grant) -> Option<Role> {
        self.rights(shown).ok().map(Grant::role)
    }

    /// Whether the subject of a grant is a guest whose grant has expired.
    pub(crate) fn has_expired(&self, shown: &Grant) -> bool {
        matches!(self.rights(shown), Err(Exclusion::Ended(_)))
    }

    fn rights<'a>(&'a self, shown: &'a Grant) -> Result<&'a Grant, Exclusion<'a>> {
        self.list.rights(shown, self.wall)
    }
}

/// Adds changes to the access list, and applies them to all members. Returns the new changes, or `None` if a change has no
/// valid signature. `on_new` is called with the new changes, if any, before they close connections.
pub(crate) fn merge(
    cx: &mut Context,
    view: &mut View,
    changes: &[Arc<AccessChange>],
    on_new: impl FnOnce(&mut Context, &[Arc<AccessChange>]),
) -> Option<Vec<Arc<AccessChange>>> {
    let access = view.access_mut();
    let was_removed = access.own_removal().is_some();
    let new = access.list.merge(cx.config().overlay, changes.iter().cloned()).ok()?;
    if !new.is_empty() {
        access.digest = access.list.digest();
        on_new(cx, &new);
        if !was_removed && access.own_removal().is_some() {
            report_removal(cx, view.access(), view.own_record());
        }
        review_members(cx, view, |_, _| true, true);
    }
    Some(new)
}

/// Applies a reading of the wall clock to the guests.
pub(crate) fn on_wall(cx: &mut Context, view: &mut View, wall: WallTime) {
    // The first wall-clock reading removes the guests that expired before this process started, which is not worth an event.
    let emit_events = std::mem::replace(&mut view.access_mut().wall, wall) != WallTime::default();
    review_members(cx, view, AccessList::depends_on_time, emit_events);
}

/// Derives a member's role again, after its record, the access list or the wall clock has changed.
pub(super) fn update_role(cx: &mut Context, view: &mut View, id: NodeId, emit_event: bool) {
    let Some(record) = view.get(&id).map(|entry| entry.record().clone()) else { return };
    let access = view.access();
    let role = access.role(if id == cx.me() { &access.issued } else { record.grant() });
    // Only this node stays in the view without rights. As a reader it refuses its own clients' writes.
    if view.set_role(&id, role.unwrap_or(Role::Reader))
        && let Some(role) = role.filter(|_| emit_event)
    {
        cx.event(Event::Granted { id, name: record.statement().name.clone(), role });
    }
}

/// Updates the roles of the nodes whose grant `is_affected` selects, and removes the members that no grant admits.
/// Restores former members that are admitted again, after an extended grant, a corrected clock or a voided eviction.
fn review_members(
    cx: &mut Context,
    view: &mut View,
    is_affected: impl Fn(&AccessList, &Grant) -> bool,
    emit_events: bool,
) {
    let me = cx.me();
    if is_affected(&view.access().list, &view.access().issued) {
        update_role(cx, view, me, emit_events);
        cx.effect(Effect::OwnAccessChanged);
    }
    let access = view.access();
    let is_affected = |record: &&Arc<Record>| record.id() != me && is_affected(&access.list, record.grant());
    let is_admitted = |record: &Arc<Record>| access.admits(record.grant());
    let (admitted, removed): (Vec<_>, Vec<_>) =
        view.records().filter(is_affected).cloned().partition(is_admitted);
    let restored: Vec<_> =
        view.former_records().filter(is_affected).filter(|r| is_admitted(r)).cloned().collect();
    for record in admitted {
        update_role(cx, view, record.id(), emit_events);
    }
    for record in removed {
        let id = record.id();
        if emit_events {
            report_removal(cx, view.access(), &record);
        }
        view.remove(record);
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
    let (id, name) = (record.id(), record.statement().name.clone());
    let event = match access.rights(record.grant()) {
        Ok(_) => return,
        Err(Exclusion::Ended(_)) => Event::Expired { id, name },
        Err(Exclusion::Removed(removal)) if removal.is_leave() => Event::Left { id, name },
        // An evicted node isn't sent the new grants of the members that its evicted admin had invited, so it can't know
        // whether they are still members.
        Err(Exclusion::Removed(_))
            if id != cx.me() && access.own_removal().is_some() && access.list.eviction(&id).is_none() =>
        {
            return;
        }
        Err(Exclusion::Removed(eviction)) => Event::Evicted { id, name, by: eviction.signer() },
    };
    cx.event(event);
}
