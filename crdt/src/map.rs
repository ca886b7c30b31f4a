//! Maps: the cells beneath a key.
//!
//! A map has no store of its own. Each field is a cell under a [`Key`] that contains the names of its fields, and the
//! map is a view of all cells beneath one key. So a map merges field by field, two members that differ in one field
//! exchange only that field, and a damaged field is one damaged cell. Fields may be of any kind, including maps.
//!
//! Deleting a map, or a field that is a map, is a batch: one write per cell beneath, each removing what it has seen.
//! Concurrently written fields survive, and with them the map.
//!
//! A key has one kind: a register with fields beneath is a conflict, which only concurrent writes can cause.

use crate::lease::some;
use crate::op::{Plan, plan_delete};
use crate::staging::Staging;
use crate::store::CellStore;
use crate::{Cell, Dot, Dots, Effect, Found, Kind, Op, OpError, Read, Replica};
use chinwag_base::limits::{BATCH_OPS_MAX, MAP_FIELDS_MAX, SET_ELEMENTS_MAX};
use chinwag_base::{Digest, Key};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::iter::Peekable;
use std::ops::{Add as _, Bound};

/// Reading.
impl Replica {
    /// The value of a key; `None` if nothing is visible.
    pub fn get(&self, key: &Key) -> Option<Read> {
        self.read(key, self.store().cell(key), &mut self.store().beneath(key).peekable())
    }

    /// The value of a key with this cell. Takes the cells beneath it from the front of `rest`.
    fn read<'a>(
        &self,
        key: &Key,
        cell: &Cell,
        rest: &mut Peekable<impl Iterator<Item = (&'a Key, &'a Cell)>>,
    ) -> Option<Read> {
        let own = self.store().terms().shown(key, cell).read();
        let mut fields = Vec::new();
        while let Some(&(next, cell)) = rest.peek()
            && let Some(name) = next.step_from(key)
        {
            let read = if next.as_str().len() == key.as_str().len() + 1 + name.len() {
                rest.next();
                self.read(next, cell, rest)
            } else {
                // A nested map has no cell of its own.
                let field = key.field(name).expect("a valid key, because a longer one begins with it");
                self.read(&field, &Cell::EMPTY, rest)
            };
            fields.extend(read.map(|read| (name.to_owned(), read)));
        }
        if fields.is_empty() {
            return own;
        }
        let mut reads = match own {
            Some(Read::Conflict(reads)) => reads,
            read => read.into_iter().collect(),
        };
        reads.push(Read::Map(fields.into_iter().collect()));
        if reads.len() > 1 { Some(Read::Conflict(reads)) } else { reads.pop() }
    }

    /// The visible kinds of a key: one, several in conflict, or none.
    pub fn kinds(&self, key: &Key) -> Vec<Kind> {
        let mut kinds: Vec<Kind> = self.store().shown(key).kinds().collect();
        if self.store().beneath(key).any(|(key, cell)| self.shows(key, cell)) {
            kinds.push(Kind::Map);
        }
        kinds
    }

    /// Identifies the visible content of a key by a digest; `None` if there is none. Equal content has equal versions
    /// on all replicas, and every change changes the version.
    pub fn version(&self, key: &Key) -> Option<Digest> {
        let cells = std::iter::once((key, self.store().cell(key))).chain(self.store().beneath(key));
        let version = |(key, cell)| match self.store().terms().shown(key, cell) {
            Cow::Borrowed(stored) => stored.is_live().then_some(stored.sum),
            Cow::Owned(copy) => copy.is_live().then(|| copy.digest(key)),
        };
        cells.filter_map(version).reduce(Digest::add)
    }

    /// The dots of the writes whose values a key and its fields contain. Of a counter, the last write of each replica.
    pub fn writes_in<'a>(&'a self, key: &'a Key) -> impl Iterator<Item = crate::Dot> + 'a {
        let cells = std::iter::once((key, self.store().cell(key))).chain(self.store().beneath(key));
        cells.flat_map(|(_, cell)| cell.parts()).map(|part| part.newest())
    }

    /// The keys with visible content, sorted, without fields.
    pub fn keys(&self) -> impl Iterator<Item = Key> + '_ {
        self.roots(Bound::Unbounded, "")
    }

    /// The keys that start with `prefix` and sort after `after`, which needn't be a valid key.
    pub fn keys_after<'a>(&'a self, prefix: &'a str, after: &'a str) -> impl Iterator<Item = Key> + 'a {
        // The scan starts at `after` where possible, so later pages cost no more than the first.
        let from = after.parse::<Key>().ok().filter(|after| after.as_str() >= prefix);
        let all = from.is_none().then(|| self.keys_with_prefix(prefix));
        let rest = from.map(|from| self.roots(Bound::Included(from.after_root()), prefix));
        rest.into_iter().flatten().chain(all.into_iter().flatten()).filter(move |key| key.as_str() > after)
    }

    /// The keys with visible content that start with `prefix`, sorted, without fields.
    pub fn keys_with_prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = Key> + 'a {
        // A prefix that isn't a valid key is either empty and matches all keys, or matches none.
        let from = match prefix.parse::<Key>() {
            Ok(key) => Bound::Included(key),
            Err(_) => Bound::Unbounded,
        };
        let is_possible = prefix.is_empty() || matches!(from, Bound::Included(_));
        is_possible.then(|| self.roots(from, prefix)).into_iter().flatten()
    }

    /// The root keys with visible content from a bound on, as long as they start with `prefix`.
    fn roots<'a>(&'a self, from: Bound<Key>, prefix: &'a str) -> impl Iterator<Item = Key> + 'a {
        let mut cells = self.store().range((from, Bound::Unbounded)).peekable();
        std::iter::from_fn(move || {
            let mut matching = cells.by_ref().take_while(|(key, _)| key.as_str().starts_with(prefix));
            let root = matching.find(|(key, cell)| self.shows(key, cell))?.0.root();
            // One search skips the other fields of a map.
            if cells.peek().is_some_and(|(next, _)| next.is_beneath(&root)) {
                cells = self.store().range(root.after_root()..).peekable();
            }
            Some(root)
        })
    }

    fn shows(&self, key: &Key, cell: &Cell) -> bool {
        self.store().terms().shown(key, cell).is_live()
    }
}

