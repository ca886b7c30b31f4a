//! Records of the DHT: keys in the encoding of other programs, cells and their contexts, records, and rows of
//! the index. The first byte selects the type. A valid record is still valid after encoding and decoding;
//! merging two decoded cells gives the same result in both orders.
#![no_main]

use chinwag_base::codec;
use chinwag_dht::{CausalContext, Cell, IndexEntry, Message, Record, RecordKey};
use chinwag_fuzz::{assert_printable, decode_and_check_length, samples};
use libfuzzer_sys::fuzz_target;

const DECODE_BYTES_MAX: usize = 1 << 20;

fuzz_target!(|bytes: &[u8]| {
    let Some((which, bytes)) = bytes.split_first() else { return };
    match which % 6 {
        0 => {
            if let Some(key) = RecordKey::from_bytes(bytes) {
                assert_eq!(key.to_bytes(), bytes, "each key has one spelling");
            }
        }
        1 => {
            if let Some(context) = decode_and_check_length::<DECODE_BYTES_MAX, CausalContext>(bytes) {
                let mut joined = context.clone();
                joined.join(&context);
                assert_eq!(joined, context);
                assert!(context.includes(&CausalContext::default()));
            }
        }
        2 => check_cell_merge(bytes),
        3 => {
            if let Some(record) = decode_and_check_length::<DECODE_BYTES_MAX, Record>(bytes) {
                validate(record);
            }
        }
        4 => {
            if let Some(entry) = decode_and_check_length::<DECODE_BYTES_MAX, IndexEntry>(bytes) {
                let _ = (entry.digest(), entry.memory_bytes(), entry.blob_bytes(), entry.to_record(None));
                let mut joined = entry.clone();
                if joined.join(&entry).is_ok() {
                    assert_eq!(joined.digest(), entry.digest());
                }
            }
        }
        // A peer's text is truncated to its limit, so the encoded message may be shorter than the input.
        _ => drop(chinwag_fuzz::decode_and_check::<DECODE_BYTES_MAX, Message>(bytes)),
    }
});

fn validate(record: Record) {
    match record.validate(samples::NOW) {
        Err(why) => assert_printable(&why.to_string()),
        Ok(valid) => {
            let bytes = codec::encode(&*valid);
            let again: Record = codec::decode::<DECODE_BYTES_MAX, _>(&bytes).expect("a valid record decodes");
            assert_eq!(again.validate(samples::NOW).as_ref(), Ok(&valid), "a valid record stays valid");
            let (entry, blob) = IndexEntry::of(valid.clone());
            assert_eq!(entry.to_record(blob), Some(valid.into_record()));
        }
    }
}

fn check_cell_merge(bytes: &[u8]) {
    let Some((len, rest)) = bytes.split_first_chunk::<2>() else { return };
    let (one, other) = rest.split_at(usize::from(u16::from_le_bytes(*len)).min(rest.len()));
    let one = decode_and_check_length::<DECODE_BYTES_MAX, Cell>(one);
    let other = decode_and_check_length::<DECODE_BYTES_MAX, Cell>(other);
    let (Some(one), Some(other)) = (one, other) else { return };
    let _ =
        (one.read(), one.expires(), one.to_tombstone(), one.latest(), one.without_concurrent_values(&other));
    let mut a = one.clone();
    let mut b = other.clone();
    if a.join(&other).is_ok() && b.join(&one).is_ok() {
        assert_eq!(a, b, "owners agree");
        assert!(a.includes(&one) && a.includes(&other));
        assert!(a.context().includes(&other.context()));
    }
}
