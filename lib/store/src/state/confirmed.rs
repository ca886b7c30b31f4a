//! The file `store.confirmed`: the clock of the writes that another member has made or acknowledged.
//!
//! It outlasts a lost store, so that a peer which never had these writes doesn't end the repair. It is
//! optional: a missing, damaged or outdated file only covers fewer writes.
//!
//! The file is a series of clocks, and stands for their union. A save appends only the generations that have
//! changed, because the whole clock grows with each start of any member.

use crate::layout::DataFile;
use crate::rows::{row_at, to_row};
use chinwag_crdt::Clock;
use chinwag_os::fs::{private_options, replace};
use std::io::{self, Write as _};
use std::path::Path;

const FILE_NAME: &str = DataFile::Confirmed.name();
/// The file is written anew once it is this much larger than twice its clock.
const SLACK_BYTES: usize = 4_096;

/// Reads the file beside the store at `store`, up to its first damaged row.
pub(super) fn read(store: &Path) -> Clock {
    let bytes = std::fs::read(store.with_file_name(FILE_NAME)).unwrap_or_default();
    parse(&bytes).0
}

/// Returns the union of the intact rows at the start of `bytes`, and whether all rows are intact.
fn parse(bytes: &[u8]) -> (Clock, bool) {
    let mut rest = bytes;
    let mut clock = Clock::new();
    while let Some((piece, len)) = row_at(rest) {
        clock.merge(&piece);
        rest = &rest[len..];
    }
    (clock, rest.is_empty())
}

pub(super) fn write(store: &Path, clock: &Clock) {
    let path = store.with_file_name(FILE_NAME);
    let bytes = std::fs::read(&path).unwrap_or_default();
    let (stored, is_intact) = parse(&bytes);
    if stored == *clock {
        return;
    }
    let has_room = !bytes.is_empty() && bytes.len() < 2 * clock.weight() + SLACK_BYTES;
    // The store reports a disk that refuses writes, and the next save tries again.
    let written = if is_intact && has_room && clock.contains_all(&stored) {
        let changed = clock.only(clock.minus(&stored).map(|(writer, _)| writer));
        append(&path, &to_rows(&changed))
    } else {
        replace(&path, &to_rows(clock))
    };
    if let Err(error) = written {
        tracing::debug!(target: "chinwag::store", %error, "cannot save the confirmed clock");
    }
}

fn to_rows(clock: &Clock) -> Vec<u8> {
    clock.pieces().flat_map(|piece| to_row(&piece)).collect()
}

fn append(path: &Path, rows: &[u8]) -> io::Result<()> {
    let mut file = private_options().append(true).open(path)?;
    file.write_all(rows)?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::super::tests::temp_store;
    use super::*;
    use chinwag_base::{Generation, NodeId, ReplicaId};
    use chinwag_crdt::Dot;

    fn dot(start: u64, counter: u64) -> Dot {
        Dot::new(ReplicaId { node: NodeId::from_bytes([1; 32]), generation: Generation::new(start) }, counter)
    }

    #[test]
    fn a_save_appends_only_the_change_and_the_file_stays_bounded() {
        let (_dir, store) = temp_store();
        let len = || std::fs::metadata(store.with_file_name(FILE_NAME)).unwrap().len() as usize;
        let mut clock = Clock::new();
        (1..=10).for_each(|start| _ = clock.insert(dot(start, 1)));
        write(&store, &clock);
        let mut rewrites = 0;
        for counter in 2..200 {
            let before = len();
            clock.insert(dot(10, counter));
            write(&store, &clock);
            assert_eq!(read(&store), clock);
            assert!(len() < before + 50, "{before} bytes, then {}", len());
            rewrites += usize::from(len() < before);
        }
        assert_eq!(rewrites, 1);
    }

    #[test]
    fn a_torn_row_and_a_smaller_clock_make_the_file_anew() {
        let (_dir, store) = temp_store();
        write(&store, &Clock::up_to(dot(1, 5)));
        append(&store.with_file_name(FILE_NAME), b"torn").unwrap();
        assert_eq!(read(&store), Clock::up_to(dot(1, 5)));
        for counter in [6, 2] {
            write(&store, &Clock::up_to(dot(1, counter)));
            assert_eq!(read(&store), Clock::up_to(dot(1, counter)));
        }
    }
}
