//! Turns a client's operation into the writes that carry it out, which is called *planning* it.
//!
//! An operation must see the earlier writes that still wait for the disk, the *staged* ones. For example, a
//! batch sets a key twice. The second write must name the first one's id (its *dot*) as removed, although no
//! reader sees that value yet. So a [`Preview`] shows the cells with all staged writes applied.
//!
//! Most operations need one write. The delete of a map needs one for each field, because each is a cell of
//! its own *beneath* the map's key. A write also removes the values whose [lease](crate::lease) is over,
//! which could otherwise reappear beside it.

use crate::condition::Subtree;
use crate::lease::{Shown, cap_lease_expired_dots};
use crate::op::{Plan, plan_delete};
use crate::staging::Staging;
use crate::store::CellStore;
use crate::{Dot, Dots, Effect, Hlc, Kind, Lease, LeaseDuration, LeasedContent, Op, OpError, Outcome};
use chinwag_base::Key;
use chinwag_base::limits::{BATCH_OPS_MAX, MAP_FIELDS_MAX, SET_ELEMENTS_MAX};
use std::collections::BTreeSet;

/// The state as readers will see it once all staged entries are committed.
/// Local operations are planned with it.
pub(crate) struct Preview<'a> {
    cells: &'a CellStore,
    staging: &'a mut Staging,
}

impl<'a> Preview<'a> {
    pub(crate) fn new(cells: &'a CellStore, staging: &'a mut Staging) -> Self {
        Preview { cells, staging }
    }

    /// Plans an operation: returns its writes and its outcome. The first write gets `dot`.
    pub(crate) fn plan(
        &mut self,
        op: &Op,
        dot: Dot,
        now: Hlc,
    ) -> Result<(Vec<(Key, Plan)>, Outcome), OpError> {
        match self.plan_writes(op, dot, now) {
            Err(error) if error.is_absent() && op.allows_absent() => {
                let outcome = match op.bare() {
                    Op::Remove { key, .. } => {
                        Outcome::Elements { changed: false, len: self.shown(key).set_len() }
                    }
                    _ => Outcome::Absent,
                };
                Ok((Vec::new(), outcome))
            }
            planned => planned,
        }
    }

    fn plan_writes(&mut self, op: &Op, dot: Dot, now: Hlc) -> Result<(Vec<(Key, Plan)>, Outcome), OpError> {
        let (conditions, term, bare) = op.split_conditions_and_lease();
        let key = bare.key();
        for condition in conditions {
            condition.check(key, &self.subtree(key))?;
        }

        if let Op::Delete { kind, .. } = bare
            && term.is_none()
        {
            return Ok((self.plan_delete(key, *kind)?, Outcome::Done));
        }

        // Only a delete has no kind, and it gets here only with a lease.
        let Some(wanted) = bare.kind() else { return Err(OpError::NotLeasable { key: key.clone() }) };
        let beneath = self.keys_beneath(key);
        if !op.is_concurrent() {
            self.check_kind(key, &beneath, wanted)?;
        }
        self.check_room_in_map(key)?;

        let shown = self.shown(key);
        let (mut effect, mut removed) = op.plan(shown, dot)?;
        let outcome = op.outcome(shown);
        if let Some(term) = term {
            effect = with_lease(key, &effect, term, now)?;
        }

        removed.extend(self.conflicting_lease_expired_dots(bare).iter());
        let mut plans = vec![(key.clone(), (effect, removed))];
        plans.extend(self.plan_lease_expired_removals(key, beneath));
        Ok((plans, outcome))
    }

    fn subtree(&mut self, key: &Key) -> Subtree<'_> {
        let mut fields = self.keys_beneath(key);
        fields.retain(|field| self.shown(field).is_live());
        self.staging.view(key, self.cells);

