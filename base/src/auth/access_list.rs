//! The roll: all evictions and leaves of an overlay, and the grants that admins have signed for nodes that are members already.
//!
//! Every member holds the same roll. It only grows and is merged by union, so its notices may arrive in any order. Ordinary
//! grants are not in it: each member shows its own ([`Grant`]).
//!
//! **The rule.** The root has rank 0. An admin that the root appointed has rank 1, one that this admin appointed has rank 2,
//! and so on; other members stand below all admins. The roll is read from the top down. An eviction counts if its signer's own
//! grant still does, and it voids every grant that places its subject *below the signer*. A grant counts if no admin behind it
//! is evicted like this, and its subject isn't either.
//!
//! So neither the order of arrival nor a clock decides, two admins can't evict each other, and one stolen admin key can't
//! evict the admins above it or beside it. `verify/model/src/roll.rs` checks this rule for every small set of notices.
//!
//! A leave removes only its signer. It voids nothing that the signer has signed as an admin, and that key can still be evicted.

use super::grant::{Grant, GrantError};
use super::removal::Eviction;
use super::role::Role;
use crate::codec;
use crate::digest::Digest;
use crate::identity::{NodeId, OverlayId};
use crate::limits::{LEAVES_MAX, MEMBERS_MAX, ROLL_NOTICES_MAX};
use crate::time::WallTime;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A signed statement about a member, for all members.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Notice {
    /// The member is evicted, or has left.
    Eviction(Eviction),
    /// The member has this grant beside the one that it shows.
    Grant(Grant),
}

impl Notice {
    /// The member that it is about.
    pub fn node(&self) -> NodeId {
        match self {
            Notice::Eviction(eviction) => eviction.node(),
            Notice::Grant(grant) => grant.node(),
        }
    }

    /// Whether this is a member's own leave.
    pub fn is_leave(&self) -> bool {
        matches!(self, Notice::Eviction(eviction) if eviction.is_leave())
    }

    /// Verifies that its signer may sign it in `overlay`.
    ///
    /// # Errors
    /// The first [`GrantError`] that applies.
    pub fn verify(&self, overlay: OverlayId) -> Result<(), GrantError> {
        match self {
            Notice::Eviction(eviction) => eviction.verify(overlay),
            Notice::Grant(grant) => grant.verify(overlay, grant.node()).map(|_| ()),
        }
    }

    /// Upper bound of its encoded size in bytes.
    pub fn weight(&self) -> usize {
        1 + match self {
            Notice::Eviction(eviction) => eviction.weight(),
            Notice::Grant(grant) => grant.weight(),
        }
    }

    /// The order in which the roll keeps notices if there are too many: by the rank of the signer, and evictions before grants.
    /// So a hostile admin can't crowd out what those above it have signed.
    pub fn place(&self) -> Place {
        let (rank, is_grant) = match self {
            Notice::Eviction(eviction) => (eviction.admins().count(), false),
            Notice::Grant(grant) => (grant.admins().filter(|admin| *admin != grant.node()).count(), true),
        };
        (rank, is_grant, Digest::of("chinwag notice", &codec::encode(self)))
    }
}

/// The rank of a notice's signer, whether it is a grant, and its digest.
pub type Place = (usize, bool, Digest);

/// The evicted nodes, each with the rank of the highest admin that has evicted it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evicted<N>(BTreeMap<N, usize>);

impl<N> Default for Evicted<N> {
    fn default() -> Self {
        Evicted(BTreeMap::new())
    }
}

impl<N: Ord + Copy> Evicted<N> {
    /// Reads evictions: each is the path of admins from the root down to its signer, and its subject.
    pub fn read(evictions: impl IntoIterator<Item = (Vec<N>, N)>) -> Self {
        let mut evictions: Vec<(Vec<N>, N)> = evictions.into_iter().collect();
        evictions.sort_by_key(|(admins, _)| admins.len());
        let mut evicted = Evicted::default();
        for (admins, node) in evictions {
            // Only a higher admin voids a signer's grant, and what those have signed has been read.
            if !evicted.breaks(&admins) {
                evicted.0.entry(node).or_insert(admins.len());
            }
        }
        evicted
    }

