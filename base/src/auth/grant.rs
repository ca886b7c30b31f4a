//! Grants: certificates that admit a node to an overlay.
//!
//! A grant names an overlay, a node's public key and a role. The overlay's root key signs the first admin's
//! grant. Admins sign all others, and each grant carries those of its signers up to the root, so that it can
//! be verified alone. The transport proves that a peer holds the key that its grant names, so a stolen grant
//! is useless without that key. An admin also signs the [`Removal`](crate::Removal) of a member;
//! [`AccessList`](crate::AccessList) decides which grants and removals are valid.
//!
//! **Grants don't expire.** An overlay has no server that could renew grants: the expiry of an admin's grant
//! would disable the whole overlay at once, and a machine that founds an overlay, or starts, with a wrong
//! clock would lock itself out.

use super::role::Role;
use crate::identity::{Keypair, NodeId, OverlayId, Signature};
use crate::limits::RANK_MAX;
use serde::{Deserialize, Serialize};

/// The signed content of a grant.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Terms {
    overlay: OverlayId,
    node: NodeId,
    role: Role,
}

impl Terms {
    fn to_signed_bytes(&self) -> Vec<u8> {
        let mut bytes = b"chinwag grant 1\0".to_vec();
        bytes.extend_from_slice(self.overlay.as_bytes());
        bytes.extend_from_slice(self.node.as_bytes());
        bytes.push(self.role as u8);
        bytes
    }
}

/// Terms with a signature. The signer's key is stored beside it, in [`Grant`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct Signed {
    terms: Terms,
    signature: Signature,
}

/// A signed grant with everything needed to verify it.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Grant {
    signed: Signed,
    /// The chain of admins' grants from this grant's signer up to the admin that the root appointed.
    /// Empty if the root signed this grant directly.
    admins: Vec<Signed>,
    root: NodeId,
}

/// Why a grant or a removal is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum GrantError {
    /// The grant names another overlay.
    #[error("the grant is for another overlay")]
    Foreign,
    /// The grant names another node.
    #[error("the grant names another node")]
    Borrowed,
    /// A signature is wrong, or its signer is not an admin.
    #[error("the grant is not signed by the overlay's root key or by one of its admins")]
    Forged,
    /// The appointed admin would be more than [`RANK_MAX`] appointments away from the root.
    #[error("an admin of rank {RANK_MAX} cannot appoint further admins")]
    TooDeep,
}

impl Grant {
    /// A grant signed by the overlay's root key.
    pub fn by_root(root: &Keypair, node: NodeId, role: Role) -> Self {
        let terms = Terms { overlay: OverlayId::of_root(&root.id()), node, role };
        let signature = root.sign(&terms.to_signed_bytes());
        Grant { signed: Signed { terms, signature }, admins: Vec::new(), root: root.id() }
    }

    /// A grant signed by an admin, whose own grant is `own`.
    ///
    /// # Errors
    /// [`GrantError::Forged`] if `own` is not an admin's grant, or is not for `admin`, and
    /// [`GrantError::TooDeep`]: no member would accept the new grant.
    pub fn by_admin(admin: &Keypair, own: &Grant, node: NodeId, role: Role) -> Result<Self, GrantError> {
        if own.role() != Role::Admin || own.node() != admin.id() {
            return Err(GrantError::Forged);
        }
        let terms = Terms { overlay: own.overlay(), node, role };
        let signature = admin.sign(&terms.to_signed_bytes());
        let admins = [&own.signed].into_iter().chain(&own.admins).cloned().collect();
        let grant = Grant { signed: Signed { terms, signature }, admins, root: own.root };
        if grant.admins().count() > RANK_MAX {
            return Err(GrantError::TooDeep);
        }
        Ok(grant)
    }

    pub fn overlay(&self) -> OverlayId {
        self.signed.terms.overlay
    }

    pub fn node(&self) -> NodeId {
        self.signed.terms.node
    }

