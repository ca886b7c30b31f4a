//! Removals: an admin's eviction of a member, or a member's own leave.

use super::grant::{Grant, GrantError};
use super::role::Role;
use crate::identity::{Keypair, NodeId, OverlayId, Signature};
use crate::name::Name;
use crate::time::WallTime;
use serde::{Deserialize, Serialize};

/// A signed statement that a node is permanently out of the overlay. It is an *eviction* if an admin or the
/// root signed it, and a *leave* if the node itself did.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Removal {
    node: NodeId,
    name: Name,
    at: WallTime,
    /// The signer's own grant. The root uses a grant that it signed for itself, see [`Removal::by_root`].
    by: Grant,
    signature: Signature,
}

impl Removal {
    /// An eviction signed by an admin, whose own grant is `own`. `name` and `at` are only for display.
    ///
    /// # Errors
    /// [`GrantError::Forged`] if `own` is not an admin's grant, or is not for `admin`.
    pub fn by_admin(
        admin: &Keypair,
        own: Grant,
        node: NodeId,
        name: Name,
        at: WallTime,
    ) -> Result<Self, GrantError> {
        if own.role() != Role::Admin || own.node() != admin.id() {
            return Err(GrantError::Forged);
        }
        let signature = admin.sign(&Self::signed_bytes(own.overlay(), node, &name, at));
        Ok(Removal { node, name, at, by: own, signature })
    }

    /// Signs the leave of the node with `keypair` and the grant `own`. A leave voids nothing that the node
    /// has signed as an admin.
    pub fn leave(keypair: &Keypair, own: Grant, name: Name, at: WallTime) -> Self {
        let node = keypair.id();
        let signature = keypair.sign(&Self::signed_bytes(own.overlay(), node, &name, at));
        Removal { node, name, at, by: own, signature }
    }

    /// Whether the removed node signed this removal itself.
    pub fn is_leave(&self) -> bool {
        self.signer() == self.node
    }

    /// An eviction signed by the overlay's root key, which can evict any node.
    pub fn by_root(root: &Keypair, node: NodeId, name: Name, at: WallTime) -> Self {
        let own = Grant::by_root(root, root.id(), Role::Admin);
        let signature = root.sign(&Self::signed_bytes(own.overlay(), node, &name, at));
        Removal { node, name, at, by: own, signature }
    }

    fn signed_bytes(overlay: OverlayId, node: NodeId, name: &Name, at: WallTime) -> Vec<u8> {
        let mut bytes = b"chinwag evict 1\0".to_vec();
        bytes.extend_from_slice(overlay.as_bytes());
        bytes.extend_from_slice(node.as_bytes());
        bytes.extend_from_slice(&at.unix_ms().to_be_bytes());
        bytes.extend_from_slice(name.as_str().as_bytes());
        bytes
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    pub fn name(&self) -> &Name {
        &self.name
    }

    /// When the removal was signed, by the signer's clock.
    pub fn at(&self) -> WallTime {
        self.at
    }

    pub fn signer(&self) -> NodeId {
        self.by.node()
    }

    /// The chain of admins down to the removal's signer, as [`Grant::admins`] lists them.
    /// Empty if the root signed the removal.
    pub fn admins(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.by.admins().filter(|admin| *admin != self.by.root())
    }

    /// Verifies that an admin of `overlay`, its root key, or the removed member itself has signed this
    /// removal.
    ///
    /// # Errors
    /// The first [`GrantError`] that applies.
    pub fn verify(&self, overlay: OverlayId) -> Result<(), GrantError> {
        let signer = self.signer();
        let is_signed =
            || signer.verify(&Self::signed_bytes(overlay, self.node, &self.name, self.at), &self.signature);
        let may_sign = self.by.verify(overlay, signer)? == Role::Admin || self.is_leave();
        if !may_sign || !is_signed() {
            return Err(GrantError::Forged);
        }
        Ok(())
    }

    /// Upper bound of the removal's encoded size in bytes.
    pub fn weight(&self) -> usize {
        32 + 1 + self.name.as_str().len() + 9 + 64 + self.by.weight()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec;

    fn key(n: u8) -> Keypair {
        Keypair::from_secret([n; 32])
    }

    #[test]
    fn only_an_admin_or_the_root_evicts() {
        let root = key(1);
        let ada = key(2);
        let bob = key(3);
        let eve = key(4);
        let overlay = OverlayId::of_root(&root.id());
        let at = WallTime::from_unix_ms(7);
        let name = || "bob".parse::<Name>().unwrap();
        let admin = Grant::by_root(&root, ada.id(), Role::Admin);
        let member = Grant::by_admin(&ada, &admin, bob.id(), Role::Member).unwrap();

        let eviction = Removal::by_admin(&ada, admin.clone(), bob.id(), name(), at).unwrap();
        assert_eq!(eviction.verify(overlay), Ok(()));
        assert_eq!(eviction.admins().collect::<Vec<_>>(), [ada.id()]);
        assert!(codec::encode(&eviction).len() <= eviction.weight());
        let by_root = Removal::by_root(&root, ada.id(), name(), at);
        assert_eq!((by_root.verify(overlay), by_root.admins().count()), (Ok(()), 0));

        assert_eq!(Removal::by_admin(&bob, member.clone(), ada.id(), name(), at), Err(GrantError::Forged));
        assert_eq!(Removal::by_admin(&eve, admin, bob.id(), name(), at), Err(GrantError::Forged));
        assert_eq!(eviction.verify(OverlayId::of_root(&eve.id())), Err(GrantError::Foreign));

        for forged in [
            Removal { node: eve.id(), ..eviction.clone() },
            Removal { name: "eve".parse().unwrap(), ..eviction.clone() },
            Removal { at: WallTime::from_unix_ms(8), ..eviction.clone() },
            Removal { by: member, ..eviction.clone() },
            Removal { by: Grant::by_root(&root, eve.id(), Role::Admin), ..eviction },
        ] {
            assert_eq!(forged.verify(overlay), Err(GrantError::Forged));
        }
    }
}
