//! The vector clocks that the members last acknowledged, on disk.
//!
//! The clocks serve only to count the writes that no other member has. A missing, outdated or damaged clock makes that
//! count too high, so they are stored lazily and a damaged row is skipped.

use super::rows::{Checksummed as _, to_row};
use super::{ACKNOWLEDGED, Storage};
use chinwag_base::limits::ACKNOWLEDGED_CLOCKS_SAVE_INTERVAL_MS;
use chinwag_base::{Moment, NodeId};
use chinwag_crdt::Clock;
use chinwag_gossip::Gossip;
use redb::{ReadableTable, WriteTransaction};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) type Clocks = BTreeMap<NodeId, Clock>;

/// The members' acknowledged clocks as last sent to the writer thread. They are written again only after a change, so an idle
/// daemon writes nothing.
#[derive(Debug)]
pub(crate) struct AcknowledgedClocks {
    stored: Clocks,
    checked: Moment,
}

impl AcknowledgedClocks {
    /// Starts from the clocks in `gossip`, which must have just been recovered from the disk.
    pub(crate) fn new(gossip: &Gossip, now: Moment) -> Self {
        AcknowledgedClocks { stored: gossip.acknowledged(), checked: now }
    }

    /// Stores the clocks if they have changed, at most once in [`ACKNOWLEDGED_CLOCKS_SAVE_INTERVAL_MS`].
    pub(crate) fn store_if_due(&mut self, gossip: &Gossip, storage: &Storage, now: Moment) {
        if now.since(self.checked) >= Duration::from_millis(ACKNOWLEDGED_CLOCKS_SAVE_INTERVAL_MS) {
            self.checked = now;
            self.store(gossip, storage);
        }
    }

    /// Stores the clocks if they have changed.
    pub(crate) fn store(&mut self, gossip: &Gossip, storage: &Storage) {
        let clocks = gossip.acknowledged();
        if clocks != self.stored {
            self.stored = clocks.clone();
            storage.store_acknowledged(clocks);
        }
    }
}

/// Replaces all stored acknowledged clocks with `clocks`.
pub(super) fn write(txn: &WriteTransaction, clocks: &Clocks) -> Result<(), redb::Error> {
    let mut table = txn.open_table(ACKNOWLEDGED)?;
    table.retain(|_, _| false)?;
    let rows = clocks.iter().flat_map(|(member, clock)| {
        let mut pieces: Vec<Clock> = clock.pieces().collect();
        // A member that has acknowledged nothing needs a row too.
        pieces.resize(pieces.len().max(1), Clock::new());
        pieces.into_iter().map(move |piece| to_row(&(member, piece)))
    });
    for (index, row) in (0_u64..).zip(rows) {
        table.insert(index, row.as_slice())?;
    }
    Ok(())
}

pub(super) fn read(txn: &WriteTransaction) -> Result<Clocks, redb::Error> {
    let mut clocks = Clocks::new();
    for row in txn.open_table(ACKNOWLEDGED)?.iter()? {
        if let Ok((member, piece)) = <(NodeId, Clock)>::from_row(row?.1.value()) {
            clocks.entry(member).or_default().merge(&piece);
        }
    }
    Ok(clocks)
}
