//! The visible changes of a commit or a received cell: the source of `watch` and of the event for each
//! applied write.
//!
//! The same write can change different things on different members. For example, ada adds "milk" to a set.
//! That is [`ChangeKind::Added`] for her, but [`ChangeKind::NoEffect`] for bob, who has just added "milk"
//! himself.

use crate::{Dot, Effect, Hlc, Kind, RegisterStamp, Sibling};
use chinwag_base::{Key, Value};
use std::collections::BTreeMap;

/// The effect of one write or transferred cell on what readers see, which may be no effect.
///
/// A commit may have many writes to one key, and its changes are reported only after the last one. So a
/// change describes the cell directly after its own write, and the replica may already differ from that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub key: Key,
    /// The write that caused the change. `None` for removals found in a state transfer,
    /// which doesn't name their writer.
    pub dot: Option<Dot>,
    /// The write's timestamp, by the writer's clock. In a state transfer, only register values have one.
    pub hlc: Option<Hlc>,
    /// The write's operation, which `what` lacks if the write had no effect. `None` in a state transfer.
    pub operation: Option<WriteKind>,
    /// What the write has done. Readers see that, unless the write is `overwritten`.
    pub what: ChangeKind,
    /// What readers see instead of `what`, if a later write had arrived first and has overwritten this one.
    /// The write then adds nothing, but still removes the values that its writer had seen.
    pub overwritten: Option<Box<ChangeKind>>,
    /// The register's values that the change has removed, but for those with a lease. The winner is last.
    pub replaced: Vec<Sibling>,
    /// The stamp of the stored register, if the write has changed it. `None` in a state transfer.
    pub stamp: Option<RegisterStamp>,
    /// The register's values after the change, the winner first. Empty unless the register has concurrent
    /// values, or a value has survived a removal.
    pub siblings: Vec<Value>,
    /// The kinds that the key has after the change, including those whose lease is over.
    pub kinds: Vec<Kind>,
    /// Whether this replica made the write.
    pub local: bool,
    /// Whether the write has only removed values that had expired already.
    pub is_expiry: bool,
    /// Whether the write has added or removed a value with a lease. In a state transfer, whether the key has
    /// or had any such value.
    pub has_lease: bool,
    /// Whether the write has added a value with a lease that outlasts all values that it has removed. After
    /// that lease, a member that lacks the write shows the same as one that has it.
    pub is_transient: bool,
    /// `what` describes the stored cell. If that has hidden values, watchers see something else.
    pub leases: Option<Box<LeaseEffects>>,
}

/// What watchers see of a change to a cell with values whose [lease](crate::lease) is over.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LeaseEffects {
    /// The effects of leases that had ended or become valid again before the write, and weren't reported yet.
    pub before: Vec<Change>,
    /// What the write has done to the shown values; `None` if the change itself says that.
    pub instead: Option<Vec<Change>>,
    /// The disappearance of written values whose lease was over when they arrived.
    pub after: Vec<Change>,
}

impl LeaseEffects {
    pub(crate) fn is_empty(&self) -> bool {
        self.before.is_empty() && self.instead.is_none() && self.after.is_empty()
    }

    pub(crate) fn changes_mut(&mut self) -> impl Iterator<Item = &mut Change> {
        self.before.iter_mut().chain(self.instead.iter_mut().flatten()).chain(&mut self.after)
    }

    /// Adds these effects to the change of the entry that has had them.
    pub(crate) fn attach_to_write(mut self, change: &mut Change) {
        if self.is_empty() {
            return;
        }
        if let Some(instead) = &mut self.instead {
            let is_by_writer = change.overwritten.is_none() && !change.is_expiry;
            for shown in instead.iter_mut().filter(|_| is_by_writer) {
                shown.credit_to(change);
            }
            instead.extend(change.is_of_counter().then(|| change.clone()));
        }
        change.leases = Some(Box::new(self));
    }

    /// Adds these effects to the `changes` of one transferred cell. A transfer may hide or show a value without
    /// any other change, for example by bringing its lease. It then gets a change of its own.
    pub(crate) fn attach_to_transfer(mut self, key: &Key, changes: &mut Vec<Change>) {
        if self.is_empty() {
            return;
        }
        if let Some(instead) = &mut self.instead {
            let by_value = BTreeMap::from_iter(changes.iter().filter_map(|it| Some((it.what.added()?, it))));
            for shown in instead.iter_mut() {
                if let Some(stored) = shown.what.added().and_then(|added| by_value.get(&added).copied()) {
                    shown.credit_to(stored);
                }
            }
            instead.extend(changes.iter().filter(|change| change.is_of_counter()).cloned());
            for change in changes.iter_mut() {
                change.leases.get_or_insert_default().instead = Some(Vec::new());
            }
        }

        let LeaseEffects { before, instead, after } = self;
        if changes.is_empty() {
            let all = Vec::from_iter(before.into_iter().chain(instead.into_iter().flatten()).chain(after));
            if !all.is_empty() {
                let leases = Some(Box::new(LeaseEffects { before: all, ..LeaseEffects::default() }));
                changes.push(Change { leases, ..Change::new(key.clone(), ChangeKind::NoEffect) });
            }
            return;
        }
        changes[0].leases = Some(Box::new(LeaseEffects { before, instead, after: Vec::new() }));
        let last = changes.len() - 1;
        changes[last].leases.get_or_insert_default().after = after;
    }
}