        let shown = |key: &Key| Shown::new(self.staging.last_view(key, self.cells), self.cells.lease_index());
        Subtree::new(shown(key), fields.iter().map(|field| (field.clone(), shown(field))).collect())
    }

    /// The cell of a key, as readers will see it.
    pub(crate) fn shown(&mut self, key: &Key) -> Shown<'_> {
        Shown::new(self.staging.view(key, self.cells), self.cells.lease_index())
    }

    /// The dots of a key that are deleted along with `dot`; `None` unless its lease is permanently over.
    pub(crate) fn deletable_leased_dots(&mut self, key: &Key, dot: Dot) -> Option<Dots> {
        self.cells.lease_index().deletable_leased_dots(self.staging.view(key, self.cells), dot)
    }

    fn keys_beneath(&mut self, key: &Key) -> BTreeSet<Key> {
        self.staging.sort(self.cells);
        let committed = self.cells.beneath(key).map(|(key, _)| key);
        committed.chain(self.staging.keys_beneath(key)).cloned().collect()
    }

    /// Checks that `key` may receive a value of the kind `wanted`: no parent key has a value,
    /// and `key` has no fields.
    fn check_kind(&mut self, key: &Key, beneath: &BTreeSet<Key>, wanted: Kind) -> Result<(), OpError> {
        if beneath.iter().any(|key| self.shown(key).is_live()) {
            let mut kinds: Vec<Kind> = self.shown(key).kinds().collect();
            if kinds.is_empty() {
                return Err(OpError::WrongKind { key: key.clone(), is: Kind::Map, wanted });
            }
            kinds.push(Kind::Map);
            return Err(OpError::Conflict { key: key.clone(), kinds });
        }
        if !key.has_fields() {
            return Ok(());
        }
        for above in key.parents() {
            if let Some(is) = self.shown(&above).kinds().next() {
                return Err(OpError::WrongKind { key: above, is, wanted: Kind::Map });
            }
        }
        Ok(())
    }

    /// Checks that `key` is not a new field of a full map.
    fn check_room_in_map(&mut self, key: &Key) -> Result<(), OpError> {
        let is_new_field = key.has_fields() && !self.shown(key).is_live();
        if !is_new_field {
            return Ok(());
        }
        let root = key.root();
        // The exact count visits every field, so a cheap upper bound comes first.
        if !self.staging.may_be_full(&root, self.cells) {
            return Ok(());
        }
        let fields = self.keys_beneath(&root);
        let live = fields.iter().filter(|key| self.shown(key).is_live()).count();
        if live >= MAP_FIELDS_MAX {
            return Err(OpError::MapFull { key: root });
        }
        Ok(())
    }

    /// The writes that delete the content of a key: one, or one per cell of a map.
    fn plan_delete(&mut self, key: &Key, kind: Option<Kind>) -> Result<Vec<(Key, Plan)>, OpError> {
        let beneath = self.keys_beneath(key);
        let is_map = beneath.iter().any(|key| self.shown(key).is_live());
        let mut kinds: Vec<Kind> = self.shown(key).kinds().collect();
        if is_map {
            kinds.push(Kind::Map);
        }

        let kind = match (kind, kinds.as_slice()) {
            (_, []) => return Err(OpError::NoSuchKey { key: key.clone() }),
            (Some(kind), kinds) if kinds.contains(&kind) => kind,
            (Some(kind), _) => return Err(OpError::KindNotLive { key: key.clone(), kind, kinds }),
            (None, [kind]) => *kind,
            (None, _) => return Err(OpError::Conflict { key: key.clone(), kinds }),
        };

        let mut plans = Vec::new();
        let targets = if kind == Kind::Map { beneath } else { BTreeSet::from([key.clone()]) };
        for target in targets {
            let shown = self.shown(&target);
            for live in shown.kinds().filter(|live| kind == Kind::Map || kind == *live) {
                let (effect, mut removed) = plan_delete(live, shown);
                removed.extend(cap_lease_expired_dots(shown.hidden_dots()).iter());
                plans.push((target.clone(), (effect, removed)));
            }
        }

        if plans.len() > BATCH_OPS_MAX {
            return Err(OpError::TooManyFields { key: key.clone(), len: plans.len() });
        }
        Ok(plans)
    }

    /// The dots with an ended lease that `op` must remove, so that they can't reappear beside its new value.
    fn conflicting_lease_expired_dots(&mut self, op: &Op) -> Dots {
        let cell = self.staging.view(op.key(), self.cells);
        let shown = Shown::new(cell, self.cells.lease_index());
        match (op, cell.set()) {
            // A set keeps its other hidden elements, which may still be visible on other replicas.
            (Op::Add { element, .. } | Op::Remove { element, .. }, Some(set))
                if set.len() < SET_ELEMENTS_MAX =>
            {
                let dots = set.dots_of(element).chain(cell.register.dots()).chain(cell.flag_dots());
                cap_lease_expired_dots(dots.filter(|dot| !shown.shows(*dot)))
            }
            _ => cap_lease_expired_dots(shown.hidden_dots()),
        }
    }

    /// Plans writes that remove values with an ended lease from the parents and fields of `key`.
    /// If such a value reappeared, its kind would conflict.
    fn plan_lease_expired_removals(&mut self, key: &Key, beneath: BTreeSet<Key>) -> Vec<(Key, Plan)> {
        let mut keys = beneath;
        keys.extend(key.parents());
        let mut plans = Vec::new();
        for key in keys {
            let hidden = cap_lease_expired_dots(self.shown(&key).hidden_dots());
            if !hidden.is_empty() {
                plans.push((key, (Effect::Delete, hidden)));
            }
        }
        plans
    }
}

/// Adds a lease to an effect.
fn with_lease(key: &Key, effect: &Effect, term: LeaseDuration, now: Hlc) -> Result<Effect, OpError> {
    let content = LeasedContent::of(effect).ok_or_else(|| OpError::NotLeasable { key: key.clone() })?;
    let lease = match term {
        LeaseDuration::Ms(ms) => Lease::Until { unix_ms: now.millis().saturating_add(ms), ttl_ms: ms },
        LeaseDuration::Ephemeral => Lease::Ephemeral,
    };
    Ok(Effect::Leased { content, lease })
}