    pub fn role(&self) -> Role {
        self.signed.terms.role
    }

    /// Whether the root signed this grant itself.
    pub fn is_by_root(&self) -> bool {
        self.admins.is_empty()
    }

    /// The node that signed this grant: an admin, or the root.
    pub fn signer(&self) -> NodeId {
        self.admins.first().map_or(self.root, |admin| admin.terms.node)
    }

    pub(super) fn root(&self) -> NodeId {
        self.root
    }

    /// The chain of admins from the one that the root appointed (rank 1) down to this grant's signer.
    /// Ends with the grant's own node if that node is an admin.
    pub fn admins(&self) -> impl Iterator<Item = NodeId> + '_ {
        let subject = (self.role() == Role::Admin).then_some(&self.signed);
        self.admins.iter().rev().chain(subject).map(|admin| admin.terms.node)
    }

    /// Verifies that this grant admits `node`, whose key the transport has authenticated, to `overlay`.
    /// Returns the node's role.
    ///
    /// # Errors
    /// The first [`GrantError`] that applies.
    pub fn verify(&self, overlay: OverlayId, node: NodeId) -> Result<Role, GrantError> {
        self.verify_given(None, overlay, node)
    }

    /// Like [`Grant::verify`], but skips the signatures that this grant shares with `verified`, which must
    /// have passed that check. The grants of one inviter share all but the last.
    ///
    /// # Errors
    /// As for [`Grant::verify`].
    pub fn verify_given(
        &self,
        verified: Option<&Grant>,
        overlay: OverlayId,
        node: NodeId,
    ) -> Result<Role, GrantError> {
        if self.overlay() != overlay || OverlayId::of_root(&self.root) != overlay {
            return Err(GrantError::Foreign);
        }
        if self.node() != node {
            return Err(GrantError::Borrowed);
        }
        if self.admins().count() > RANK_MAX {
            return Err(GrantError::TooDeep);
        }
        if self.admins.iter().any(|admin| admin.terms.overlay != overlay || admin.terms.role != Role::Admin) {
            return Err(GrantError::Forged);
        }

        // Equal links have equal signers only if the root and all links before them are equal too.
        let shared_links = match verified {
            Some(verified) if verified.root == self.root => {
                self.chain().zip(verified.chain()).take_while(|(ours, theirs)| ours == theirs).count()
            }
            _ => 0,
        };

        // The root signs the first link, and the node of each link signs the next one.
        let mut signer = self.root;
        for (position, Signed { terms, signature }) in self.chain().enumerate() {
            if position >= shared_links && !signer.verify(&terms.to_signed_bytes(), signature) {
                return Err(GrantError::Forged);
            }
            signer = terms.node;
        }
        Ok(self.role())
    }

    /// The links from the one that the root has signed down to this grant's own.
    fn chain(&self) -> impl Iterator<Item = &Signed> {
        self.admins.iter().rev().chain([&self.signed])
    }

    /// Upper bound of the grant's encoded size in bytes.
    pub fn weight(&self) -> usize {
        const SIGNED: usize = 16 + 32 + 1 + 64;
        SIGNED * (1 + self.admins.len()) + 32 + 1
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
    fn grants_signed_by_the_root_or_an_admin_verify() {
        let root = key(1);
        let ada = key(2);
        let bob = key(3);
        let eve = key(4);
        let overlay = OverlayId::of_root(&root.id());
        let admin = Grant::by_root(&root, ada.id(), Role::Admin);
        assert_eq!(admin.verify(overlay, ada.id()), Ok(Role::Admin));
        let member = Grant::by_admin(&ada, &admin, bob.id(), Role::Member).unwrap();
        assert_eq!(member.verify(overlay, bob.id()), Ok(Role::Member));

        assert_eq!(member.verify(overlay, eve.id()), Err(GrantError::Borrowed));
        let elsewhere = OverlayId::of_root(&eve.id());
        assert_eq!(member.verify(elsewhere, bob.id()), Err(GrantError::Foreign));
    }

    #[test]
    fn only_admins_can_sign_grants() {
        let root = key(1);
        let ada = key(2);
        let bob = key(3);
        let eve = key(4);
        let overlay = OverlayId::of_root(&root.id());

        let admin = Grant::by_root(&root, ada.id(), Role::Admin);
        let second = Grant::by_admin(&ada, &admin, bob.id(), Role::Admin).unwrap();
        assert_eq!(second.verify(overlay, bob.id()), Ok(Role::Admin));
        let third = Grant::by_admin(&bob, &second, eve.id(), Role::Member).unwrap();
        assert_eq!(third.verify(overlay, eve.id()), Ok(Role::Member));
        assert_eq!((third.signer(), third.admins().collect()), (bob.id(), vec![ada.id(), bob.id()]));
        assert_eq!(Grant::by_admin(&eve, &third, ada.id(), Role::Member), Err(GrantError::Forged));

        // A member that signs with a root-signed member's grant.
        let member = Grant::by_root(&root, bob.id(), Role::Member);
        let mut forged = Grant::by_admin(&ada, &admin, eve.id(), Role::Member).unwrap();
        forged.admins = vec![member.signed];
        assert_eq!(forged.verify(overlay, eve.id()), Err(GrantError::Forged));

        // A member changes the role in its own grant to admin.
        let mut forged = Grant::by_admin(&ada, &admin, eve.id(), Role::Member).unwrap();
        forged.signed.terms.role = Role::Admin;
        assert_eq!(forged.verify(overlay, eve.id()), Err(GrantError::Forged));

        // Another root that claims the overlay's id.
        let mut forged = Grant::by_root(&eve, eve.id(), Role::Admin);
        forged.signed.terms.overlay = overlay;
        assert_eq!(forged.verify(overlay, eve.id()), Err(GrantError::Foreign));
    }

    #[test]
    fn the_chain_of_admins_is_bounded() {
        let root = key(1);
        let mut own = Grant::by_root(&root, key(2).id(), Role::Admin);
        for n in 2..=RANK_MAX as u8 {
            own = Grant::by_admin(&key(n), &own, key(n + 1).id(), Role::Admin).unwrap();
        }
        let last = key(RANK_MAX as u8 + 1);
        assert_eq!(own.verify(own.overlay(), last.id()), Ok(Role::Admin));
        assert_eq!(Grant::by_admin(&last, &own, root.id(), Role::Admin), Err(GrantError::TooDeep));
        let member = Grant::by_admin(&last, &own, root.id(), Role::Member).unwrap();
        assert_eq!(member.verify(own.overlay(), root.id()), Ok(Role::Member));
        assert!(codec::encode(&member).len() <= member.weight());
    }

    #[test]
    fn a_verified_grant_vouches_only_for_the_links_that_it_shares() {
        let [root, admin, member, other] = [1, 2, 3, 4].map(|n| Keypair::from_secret([n; 32]));
        let admins = Grant::by_root(&root, admin.id(), Role::Admin);
        let issue = |node: &Keypair| Grant::by_admin(&admin, &admins, node.id(), Role::Member).unwrap();
        let verified = issue(&member);
        let overlay = admins.overlay();
        let check = |grant: &Grant| grant.verify_given(Some(&verified), overlay, other.id());
        assert_eq!(check(&issue(&other)), Ok(Role::Member));
        assert_eq!(check(&verified), Err(GrantError::Borrowed));

        let mut renamed = verified.clone();
        renamed.signed.terms.node = other.id();
        assert_eq!(check(&renamed), Err(GrantError::Forged));
        // The whole verified grant is a part of this one, but its subject is no admin.
        let mut by_member = issue(&other);
        by_member.admins.insert(0, verified.signed.clone());
        by_member.signed.signature = member.sign(&by_member.signed.terms.to_signed_bytes());
        assert_eq!(check(&by_member), Err(GrantError::Forged));
    }
}