impl Change {
    /// A change without a known write, such as the end of a lease.
    pub fn new(key: Key, what: ChangeKind) -> Self {
        Change {
            key,
            dot: None,
            hlc: None,
            operation: None,
            what,
            overwritten: None,
            replaced: Vec::new(),
            stamp: None,
            siblings: Vec::new(),
            kinds: Vec::new(),
            local: false,
            is_expiry: false,
            has_lease: false,
            is_transient: false,
            leases: None,
        }
    }

    /// Whether the change consists only of [`LeaseEffects::before`], and no write is known to have caused it.
    pub fn is_only_of_leases(&self) -> bool {
        self.operation.is_none() && self.what == ChangeKind::NoEffect
    }

    fn is_of_counter(&self) -> bool {
        matches!(self.what, ChangeKind::Incremented { .. } | ChangeKind::Reset { .. })
    }

    fn credit_to(&mut self, write: &Change) {
        self.dot = write.dot;
        self.hlc = write.hlc;
        self.local = write.local;
    }

    /// What readers see of the change.
    pub fn visible(&self) -> &ChangeKind {
        self.overwritten.as_deref().unwrap_or(&self.what)
    }

    /// Records that the write with this `effect` was overwritten before it arrived. `what` describes only the
    /// write's removals so far, which would look like a delete that its writer has never made.
    pub(crate) fn mark_overwritten(&mut self, effect: &Effect) {
        let written = match (effect, &self.what) {
            (Effect::Leased { content, .. }, _) => return self.mark_overwritten(&content.effect()),
            (Effect::Set { value }, removal) => {
                let was = match removal {
                    ChangeKind::Deleted { kind: Kind::Register, was, .. } => was.clone(),
                    _ => Vec::new(),
                };
                ChangeKind::Set { value: value.clone(), was, concurrent: false, shown: false }
            }
            (_, ChangeKind::NoEffect) => return,
            (Effect::Add { element }, _) => ChangeKind::Added { element: element.clone() },
            (Effect::Enable, _) => ChangeKind::Enabled,
            (
                Effect::Delete
                | Effect::Remove
                | Effect::Count { .. }
                | Effect::Reset { .. }
                | Effect::Base { .. },
                _,
            ) => return,
        };
        let removal = std::mem::replace(&mut self.what, written);
        self.overwritten = Some(Box::new(removal));
    }
}

/// An [`Effect`] without its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteKind {
    Set,
    Delete,
    Count,
    Reset,
    Base,
    Add,
    Remove,
    Enable,
}

impl WriteKind {
    pub(crate) fn of(effect: &Effect) -> Self {
        match effect {
            Effect::Set { .. } => WriteKind::Set,
            Effect::Delete => WriteKind::Delete,
            Effect::Count { .. } => WriteKind::Count,
            Effect::Reset { .. } => WriteKind::Reset,
            Effect::Base { .. } => WriteKind::Base,
            Effect::Add { .. } => WriteKind::Add,
            Effect::Remove => WriteKind::Remove,
            Effect::Enable => WriteKind::Enable,
            Effect::Leased { content, .. } => WriteKind::of(&content.effect()),
        }
    }
}

/// What a write changed for the readers of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChangeKind {
    /// A register received a value.
    Set {
        value: Value,
        /// The values that the new value replaced on this replica.
        was: Vec<Value>,
        /// Whether the register also has concurrently written values.
        concurrent: bool,
        /// Whether readers now see this value. If not, it has lost to a `concurrent` value, or else it was
        /// overwritten before it arrived.
        shown: bool,
    },
    /// Values of a register or elements of a set were removed, or a flag was disabled.
    Deleted {
        /// The kind of the deleted content.
        kind: Kind,
        /// The removed values. A flag has none.
        was: Vec<Value>,
        /// Whether the key still has concurrently written values of this kind.
        survives: bool,
    },
    Incremented {
        /// The change of the total on this replica.
        /// Entries carry sums, so one entry may include several increments. A new base is such a change too.
        by: i128,
        total: i128,
    },
    Reset {
        /// The amount removed.
        taken: i128,
        /// The remainder: increments that the reset hadn't seen.
        total: i128,
    },
    /// A set received a new element.
    Added {
        element: Value,
    },
    /// An element was removed from a set.
    Removed {
        element: Value,
    },
    Enabled,
    /// No visible change: the entry's content had already been replaced, removed or counted.
    NoEffect,
}

impl ChangeKind {
    /// The kind and the value that the change has added. A flag has no value.
    fn added(&self) -> Option<(Kind, Option<Value>)> {
        match self {
            ChangeKind::Set { value, .. } => Some((Kind::Register, Some(value.clone()))),
            ChangeKind::Added { element } => Some((Kind::Set, Some(element.clone()))),
            ChangeKind::Enabled => Some((Kind::Flag, None)),
            _ => None,
        }
    }
}
