//! Open invites, stored by the hash of their secret.
//!
//! Only the member that created an invite can redeem it. Each use is bound to the first node key that redeems
//! it, so a joiner whose reply was lost can repeat the request, and another key can't take its place.
//! An expired invite can't be redeemed, not even by a bound key: that joiner needs a new invite.
//!
//! An eviction revokes all invites, because the evicted node may know one of them. So an invite is valid only
//! with the evictions that were in force at its creation. Revoking then needs no write of its own, which a
//! crash could separate from the eviction's.

use crate::database::schema::INVITES;
use crate::rows::Checksummed as _;
use chinwag_base::auth::invite::{InviteKey, Secret};
use chinwag_base::limits::INVITES_MAX;
use chinwag_base::relay::Ticket;
use chinwag_base::{Digest, InviteProof, NodeId, Role, WallTime};
use redb::{ReadTransaction, ReadableTable, WriteTransaction};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OpenInvite {
    /// The role of each joiner.
    pub(crate) role: Role,
    /// The time of creation, by this node's clock.
    pub(crate) created: WallTime,
    /// The invite's expiry, by this node's clock.
    pub(crate) not_after: WallTime,
    /// The number of different nodes that may redeem the invite.
    pub(crate) uses: u32,
    /// The nodes that have redeemed the invite.
    pub(crate) bound: Vec<NodeId>,
    /// The digest of the evictions at the time of creation.
    pub(crate) evictions: Digest,
}

impl OpenInvite {
    /// Whether the invite is valid at `now`.
    /// An invite created in the future, while the clock was ahead, is not valid.
    fn is_open(&self, now: WallTime) -> bool {
        /// How far a time service may set the clock back without invalidating new invites.
        const CLOCK_STEP_BACK_MS_MAX: u64 = 60_000;
        self.created <= now.plus_ms(CLOCK_STEP_BACK_MS_MAX) && now <= self.not_after
    }

    /// For a day after its expiry an invite is reported as expired, later as unknown.
    fn is_kept(&self, now: WallTime) -> bool {
        const KEPT_MS: u64 = 24 * 3_600 * 1_000;
        self.not_after.plus_ms(KEPT_MS) > now && self.created < now.plus_ms(KEPT_MS)
    }
}

/// A joiner's proof that it knows an invite's secret, with the two node ids for which the proof was made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct JoinerProof {
    /// The proof, computed from the invite's key and the ids `joiner` and `inviter`.
    pub(crate) proof: InviteProof,
    pub(crate) joiner: NodeId,
    /// This node.
    pub(crate) inviter: NodeId,
    /// The digest of the current evictions.
    pub(crate) evictions: Digest,
}

/// The result of redeeming an invite.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RedeemOutcome {
    /// The joiner's key is durably bound to the invite. The fields are the joiner's role, and the proof that
    /// the inviter knows the secret.
    Admitted(Role, InviteProof),
    /// No stored invite has this secret, or an eviction has revoked it.
    Unknown,
    Expired,
    /// Other nodes have taken all uses of the invite.
    Used,
}

pub(super) fn add(
    txn: &WriteTransaction,
    secret: &Secret,
    invite: &OpenInvite,
    now: WallTime,
) -> Result<bool, redb::Error> {
    let mut table = txn.open_table(INVITES)?;
    table.retain(|_, row| OpenInvite::from_row(row).is_ok_and(|invite| invite.is_kept(now)))?;
    let is_open = |i: OpenInvite| i.is_open(now) && i.evictions == invite.evictions;
    let mut open = 0;
    for row in table.iter()? {
        open += usize::from(OpenInvite::from_row(row?.1.value()).is_ok_and(is_open));
    }
    if open >= INVITES_MAX {
        return Ok(false);
    }
    table.insert(secret.key().as_bytes().as_slice(), invite.to_row().as_slice())?;
    Ok(true)
}

/// The tickets of the invites, at most [`INVITES_MAX`] with the latest expiry. An invite that is used up, revoked
/// or has just expired has one too, so that its holder learns the reason from the inviter.
pub(super) fn tickets(txn: &ReadTransaction, now: WallTime) -> Result<Vec<Ticket>, redb::Error> {
    let mut tickets = Vec::new();
    for row in txn.open_table(INVITES)?.iter()? {
        let (key, invite) = row?;
        if let Ok(key) = key.value().try_into()
            && let Ok(invite) = OpenInvite::from_row(invite.value())
            && invite.is_kept(now)
        {
            tickets.push((invite.not_after, Ticket::of(&InviteKey::from_bytes(key).relay_proof())));
        }
    }
    tickets.sort();
    Ok(tickets.into_iter().rev().take(INVITES_MAX).map(|(_, ticket)| ticket).collect())
}

/// Whether the invite that the proof was made with is stored, and not revoked.
pub(super) fn is_known(txn: &ReadTransaction, shown: &JoinerProof) -> Result<bool, redb::Error> {
    Ok(find(&txn.open_table(INVITES)?, shown)?.is_some())
}

/// Finds the invite that the proof was made with.
/// A proof does not reveal its key, so each of the few rows is tried.
fn find(
    table: &impl ReadableTable<&'static [u8], &'static [u8]>,
    shown: &JoinerProof,
) -> Result<Option<(InviteKey, OpenInvite)>, redb::Error> {
    for row in table.iter()? {
        let (key, invite) = row?;
        let Ok(bytes) = <[u8; 32]>::try_from(key.value()) else { continue };
        let key = InviteKey::from_bytes(bytes);
        if key.joiner_proof(&shown.joiner, &shown.inviter) == shown.proof {
            let invite = OpenInvite::from_row(invite.value()).ok();
            return Ok(invite
                .filter(|invite| invite.evictions == shown.evictions)
                .map(|invite| (key, invite)));
        }
    }
    Ok(None)
}

pub(super) fn redeem(
    txn: &WriteTransaction,
    shown: &JoinerProof,
    now: WallTime,
) -> Result<RedeemOutcome, redb::Error> {
    let mut table = txn.open_table(INVITES)?;
    let Some((key, mut invite)) = find(&table, shown)? else { return Ok(RedeemOutcome::Unknown) };
    if !invite.is_open(now) {
        return Ok(RedeemOutcome::Expired);
    }
    let JoinerProof { joiner, inviter, .. } = *shown;
    let admitted = RedeemOutcome::Admitted(invite.role, key.inviter_proof(&joiner, &inviter));
    if invite.bound.contains(&joiner) {
        return Ok(admitted);
    }
    if invite.bound.len() >= invite.uses as usize {
        return Ok(RedeemOutcome::Used);
    }
    invite.bound.push(joiner);
    table.insert(key.as_bytes().as_slice(), invite.to_row().as_slice())?;
    Ok(admitted)
}
