//! The codec itself and the small types of `base`: names, keys, values, addresses, ids, grants, times.
//! The first byte selects the type.
#![no_main]

use chinwag_base::{
    Address, Digest, Grant, Key, Name, NodeId, OverlayId, OverlayName, ReplicaId, Role, Signature, Value,
    WallTime,
};
use chinwag_fuzz::{decode_and_check, decode_and_check_length, samples};
use libfuzzer_sys::fuzz_target;
use std::collections::BTreeMap;

const DECODE_BYTES_MAX: usize = 65_536;

// A single map: the smallest one allocates room for eleven pairs, so a list of maps would take a hundred
// times its bytes. None of our types contains such a list.
type NestedCollections = BTreeMap<String, Option<Vec<u64>>>;

fuzz_target!(|bytes: &[u8]| {
    let Some((which, bytes)) = bytes.split_first() else { return };
    match which % 10 {
        // If a map contains a key twice, the last value counts.
        0 => drop(decode_and_check_length::<DECODE_BYTES_MAX, NestedCollections>(bytes)),
        1 => drop(decode_and_check_length::<DECODE_BYTES_MAX, Value>(bytes)),
        2 => {
            if let Some(key) = decode_and_check_length::<DECODE_BYTES_MAX, Key>(bytes) {
                // Text is parsed as a key without fields, so they are added one by one.
                let root: Key = key.root_str().parse().unwrap();
                assert_eq!(key.fields().try_fold(root, |parent, name| parent.field(name)), Ok(key.clone()));
            }
        }
        3 => {
            let name = decode_and_check_length::<DECODE_BYTES_MAX, Name>(bytes);
            assert!(name.is_none_or(|name| name.as_str().parse() == Ok(name)));
        }
        4 => {
            let name = decode_and_check_length::<DECODE_BYTES_MAX, OverlayName>(bytes);
            assert!(name.is_none_or(|name| name.as_str().parse() == Ok(name)));
        }
        5 => {
            if let Some(address) = decode_and_check_length::<DECODE_BYTES_MAX, Address>(bytes) {
                assert_eq!(address.to_string().parse(), Ok(address));
            }
        }
        6 => {
            if let Some(grant) = decode_and_check_length::<DECODE_BYTES_MAX, Grant>(bytes)
                && grant.overlay() == samples::overlay()
            {
                // Grants can't be forged: a valid one must be one of those that were issued.
                let node = grant.node();
                if grant.verify(samples::overlay(), node).is_ok() {
                    assert!((0..10).any(|n| samples::grant(n) == grant));
                }
            }
        }
        7 => drop(decode_and_check_length::<DECODE_BYTES_MAX, (ReplicaId, WallTime, Role, Option<Digest>)>(
            bytes,
        )),
        8 => drop(decode_and_check::<DECODE_BYTES_MAX, (NodeId, OverlayId, Signature)>(bytes)),
        _ => drop(decode_and_check_length::<DECODE_BYTES_MAX, Vec<(String, Option<u64>, Vec<Value>)>>(bytes)),
    }
});