    /// The rank of the highest admin that has evicted a node.
    pub fn by(&self, node: &N) -> Option<usize> {
        self.0.get(node).copied()
    }

    /// Whether an admin on this path from the root was evicted by one above it.
    fn breaks(&self, admins: &[N]) -> bool {
        (1..).zip(admins).any(|(rank, admin)| self.by(admin).is_some_and(|by| by < rank))
    }

    /// Whether a grant of `node` counts, which these admins are behind. The last of them is `node` itself if it is an admin.
    pub fn allows(&self, admins: &[N], node: N) -> bool {
        !self.breaks(admins) && (admins.last() == Some(&node) || self.by(&node).is_none())
    }
}

/// Why a node with a verified grant is no member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exclusion<'a> {
    /// It has left, or it or an admin behind its grants is evicted.
    Removed(&'a Eviction),
    /// It was a guest; this grant ended last. Only the local clock says so, so this is never stored or sent.
    Ended(&'a Grant),
}

/// The notices of an overlay, and what they mean.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Roll {
    notices: BTreeMap<Place, Arc<Notice>>,
    evicted: Evicted<NodeId>,
    /// The grants among `notices`, by subject.
    grants_of: BTreeMap<NodeId, Vec<Arc<Notice>>>,
    /// One leave per node. They have their own bound, so that they never displace an eviction.
    leaves: BTreeMap<NodeId, (Place, Arc<Notice>)>,
}

impl Roll {
    /// Adds notices, and returns those that are new. The roll holds at most [`LEAVES_MAX`] leaves and [`ROLL_NOTICES_MAX`]
    /// other notices.
    ///
    /// # Errors
    /// If a new notice isn't valid in `overlay`. None is added then.
    pub fn merge(
        &mut self,
        overlay: OverlayId,
        notices: impl IntoIterator<Item = Arc<Notice>>,
    ) -> Result<Vec<Arc<Notice>>, GrantError> {
        let mut new: BTreeMap<Place, Arc<Notice>> =
            notices.into_iter().map(|notice| (notice.place(), notice)).collect();
        new.retain(|place, notice| self.is_new(place, notice));
        new.values().try_for_each(|notice| notice.verify(overlay))?;
        Ok(self.add(new))
    }

    /// The roll of these notices, which were stored on disk. Those that aren't valid in `overlay` are left out.
    pub fn recovered(overlay: OverlayId, notices: &[Arc<Notice>]) -> Self {
        let valid = notices.iter().filter(|notice| notice.verify(overlay).is_ok());
        let mut roll = Roll::default();
        roll.add(valid.map(|notice| (notice.place(), notice.clone())).collect());
        roll
    }

    /// Of two leaves of one node, all members keep the one with the first place.
    fn is_new(&self, place: &Place, notice: &Notice) -> bool {
        if notice.is_leave() {
            self.leaves.get(&notice.node()).is_none_or(|(known, _)| place < known)
        } else {
            !self.notices.contains_key(place)
        }
    }

    fn add(&mut self, new: BTreeMap<Place, Arc<Notice>>) -> Vec<Arc<Notice>> {
        let (leaves, others) = new.into_iter().partition(|(_, notice)| notice.is_leave());
        [self.add_signed_by_admins(others), self.add_leaves(leaves)].concat()
    }

    fn add_leaves(&mut self, mut new: BTreeMap<Place, Arc<Notice>>) -> Vec<Arc<Notice>> {
        for (place, leave) in &new {
            if self.is_new(place, leave) {
                self.leaves.insert(leave.node(), (*place, leave.clone()));
            }
        }
        while self.leaves.len() > LEAVES_MAX
            && let Some((.., last)) =
                self.leaves.iter().map(|(node, (place, leave))| (self.is_void(leave), *place, *node)).max()
        {
            self.leaves.remove(&last);
        }
        new.retain(|place, leave| self.leaves.get(&leave.node()).is_some_and(|(kept, _)| kept == place));
        new.into_values().collect()
    }

