//! Rows of a possibly damaged disk, and the files of a data directory. The first byte selects the type. The
//! row's checksum is computed for the input, so that the fuzzer reaches the content.
//! Accepted values are encoded as equivalent ones.
#![no_main]

use chinwag_base::codec;
use chinwag_daemon::fuzzing;
use chinwag_dht::IndexEntry;
use chinwag_fuzz::{alloc, assert_allocation, text};
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let Some((which, bytes)) = bytes.split_first() else { return };
    let row = [&crc32fast::hash(bytes).to_le_bytes(), bytes].concat();
    match which % 7 {
        0 => assert_round_trip(&row, fuzzing::log_row),
        1 => assert_round_trip(&row, fuzzing::members_file),
        2 => assert_round_trip(&row, fuzzing::invite_row),
        3 => {
            let entry = codec::decode::<{ 1 << 20 }, IndexEntry>(bytes);
            let id = entry.map(|entry| *entry.key.id().as_bytes()).unwrap_or_default();
            assert_round_trip(&row, |row| fuzzing::record_row(&id, row));
            assert_eq!(fuzzing::record_row(&[7; 32], &row), None, "a row is valid only under its id");
        }
        4 => assert_round_trip(&row, fuzzing::cell_row),
        6 => assert_round_trip(&row, fuzzing::past_row),
        _ => {
            if let Some(credentials) = text(bytes).and_then(|text| fuzzing::credentials(text).ok()) {
                let written = fuzzing::credentials_text(&credentials);
                assert_eq!(fuzzing::credentials(&written), Ok(credentials));
            }
            // A random row has a valid checksum once in four thousand million times.
            let _ = fuzzing::log_row(bytes);
        }
    }
});

fn assert_round_trip(row: &[u8], read: impl Fn(&[u8]) -> Option<Vec<u8>>) {
    let (written, peak) = alloc::peak(|| read(row));
    assert_allocation(2 * row.len(), peak);
    let Some(written) = written else { return };
    assert_eq!(read(&written), Some(written));
}
