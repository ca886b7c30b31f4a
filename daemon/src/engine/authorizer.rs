//! The daemon's admission decisions: verifies grants, refuses evicted nodes, and redeems invites.

use crate::events::EventSink;
use crate::events::LogEvent;
use chinwag_api::{Failure, Kind, human};
use chinwag_base::{
    AccessChange, AccessList, Digest, Grant, GrantError, Keypair, NodeId, OverlayId, Removal, Role, WallTime,
};
use chinwag_net::transport::admission::{Admission, AdmissionProof, Admitted, Issued, RefusalReason};
use chinwag_os::clock;
use chinwag_os::lock;
use chinwag_store::{Credentials, DataDir, RedeemOutcome, Storage};
use futures::FutureExt;
use futures::future::BoxFuture;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const SHOW_EVICTION: &str = "chinwag status    shows who did it, and when";

/// Decides which peers may connect. Clones share the access list.
#[derive(Clone)]
pub(crate) struct Authorizer {
    keypair: Keypair,
    /// This node's grant as it was issued. The start has verified it.
    grant: Grant,
    access_list: Arc<Mutex<AccessList>>,
    storage: Storage,
    events: EventSink,
}

impl Authorizer {
    pub(crate) fn new(
        keypair: Keypair,
        grant: Grant,
        access_changes: &[Arc<AccessChange>],
        storage: Storage,
        events: EventSink,
    ) -> Self {
        let access_list = Arc::new(Mutex::new(AccessList::recovered(grant.overlay(), access_changes)));
        Authorizer { keypair, grant, access_list, storage, events }
    }

    pub(crate) fn update(&self, access_list: AccessList) {
        *lock(&self.access_list) = access_list;
    }

    /// The digest of the evictions in force. An invite is valid only while it stays the same.
    pub(crate) fn evictions(&self) -> Digest {
        lock(&self.access_list).evictions_digest()
    }

    /// Checks that this node is still a member. See [`check_member`].
    pub(crate) fn check_member(&self, credentials: &Credentials) -> Result<(), Failure> {
        check_member(&lock(&self.access_list), credentials)
    }

    pub(crate) fn access_list(&self) -> AccessList {
        lock(&self.access_list).clone()
    }

    /// Signs a grant for `node`.
    ///
    /// # Errors
    /// If this node is not an admin, or may not appoint further admins.
    pub(crate) fn issue(&self, node: NodeId, role: Role) -> Result<Grant, GrantError> {
        Grant::by_admin(&self.keypair, &self.grant(), node, role)
    }
}

/// Checks that the node with these credentials is a member.
///
/// # Errors
/// `not_member`, with the reason. The last hint explains how to rejoin.
fn check_member(access_list: &AccessList, credentials: &Credentials) -> Result<(), Failure> {
    const JOIN_AGAIN: &str = "ask an admin for an invite, and join again with a new key: chinwag join TOKEN";
    let overlay = &credentials.name;
    let refused = |message: String| Failure::new(Kind::NotMember, message);
    Err(match access_list.grant(&credentials.grant) {
        Ok(_) => return Ok(()),
        Err(removal) if removal.is_leave() => {
            refused(format!("this machine has left {overlay}")).hint(JOIN_AGAIN)
        }
        Err(_) => refused(format!("this machine was evicted from {overlay}"))
            .because("it no longer receives writes, and no member accepts its writes")
            .hint(SHOW_EVICTION)
            .hint("chinwag data export    prints the keys that are stored here")
            .hint(JOIN_AGAIN),
    })
}

/// Formats an eviction's signer and age, for the end of a sentence: ` by ada 3m10s ago`. Empty for a leave.
/// `signer` is the signer's name.
pub(crate) fn format_eviction(removal: &Removal, signer: &str) -> String {
    let ago = Duration::from_millis(clock::wall().unix_ms().saturating_sub(removal.at().unix_ms()));
    match removal.admins().next() {
        _ if removal.is_leave() => String::new(),
        Some(_) => format!(" by {signer} {} ago", human::duration(ago)),
        None => format!(" with the root code {} ago", human::duration(ago)),
    }
}

/// Returns why the node of a data directory is no longer a member, according to its members file. Returns
/// `None` for a member, and also for an unreadable file, which the daemon's start and `chinwag doctor`
/// report.
pub(crate) fn stored_exclusion(data_dir: &DataDir) -> Option<Failure> {
    let credentials = data_dir.credentials().ok()??;
    let stored = data_dir.members(credentials.overlay()).ok()??;
    let access_list = AccessList::recovered(credentials.overlay(), &stored.access_changes);
    let mut failure = check_member(&access_list, &credentials).err()?;
    let removal = access_list.grant(&credentials.grant).err()?;
    let signer = stored.members.iter().find(|member| member.record.id() == removal.signer());
    let name = signer.map_or_else(|| removal.signer().short(), |m| m.record.statement().name.to_string());
    failure.message += &format_eviction(removal, &name);
    failure.tries.retain(|hint| hint != SHOW_EVICTION);
    Some(failure)
}

impl Admission for Authorizer {
    fn overlay(&self) -> OverlayId {
        self.grant.overlay()
    }

    fn grant(&self) -> Grant {
        lock(&self.access_list).grant(&self.grant).unwrap_or(&self.grant).clone()
    }

    fn now(&self) -> WallTime {
        clock::wall()
    }

    fn eviction(&self, presented: &Grant) -> Option<Box<Removal>> {
        lock(&self.access_list).grant(presented).err().cloned().map(Box::new)
    }

    fn admit(
        &self,
        peer: NodeId,
        proof: AdmissionProof,
    ) -> BoxFuture<'static, Result<Admitted, RefusalReason>> {
        let proof = match proof {
            AdmissionProof::Grant(grant) => {
                let verified = grant.verify_given(Some(&self.grant), self.overlay(), peer);
                let admitted = verified.map_err(RefusalReason::from).and_then(|_| {
                    match lock(&self.access_list).admits(&grant) {
                        true => Ok(Admitted::Member(Box::new(grant))),
                        false => Err(RefusalReason::Revoked),
                    }
                });
                return std::future::ready(admitted).boxed();
            }
            AdmissionProof::Invite(proof) => proof,
        };

        let authorizer = self.clone();
        let evictions = self.evictions();
        async move {
            if lock(&authorizer.access_list).eviction(&peer).is_some() {
                return Err(RefusalReason::Revoked);
            }

            // The invite is durably bound to the joiner's key before the grant is sent, so a crash in between
            // doesn't let a second key use it.
            let redeemed =
                authorizer.storage.redeem(peer, proof, evictions, authorizer.now()).await.map_err(|why| {
                    authorizer.events.emit(LogEvent::StorageFailed { entries: None, why: why.to_string() });
                    RefusalReason::Busy
                })?;

            match redeemed {
                RedeemOutcome::Admitted(role, proof) => {
                    let grant = authorizer.issue(peer, role).map_err(|_| RefusalReason::NotGranted)?;
                    Ok(Admitted::Joiner(Box::new(Issued { grant, proof })))
                }
                RedeemOutcome::Unknown => Err(RefusalReason::InviteUnknown),
                RedeemOutcome::Expired => Err(RefusalReason::InviteExpired),
                RedeemOutcome::Used => Err(RefusalReason::InviteUsed),
            }
        }
        .boxed()
    }
}