    fn add_signed_by_admins(&mut self, mut new: BTreeMap<Place, Arc<Notice>>) -> Vec<Arc<Notice>> {
        if new.is_empty() {
            return Vec::new();
        }
        self.notices.extend(new.iter().map(|(place, notice)| (*place, notice.clone())));
        while self.notices.len() > ROLL_NOTICES_MAX
            && let Some((last, _)) = self.notices.pop_last()
        {
            new.remove(&last);
        }
        let evictions = self.evictions().map(|eviction| (eviction.admins().collect(), eviction.node()));
        self.evicted = Evicted::read(evictions);
        self.grants_of.clear();
        for grant in self.notices.values().filter(|notice| matches!(***notice, Notice::Grant(_))) {
            self.grants_of.entry(grant.node()).or_default().push(grant.clone());
        }
        grants_first(new.values()).cloned().collect()
    }

    /// All notices, in the order in which they are sent.
    pub fn notices(&self) -> impl Iterator<Item = &Arc<Notice>> {
        grants_first(self.notices.values()).chain(self.leaves.values().map(|(_, leave)| leave))
    }

    /// Whether the removal of every possible member would still fit. No new member is invited otherwise.
    pub fn has_capacity(&self) -> bool {
        // An evicted admin's notices and invented members must not end all invites.
        let notices = self.notices.values().filter(|notice| !self.is_void(notice)).count();
        let leaves = self.leaves.values().filter(|(_, leave)| !self.is_void(leave)).count();
        notices + MEMBERS_MAX < ROLL_NOTICES_MAX && leaves + MEMBERS_MAX < LEAVES_MAX
    }

    /// Whether an admin behind a notice is evicted.
    fn is_void(&self, notice: &Notice) -> bool {
        let admins: Vec<NodeId> = match notice {
            Notice::Eviction(eviction) => eviction.admins().collect(),
            Notice::Grant(grant) => grant.admins().collect(),
        };
        self.evicted.breaks(&admins)
    }

    /// The leave of a node.
    pub fn leave(&self, node: &NodeId) -> Option<&Eviction> {
        match &*self.leaves.get(node)?.1 {
            Notice::Eviction(leave) => Some(leave),
            Notice::Grant(_) => None,
        }
    }

    /// The eviction of a node, or else its leave.
    pub fn removal(&self, node: &NodeId) -> Option<&Eviction> {
        self.eviction(node).or_else(|| self.leave(node))
    }

    /// The [`Roll::removal`] of each node that has one.
    pub fn removals(&self) -> impl Iterator<Item = &Eviction> {
        let only_left = self.leaves.keys().filter(|node| self.evicted.by(node).is_none());
        self.evicted().chain(only_left.filter_map(|node| self.leave(node)))
    }

    fn evictions(&self) -> impl Iterator<Item = &Eviction> {
        self.notices.values().filter_map(|notice| match &**notice {
            Notice::Eviction(eviction) => Some(eviction),
            Notice::Grant(_) => None,
        })
    }

    /// The digest of the notices.
    pub fn digest(&self) -> Digest {
        let places = self.notices.keys().chain(self.leaves.values().map(|(place, _)| place));
        places.fold(Digest::EMPTY, |sum, (.., digest)| sum + *digest)
    }

    fn counts(&self, grant: &Grant) -> bool {
        let admins: Vec<NodeId> = grant.admins().collect();
        self.evicted.allows(&admins, grant.node()) && !self.leaves.contains_key(&grant.node())
    }

    /// Whether no removal voids this grant, or another one of its subject in the roll. A guest's end is ignored.
    pub fn admits(&self, shown: &Grant) -> bool {
        self.grants(shown).next().is_some()
    }

