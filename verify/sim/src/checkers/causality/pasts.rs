//! The past of each write, and for each member the writes that it has applied and its holes.
//!
//! A member *depends on* the writes that it has applied, on their pasts, on the pasts of those, and so on.
//! After a state transfer it also depends on all that the sender depended on, because the cells may show any
//! of it. A *hole* is a write that a member depends on and hasn't applied. A member without holes is causally
//! closed.

use super::{Exemption, Verdict};
use crate::observation::{Damage, Delivery, Host, Source};
use chinwag_base::Key;
use chinwag_crdt::{ChangeKind, Clock, Dot};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, Default)]
pub(super) struct Pasts {
    writes: BTreeMap<Dot, Write>,
    /// The writes to each key, including those whose writer hasn't reported them.
    by_key: BTreeMap<Key, BTreeSet<Dot>>,
    members: BTreeMap<Host, Member>,
    hostile: BTreeSet<Host>,
    /// The writes whose `after` list a hostile member has invented, or has spoiled by misleading the writer.
    forged: Clock,
    /// Whether a hostile member has served a state transfer. From then on a clock may cover writes whose
    /// values are missing from the cells, and correct members pass such cells on.
    has_hostile_cells: bool,
}

/// A write, as its writer has reported it.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) writer: Host,
    pub(super) key: Key,
    pub(super) what: ChangeKind,
    /// The writes that the writer had applied before.
    pub(super) past: Clock,
    /// The past, and the holes that the writer had.
    dependencies: Clock,
}

#[derive(Debug, Default)]
struct Member {
    applied: Clock,
    /// The applied writes and the holes.
    dependencies: Clock,
    /// The cause of the latest holes; `None` if that was a violation.
    cause: Option<Exemption>,
    /// The dependencies that state transfers have brought.
    transferred: Clock,
    /// The writes that the member has held without their past. Its log keeps that order.
    out_of_order: Clock,
    /// Whether the disk was damaged, and its remaining writes aren't known yet.
    is_damaged: bool,
    /// Whether the member has applied a forged write since its last own write.
    is_misled: bool,
    /// The latest received write, if it was a hole, and that hole's cause.
    just_filled: Option<(Dot, Exemption)>,
}

/// The dots that `clock` covers and `other` doesn't.
fn difference<'a>(clock: &'a Clock, other: &'a Clock) -> impl Iterator<Item = Dot> + 'a {
    clock.minus(other).flat_map(|(replica, counters)| counters.map(move |counter| Dot::new(replica, counter)))
}

impl Member {
    /// Adds the writes in `clock` to the dependencies, and all that these depend on.
    fn depend_on(&mut self, clock: &Clock, cause: Option<Exemption>, writes: &BTreeMap<Dot, Write>) {
        let new: Vec<Dot> = difference(clock, &self.dependencies).collect();
        if new.is_empty() {
            return;
        }
        self.cause = cause;
        self.dependencies.merge(clock);
        for write in new.iter().filter_map(|dot| writes.get(dot)) {
            self.depend_on(&write.dependencies, cause, writes);
        }
    }

    fn cause_of_hole(&self, dot: Dot) -> Option<Exemption> {
        let is_hole = self.dependencies.covers(dot) && !self.applied.covers(dot);
        self.cause.filter(|_| is_hole)
    }

    fn apply(&mut self, dot: Dot) {
        self.applied.insert(dot);
        self.dependencies.insert(dot);
    }
}

/// Recording the history.
impl Pasts {
    /// Records a write that others may apply before its writer does. It is concurrent with all that the
    /// writer does until it applies the write, which matters after a power cut.
    pub(super) fn on_write_sent(&mut self, host: Host, key: &Key, dot: Dot) {
        let member = self.members.entry(host).or_default();
        let mut write = Write {
            writer: host,
            key: key.clone(),
            what: ChangeKind::NoEffect,
            past: member.applied.clone(),
            dependencies: member.dependencies.clone(),
        };
        // The write also follows the earlier ones of its commit.
        let previous = Dot::new(dot.replica, dot.counter - 1);
        if let Some(earlier) = self.writes.get(&previous).filter(|_| !member.applied.covers(previous)) {
            write.past.merge(&earlier.past);
            write.past.insert(previous);
            write.dependencies.merge(&write.past);
        }
        if member.is_misled {
            self.forged.insert(dot);
        }
        self.insert_write(dot, write);
    }

    pub(super) fn on_write_made(&mut self, delivery: &Delivery, dot: Dot) {
        let member = self.members.entry(delivery.host).or_default();
        let write = Write {
            writer: delivery.host,
            key: delivery.key.clone(),
            what: delivery.what.clone(),
            past: member.applied.clone(),
            dependencies: member.dependencies.clone(),
        };
        // A writer leaves out of its list what the list of a received write has named.
        if std::mem::take(&mut member.is_misled) {
            self.forged.insert(dot);
        }
        member.apply(dot);
        self.insert_write(dot, write);
    }

    fn insert_write(&mut self, dot: Dot, write: Write) {
        // A hostile member's transfer can make a clock cover a write before it is made, without its past.
        for other in self.members.values_mut().filter(|other| other.dependencies.covers(dot)) {
            other.depend_on(&write.dependencies, Some(Exemption::Hostile), &self.writes);
        }
        self.by_key.entry(write.key.clone()).or_default().insert(dot);
        self.writes.insert(dot, write);
    }