/// The content of a key including everything staged, as readers will see it.
pub(crate) struct Place {
    pub(crate) cell: Cell,
    /// The visible cells beneath.
    pub(crate) beneath: Vec<(Key, Cell)>,
}

impl Place {
    pub(crate) fn kinds(&self) -> Vec<Kind> {
        self.cell.kinds().chain((!self.beneath.is_empty()).then_some(Kind::Map)).collect()
    }

    pub(crate) fn version(&self, key: &Key) -> Option<Digest> {
        let cells =
            std::iter::once((key, &self.cell)).chain(self.beneath.iter().map(|(key, cell)| (key, cell)));
        cells.filter(|(_, cell)| cell.is_live()).map(|(key, cell)| cell.digest(key)).reduce(Digest::add)
    }

    pub(crate) fn found(&self) -> Found {
        match self.kinds()[..] {
            [Kind::Map] => Found::Map(self.beneath.len()),
            ref kinds if kinds.contains(&Kind::Map) => Found::Conflict,
            _ => Found::in_cell(&self.cell),
        }
    }
}

/// What readers will see once everything staged is committed. Local operations are planned with it.
pub(crate) struct Preview<'a> {
    cells: &'a CellStore,
    staging: &'a mut Staging,
}

impl<'a> Preview<'a> {
    pub(crate) fn new(cells: &'a CellStore, staging: &'a mut Staging) -> Self {
        Preview { cells, staging }
    }

    pub(crate) fn place(&mut self, key: &Key) -> Place {
        let cell = self.shown(key).into_owned();
        let mut beneath = Vec::new();
        for key in self.keys_beneath(key) {
            let cell = self.shown(&key);
            if cell.is_live() {
                let cell = cell.into_owned();
                beneath.push((key, cell));
            }
        }
        Place { cell, beneath }
    }