    /// The grant that gives the subject of `shown` its rights at `now`: of its grants that are valid then, the one with the highest
    /// role, and then the latest end. Every decision about a node's role is made here. `shown` must have been verified.
    ///
    /// # Errors
    /// Why the node is no member at `now`.
    pub fn rights<'a>(&'a self, shown: &'a Grant, now: WallTime) -> Result<&'a Grant, Exclusion<'a>> {
        if let Some(grant) =
            self.grants(shown).filter(|grant| end(grant) > now).max_by_key(|grant| worth(grant))
        {
            return Ok(grant);
        }
        Err(match self.grants(shown).max_by_key(|grant| (end(grant), grant.role())) {
            Some(last) => Exclusion::Ended(last),
            None => Exclusion::Removed(self.removal_behind(shown)),
        })
    }

    /// The best grant of the subject of `shown`, whether it has ended or not. For a node's present role, see [`Roll::rights`].
    ///
    /// # Errors
    /// The eviction or leave that voids them, if none counts.
    pub fn grant<'a>(&'a self, shown: &'a Grant) -> Result<&'a Grant, &'a Eviction> {
        self.grants(shown).max_by_key(|grant| worth(grant)).ok_or_else(|| self.removal_behind(shown))
    }

    /// The grants of the subject of `shown` that no removal voids, whether they have ended or not. `shown` comes last, so
    /// `max_by_key` prefers it to an equally good one.
    pub fn grants<'a>(&'a self, shown: &'a Grant) -> impl Iterator<Item = &'a Grant> {
        self.listed_grants(&shown.node()).chain([shown]).filter(|grant| self.counts(grant))
    }

    /// The grants of a node that are in the roll, also void ones.
    fn listed_grants<'a>(&'a self, node: &NodeId) -> impl Iterator<Item = &'a Grant> + use<'a> {
        self.grants_of.get(node).into_iter().flatten().filter_map(|notice| match &**notice {
            Notice::Grant(grant) => Some(grant),
            Notice::Eviction(_) => None,
        })
    }

    /// Whether the rights of the subject of `shown` can change with time.
    pub fn depends_on_time(&self, shown: &Grant) -> bool {
        self.listed_grants(&shown.node()).chain([shown]).any(|grant| grant.until().is_some())
    }

    /// The nodes that have, or had, a grant to write in the roll. Their writes stay valid when that grant ends or is voided.
    pub fn writers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.grants_of
            .keys()
            .copied()
            .filter(|node| self.listed_grants(node).any(|grant| grant.role().may_write()))
    }

    /// The removal that voids a grant that doesn't count.
    fn removal_behind(&self, void: &Grant) -> &Eviction {
        let eviction = || void.admins().chain([void.node()]).find_map(|node| self.eviction(&node));
        self.leave(&void.node()).or_else(eviction).expect("a removal, because the grant doesn't count")
    }

    /// One eviction of each evicted node.
    pub fn evicted(&self) -> impl Iterator<Item = &Eviction> {
        self.evicted.0.keys().filter_map(|node| self.eviction(node))
    }

    /// The eviction of a node. It counts unless the node is an admin of the signer's rank or above.
    pub fn eviction(&self, node: &NodeId) -> Option<&Eviction> {
        let is_of = |eviction: &&Eviction| {
            let admins: Vec<NodeId> = eviction.admins().collect();
            eviction.node() == *node && !self.evicted.breaks(&admins)
        };
        self.evicted.by(node).and_then(|_| self.evictions().find(is_of))
    }
}

fn end(grant: &Grant) -> WallTime {
    grant.until().unwrap_or(WallTime::from_unix_ms(u64::MAX))
}

/// Orders grants by role, then by end, then by the rank of their signer.
fn worth(grant: &Grant) -> (Role, WallTime, Reverse<usize>) {
    (grant.role(), end(grant), Reverse(grant.admins().count()))
}

/// A member whose inviter is evicted has a new grant, which must arrive first.
fn grants_first<'a>(
    notices: impl Iterator<Item = &'a Arc<Notice>> + Clone,
) -> impl Iterator<Item = &'a Arc<Notice>> {
    let is_grant = |notice: &&Arc<Notice>| matches!(***notice, Notice::Grant(_));
    notices.clone().filter(is_grant).chain(notices.filter(move |notice| !is_grant(notice)))
}

