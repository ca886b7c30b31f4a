//! Decides when to store the vector clocks with which the members have acknowledged writes.
//!
//! [`crate::state::acknowledged`] describes their purpose and their rows.

use crate::state::StateStorage;
use crate::state::acknowledged::Clocks;
use chinwag_base::Moment;
use chinwag_base::limits::ACKNOWLEDGED_CLOCKS_SAVE_INTERVAL_MS;
use chinwag_gossip::Gossip;
use std::time::Duration;

/// The members' acknowledged clocks as last sent to the writer thread. They are written again only after a
/// change, so an idle daemon writes nothing.
///
/// They are stored as soon as this node's own writes have paused and are confirmed, so that those writes
/// don't count as unreplicated after a power cut. Other changes wait for
/// [`ACKNOWLEDGED_CLOCKS_SAVE_INTERVAL_MS`].
#[derive(Debug)]
pub(crate) struct AcknowledgedClocks {
    stored: Clocks,
    schedule: SaveSchedule,
}

/// Decides when the clocks are compared with the stored ones.
#[derive(Debug)]
struct SaveSchedule {
    compared: Moment,
    /// The number of this process's writes at the previous call.
    own_writes: u64,
    /// Whether the stored clocks may lack the confirmation of an own write.
    is_unconfirmed: bool,
}

impl SaveSchedule {
    fn new(now: Moment) -> Self {
        SaveSchedule { compared: now, own_writes: 0, is_unconfirmed: true }
    }

    /// Whether to store the clocks now. `are_confirmed` returns whether another member has each own write.
    fn is_due(&mut self, now: Moment, own_writes: u64, are_confirmed: impl FnOnce() -> bool) -> bool {
        let has_paused = self.own_writes == own_writes;
        self.own_writes = own_writes;
        let has_settled = has_paused && self.is_unconfirmed && are_confirmed();
        self.is_unconfirmed = (self.is_unconfirmed || !has_paused) && !has_settled;
        let interval = Duration::from_millis(ACKNOWLEDGED_CLOCKS_SAVE_INTERVAL_MS);
        let is_due = has_settled || now.since(self.compared) >= interval;
        if is_due {
            self.compared = now;
        }
        is_due
    }
}

impl AcknowledgedClocks {
    /// Starts from the clocks in `gossip`, which must have just been recovered from the disk.
    pub(crate) fn new(gossip: &Gossip, now: Moment) -> Self {
        AcknowledgedClocks { stored: gossip.acknowledged(), schedule: SaveSchedule::new(now) }
    }

    /// Whether the clocks should be stored now. Call it once a second.
    pub(crate) fn is_due(&mut self, gossip: &Gossip, now: Moment) -> bool {
        let own_writes = gossip.replica().clock().base(gossip.replica().me());
        self.schedule.is_due(now, own_writes, || gossip.writes_only_here() == 0)
    }

    /// Stores the clocks if they have changed.
    pub(crate) fn store(&mut self, gossip: &Gossip, storage: &StateStorage) {
        storage.store_confirmed(gossip.confirmed());
        let clocks = gossip.acknowledged();
        if clocks != self.stored {
            self.stored = clocks.clone();
            storage.store_acknowledged(clocks);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_are_stored_once_when_own_writes_have_paused_and_are_confirmed() {
        let start = chinwag_os::clock::now();
        let mut schedule = SaveSchedule::new(start);
        // Writes in the first three seconds, which are confirmed in the sixth.
        let is_due = |second: &u64| {
            schedule.is_due(start + Duration::from_secs(*second), (*second).min(3), || *second >= 6)
        };
        let seconds: Vec<u64> = (1..20).filter(is_due).collect();
        assert_eq!(seconds, [6, 6 + ACKNOWLEDGED_CLOCKS_SAVE_INTERVAL_MS / 1_000]);
    }
}
