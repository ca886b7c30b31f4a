use super::*;
use crate::tests::world::key;
use crate::{Bundle, Dots, Effect, Entry, Extent, IncrementRun, Lease, LeasedContent, Part, Slice, Symbol};
use chinwag_base::codec::{self, DecodeError};
use chinwag_base::limits::{BUNDLE_ENTRIES_MAX, CHUNK_ENTRIES_MAX};
use chinwag_base::{Signature, Value};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::prelude::*;
use serde::Serialize;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A list of bundles, encoded as in a message.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Bundles(#[serde(with = "bundles")] Vec<Arc<Bundle>>);
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Cells(#[serde(with = "slice")] Slice);
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Symbols(#[serde(with = "symbols")] Vec<Symbol>);
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Ids(#[serde(with = "ids")] BTreeSet<u64>);

fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    codec::decode::<BULK_FRAME_BYTES_MAX, T>(bytes)
}

fn replica(node: u8, generation: u64) -> ReplicaId {
    ReplicaId { node: NodeId::from_bytes([node; 32]), generation: Generation::new(generation) }
}

fn any_number() -> impl Strategy<Value = u64> {
    prop_oneof![0_u64..6, 1_000_000_u64..1_000_300, any::<u64>(), Just(u64::MAX)]
}

fn any_replica() -> impl Strategy<Value = ReplicaId> {
    (0_u8..4, any_number()).prop_map(|(node, generation)| replica(node, generation))
}

fn any_dot() -> impl Strategy<Value = Dot> {
    (any_replica(), any_number()).prop_map(|(replica, counter)| Dot::new(replica, counter))
}

fn any_hlc() -> impl Strategy<Value = Hlc> {
    (any_number(), any::<u16>()).prop_map(|(millis, logical)| Hlc::new(millis, logical))
}

fn any_key() -> impl Strategy<Value = Key> {
    // Arbitrary keys: many with equal prefixes, with multi-byte characters,
    // and some longer than the maximum shared prefix.
    let long = "k".repeat(SHARED_PREFIX_BYTES_MAX - 2);
    prop_oneof!["[aä]{1,3}/[éèa]{0,4}", ".{1,9}".prop_filter("a key", |k| k.parse::<Key>().is_ok())]
        .prop_flat_map(move |k| prop_oneof![Just(k.clone()), Just(format!("{long}{k}"))])
        .prop_map(|k| k.parse().unwrap())
}

fn any_value() -> impl Strategy<Value = Value> {
    vec(any::<u8>(), 0..20).prop_map(|bytes| Value::new(bytes).unwrap())
}

fn any_base() -> impl Strategy<Value = crate::CounterBase> {
    let limit = i128::from(u64::MAX);
    (-limit..=limit, any::<bool>())
        .prop_map(|(count, is_default)| crate::CounterBase::new(count, is_default).unwrap())
}

fn any_increment_run() -> impl Strategy<Value = IncrementRun> {
    [any_number(), any_number(), any_number(), any_number()]
        .prop_map(|[start, last, plus, minus]| IncrementRun { start, last, plus, minus })
}

fn any_lease() -> impl Strategy<Value = Lease> {
    prop_oneof![
        Just(Lease::Ephemeral),
        (any_number(), any_number()).prop_map(|(unix_ms, ttl_ms)| Lease::Until { unix_ms, ttl_ms })
    ]
}

fn any_effect() -> impl Strategy<Value = Effect> {
    let content = prop_oneof![
        Just(LeasedContent::Flag),
        any_value().prop_map(LeasedContent::Value),
        any_value().prop_map(LeasedContent::Element)
    ];
    prop_oneof![
        Just(Effect::Delete),
        Just(Effect::Remove),
        Just(Effect::Enable),
        any_value().prop_map(|value| Effect::Set { value }),
        any_value().prop_map(|element| Effect::Add { element }),
        any_increment_run().prop_map(|run| Effect::Count { run }),
        btree_map(any_replica(), any_increment_run(), 0..4).prop_map(|baselines| Effect::Reset { baselines }),
        (any_base(), btree_map(any_replica(), any_increment_run(), 0..4))
            .prop_map(|(base, baselines)| Effect::Base { base, baselines }),
        (content, any_lease()).prop_map(|(content, lease)| Effect::Leased { content, lease }),
    ]
}

fn any_entry() -> impl Strategy<Value = Entry> {
    let removed = vec(any_dot().prop_filter("a write", |dot| dot.counter > 0), 0..5);
    (any_dot(), any_hlc(), any_key(), any_effect(), removed).prop_map(|(dot, hlc, key, effect, removed)| {
        Entry { dot, hlc, key, effect, removed: removed.into_iter().collect::<Dots>() }
    })
}

fn any_bundle() -> impl Strategy<Value = Arc<Bundle>> {
    (vec(any_entry(), 1..4), any::<u8>()).prop_map(|(mut entries, signature)| {
        let Dot { replica, counter } = entries[0].dot;
        for (counter, entry) in (counter.min(u64::MAX - 4)..).zip(&mut entries) {
            entry.dot = Dot::new(replica, counter);
        }
        let entries = entries.into_iter().map(Arc::new).collect();
        Arc::new(Bundle::new(entries, Signature::from_bytes([signature; 64])).unwrap())
    })
}

/// Consecutive entries in full bundles.
fn into_full_bundles(entries: Vec<Entry>) -> Bundles {
    let entries: Vec<Arc<Entry>> = entries.into_iter().map(Arc::new).collect();
    let bundle = |some: &[Arc<Entry>]| Bundle::new(some.to_vec(), Signature::from_bytes([7; 64])).unwrap();
    Bundles(entries.chunks(BUNDLE_ENTRIES_MAX).map(|some| Arc::new(bundle(some))).collect())
}

/// The headers of bundles that contain `entries` entries in total, at most `of_each` per bundle.
fn bundle_headers(entries: usize, of_each: usize) -> Vec<(u8, Signature)> {
    let len = |from: usize| (entries - from).min(of_each) as u8;
    (0..entries).step_by(of_each).map(|from| (len(from), Signature::from_bytes([7; 64]))).collect()
}

fn any_part() -> impl Strategy<Value = Part> {
    let run = || prop::option::of(any_increment_run());
    prop_oneof![
        (any_dot(), any_hlc(), any_value()).prop_map(|(dot, hlc, value)| Part::Sibling { dot, hlc, value }),
        (any_dot(), any_value()).prop_map(|(dot, element)| Part::Element { dot, element }),
        (any_replica(), run(), run()).prop_map(|(replica, run, baseline)| Part::Share {
            replica,
            run,
            baseline
        }),
        any_dot().prop_map(|dot| Part::Flag { dot }),
        (any_dot(), any_hlc(), any_base()).prop_map(|(dot, hlc, base)| Part::Base { dot, hlc, base }),
        (any_dot(), any_lease()).prop_map(|(dot, lease)| Part::Lease { dot, lease }),
    ]
}

fn any_slice() -> impl Strategy<Value = Slice> {
    vec((any_key(), vec(any_part(), 0..4)), 0..6).prop_map(|cells| Slice { extent: Extent::Keys, cells })
}

/// Truncates the encoding of `value`, and separately changes one of its bytes.
/// The truncated input must be refused; the changed input must be refused or round-trip without growing.
fn check_damaged_encodings<T>(value: &T, at: prop::sample::Index, to: u8) -> Result<(), TestCaseError>
where
    T: Serialize + serde::de::DeserializeOwned + PartialEq + fmt::Debug,
{
    let whole = codec::encode(value);
    let at = at.index(whole.len());
    let mut other = whole.clone();
    other[at] = to;
    prop_assert!(decode::<T>(&whole[..at]).is_err(), "cut");
    if let Ok(value) = decode::<T>(&other) {
        let again = codec::encode(&value);
        prop_assert!(again.len() <= other.len());
        prop_assert_eq!(decode::<T>(&again), Ok(value));
    }
    Ok(())
}

proptest! {
    #[test]
    fn bundles_survive_encoding(all in vec(any_bundle(), 0..8), at: prop::sample::Index, to: u8) {
        let weight: usize = all.iter().map(|bundle| bundles::weight(bundle)).sum();
        let all = Bundles(all);
        let bytes = codec::encode(&all);
        // The 9 extra bytes are the lengths of the replica table,
        // the list of bundles and the list of entries.
        prop_assert!(bytes.len() <= weight + 9, "{} {weight}", bytes.len());
        prop_assert_eq!(decode::<Bundles>(&bytes), Ok(all.clone()));
        check_damaged_encodings(&all, at, to)?;
    }

    #[test]
    fn cells_survive_encoding(slice in any_slice(), at: prop::sample::Index, to: u8) {
        let weight = slice::weight(&slice);
        let slice = Cells(slice);
        let bytes = codec::encode(&slice);
        prop_assert!(bytes.len() <= weight, "{} {weight}", bytes.len());
        prop_assert_eq!(decode::<Cells>(&bytes), Ok(slice.clone()));
        check_damaged_encodings(&slice, at, to)?;
    }

    #[test]
    fn symbols_and_ids_survive_encoding(
        all in vec((any::<u64>(), any::<u64>(), any::<i64>()), 0..9),
        names in btree_set(any::<u64>(), 0..9),
    ) {
        let symbol = |(sum, check, count)| Symbol { sum, check, count }.truncated();
        let all = Symbols(all.into_iter().map(symbol).collect());
        let bytes = codec::encode(&all);
        prop_assert_eq!((bytes.len(), decode(&bytes)), (1 + 17 * all.0.len(), Ok(all)));
        let names = Ids(names);
        let bytes = codec::encode(&names);
        prop_assert_eq!((bytes.len(), decode(&bytes)), (1 + 8 * names.0.len(), Ok(names)));
    }

    #[test]
    fn hostile_bytes_are_refused_or_round_trip(bytes in vec(prop_oneof![any::<u8>(), 0..4_u8], 0..80)) {
        fn check_round_trip_if_decodable<T: Serialize + serde::de::DeserializeOwned + PartialEq + fmt::Debug>(
            bytes: &[u8],
        ) -> Result<(), TestCaseError> {
            if let Ok(value) = decode::<T>(bytes) {
                let again = codec::encode(&value);
                prop_assert!(again.len() <= bytes.len());
                prop_assert_eq!(decode::<T>(&again), Ok(value));
            }
            Ok(())
        }
        check_round_trip_if_decodable::<Bundles>(&bytes)?;
        check_round_trip_if_decodable::<Cells>(&bytes)?;
        check_round_trip_if_decodable::<Ids>(&bytes)?;
    }
}

/// The worst case: every number has its maximum value, and the replica table is large.
#[test]
fn the_size_estimate_bounds_the_encoded_size_even_with_maximal_numbers() {
    let run = IncrementRun { start: u64::MAX, last: u64::MAX, plus: u64::MAX, minus: u64::MAX };
    let names = |from: u64| (from..from + 300).map(|n| replica((n % 256) as u8, u64::MAX - n * n));
    let entry = |n: u64, effect| Entry {
        dot: Dot::new(replica(n as u8, u64::MAX - n), u64::MAX / (n + 1)),
        hlc: Hlc::new(u64::MAX / (1 + n % 2), u16::MAX),
        key: key(&format!("{n}{}", "k".repeat(500))),
        effect,
        removed: names(n * 300).map(|replica| Dot::new(replica, u64::MAX)).collect(),
    };

    let effects = [
        Effect::Reset { baselines: names(9_000).map(|replica| (replica, run)).collect() },
        Effect::Count { run },
    ];
    for effect in effects {
        let all = Bundles((0..8).map(|n| entry(n, effect.clone()).into()).collect());
        for some in [all.clone(), Bundles(vec![all.0[0].clone()])] {
            let weight: usize = some.0.iter().map(|bundle| bundles::weight(bundle)).sum();
            let bytes = codec::encode(&some);
            assert!(bytes.len() <= weight + 9, "{} {weight}", bytes.len());
            assert_eq!(decode(&bytes), Ok(some));
        }
    }

    let share = |replica| Part::Share { replica, run: Some(run), baseline: Some(run) };
    let sibling = |n: u64| Part::Sibling {
        dot: Dot::new(replica(n as u8, u64::MAX - n * n), u64::MAX),
        hlc: Hlc::new(u64::MAX / (1 + n % 2), u16::MAX),
        value: Value::new([7]).unwrap(),
    };
    for parts in [names(0).map(share).collect::<Vec<_>>(), (0..1_000).map(sibling).collect()] {
        let slice = Cells(Slice { extent: Extent::Keys, cells: vec![(key("k"), parts)] });
        let bytes = codec::encode(&slice);
        let weight = slice::weight(&slice.0);
        assert!(bytes.len() <= weight, "{} {weight}", bytes.len());
        assert_eq!(decode(&bytes), Ok(slice));
    }
}

#[test]
fn replica_ids_and_key_prefixes_are_encoded_once_per_message() {
    let entry = |n: u64| Entry {
        dot: Dot::new(replica(1, 1 << 60), 1_000 + n),
        hlc: Hlc::new(1_700_000_000_000 + 10 * n, 0),
        key: key(&format!("app/greetings/{n:03}")),
        effect: Effect::Set { value: Value::new(*b"hello").unwrap() },
        removed: Dots::from_iter([Dot::new(replica(2, 1 << 60), 7 + n)]),
    };
    let bytes = |count| codec::encode(&into_full_bundles((0..count).map(entry).collect())).len();
    // The first entry pays for a signature, two replica ids and a whole key.
    assert!(bytes(1) < 66 + 45 + 45 + 45, "{}", bytes(1));
    // Bytes per further entry: dot 2, time 2, key 3, value 7,
    // removed dot 4. The 65 bytes are a second signature.
    assert!(bytes(101) - bytes(1) <= 101 * 19 + 65, "{}", bytes(101) - bytes(1));
}

/// Decoding stops once the decoded items are larger than any message of a correct sender.
#[test]
fn a_small_frame_does_not_decode_into_a_large_message() {
    let table: WireTable = vec![(NodeId::from_bytes([1; 32]), vec![1])];
    let flags = |count: usize| {
        // A key, followed by flags of three bytes each: enum variant, table index 0,
        // counter increased by one.
        let mut bytes = codec::encode(&(table.clone(), Extent::Keys, count as u64 + 1));
        bytes.extend([0, 0, 1, b'k']);
        bytes.extend([4, 0, 2].repeat(count));
        bytes
    };

    let few = decode::<Cells>(&flags(5_000)).unwrap();
    assert_eq!(few.0.cells[0].1.len(), 5_000);
    let why = decode::<Cells>(&flags(50_000)).unwrap_err();
    assert!(why.to_string().contains("more than a frame may have"), "{why}");

    let enable = [0, 2, 0, 0, 0, 1, b'k', 6, 0];
    let entries = |count: usize| {
        let mut bytes =
            codec::encode(&(table.clone(), bundle_headers(count, BUNDLE_ENTRIES_MAX), count as u64));
        bytes.extend(enable.repeat(count));
        bytes
    };
    let entries_of = |Bundles(all): Bundles| all.iter().map(|bundle| bundle.entries().len()).sum::<usize>();

    assert_eq!(entries_of(decode(&entries(CHUNK_ENTRIES_MAX)).unwrap()), CHUNK_ENTRIES_MAX);
    let why = decode::<Bundles>(&entries(CHUNK_ENTRIES_MAX + 1)).unwrap_err();
    assert!(why.to_string().contains("more entries than a chunk"), "{why}");
}

#[test]
fn invalid_encodings_are_refused() {
    let id = NodeId::from_bytes([1; 32]);
    let [a, b] = [1, 2].map(|n| NodeId::from_bytes([n; 32]));
    let first = (0_u32, 1_i64);
    type WireEntry = (WireDot, WireHlc, (u8, &'static str), u32, Vec<i64>);
    let entry = |dot, hlc, key, removed| -> WireEntry { (dot, hlc, key, 0, removed) };
    let read = |names: WireTable, entries: Vec<WireEntry>| {
        decode::<Bundles>(&codec::encode(&(names, bundle_headers(entries.len(), 1), entries)))
    };
    let one = || vec![(id, vec![1_u64])];
    let good = || entry(first, (5, 0), (0, "k"), vec![0, 1, 1]);

    assert!(read(one(), vec![good()]).is_ok());
    assert!(read(vec![(b, vec![1]), (a, vec![1])], vec![]).is_err(), "nodes descend");
    assert!(read(vec![(a, vec![1]), (a, vec![1])], vec![]).is_err(), "a node twice");
    assert!(read(vec![(a, vec![1, 0])], vec![]).is_err(), "a generation twice");
    assert!(read(vec![(a, vec![u64::MAX, 1])], vec![]).is_err(), "after the last generation");
    assert!(read(vec![], vec![good()]).is_err(), "not named");

    for (bad, what) in [
        (entry((1, 1), (5, 0), (0, "k"), vec![]), "not named"),
        (entry(first, (-1, 0), (0, "k"), vec![]), "before all time"),
        (entry(first, (5, 0), (1, "k"), vec![]), "there was no key"),
        (entry(first, (5, 0), (0, ""), vec![]), "not a key"),
        (entry(first, (5, 0), (0, "k"), vec![0]), "dots that end"),
        (entry(first, (5, 0), (0, "k"), vec![0, 2, 1]), "dots that end"),
        (entry(first, (5, 0), (0, "k"), vec![0, -1, 1]), "fewer than none"),
        (entry(first, (5, 0), (0, "k"), vec![0, 0]), "none"),
        (entry(first, (5, 0), (0, "k"), vec![0, 2, 1, 0]), "a dot twice"),
        (entry(first, (5, 0), (0, "k"), vec![0, 1, -1]), "a dot of no write"),
        (entry(first, (5, 0), (0, "k"), vec![0, 1, 1, 0, 1, 1]), "a replica twice"),
        (entry(first, (5, 0), (0, "k"), vec![1, 1, 1]), "not named"),
        (entry(first, (5, 0), (0, "k"), vec![i64::MAX, 1, 1]), "not named"),
    ] {
        assert!(read(one(), vec![bad]).is_err(), "{what}");
    }

    // A shared key prefix must not end within a multi-byte character, or exceed the maximum length.
    let then = |shared, rest: &'static str| entry(first, (0, 0), (shared, rest), vec![]);
    let after = |key: &'static str, next| read(one(), vec![entry(first, (5, 0), (0, key), vec![]), next]);
    assert!(after("aé", then(3, "x")).is_ok() && after("aé", then(2, "x")).is_err());
    let long: &'static str = Box::leak("k".repeat(200).into_boxed_str());
    assert!(after(long, then(64, "x")).is_ok() && after(long, then(65, "x")).is_err());

    // A counter reset's baselines must be ascending and name replicas of the table.
    let reset = |baselines: Vec<(u32, [u64; 4])>| {
        let wire = (first, (5_i64, 0_u16), (0_u8, "k"), (5_u32, baselines), Vec::<i64>::new());
        decode::<Bundles>(&codec::encode(&(vec![(id, vec![1_u64, 1])], bundle_headers(1, 1), vec![wire])))
    };
    assert!(reset(vec![(0, [1; 4]), (1, [1; 4])]).is_ok());
    assert!(reset(vec![(1, [1; 4]), (0, [1; 4])]).is_err() && reset(vec![(2, [1; 4])]).is_err());

    // Bundle headers must match the number of entries that follow,
    // and a bundle's entries must be consecutive.
    let next = |step| entry((0, step), (0, 0), (0, "k"), vec![]);
    let with = |bundle_headers: Vec<(u8, Signature)>, entries: Vec<WireEntry>| {
        decode::<Bundles>(&codec::encode(&(one(), bundle_headers, entries))).is_ok()
    };
    assert!(
        with(bundle_headers(2, 2), vec![next(1), next(1)])
            && !with(bundle_headers(2, 2), vec![next(1), next(2)])
    );
    assert!(
        !with(bundle_headers(1, 1), vec![next(1), next(1)])
            && !with(bundle_headers(3, 1), vec![next(1), next(1)])
    );
    assert!(!with(bundle_headers(3, 3), vec![next(1), next(1)]), "one entry is missing");

    let flag = codec::encode(&(one(), Extent::Keys, vec![(4_u32, first)]));
    assert!(decode::<Cells>(&flag).is_err());
    assert!(decode::<Ids>(&codec::encode(&vec![[2_u8; 8], [1; 8]])).is_err());
}