#[cfg(test)]
mod sequences;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Keypair;
    use crate::name::Name;

    const NOW: WallTime = WallTime::from_unix_ms(1_800_000_000_000);

    fn name() -> Name {
        "gamma".parse().unwrap()
    }

    fn key(n: u8) -> Keypair {
        Keypair::from_secret([n; 32])
    }

    fn overlay() -> OverlayId {
        OverlayId::of_root(&key(0).id())
    }

    /// Node 1 is the founder.
    fn founder() -> Grant {
        Grant::by_root(&key(0), key(1).id(), Role::Admin)
    }

    fn grant(by: u8, own: &Grant, node: u8, role: Role) -> Grant {
        Grant::by_admin(&key(by), own, key(node).id(), role, None).unwrap()
    }

    fn evict(by: u8, own: &Grant, node: u8) -> Arc<Notice> {
        Arc::new(Notice::Eviction(
            Eviction::by_admin(&key(by), own.clone(), key(node).id(), name(), NOW).unwrap(),
        ))
    }

    fn roll(notices: &[&Arc<Notice>]) -> Roll {
        let mut roll = Roll::default();
        for notice in notices {
            assert_eq!(roll.merge(overlay(), [(*notice).clone()]), Ok(vec![(*notice).clone()]));
            assert_eq!(roll.merge(overlay(), [(*notice).clone()]), Ok(Vec::new()));
        }
        roll
    }

    fn leave(node: u8, own: &Grant, at: WallTime) -> Arc<Notice> {
        Arc::new(Notice::Eviction(Eviction::leave(&key(node), own.clone(), name(), at)))
    }

    #[test]
    fn a_leave_removes_only_its_signer_and_no_later_grant_undoes_it() {
        let beta = grant(1, &founder(), 2, Role::Admin);
        let gamma = grant(2, &beta, 3, Role::Reader);
        let later = Arc::new(Notice::Grant(Grant::by_root(&key(0), key(2).id(), Role::Admin)));
        let after = roll(&[&evict(2, &beta, 4), &leave(2, &beta, NOW), &later]);
        assert!(!after.admits(&beta) && after.admits(&gamma) && after.eviction(&key(4).id()).is_some());
        assert!(!roll(&[&leave(3, &gamma, NOW)]).admits(&gamma), "a reader may leave too");
    }

    #[test]
    fn all_members_keep_the_same_one_of_two_leaves_of_a_node() {
        let leaves = [leave(1, &founder(), NOW), leave(1, &founder(), NOW.plus_ms(1))];
        let merged = |order: [usize; 2]| {
            let mut roll = Roll::default();
            order.into_iter().for_each(|n| drop(roll.merge(overlay(), [leaves[n].clone()]).unwrap()));
            roll
        };
        assert_eq!(merged([0, 1]), merged([1, 0]));
        assert_eq!(merged([0, 1]).notices().count(), 1);
    }

    #[test]
    fn leaves_have_their_own_bound_and_displace_no_eviction() {
        let mut full = roll(&[&evict(1, &founder(), 2)]);
        // Signatures were verified before `add`, so one leave can stand for many.
        let one = leave(1, &founder(), NOW);
        let node = |n: usize| NodeId::from_bytes(std::array::from_fn(|i| (n >> (8 * (i % 4))) as u8));
        full.leaves.extend((0..LEAVES_MAX).map(|n| (node(n), (one.place(), one.clone()))));
        let beta = grant(1, &founder(), 3, Role::Member);
        full.merge(overlay(), [leave(3, &beta, NOW)]).unwrap();
        assert_eq!(full.notices().count(), LEAVES_MAX + 1);
        assert!(full.eviction(&key(2).id()).is_some() && !full.has_capacity());
        let by_root = Eviction::by_root(&key(0), key(1).id(), name(), NOW);
        full.merge(overlay(), [Arc::new(Notice::Eviction(by_root))]).unwrap();
        assert!(full.has_capacity(), "the leaves behind an evicted admin don't count");
    }

    #[test]
    fn an_evicted_member_is_out_and_its_invitees_too_until_they_get_a_new_grant() {
        let beta = grant(1, &founder(), 2, Role::Admin);
        let gamma = grant(2, &beta, 3, Role::Member);
        let out = evict(1, &founder(), 2);
        let roll_of_all = roll(&[&out]);
        let by = |grant| roll_of_all.grant(grant).unwrap_err().signer();
        assert_eq!([by(&beta), by(&gamma)], [key(1).id(); 2]);
        assert_eq!(roll_of_all.grant(&founder()), Ok(&founder()));

        let anew = grant(1, &founder(), 3, Role::Member);
        let renewed = Arc::new(Notice::Grant(anew.clone()));
        let [one, other] = [[&out, &renewed], [&renewed, &out]].map(|notices| roll(&notices));
        assert_eq!((one.grant(&gamma), one.grant(&beta).is_err()), (Ok(&anew), true));
        assert_eq!((&one, one.digest()), (&other, other.digest()), "the order doesn't matter");
    }

    #[test]
    fn an_admin_evicts_neither_its_peers_nor_those_above() {
        let (beta, gamma) = (grant(1, &founder(), 2, Role::Admin), grant(1, &founder(), 3, Role::Admin));
        let roll = roll(&[&evict(2, &beta, 3), &evict(3, &gamma, 2), &evict(2, &beta, 1)]);
        for grant in [&founder(), &beta, &gamma] {
            assert_eq!(roll.grant(grant), Ok(grant));
        }
    }

    #[test]
    fn what_an_evicted_admin_signs_does_not_count() {
        let beta = grant(1, &founder(), 2, Role::Admin);
        let member = grant(1, &founder(), 3, Role::Member);
        let by_thief = evict(2, &beta, 3);
        assert!(roll(&[&by_thief]).grant(&member).is_err());
        assert_eq!(roll(&[&by_thief, &evict(1, &founder(), 2)]).grant(&member), Ok(&member));
    }

    #[test]
    fn the_root_evicts_the_founder() {
        let out = Arc::new(Notice::Eviction(Eviction::by_root(&key(0), key(1).id(), name(), NOW)));
        let roll = roll(&[&out]);
        assert!(roll.grant(&founder()).is_err());
        assert!(roll.grant(&grant(1, &founder(), 2, Role::Member)).is_err());
        let by_root = Grant::by_root(&key(0), key(2).id(), Role::Admin);
        assert_eq!(roll.grant(&by_root), Ok(&by_root));
    }

    #[test]
    fn the_better_grant_counts() {
        let until =
            |ms| Grant::by_admin(&key(1), &founder(), key(2).id(), Role::Member, Some(NOW.plus_ms(ms)));
        let [guest, longer] = [1, 2].map(|ms| until(ms).unwrap());
        let admin = grant(1, &founder(), 2, Role::Admin);
        let notices = [&guest, &longer, &admin].map(|grant| Arc::new(Notice::Grant(grant.clone())));
        assert_eq!(roll(&[&notices[0]]).grant(&longer), Ok(&longer));
        assert_eq!(roll(&[&notices[1]]).grant(&guest), Ok(&longer));
        assert_eq!(roll(&[&notices[1], &notices[2]]).grant(&guest), Ok(&admin));
    }

    #[test]
    fn the_disk_may_have_a_notice_of_another_overlay() {
        let elsewhere = Eviction::by_root(&key(9), key(1).id(), name(), NOW);
        let notices = [Arc::new(Notice::Eviction(elsewhere)), evict(1, &founder(), 2)];
        assert_eq!(Roll::recovered(overlay(), &notices), roll(&[&notices[1]]));
    }

    #[test]
    fn a_frame_with_a_forged_notice_adds_nothing() {
        let root = key(9);
        let elsewhere = Eviction::by_root(&root, key(1).id(), name(), NOW);
        let mut roll = Roll::default();
        let notices = [evict(1, &founder(), 2), Arc::new(Notice::Eviction(elsewhere))];
        assert_eq!(roll.merge(overlay(), notices), Err(GrantError::Foreign));
        assert_eq!(roll, Roll::default());
    }
}
