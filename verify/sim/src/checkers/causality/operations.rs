//! The rule that each reported operation was made by a client or by an expiry, with that kind and value.
//!
//! The writer's own event must match a request of one of its clients, and uses that request up. The events of
//! all other members must then match the writer's event.

use super::pasts::Pasts;
use super::{Exemption, Verdict};
use crate::observation::{Delivery, Host, Request, Source};
use chinwag_base::{Key, Value};
use chinwag_crdt::{ChangeKind, Kind, Op};
use std::collections::BTreeMap;

/// The operations that clients have requested, except the refused ones.
#[derive(Debug, Default)]
pub(super) struct Requests {
    by_key: BTreeMap<Key, Vec<RequestedOp>>,
}

#[derive(Debug)]
struct RequestedOp {
    request: Request,
    host: Host,
    op: Op,
    /// Whether the host has reported a write that this operation explains.
    is_used: bool,
}

impl Requests {
    pub(super) fn insert(&mut self, request: Request, host: Host, ops: &[Op]) {
        for op in ops {
            let requested = RequestedOp { request, host, op: op.clone(), is_used: false };
            self.by_key.entry(op.key().clone()).or_default().push(requested);
        }
    }

    pub(super) fn remove(&mut self, request: Request) {
        for ops in self.by_key.values_mut() {
            ops.retain(|requested| requested.request != request);
        }
    }

    fn on_key(&self, key: &Key) -> impl Iterator<Item = &RequestedOp> + use<'_> {
        self.by_key.get(key).into_iter().flatten()
    }

    /// Uses up a request to `host` that explains the change. Returns whether there was one.
    fn use_up(&mut self, host: Host, key: &Key, what: &ChangeKind) -> bool {
        let mut ops = self.by_key.get_mut(key).into_iter().flatten();
        let Some(requested) = ops.find(|it| it.host == host && !it.is_used && explains(&it.op, what)) else {
            return false;
        };
        requested.is_used = true;
        true
    }

    /// Whether the change is an expiry, or a part of the deletion of a map. Both make any number of writes.
    fn explains_as_side_effect(&self, writer: Option<Host>, key: &Key, what: &ChangeKind) -> bool {
        let mut on_maps = key.parents().flat_map(|map| self.on_key(&map));
        let is_map_deleted = on_maps.any(|it| {
            writer.is_none_or(|writer| writer == it.host)
                && matches!(it.op.bare(), Op::Delete { .. })
                && matches!(what, ChangeKind::Deleted { .. } | ChangeKind::Reset { .. })
        });
        is_map_deleted || self.is_expiry(key, what)
    }

    /// Whether the change only deletes content that was written with a lease.
    fn is_expiry(&self, key: &Key, what: &ChangeKind) -> bool {
        let ChangeKind::Deleted { was, .. } = what else { return false };
        let leased = || self.on_key(key).filter(|it| has_lease(&it.op));
        let is_leased = |value: &Value| leased().any(|it| value_of(&it.op) == Some(value));
        leased().next().is_some() && was.iter().all(is_leased)
    }
}

/// Judges the operation that an event reports; `None` if the event reports none, or can't be compared.
pub(super) fn judge(pasts: &Pasts, requests: &mut Requests, delivery: &Delivery) -> Option<Verdict> {
    let Delivery { host, key, what, source, .. } = delivery;
    if *what == ChangeKind::NoEffect {
        return None;
    }

    // A transfer shows the difference between two states, and not the operations between them.
    let Some(dot) = delivery.write else { return Some(Verdict::Exempt(Exemption::Transfer)) };
    // The change that a base makes depends on what each member had, so `Imports` checks the totals instead.
    if requests.on_key(key).any(|it| matches!(it.op, Op::Base { .. })) {
        return None;
    }
    let write = pasts.write(dot);
    let is_explained = match write {
        Some(write) if *source != Source::Local && write.what != ChangeKind::NoEffect => {
            write.key == *key && is_same_operation(&write.what, what)
        }
        // The clients of files don't report their requests.
        _ if requests.on_key(key).next().is_none() => return None,
        _ if *source == Source::Local => {
            requests.use_up(*host, key, what) || requests.explains_as_side_effect(Some(*host), key, what)
        }
        None if pasts.cause_of_unknown_writes() == Exemption::Hostile => {
            return Some(Verdict::Exempt(Exemption::Hostile));
        }
        // The writer has reported no operation: it was killed first, or the write changed nothing there.
        _ => {
            let writer = write.map(|write| write.writer);
            let mut of_writer = requests.on_key(key).filter(|it| writer.is_none_or(|host| host == it.host));
            of_writer.any(|it| explains(&it.op, what)) || requests.explains_as_side_effect(writer, key, what)
        }
    };

    if is_explained {
        return Some(Verdict::Correct);
    }
    // An entry has its writer's running sum, so an increment includes the earlier ones that the cell lacks.
    if matches!(what, ChangeKind::Incremented { .. })
        && let Some(why) = pasts.cause_of_wrong_cell(*host, key)
    {
        return Some(Verdict::Exempt(why));
    }
    Some(Verdict::Violation(match write.filter(|_| *source != Source::Local) {
        Some(write) => format!(
            "{host} reports {what:?} of {key} for the write {dot}, but {} has made {:?}",
            write.writer, write.what
        ),
        None => format!("{host} reports {what:?} of {key}, which no client has requested"),
    }))
}

/// Whether two members' events describe one operation. What the operation replaced may differ.
fn is_same_operation(made: &ChangeKind, reported: &ChangeKind) -> bool {
    use ChangeKind::{Deleted, Incremented, Reset, Set};
    match (made, reported) {
        (Set { value: made, .. }, Set { value: reported, .. }) => made == reported,
        (Deleted { kind: made, .. }, Deleted { kind: reported, .. }) => made == reported,
        (Incremented { by: made, .. }, Incremented { by: reported, .. }) => made == reported,
        (Reset { .. }, Reset { .. }) => true,
        _ => made == reported,
    }
}

/// Whether a client's operation can cause the change.
fn explains(op: &Op, what: &ChangeKind) -> bool {
    match (op.bare(), what) {
        (Op::Set { value, .. }, ChangeKind::Set { value: reported, .. }) => value == reported,
        (Op::Add { element, .. }, ChangeKind::Added { element: reported }) => element == reported,
        (Op::Remove { element, .. }, ChangeKind::Removed { element: reported }) => element == reported,
        (Op::Increment { by, .. }, ChangeKind::Incremented { by: reported, .. }) => {
            i128::from(*by) == *reported
        }
        (Op::Delete { .. }, ChangeKind::Deleted { .. } | ChangeKind::Reset { .. }) => true,
        (Op::Enable { .. }, ChangeKind::Enabled) => true,
        (Op::Disable { .. }, ChangeKind::Deleted { kind: Kind::Flag, .. }) => true,
        _ => false,
    }
}

fn has_lease(op: &Op) -> bool {
    match op {
        Op::Leased { .. } => true,
        Op::If { op, .. } | Op::IfPresent { op } | Op::Concurrent { op } => has_lease(op),
        _ => false,
    }
}

fn value_of(op: &Op) -> Option<&Value> {
    match op.bare() {
        Op::Set { value, .. } | Op::Add { element: value, .. } => Some(value),
        _ => None,
    }
}
