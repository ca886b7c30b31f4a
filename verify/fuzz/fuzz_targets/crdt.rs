//! Data exchanged by replicas: clocks, sets of dots, what a push follows, and entries.
//! The first byte selects the type.
//! Entries are also applied to a replica, forwards and backwards:
//! valid ones must give the same state in any order.
#![no_main]

use chinwag_base::codec;
use chinwag_base::limits::{AFTER_DOTS_MAX, CLOCK_GAPS_MAX, ENTRY_BYTES_MAX};
use chinwag_crdt::{Clock, Dot, Dots, Entry, Replica, Staged};
use chinwag_fuzz::{alloc, assert_allocation, decode_and_check, decode_and_check_length, samples};
use chinwag_gossip::After;
use libfuzzer_sys::fuzz_target;
use std::collections::BTreeMap;

const DECODE_BYTES_MAX: usize = 262_144;

fuzz_target!(|bytes: &[u8]| {
    let Some((which, bytes)) = bytes.split_first() else { return };
    match which % 5 {
        0 => check_clock(bytes),
        1 => {
            if let Some(dots) = decode_and_check_length::<DECODE_BYTES_MAX, Dots>(bytes) {
                assert_eq!(dots.iter().count(), dots.len());
                assert!(dots.iter().all(|dot| dots.contains(dot) && dot.counter > 0));
                assert_eq!(dots.iter().collect::<Dots>(), dots);
            }
        }
        2 => {
            if let Some(After::Writes(dots)) = decode_and_check_length::<DECODE_BYTES_MAX, After>(bytes) {
                assert!(dots.len() <= AFTER_DOTS_MAX);
            }
        }
        3 => {
            if let Some(entry) = decode_and_check::<DECODE_BYTES_MAX, Entry>(bytes) {
                let _ = (entry.check(), entry.only_removes());
                assert!(codec::encode(&entry).len() <= entry.weight());
            }
        }
        _ => check_order_independence(bytes),
    }
});

fn check_clock(bytes: &[u8]) {
    let (clock, peak) = alloc::peak(|| codec::decode::<DECODE_BYTES_MAX, Clock>(bytes));
    assert_allocation(bytes.len(), peak);
    let Ok(clock) = clock else { return };

    // A clock that lists a replica twice may have more gaps than can be sent.
    // The encoded clock then covers less, never more.
    let decoded_clock: Clock =
        codec::decode::<{ 4 * DECODE_BYTES_MAX }, _>(&codec::encode(&clock)).expect("a clock decodes");
    assert!(clock.contains_all(&decoded_clock));
    if clock.gaps() <= CLOCK_GAPS_MAX {
        assert_eq!(decoded_clock, clock);
        assert_eq!(decoded_clock.digest(), clock.digest());
    }

    let ours = samples::clock();
    let mut both = ours.clone();
    both.merge(&clock);
    assert!(both.contains_all(&ours) && both.contains_all(&clock));
    let mut other_way = clock.clone();
    other_way.merge(&ours);
    assert_eq!(both, other_way);
    assert_eq!(clock.count_minus(&both), 0);

    for (replica, range) in clock.minus(&ours) {
        for counter in [*range.start(), *range.end()] {
            let dot = Dot::new(replica, counter);
            assert!(clock.covers(dot) && !ours.covers(dot) && both.covers(dot));
        }
    }
}

fn check_order_independence(mut bytes: &[u8]) {
    let mut entries: BTreeMap<Dot, Entry> = BTreeMap::new();
    // Each entry has a length of two bytes, so a changed byte doesn't move all entries after it.
    while let Some((len, rest)) = bytes.split_first_chunk::<2>()
        && entries.len() < 32
    {
        let (one, rest) = rest.split_at(usize::from(u16::from_le_bytes(*len)).min(rest.len()));
        bytes = rest;
        if let Ok(entry) = codec::decode::<ENTRY_BYTES_MAX, Entry>(one) {
            // Two entries with one dot mean two processes with one key, for which nothing is guaranteed.
            entries.entry(entry.dot).or_insert(entry);
        }
    }

    let apply = |entries: &mut dyn Iterator<Item = &Entry>, together: bool| {
        let mut replica = Replica::new(samples::replica(samples::ME));
        let mut refused = 0;
        for entry in entries {
            match replica.stage_remote(entry.clone(), samples::NOW) {
                Staged::Refused(why) => {
                    refused += 1;
                    let _ = why.to_string();
                }
                Staged::New => assert!(entry.check().is_ok()),
                Staged::Duplicate | Staged::InTransfer => {
                    panic!("each dot comes once, and no state transfer is running")
                }
            }
            if !together {
                replica.commit();
            }
        }
        replica.commit();
        (replica, refused)
    };

    let (forwards, refused) = apply(&mut entries.values(), false);
    let (backwards, refused_too) = apply(&mut entries.values().rev(), true);
    // Refusals for lack of space may depend on the order; refusals of invalid entries don't.
    if refused == refused_too {
        assert_eq!(forwards.clock(), backwards.clock());
        assert_eq!(forwards.digest(), backwards.digest());
        assert_eq!(forwards.clock_digest(), forwards.clock().digest());
        for key in forwards.keys() {
            assert_eq!(forwards.get(&key), backwards.get(&key));
        }
    }
}