    pub(super) fn on_write_received(&mut self, delivery: &Delivery, dot: Dot, order: &Verdict) {
        let member = self.members.entry(delivery.host).or_default();
        member.just_filled = member.cause_of_hole(dot).map(|cause| (dot, cause));
        let cause = match order {
            // The past is complete, so new holes can only be those of the writer.
            Verdict::Correct => Some(Exemption::PassedOn),
            Verdict::Exempt(why) => {
                member.out_of_order.insert(dot);
                Some(*why)
            }
            Verdict::Violation(_) => None,
        };
        match self.writes.get(&dot) {
            Some(write) => member.depend_on(&write.dependencies, cause, &self.writes),
            None => _ = self.by_key.entry(delivery.key.clone()).or_default().insert(dot),
        }
        member.is_misled |= delivery.source == Source::Push && self.forged.covers(dot);
        member.apply(dot);
    }

    pub(super) fn on_cells_received(&mut self, host: Host, from: Option<Host>, context: &Clock) {
        let mut writes = context.clone();
        if let Some(sender) = from.and_then(|from| self.members.get(&from)) {
            writes.merge(&sender.dependencies);
        }
        self.has_hostile_cells |= from.is_some_and(|from| self.is_hostile(from));
        let member = self.members.entry(host).or_default();
        member.transferred.merge(&writes);
        member.depend_on(&writes, Some(Exemption::Transfer), &self.writes);
    }

    pub(super) fn on_damage(&mut self, host: Host, how: Damage) {
        let member = self.members.entry(host).or_default();
        member.applied = Clock::new();
        member.cause = Some(Exemption::Damage);
        member.is_damaged = true;
        if how == Damage::Wiped {
            member.transferred = Clock::new();
        }
    }

    /// Adds the writes that a member has got without an event: from its disk, or by a state transfer.
    pub(super) fn on_clock_stored(&mut self, host: Host, clock: &Clock) {
        let member = self.members.entry(host).or_default();
        if std::mem::take(&mut member.is_damaged) {
            // A lost write is a hole only if something on the disk still depends on it.
            member.dependencies = member.transferred.clone();
        }
        let new: Vec<Dot> = difference(clock, &member.applied).collect();
        member.applied.merge(clock);
        member.dependencies.merge(clock);
        for dot in new {
            let Some(write) = self.writes.get(&dot) else { continue };
            // Without a transfer or damage, these are the writes of a commit that outlasted its process.
            member.depend_on(&write.dependencies, member.cause.or(Some(Exemption::PassedOn)), &self.writes);
            if !member.applied.contains_all(&write.past) {
                member.out_of_order.insert(dot);
            }
        }
    }

    /// Turns each write that the member may have applied without logging it into a hole.
    pub(super) fn on_log_interrupted(&mut self, host: Host) {
        let mut all = Clock::new();
        for member in self.members.values() {
            all.merge(&member.dependencies);
        }
        self.members.entry(host).or_default().depend_on(&all, Some(Exemption::Unlogged), &self.writes);
    }

    pub(super) fn mark_hostile(&mut self, host: Host) {
        self.hostile.insert(host);
    }

    pub(super) fn mark_forged(&mut self, dot: Dot) {
        self.forged.insert(dot);
    }
}

/// Questions of the rules.
impl Pasts {
    /// The write with this dot, if its writer has reported it.
    pub(super) fn write(&self, dot: Dot) -> Option<&Write> {
        self.writes.get(&dot)
    }

    pub(super) fn writes_to(&self, key: &Key) -> impl Iterator<Item = Dot> {
        self.by_key.get(key).into_iter().flatten().copied()
    }

    pub(super) fn has_applied(&self, host: Host, dot: Dot) -> bool {
        self.members.get(&host).is_some_and(|member| member.applied.covers(dot))
    }

    /// The writes in the past of `write` that `host` hasn't applied.
    pub(super) fn missing_past(&self, host: Host, write: &Write) -> Vec<Dot> {
        match self.members.get(&host) {
            Some(member) => difference(&write.past, &member.applied).collect(),
            None => difference(&write.past, &Clock::new()).collect(),
        }
    }

    /// The reason for which `host` may lack the write `dot`, if that write is one of its holes.
    pub(super) fn cause_of_hole(&self, host: Host, dot: Dot) -> Option<Exemption> {
        self.members.get(&host)?.cause_of_hole(dot)
    }

    /// The reason for which `host` has received the write `dot` late, if it has just done so.
    pub(super) fn cause_of_delay(&self, host: Host, dot: Dot) -> Option<Exemption> {
        let (filled, cause) = self.members.get(&host)?.just_filled?;
        (filled == dot).then_some(cause)
    }

    pub(super) fn holds_out_of_order(&self, host: Host, dot: Dot) -> bool {
        self.members.get(&host).is_some_and(|member| member.out_of_order.covers(dot))
    }

    pub(super) fn is_hostile(&self, host: Host) -> bool {
        self.hostile.contains(&host)
    }

    pub(super) fn is_forged(&self, dot: Dot) -> bool {
        self.forged.covers(dot)
    }

    /// The reason for which there can be a write that no writer has reported.
    pub(super) fn cause_of_unknown_writes(&self) -> Exemption {
        if self.hostile.is_empty() { Exemption::Unlogged } else { Exemption::Hostile }
    }

    /// The reason, if any, for which the cell of `key` on `host` may differ from what the host's applied
    /// writes would produce in causal order.
    pub(super) fn cause_of_wrong_cell(&self, host: Host, key: &Key) -> Option<Exemption> {
        if self.has_hostile_cells {
            return Some(Exemption::Hostile);
        }
        if self.writes_to(key).any(|dot| self.write(dot).is_none()) {
            return Some(self.cause_of_unknown_writes());
        }
        self.writes_to(key).find_map(|dot| self.cause_of_hole(host, dot))
    }
}
