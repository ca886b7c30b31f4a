//! Integrity: how far a replica can be trusted after a state transfer or damage to its disk.
//!
//! A replica's *clock* is the set of writes that it has applied, and its *cells* are the resulting values.
//! Suppose that ada's clock includes the write of `motto`, but she has lost its cell. A peer that copies her
//! cells (a [state transfer](crate::transfer)) would conclude that `motto` was deleted, and delete it too.
//!
//! Peers and clients take an absent value for a removed one, which is true only while the cells are exactly
//! what the clock describes. Each of these three states can break that, independently of the others:
//!
//! ```text
//! transfer     Idle ── a context arrives ──► Running ── completed or aborted ──► Idle
//!
//! settlement   Settled ── cells arrive ──► Unsettled ── the online members agree ──► Agreed
//!                 ▲                            │                                        │
//!                 └── a settled peer agrees ───┴────────────── or each member has ──────┘
//!
//! loss         Complete ── a join, or a loss ─────► Incomplete ── caught up or accepted ──► Complete
//! ```
//!
//! Callers don't combine these states. They ask one of the `may_…` questions of [`Integrity`].

use crate::{Checkpoint, Loss};
use chinwag_base::{Generation, NodeId};
use std::collections::BTreeSet;

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Integrity {
    transfer: Transfer,
    settlement: Settlement,
    loss: Loss,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
enum Transfer {
    #[default]
    Idle,
    Running,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
enum Settlement {
    #[default]
    Settled,
    /// Transferred cells may contain writes that the clock doesn't cover, because their senders were ahead of
    /// the transfer's context. So replicas with equal clocks may differ.
    Unsettled,
    /// Like `Unsettled`, but all online members have had this state. These are the members so far.
    Agreed(BTreeSet<NodeId>),
}

/// How far an incomplete replica has caught up with the other members, from the weakest evidence on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaughtUp {
    /// With a member that [may complete a peer](Integrity::may_complete_peer).
    WithCompletePeer,
    /// With each member, one after the other.
    WithEach,
    /// All members have its state now.
    WithAll,
}

/// The questions.
impl Integrity {
    /// Whether no key may be missing after a join or a loss. Otherwise the replica is *incomplete*.
    pub fn may_read_all(&self) -> bool {
        !self.loss.is_incomplete
    }

    /// Whether the chunks of a file may be deleted because this replica has applied the write of the file's
    /// key, and no longer has that key.
    pub fn may_collect_chunks(&self) -> bool {
        self.may_complete_peer()
    }

    /// Whether a peer that has lost data may count as complete again once it has this replica's state. That
    /// doesn't wait for offline members.
    pub fn may_complete_peer(&self) -> bool {
        self.may_read_all() && self.transfer == Transfer::Idle && self.settlement != Settlement::Unsettled
    }

    /// Whether this replica's cells are exactly what its clock describes. Then the same holds for a peer with
    /// the same state, and a peer with the same clock but other cells is corrupt.
    pub fn may_settle_peer(&self) -> bool {
        self.may_read_all() && self.is_settled()
    }

    /// Whether an incomplete replica has regained all that it can. If it lacks a write that a peer has
    /// confirmed, a member may have that write, or may have passed it to one that was asked before. A
    /// newcomer has never had such a write, and so has none to regain.
    pub fn may_end_loss(&self, caught_up: CaughtUp, lacks_confirmed_writes: bool) -> bool {
        self.loss.is_newcomer() || caught_up == CaughtUp::WithAll || !lacks_confirmed_writes
    }

    /// Whether `member` may have writes that this replica has lost. Until no member does, saved keys must not
    /// be written again: that would double a counter, and undo later writes.
    pub fn awaits(&self, member: NodeId) -> bool {
        !self.may_read_all() || self.loss.synced.as_ref().is_some_and(|synced| !synced.contains(&member))
    }

    pub fn loss(&self) -> &Loss {
        &self.loss
    }

    pub(crate) fn is_settled(&self) -> bool {
        self.settlement == Settlement::Settled
    }

    /// Whether the process `generation` has found a lost row in its log.
    pub(crate) fn has_found_lost_row(&self, generation: Generation) -> bool {
        self.loss.is_incomplete && self.loss.noticed_by == Some(generation)
    }
}

/// The transitions that a replica makes itself.
impl Integrity {
    pub fn recovered<C>(checkpoint: &Checkpoint<C>) -> Self {
        Integrity {
            transfer: if checkpoint.session.is_some() { Transfer::Running } else { Transfer::Idle },
            settlement: if checkpoint.unsettled { Settlement::Unsettled } else { Settlement::Settled },
            loss: checkpoint.loss.clone(),
        }
    }

    pub fn on_row_lost(&mut self, generation: Generation) {
        self.loss.is_incomplete = true;
        self.loss.noticed_by = Some(generation);
        self.loss.synced = Some(BTreeSet::new());
    }

    pub(crate) fn on_transfer_begun(&mut self) {
        self.transfer = Transfer::Running;
        if !self.is_settled() {
            self.settlement = Settlement::Unsettled;
        }
    }

    pub fn on_cells_received(&mut self) {
        self.settlement = Settlement::Unsettled;
    }

    pub(crate) fn on_transfer_ended(&mut self) {
        self.transfer = Transfer::Idle;
    }
}

/// The transitions that peers and operators cause. They are durable with the next checkpoint.
impl Integrity {
    pub fn on_settled_peer_agrees(&mut self) {
        if self.transfer == Transfer::Idle {
            self.settlement = Settlement::Settled;
        }
    }

    /// Records that the members `online` have this state, and settles the cells once all `others` have had
    /// it. The members needn't be online together, because entries keep equal states equal.
    ///
    /// The online members aren't enough: if a sender has omitted cells, or was ahead of its context and is
    /// gone, they agree on a state that their clock doesn't describe. An offline member may have the same
    /// clock, and no transfer would remove that difference between settled replicas.
    pub fn on_online_members_agree(
        &mut self,
        online: impl Iterator<Item = NodeId>,
        mut others: impl Iterator<Item = NodeId>,
    ) {
        let mut agreed = match (self.transfer, &mut self.settlement) {
            (Transfer::Running, _) | (_, Settlement::Settled) => return,
            (_, Settlement::Unsettled) => BTreeSet::new(),
            (_, Settlement::Agreed(agreed)) => std::mem::take(agreed),
        };
        agreed.extend(online);
        if others.all(|member| agreed.contains(&member)) {
            self.settlement = Settlement::Settled;
        } else if !agreed.is_empty() {
            self.settlement = Settlement::Agreed(agreed);
        }
    }

    /// Ends the incomplete state. The clock covers no lost write, so none looks deleted to a peer.
    pub fn end_loss(&mut self) {
        self.loss.is_incomplete = false;
    }

    /// Records which of all other members are in sync now.
    pub fn on_members_compared(&mut self, others: &[(NodeId, bool)]) {
        if !self.may_read_all() {
            return;
        }
        let Some(synced) = &mut self.loss.synced else { return };
        for (member, is_in_sync) in others {
            if *is_in_sync {
                synced.insert(*member);
            }
        }
        if others.iter().all(|(member, _)| synced.contains(member)) {
            self.loss.synced = None;
        }
    }

    /// Forgets which members have been in sync since the loss, because the removed member may have passed its
    /// writes to one of them afterwards.
    pub fn on_member_removed(&mut self) {
        if let Some(synced) = &mut self.loss.synced {
            synced.clear();
        }
    }

    /// Forgets the last loss, so that the chunks of files without a name can be collected. Does nothing while
    /// a member may still return their names.
    pub fn forget_loss(&mut self) {
        if self.loss.is_final() {
            self.loss.noticed_by = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Keypair;

    fn member(number: u8) -> NodeId {
        Keypair::from_secret([number; 32]).id()
    }

    /// The questions that are answered with yes.
    fn permits(integrity: &Integrity) -> String {
        let answers = [
            ("read", integrity.may_read_all()),
            ("collect", integrity.may_collect_chunks()),
            ("complete", integrity.may_complete_peer()),
            ("settle", integrity.may_settle_peer()),
        ];
        answers.iter().filter(|(_, yes)| *yes).map(|(name, _)| *name).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn transferred_cells_are_trusted_step_by_step() {
        let agree = |integrity: &mut Integrity, online: &[u8]| {
            integrity.on_online_members_agree(online.iter().copied().map(member), (1..=2).map(member));
            permits(integrity)
        };
        let mut integrity = Integrity::default();
        integrity.on_transfer_begun();
        integrity.on_cells_received();
        assert_eq!(agree(&mut integrity, &[1, 2]), "read");
        integrity.on_transfer_ended();
        assert_eq!(agree(&mut integrity, &[]), "read");
        assert_eq!(agree(&mut integrity, &[1]), "read collect complete");
        assert_eq!(agree(&mut integrity, &[2]), "read collect complete settle");
    }

    #[test]
    fn a_loss_is_forgotten_only_after_each_member_has_been_in_sync() {
        let mut integrity = Integrity::default();
        integrity.on_row_lost(Generation::new(1));
        assert_eq!(permits(&integrity), "");
        integrity.end_loss();
        assert_eq!(permits(&integrity), "read collect complete settle");
        for is_in_sync in [false, true] {
            integrity.on_members_compared(&[(member(1), is_in_sync)]);
            integrity.forget_loss();
            assert_eq!(integrity.loss().noticed_by.is_none(), is_in_sync);
        }
    }
}
