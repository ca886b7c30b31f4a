//! Access: derives each member's role from the access list, and removes the members that no grant admits.

use crate::context::{Context, Effect};
use crate::event::Event;
use crate::io::Output;
use crate::view::record::Record;
use crate::view::snapshots::StoredMember;
use crate::view::{View, merge};
use chinwag_base::{AccessChange, AccessList, Digest, Grant, NodeId, Removal, Role};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The access list, and this node's own grant.
#[derive(Debug)]
pub(crate) struct Access {
    /// This node's grant as it was issued. The access list may have a grant with more rights.
    issued: Grant,
    list: AccessList,
    digest: Digest,
    /// The members whose unsettled eviction this process has reported.
    reported: BTreeSet<NodeId>,
}

impl Access {
    /// The access list that consists of the `stored` changes.
    pub(crate) fn new(issued: Grant, stored: &[Arc<AccessChange>]) -> Self {
        let list = AccessList::recovered(issued.overlay(), stored);
        Access { issued, digest: list.digest(), list, reported: BTreeSet::new() }
    }

    pub(crate) fn list(&self) -> &AccessList {
        &self.list
    }

    pub(crate) fn digest(&self) -> Digest {
        self.digest
    }

    /// The grant that this node presents to peers: the grant that gives its current rights, or the issued
    /// grant if it isn't a member.
    pub(crate) fn own_grant(&self) -> &Grant {
        self.list.grant(&self.issued).unwrap_or(&self.issued)
    }

    /// The eviction or the leave of this node, if it is removed.
    pub(crate) fn own_removal(&self) -> Option<&Removal> {
        self.list.grant(&self.issued).err()
    }

    /// The role of a grant's subject; `None` if the subject isn't a member.
    pub(crate) fn role(&self, shown: &Grant) -> Option<Role> {
        self.list.grant(shown).ok().map(Grant::role)
    }
}

/// Adds changes to the access list, and applies them to all members. Returns the new changes, or `None` if a
/// change has no valid signature. `on_new` is called with the new changes, if any,
/// before they close connections.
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
        review_members(cx, view);
    }
    Some(new)
}

/// Derives a member's role again, after its record or the access list has changed,
/// and reports an unsettled eviction.
pub(super) fn update_role(cx: &mut Context, view: &mut View, id: NodeId, emit_event: bool) {
    let Some(record) = view.get(&id).map(|entry| entry.record().clone()) else { return };
    let access = view.access();
    let presented = if id == cx.me() { &access.issued } else { record.grant() };
    let role = access.role(presented).filter(|_| cx.config().has_overlay);
    let evictor = access.list.unsettled_eviction(presented).map(Removal::signer);
    // Only this node stays in the view without a role. It then refuses its own clients' writes.
    if view.set_role(&id, role)
        && let Some(role) = role.filter(|_| emit_event)
    {
        cx.event(Event::Granted { id, name: record.statement().name.clone(), role });
    }
    match evictor {
        Some(by) if view.access_mut().reported.insert(id) => {
            cx.event(Event::EvictionUnsettled { id, name: record.statement().name.clone(), by });
        }
        Some(_) => {}
        None => _ = view.access_mut().reported.remove(&id),
    }
}

/// Updates all roles, and removes the members that no grant admits. Restores former members that are admitted
/// again, after a new grant or a voided eviction.
fn review_members(cx: &mut Context, view: &mut View) {
    let me = cx.me();
    update_role(cx, view, me, true);
    cx.effect(Effect::OwnAccessChanged);
    let is_admitted = |record: &Arc<Record>| view.access().list.admits(record.grant());
    let (admitted, removed): (Vec<_>, Vec<_>) =
        view.records().filter(|record| record.id() != me).cloned().partition(is_admitted);
    let restored: Vec<_> = view.former_records().filter(|record| is_admitted(record)).cloned().collect();
    for record in admitted {
        update_role(cx, view, record.id(), true);
    }
    for record in removed {
        let id = record.id();
        report_removal(cx, view.access(), &record);
        view.remove(record);
        view.access_mut().reported.remove(&id);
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
    let id = record.id();
    let name = record.statement().name.clone();
    let event = match access.list.grant(record.grant()) {
        Ok(_) => return,
        Err(removal) if removal.is_leave() => Event::Left { id, name },
        // An evicted node isn't sent the new grants of the members that its evicted admin had invited, so it
        // can't know whether they are still members.
        Err(_) if id != cx.me() && access.own_removal().is_some() && access.list.eviction(&id).is_none() => {
            return;
        }
        Err(eviction) => Event::Evicted { id, name, by: eviction.signer() },
    };
    cx.event(event);
}
