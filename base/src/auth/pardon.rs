//! Pardons: an admin's decision to keep a member whose eviction has no effect.

use super::grant::{Grant, GrantError};
use super::role::Role;
use crate::digest::Digest;
use crate::identity::{Keypair, NodeId, OverlayId, Signature};
use serde::{Deserialize, Serialize};

/// A signed statement that an admin has seen the evictions of a node, and accepts the node as a member.
/// It ends the warning about these evictions, and changes no node's rights.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Pardon {
    node: NodeId,
    /// The digest of all evictions of `node` that the signer had, so that a pardon never covers a later one.
    evictions: Digest,
    /// The signer's own grant.
    by: Grant,
    signature: Signature,
}

impl Pardon {
    /// Signs a pardon. Returns `None` if the admin with the grant `own` may not pardon `node`.
    pub(super) fn sign(admin: &Keypair, own: Grant, node: NodeId, evictions: Digest) -> Option<Self> {
        let signature = admin.sign(&Self::signed_bytes(own.overlay(), node, evictions));
        let pardon = Pardon { node, evictions, by: own, signature };
        pardon.is_authorized().then_some(pardon)
    }

    /// A stolen admin must not end the warning about itself, not even through an admin that it appoints.
    /// An admin of rank 1 is exempt, because the overlay may have no admin that it hasn't appointed.
    fn is_authorized(&self) -> bool {
        self.by.role() == Role::Admin && self.by.admins().skip(1).all(|admin| admin != self.node)
    }

    fn signed_bytes(overlay: OverlayId, node: NodeId, evictions: Digest) -> Vec<u8> {
        [b"chinwag pardon 1\0".as_slice(), overlay.as_bytes(), node.as_bytes(), &evictions.to_bytes()]
            .concat()
    }

    pub(super) fn node(&self) -> NodeId {
        self.node
    }

    pub(super) fn evictions(&self) -> Digest {
        self.evictions
    }

    pub(super) fn by(&self) -> &Grant {
        &self.by
    }

    pub(super) fn verify(&self, overlay: OverlayId) -> Result<(), GrantError> {
        self.by.verify(overlay, self.by.node())?;
        let signed = Self::signed_bytes(overlay, self.node, self.evictions);
        if !self.is_authorized() || !self.by.node().verify(&signed, &self.signature) {
            return Err(GrantError::Forged);
        }
        Ok(())
    }

    /// Upper bound of the pardon's encoded size in bytes.
    pub(super) fn weight(&self) -> usize {
        32 + 17 + 64 + self.by.weight()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    #[test]
    fn an_admin_below_rank_1_is_pardoned_only_by_an_admin_that_it_has_not_appointed() {
        let [root, ada, bob, cleo] = [1, 2, 3, 4].map(|n| Keypair::from_secret([n; 32]));
        let overlay = OverlayId::of_root(&root.id());
        let evictions = Digest::of("test", b"evictions");
        let first = Grant::by_root(&root, ada.id(), Role::Admin);
        let second = Grant::by_admin(&ada, &first, bob.id(), Role::Admin).unwrap();
        let [member, third] =
            [Role::Member, Role::Admin].map(|role| Grant::by_admin(&bob, &second, cleo.id(), role).unwrap());

        for (key, own, node, is_valid) in [
            (&ada, &first, &bob, true),
            (&ada, &first, &ada, true),
            (&bob, &second, &cleo, true),
            (&bob, &second, &bob, false),
            (&cleo, &third, &bob, false),
            (&cleo, &member, &ada, false),
        ] {
            assert_eq!(Pardon::sign(key, own.clone(), node.id(), evictions).is_some(), is_valid);

            let signature = key.sign(&Pardon::signed_bytes(overlay, node.id(), evictions));
            let pardon = Pardon { node: node.id(), evictions, by: own.clone(), signature };
            assert_eq!(pardon.verify(overlay).is_ok(), is_valid);
            assert!(codec::encode(&pardon).len() <= pardon.weight());
            assert!(Pardon { evictions: Digest::EMPTY, ..pardon.clone() }.verify(overlay).is_err());
            assert!(Pardon { node: root.id(), ..pardon }.verify(overlay).is_err());
        }
    }
}
