//! The daemon's admission decisions: verifies grants, refuses evicted nodes, and redeems invites.

use crate::clock;
use crate::lock;
use crate::network::admission::{Admission, Admitted, Issued, Proof, RefusalReason};
use crate::storage::{Offer, Redeemed, Shown, Storage};
use chinwag_base::{Eviction, Grant, GrantError, Keypair, NodeId, Notice, OverlayId, Role, Roll, WallTime};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::sync::{Arc, Mutex};

/// Admission to the overlay that this daemon belongs to. Clones share the roll.
#[derive(Clone)]
pub(crate) struct Door {
    keypair: Keypair,
    /// This node's grant as it was issued.
    grant: Grant,
    roll: Arc<Mutex<Roll>>,
    storage: Storage,
}

impl Door {
    pub(crate) fn new(keypair: Keypair, grant: Grant, notices: &[Arc<Notice>], storage: Storage) -> Self {
        let roll = Arc::new(Mutex::new(Roll::recovered(grant.overlay(), notices)));
        Door { keypair, grant, roll, storage }
    }

    /// Decides by this roll from now on.
    pub(crate) fn follow(&self, roll: Roll) {
        *lock(&self.roll) = roll;
    }

    /// The grant that counts for the node that shows this one.
    ///
    /// # Errors
    /// Its eviction, or that of an admin behind the grant.
    pub(crate) fn judge(&self, shown: &Grant) -> Result<Grant, Box<Eviction>> {
        lock(&self.roll).grant(shown).cloned().map_err(|eviction| Box::new(eviction.clone()))
    }

    /// Whether the node that shows this grant belongs to the overlay.
    pub(crate) fn admits(&self, shown: &Grant) -> bool {
        lock(&self.roll).admits(shown)
    }

    /// Whether a guest's time is over.
    pub(crate) fn has_ended(&self, shown: &Grant) -> bool {
        self.judge(shown).is_ok_and(|grant| has_ended(&grant))
    }

    /// A copy of the roll.
    pub(crate) fn roll(&self) -> Roll {
        lock(&self.roll).clone()
    }

    /// Signs a grant for `node`.
    ///
    /// # Errors
    /// If this node is not an admin, or may not appoint further ones.
    pub(crate) fn issue(
        &self,
        node: NodeId,
        role: Role,
        until: Option<WallTime>,
    ) -> Result<Grant, GrantError> {
        Grant::by_admin(&self.keypair, &self.grant(), node, role, until)
    }
}

fn has_ended(grant: &Grant) -> bool {
    grant.until().is_some_and(|until| until < clock::wall())
}

impl Admission for Door {
    fn overlay(&self) -> OverlayId {
        self.grant.overlay()
    }

    fn grant(&self) -> Grant {
        self.judge(&self.grant).unwrap_or_else(|_| self.grant.clone())
    }

    fn now(&self) -> WallTime {
        clock::wall()
    }

    fn eviction(&self, shown: &Grant) -> Option<Box<Eviction>> {
        self.judge(shown).err()
    }

    fn admit(&self, peer: NodeId, proof: Proof) -> BoxFuture<'static, Result<Admitted, RefusalReason>> {
        let proof = match proof {
            Proof::Grant(grant) => {
                let admitted = grant.verify(self.overlay(), peer).map_err(RefusalReason::from);
                let admitted = admitted.and_then(|_| match self.judge(&grant) {
                    Err(_) => Err(RefusalReason::Revoked),
                    Ok(grant) if has_ended(&grant) => Err(RefusalReason::Expired),
                    Ok(counting) => Ok(Admitted::Member(Box::new(grant.clone()), counting.role())),
                });
                return std::future::ready(admitted).boxed();
            }
            Proof::Invite(proof) => proof,
        };
        let door = self.clone();
        let shown = Shown { proof, joiner: peer, inviter: self.keypair.id() };
        async move {
            if lock(&door.roll).eviction(&peer).is_some() {
                return Err(RefusalReason::Revoked);
            }
            // The invite is durably bound to the joiner's key before the grant is sent, so a crash in between doesn't let a
            // second key use it.
            let redeemed = door.storage.redeem(shown, door.now()).await.map_err(|why| {
                tracing::error!(target: "chinwag", event = "storage.failed", why);
                RefusalReason::Busy
            })?;
            match redeemed {
                Redeemed::Admitted(Offer { role, for_ms }, end, proof) => {
                    // From the invite's end on: a guest that redeems it again gains nothing.
                    let until = for_ms.map(|ms| end.plus_ms(ms));
                    let grant = door.issue(peer, role, until).map_err(|_| RefusalReason::NotGranted)?;
                    Ok(Admitted::Joiner(Box::new(Issued { grant, proof })))
                }
                Redeemed::Unknown => Err(RefusalReason::InviteUnknown),
                Redeemed::Expired => Err(RefusalReason::InviteExpired),
                Redeemed::Used => Err(RefusalReason::InviteUsed),
            }
        }
        .boxed()
    }
}
