//! The removals of a cell: signed sets of dots whose values were replaced or deleted.
//!
//! A *dot* is the id of one put. For example, ada's second put removes the dot of her first one, and her
//! third put removes both. The cell then keeps only the larger removal.
//!
//! A removal includes everything that its writer knew to be removed. So it replaces the removals that its
//! writer has seen, and a cell has several only after concurrent writes.

use crate::cell::CausalContext;
use chinwag_base::limits::CELL_REMOVALS_MAX;
use chinwag_base::{NodeId, Signature};
use chinwag_crdt::UNSIGNED;
use serde::{Deserialize, Deserializer, Serialize, de};
use std::collections::BTreeMap;

/// The member that has signed a removal, and its signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct RemovalSignature {
    pub(super) signer: NodeId,
    pub(super) signature: Signature,
}

/// A cell's signed removals. No removal is a subset of another.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default, Serialize)]
#[serde(transparent)]
pub(super) struct Removals(BTreeMap<CausalContext, RemovalSignature>);

impl Removals {
    pub(super) const fn new() -> Self {
        Removals(BTreeMap::new())
    }

    /// Creates a single unsigned removal of `dots`, or no removal if `dots` is empty.
    pub(super) fn of(dots: CausalContext, signer: NodeId) -> Self {
        let mut removals = Removals::new();
        removals.insert(&dots, RemovalSignature { signer, signature: UNSIGNED });
        removals
    }

    /// Adds a removal, unless another one includes it.
    /// Of two signatures for the same dots, the lesser is kept.
    pub(super) fn insert(&mut self, dots: &CausalContext, proof: RemovalSignature) {
        if let Some(ours) = self.0.get_mut(dots) {
            *ours = proof.min(*ours);
        } else if !dots.is_empty() && !self.0.keys().any(|ours| ours.includes(dots)) {
            self.0.retain(|ours, _| !dots.includes(ours));
            self.0.insert(dots.clone(), proof);
        }
    }

    pub(super) fn join(&mut self, other: &Removals) {
        for (dots, proof) in &other.0 {
            self.insert(dots, *proof);
        }
    }

    pub(super) fn dots(&self) -> CausalContext {
        let mut all = CausalContext::new();
        for dots in self.0.keys() {
            all.join(dots);
        }
        all
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&CausalContext, &RemovalSignature)> {
        self.0.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&CausalContext, &mut RemovalSignature)> {
        self.0.iter_mut()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'de> Deserialize<'de> for Removals {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let raw = Removals(BTreeMap::deserialize(deserializer)?);
        if raw.len() > CELL_REMOVALS_MAX {
            return Err(de::Error::custom("a record has too many removals"));
        }
        let mut removals = Removals::new();
        removals.join(&raw);
        Ok(removals)
    }
}
