//! The vector clocks that the members last acknowledged, on disk.
//!
//! The clocks serve only to count the writes that no other member has. A missing or outdated clock only makes
//! that count too high, so they are stored lazily.
//!
//! A clock grows with each start of any member, and the members' clocks are nearly equal. So the table has
//! one clock, the union of all, and for each member only the writes that it lacks. These clocks are split
//! into small rows, and a save writes only the rows that have changed. One write thus costs one row, however
//! old the overlay is.

use crate::database::schema::ACKNOWLEDGED;
use crate::database::{ReadError, table};
use crate::rows::{Checksummed as _, to_row};
use chinwag_base::{NodeId, ReplicaId};
use chinwag_crdt::Clock;
use redb::{ReadTransaction, ReadableTable, WriteTransaction};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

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
}
