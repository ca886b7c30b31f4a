//! Signing and verifying the items and removals of a cell.

use super::Cell;
use super::item::Payload;
use crate::cell::CausalContext;
use chinwag_base::{Key, NodeId, OverlayId, ReplicaId, WallTime};
use chinwag_crdt::{Dot, Signer, UNSIGNED, Verifier};
use serde::Serialize;

/// The domain-separation string for signatures of items and removals.
const DOMAIN: &str = "chinwag dht 1";

/// The content that a signature covers. The key is included, so that an item or removal is valid in one cell only.
#[derive(Serialize)]
enum SignedContent<'a> {
    Item(&'a Key, &'a Dot, &'a Payload, Option<WallTime>),
    Removal(&'a Key, &'a CausalContext),
}

impl Cell {
    /// Signs all unsigned items and removals, which come from a local change or were stored before this node joined its
    /// overlay. Returns whether any signature was added.
    pub fn sign(&mut self, key: &Key, signer: &Signer) -> bool {
        let mut is_new = false;
        for (dot, item) in self.items.iter_mut().filter(|(_, item)| item.signature == UNSIGNED) {
            item.set_signer(dot, signer.id());
            let content = SignedContent::Item(key, dot, &item.payload, item.expires);
            item.signature = signer.sign_content(DOMAIN, &content);
            is_new |= item.signature != UNSIGNED;
        }
        for (dots, proof) in self.removals.iter_mut().filter(|(_, proof)| proof.signature == UNSIGNED) {
            proof.signer = signer.id();
            proof.signature = signer.sign_content(DOMAIN, &SignedContent::Removal(key, dots));
            is_new |= proof.signature != UNSIGNED;
        }
        is_new
    }

    /// Whether each item and removal has a valid signature of its named signer, for this key and overlay.
    pub fn verify(&self, key: &Key, verifier: &Verifier, overlay: OverlayId) -> bool {
        self.items.iter().all(|(dot, item)| {
            let content = SignedContent::Item(key, dot, &item.payload, item.expires);
            verifier.verify_content(item.signer(dot), (DOMAIN, &content), &item.signature, overlay)
        }) && self.removals.iter().all(|(dots, proof)| {
            let content = SignedContent::Removal(key, dots);
            verifier.verify_content(proof.signer, (DOMAIN, &content), &proof.signature, overlay)
        })
    }

    /// Drops the items and removals whose signers may not write.
    pub(crate) fn retain(&mut self, may_write: impl Fn(&NodeId) -> bool) {
        self.items.retain(|dot, item| may_write(&item.signer(dot)));
        self.removals.retain(may_write);
    }

    /// The member that has signed the value with this dot, which is its author.
    pub fn author(&self, dot: &Dot) -> Option<NodeId> {
        self.items.get(dot).map(|item| item.signer(dot))
    }

    /// The member whose quota the cell uses: the greatest id that signed a live item, or a removal if no item is live.
    /// All zeros for an empty cell, which no owner accepts.
    pub fn publisher(&self) -> NodeId {
        let items = self.items.iter().map(|(dot, item)| item.signer(dot)).max();
        let removals = || self.removals.iter().map(|(_, proof)| proof.signer).max();
        items.or_else(removals).unwrap_or(ReplicaId::ZERO.node)
    }
}
