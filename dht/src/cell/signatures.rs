//! Signing and verifying the items and removals of a cell.
//!
//! Owners merge the puts of many members, and pass the result on. Without signatures, one owner could add a
//! value (an *item*) in ada's name, or claim that she has deleted one (a *removal*). [`crate::cell`] explains
//! why the two are signed separately.

use super::Cell;
use crate::cell::CausalContext;
use chinwag_base::{Key, NodeId, OverlayId, ReplicaId, Value, WallTime};
use chinwag_crdt::{Dot, Hlc, Signer, UNSIGNED, Verifier};
use serde::Serialize;

/// The domain-separation string for signatures of items and removals.
const DOMAIN: &str = "chinwag dht 1";

/// The content that a signature covers. The key is included,
/// so that an item or removal is valid in one cell only.
#[derive(Serialize)]
enum SignedContent<'a> {
    Item(&'a Key, &'a Dot, Hlc, &'a Value, Option<WallTime>),
    Removal(&'a Key, &'a CausalContext),
}

impl Cell {
    /// Signs the items and removals that a local change has added.
    pub fn sign(&mut self, key: &Key, signer: &Signer) {
        for (dot, item) in self.items.iter_mut().filter(|(_, item)| item.signature == UNSIGNED) {
            let content = SignedContent::Item(key, dot, item.hlc, &item.value, item.expires);
            item.signature = signer.sign_content(DOMAIN, &content);
        }
        for (dots, proof) in self.removals.iter_mut().filter(|(_, proof)| proof.signature == UNSIGNED) {
            proof.signature = signer.sign_content(DOMAIN, &SignedContent::Removal(key, dots));
        }
    }

    /// Whether each item and removal has a valid signature of its author, for this key and overlay.
    pub fn verify(&self, key: &Key, verifier: &Verifier, overlay: OverlayId) -> bool {
        for (dot, item) in &self.items {
            let content = SignedContent::Item(key, dot, item.hlc, &item.value, item.expires);
            if !verifier.verify_content(dot.replica.node, (DOMAIN, &content), &item.signature, overlay) {
                return false;
            }
        }
        for (dots, proof) in self.removals.iter() {
            let content = SignedContent::Removal(key, dots);
            if !verifier.verify_content(proof.signer, (DOMAIN, &content), &proof.signature, overlay) {
                return false;
            }
        }
        true
    }

    /// The member whose quota the cell uses: the greatest id that signed a live item, or a removal if no item
    /// is live. All zeros for an empty cell, which no owner accepts.
    pub fn publisher(&self) -> NodeId {
        if let Some(writer) = self.items.keys().map(|dot| dot.replica.node).max() {
            return writer;
        }
        let remover = self.removals.iter().map(|(_, proof)| proof.signer).max();
        remover.unwrap_or(ReplicaId::ZERO.node)
    }
}