    /// The cell of a key, as readers will see it.
    pub(crate) fn shown(&mut self, key: &Key) -> Cow<'_, Cell> {
        self.cells.terms().shown(key, self.staging.view(key, self.cells))
    }

    /// The dots of a key that may be deleted along with `dot`, whose lease is over for good.
    pub(crate) fn deletable(&mut self, key: &Key, dot: Dot) -> Dots {
        self.cells.terms().deletable(self.staging.view(key, self.cells), dot)
    }

    /// The dots of a key that will be present but hidden.
    pub(crate) fn hidden(&mut self, key: &Key) -> Dots {
        self.cells.terms().hidden(self.staging.view(key, self.cells))
    }

    fn keys_beneath(&mut self, key: &Key) -> BTreeSet<Key> {
        self.staging.sort(self.cells.doomed());
        let committed = self.cells.beneath(key).map(|(key, _)| key);
        committed.chain(self.staging.keys_beneath(key)).cloned().collect()
    }

    /// Whether a key may receive a value of a kind: no key above it has another kind, no field is beneath it, and its
    /// map has room.
    pub(crate) fn check_place(&mut self, key: &Key, wanted: Kind) -> Result<(), OpError> {
        if self.keys_beneath(key).iter().any(|key| self.shown(key).is_live()) {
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
        if !self.shown(key).is_live() {
            let root = key.root();
            if self.staging.may_be_full(&root, self.cells) {
                let fields = self.keys_beneath(&root);
                let live = fields.iter().filter(|key| self.shown(key).is_live()).count();
                if live >= MAP_FIELDS_MAX {
                    return Err(OpError::MapFull { key: root });
                }
            }
        }
        Ok(())
    }

    /// The writes that delete the content of a key: one, or one per cell of a map.
    pub(crate) fn plan_delete(&mut self, key: &Key, kind: Option<Kind>) -> Result<Vec<(Key, Plan)>, OpError> {
        let beneath = self.keys_beneath(key);
        let is_map = beneath.iter().any(|key| self.shown(key).is_live());
        let kinds: Vec<Kind> = self.shown(key).kinds().chain(is_map.then_some(Kind::Map)).collect();
        let kind = match (kind, kinds.as_slice()) {
            (_, []) => return Err(OpError::NoSuchKey { key: key.clone() }),
            (Some(kind), kinds) if kinds.contains(&kind) => kind,
            (Some(kind), _) => return Err(OpError::KindNotLive { key: key.clone(), kind, kinds }),
            (None, [kind]) => *kind,
            (None, _) => return Err(OpError::Conflict { key: key.clone(), kinds }),
        };
        let mut plans = Vec::new();
        for target in if kind == Kind::Map { beneath } else { BTreeSet::from([key.clone()]) } {
            let (cell, terms) = (self.staging.view(&target, self.cells), self.cells.terms());
            let shown = terms.shown(&target, cell);
            for live in shown.kinds().filter(|live| kind == Kind::Map || kind == *live) {
                let (effect, mut removed) = plan_delete(live, &shown);
                removed.extend(some(terms.hidden(cell)).iter());
                plans.push((target.clone(), (effect, removed)));
            }
        }
        if plans.len() > BATCH_OPS_MAX {
            return Err(OpError::TooManyFields { key: key.clone(), len: plans.len() });
        }
        Ok(plans)
    }

    /// Hidden dots that must not reappear beside the new value of an operation.
    pub(crate) fn hidden_in_the_way(&mut self, op: &Op) -> Dots {
        let cell = self.staging.view(op.key(), self.cells);
        let hidden = self.cells.terms().hidden(cell);
        let (Op::Add { element, .. } | Op::Remove { element, .. }) = op else { return some(hidden) };
        match cell.set() {
            // A set has room for its other elements, which may still be visible on other replicas.
            Some(set) if !hidden.is_empty() && set.len() < SET_ELEMENTS_MAX => {
                let others: BTreeSet<Dot> =
                    set.iter().filter(|(_, other)| *other != element).map(|(dot, _)| dot).collect();
                some(hidden.iter().filter(|dot| !others.contains(dot)).collect())
            }
            _ => some(hidden),
        }
    }

    /// The writes that remove hidden content above and beneath a key, where its kind would conflict.
    pub(crate) fn plan_way(&mut self, key: &Key) -> Vec<(Key, Plan)> {
        let mut keys: BTreeSet<Key> = self.keys_beneath(key);
        keys.extend(key.parents());
        let plan = |key: Key| {
            let hidden = some(self.hidden(&key));
            (!hidden.is_empty()).then_some((key, (Effect::Delete, hidden)))
        };
        keys.into_iter().filter_map(plan).collect()
    }
}
