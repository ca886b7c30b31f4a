//! Isolation: detects that this machine is offline, and not the other members.
//!
//! A node that is cut off declares no member down, because no verifier answers (see `investigation`). So its view shows
//! all members as alive for half a minute or longer. But the silence of *every* member on another machine is evidence
//! too. It ends with a frame from one of them, or with a refused connection, which proves that the network works.
//! Members on the same machine don't count, since they are reachable without a network.

use crate::detector::estimate;
use crate::io::DialFailure;
use crate::membership::Membership;
use crate::view::version::State;
use chinwag_base::{Address, Moment, NodeId, address};
use std::time::Duration;

/// Periods beyond the time that detection needs: the last sign of life may have come just after a ping, and the next ping
/// may have been lost.
const PERIODS_MORE: u32 = 2;

/// No member on another machine answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Isolation {
    /// Duration of the silence, without the time in which this process was suspended.
    pub silent: Duration,
    /// Whether it is this machine: several members fell silent at once, or it has no address but loopback. Otherwise the
    /// members may as well be gone.
    pub is_offline: bool,
    /// Number of members that should answer.
    pub missed: usize,
    /// One of them.
    pub first: NodeId,
}

impl Membership {
    /// Whether all members on other machines have been silent for longer than it takes to detect that one is down.
    pub fn isolation(&self, now: Moment) -> Option<Isolation> {
        let silent = now.since(self.last_contact());
        let stall = self.config.profile.stall_floor();
        let detection = estimate::time_to_phi(0.0, 1, self.config.phi_down, stall).unwrap_or(stall);
        if silent <= detection + self.config.profile.period() * PERIODS_MORE {
            return None;
        }
        // A member whose process is known to have ended is not expected to answer.
        let expected = |id: &NodeId| {
            self.view.get(id).is_some_and(|entry| {
                let is_down = entry.version.state == State::Down && entry.unverified.is_none();
                entry.version.state != State::Stopped && !is_down && !self.detector.is_refused(id)
            })
        };
        let ids = self.view.iter().map(|(id, _)| *id);
        let missed: Vec<NodeId> = ids.filter(|id| expected(id) && self.is_elsewhere(id)).collect();
        let first = *missed.first()?;
        // One that was not heard since the start may have been gone before.
        let fell_silent = missed.iter().filter(|id| self.detector.heard(id).is_some());
        // Docker's bridge keeps its address while the machine is offline.
        let is_local = |at: &Address| at.is_loopback() || at.network() == address::Network::Bridge;
        let has_network = !self.me.identity().addresses.iter().all(is_local);
        let is_offline = !has_network || fell_silent.count() > 1;
        Some(Isolation { silent, is_offline, missed: missed.len(), first })
    }

    /// When a member on another machine was last heard, or its host, or when this node began to listen.
    fn last_contact(&self) -> Moment {
        let newer = self
            .detector
            .all_heard()
            .filter(|(id, heard)| *heard > self.mesh.contact() && self.is_elsewhere(id));
        newer.map(|(_, heard)| heard).max().unwrap_or(self.mesh.contact())
    }

    fn is_elsewhere(&self, id: &NodeId) -> bool {
        let record = self.view.get(id).map(|entry| &entry.record);
        *id != self.me.id()
            && record
                .is_some_and(|r| !address::is_here(&r.statement().addresses, &self.me.identity().addresses))
    }

    /// If the host of `peer` has refused the connection, or its daemon has, the network works.
    pub(crate) fn note_failed_dial(&mut self, now: Moment, peer: &NodeId, why: &DialFailure) {
        if matches!(why, DialFailure::Refused | DialFailure::Denied(_)) && self.is_elsewhere(peer) {
            self.mesh.set_contact(now);
        }
    }

    /// This process did not run for so long: nothing could be heard meanwhile.
    pub(crate) fn excuse_silence(&mut self, now: Moment, lasted: Duration) {
        self.mesh.set_contact((self.last_contact() + lasted).min(now));
    }
}
