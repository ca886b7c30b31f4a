//! The vector clocks that the members last acknowledged, on disk.
//!
//! The clocks serve only to count the writes that no other member has. A missing or outdated clock only makes
//! that count too high, so they are stored lazily.
//!
//! A clock grows with each start of any member, and the members' clocks are nearly equal. So the table has
//! one clock, the union of all, and for each member only the writes that it lacks. These clocks are split
//! into small rows, and a save writes only the rows that have changed. One write thus costs one row, however
//! old the overlay is.

use super::database::{ReadError, table};
use super::rows::{Checksummed as _, to_row};
use super::{ACKNOWLEDGED, StateStorage};
use chinwag_base::limits::ACKNOWLEDGED_CLOCKS_SAVE_INTERVAL_MS;
use chinwag_base::{Moment, NodeId, ReplicaId};
use chinwag_crdt::Clock;
use chinwag_gossip::Gossip;
use redb::{ReadTransaction, ReadableTable, WriteTransaction};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) type Clocks = BTreeMap<NodeId, Clock>;

/// The generations in one row, which then fits one page of the database.
const GENERATIONS_PER_ROW: usize = 64;

/// A row of the table.
#[derive(Debug, Serialize, Deserialize)]
enum ClockRow {
    /// A part of the union of all members' clocks.
    Union(Clock),
    /// A part of the writes in the union that a member hasn't acknowledged. Each member has at least one row.
    Lacking(NodeId, Clock),
}

/// The members' acknowledged clocks as last sent to the writer thread. They are written again only after a
/// change, so an idle daemon writes nothing.
///
/// They are stored as soon as this node's own writes have paused and are confirmed, so that those writes
/// don't count as unreplicated after a power cut. Other changes wait for
/// [`ACKNOWLEDGED_CLOCKS_SAVE_INTERVAL_MS`].
#[derive(Debug)]
pub struct AcknowledgedClocks {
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
    pub fn new(gossip: &Gossip, now: Moment) -> Self {
        AcknowledgedClocks { stored: gossip.acknowledged(), schedule: SaveSchedule::new(now) }
    }

    /// Stores the clocks if that is due and they have changed. Call it once a second.
    pub fn store_if_due(&mut self, gossip: &Gossip, storage: &StateStorage, now: Moment) {
        let own_writes = gossip.replica().clock().base(gossip.replica().me());
        if self.schedule.is_due(now, own_writes, || gossip.writes_only_here() == 0) {
            self.store(gossip, storage);
        }
    }

    /// Stores the clocks if they have changed.
    pub fn store(&mut self, gossip: &Gossip, storage: &StateStorage) {
        storage.store_confirmed(gossip.confirmed());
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
    let rows = to_rows(clocks);
    for (index, row) in (0_u64..).zip(&rows) {
        let bytes = to_row(row);
        let is_unchanged = table.get(index)?.is_some_and(|stored| stored.value() == bytes);
        if !is_unchanged {
            table.insert(index, bytes.as_slice())?;
        }
    }
    table.retain_in(rows.len() as u64.., |_, _| false)?;
    Ok(())
}

fn to_rows(clocks: &Clocks) -> Vec<ClockRow> {
    let mut union = Clock::new();
    clocks.values().for_each(|clock| union.merge(clock));
    let mut rows: Vec<ClockRow> = split(&union).into_iter().map(ClockRow::Union).collect();
    for (member, clock) in clocks {
        let mut parts = split(&union.without(clock));
        if parts.is_empty() {
            parts.push(Clock::new());
        }
        rows.extend(parts.into_iter().map(|part| ClockRow::Lacking(*member, part)));
    }
    rows
}

/// Splits a clock into parts that each fit a row.
fn split(clock: &Clock) -> Vec<Clock> {
    let writers: Vec<ReplicaId> = clock.replicas().collect();
    let mut parts = Vec::new();
    for group in writers.chunks(GENERATIONS_PER_ROW) {
        // Even few generations may be too large for a row, if they have many gaps.
        parts.extend(clock.only(group.iter().copied()).pieces());
    }
    parts
}

pub(super) fn read(txn: &ReadTransaction) -> Result<Clocks, ReadError> {
    let Some(rows) = table(txn, ACKNOWLEDGED)? else { return Ok(Clocks::new()) };
    let mut union = Clock::new();
    let mut lacking = Clocks::new();
    for row in rows.iter()? {
        match ClockRow::from_row(row?.1.value()).map_err(ReadError::Damaged)? {
            ClockRow::Union(part) => union.merge(&part),
            ClockRow::Lacking(member, part) => lacking.entry(member).or_default().merge(&part),
        }
    }
    Ok(lacking.into_iter().map(|(member, lacks)| (member, union.without(&lacks))).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Generation;
    use chinwag_crdt::Dot;
    use redb::backends::InMemoryBackend;
    use redb::{Database, ReadableDatabase as _};

    fn member(number: u8) -> NodeId {
        NodeId::from_bytes([number; 32])
    }

    fn dot(start: u64, counter: u64) -> Dot {
        Dot::new(ReplicaId { node: member((start % 10) as u8), generation: Generation::new(start) }, counter)
    }

    /// The clock of an overlay whose ten members have been started so often in all.
    fn clock_after(starts: u64) -> Clock {
        let mut clock = Clock::new();
        (1..=starts).for_each(|start| _ = clock.insert(dot(start, 1)));
        clock
    }

    #[test]
    fn clocks_are_read_as_they_were_written() {
        let db = Database::builder().create_with_backend(InMemoryBackend::new()).unwrap();
        let mut with_gap = clock_after(150);
        with_gap.insert(dot(7, 9));
        let all = [clock_after(200), clock_after(3), with_gap, Clock::new(), clock_after(200)];
        // Each save has fewer members than the one before, and so leaves rows to delete.
        for count in (0..=all.len()).rev() {
            let clocks: Clocks = (0..).map(member).zip(all[..count].iter().cloned()).collect();
            let txn = db.begin_write().unwrap();
            write(&txn, &clocks).unwrap();
            txn.commit().unwrap();
            assert_eq!(read(&db.begin_read().unwrap()).unwrap(), clocks);
        }
    }

    #[test]
    fn a_write_changes_one_row_however_often_the_members_were_started() {
        let encoded_rows = |clock: &Clock| -> Vec<Vec<u8>> {
            let clocks = (0..10).map(|number| (member(number), clock.clone())).collect();
            to_rows(&clocks).iter().map(to_row).collect()
        };
        let mut clock = clock_after(2_000);
        let before = encoded_rows(&clock);
        clock.insert(dot(2_000, 2));
        let after = encoded_rows(&clock);
        let changed: Vec<&Vec<u8>> = after.iter().filter(|row| !before.contains(row)).collect();
        assert!(after.len() == before.len() && changed.len() == 1 && changed[0].len() < 4_000);
    }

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
