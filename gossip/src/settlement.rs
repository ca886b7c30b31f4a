//! Decides when transferred cells are settled, although no summary of a settled peer has confirmed them.
//!
//! Members that have exchanged cells can agree on a state that their clock doesn't describe: a sender was
//! ahead of its context and is gone, or it has omitted cells. A member that is offline may have the same
//! clock and the state that belongs to it. If the others were settled at its return, no transfer would remove
//! that difference. So they stay unsettled until each member has had their state.

use crate::state::State;
use chinwag_base::NodeId;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct Settlement {
    /// The members that have had the local state since this process last received cells. They needn't be
    /// online together, because entries keep equal states equal.
    agreed: BTreeSet<NodeId>,
}

impl Settlement {
    pub(crate) fn on_transfer_rows(&mut self) {
        self.agreed.clear();
    }

    /// Must be called only while another member is online, and all online members have the local state.
    pub(crate) fn on_agreement(&mut self, state: &mut State) {
        if !state.replica().is_unsettled() || state.replica().session().is_some() {
            return;
        }
        self.agreed.extend(state.members().online());
        let has_settled_peer = state
            .peers()
            .values()
            .any(|peer| state.is_in_sync(peer) && peer.summary().is_some_and(|theirs| !theirs.unsettled));
        if has_settled_peer || state.members().others().all(|member| self.agreed.contains(&member.node)) {
            state.replica_mut().settle_cells();
        }
    }

    /// Whether all online members have had the local state at one time since the last transfer.
    pub(crate) fn has_had_agreement(&self) -> bool {
        !self.agreed.is_empty()
    }
}
