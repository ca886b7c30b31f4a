//! Merging, limits and signatures of cells.

use super::removals::RemovalSignature;
use super::*;
use crate::testing::{NOW, OVERLAY, any_cell, change, node, put, replica, signer};
use chinwag_base::{Key, OverlayId, Value, codec};
use chinwag_crdt::{UNSIGNED, Verifier};
use proptest::prelude::*;

fn value(text: &str) -> Value {
    Value::new(text.as_bytes()).unwrap()
}

fn dot(writer: u8, counter: u64) -> Dot {
    Dot::new(replica(writer), counter)
}

fn hlc_at(ms: u64) -> Hlc {
    Hlc::new(ms, 0)
}

fn readable_values(cell: &Cell) -> Vec<String> {
    let text = |value: &Value| value.as_text().unwrap().to_owned();
    match cell.read() {
        None => Vec::new(),
        Some(KeyContent::Register { siblings, .. }) => siblings.iter().map(|s| text(&s.value)).collect(),
        Some(other) => panic!("{other:?}"),
    }
}

fn joined_with(cell: &Cell, changes: &[&Cell]) -> Cell {
    let mut cell = cell.clone();
    changes.iter().for_each(|change| cell.join(change).unwrap());
    cell
}

#[test]
fn a_put_replaces_seen_values_and_keeps_concurrent_ones() {
    let one = Cell::new().plan(&Edit::Set(value("one")), dot(1, 1), hlc_at(10), None).unwrap();
    let two = one.plan(&Edit::Set(value("two")), dot(2, 1), hlc_at(5), None).unwrap();
    assert_eq!(readable_values(&joined_with(&one, &[&two])), ["two"], "whatever the clocks say");
    assert_eq!(readable_values(&joined_with(&two, &[&one])), ["two"], "in whatever order they come");

    let three = one.plan(&Edit::Set(value("three")), dot(3, 1), hlc_at(7), None).unwrap();
    assert_eq!(
        readable_values(&joined_with(&one, &[&two, &three])),
        ["three", "two"],
        "both are kept, the later first"
    );
    assert!(joined_with(&one, &[&two]).has_items_unseen_by(&three));
    assert!(!one.has_items_unseen_by(&three));
}

#[test]
fn a_delete_removes_seen_values_permanently_and_keeps_concurrent_ones() {
    let one = Cell::new().plan(&Edit::Set(value("one")), dot(1, 1), hlc_at(1), None).unwrap();
    let deleted = one.plan(&Edit::Delete, dot(2, 1), hlc_at(2), None).unwrap();
    let concurrent = one.plan(&Edit::Set(value("two")), dot(3, 1), hlc_at(1), None).unwrap();
    assert!(joined_with(&deleted, &[&one, &one]).is_deleted());
    assert_eq!(readable_values(&joined_with(&one, &[&deleted, &concurrent])), ["two"]);
    assert_eq!(Cell::new().plan(&Edit::Delete, dot(1, 2), hlc_at(3), None), Err(CellError::NoSuchRecord));
    assert_eq!(deleted.plan(&Edit::Delete, dot(1, 2), hlc_at(3), None), Err(CellError::NoSuchRecord));
}

#[test]
fn a_join_beyond_the_cell_size_limit_is_refused_and_changes_nothing() {
    let big = "x".repeat(60_000);
    let put = |n| Cell::new().plan(&Edit::Set(value(&big)), dot(n, 1), hlc_at(1), None).unwrap();
    let four = joined_with(&Cell::new(), &[&put(1), &put(2), &put(3), &put(4)]);
    assert!(!four.is_too_large() && joined_with(&four, &[&put(5)]).is_too_large());
    let full = (5..=13).fold(four, |cell, n| joined_with(&cell, &[&put(n)]));
    let mut cell = full.clone();
    assert_eq!(cell.join(&put(14)), Err(CellError::Full));
    assert_eq!(cell, full);
    // A write that has seen all concurrent values replaces them, and frees the space.
    let one = full.plan(&Edit::Set(value("small")), dot(9, 2), hlc_at(2), None).unwrap();
    assert_eq!(readable_values(&joined_with(&full, &[&one])), ["small"]);
}

fn key() -> Key {
    "k".parse().unwrap()
}

fn verify(cell: &Cell, key: &str) -> bool {
    cell.verify(&key.parse().unwrap(), &Verifier::default(), OVERLAY)
}

/// A hostile owner alters an item or a removal, signs one with its own key,
/// or copies one from another key or overlay.
#[test]
fn a_forged_value_or_removal_fails_verification() {
    let one = put(1, 1, "one");
    let two = change(&one, &Edit::Set(value("two")), 1, 2);
    assert!(verify(&one, "k") && verify(&two, "k"));
    assert!(!verify(&one, "other"), "a value of another key");
    let deleted = change(&one, &Edit::Delete, 1, 2);
    assert!(verify(&deleted, "k") && !verify(&deleted, "other"), "a removal of another key");
    let elsewhere = OverlayId::from_bytes([2; 16]);
    assert!(!two.verify(&key(), &Verifier::default(), elsewhere));

    let invented = |forge: &dyn Fn(&mut Cell)| {
        let mut forged = two.clone();
        forge(&mut forged);
        assert_ne!(forged, two);
        !verify(&forged, "k")
    };
    assert!(invented(&|cell| cell.items.values_mut().for_each(|item| item.value = value("x"))));
    assert!(invented(&|cell| cell.items.values_mut().for_each(|item| item.hlc = hlc_at(99))));
    assert!(invented(&|cell| cell.items.values_mut().for_each(|item| item.expires = Some(NOW))));
    let (_, &proof) = two.removals.iter().next().unwrap();
    let mut all = two.context();
    all.insert_up_to(dot(3, u64::MAX));
    for proof in [
        proof,
        RemovalSignature { signer: node(2), ..proof },
        RemovalSignature { signature: UNSIGNED, ..proof },
    ] {
        assert!(invented(&|cell| cell.removals.insert(&all, proof)), "a removal of everything");
    }
}

#[test]
fn a_value_under_another_members_dot_fails_verification() {
    let mut taken = Cell::new().plan(&Edit::Set(value("x")), dot(1, 1), hlc_at(1), None).unwrap();
    taken.sign(&key(), signer(2));
    assert!(!verify(&taken, "k"));
}

#[test]
fn later_writes_replace_the_removals_that_they_have_seen() {
    let mut register = put(1, 1, "");
    for n in 2..100 {
        let writer = 1 + n as u8 % 5;
        register.join(&change(&register, &Edit::Set(value("x")), writer, n)).unwrap();
        assert_eq!((register.items.len(), register.removals.len()), (1, 1));
    }
    // Concurrent values stay in the cell until a write has seen all of them.
    let concurrent: Vec<Cell> = (6..9).map(|n| change(&register, &Edit::Set(value("y")), n, 1)).collect();
    let all = joined_with(&register, &concurrent.iter().collect::<Vec<_>>());
    assert_eq!((all.items.len(), all.removals.len()), (3, 1), "their removals are equal");
    let last = change(&all, &Edit::Delete, 1, 200);
    assert_eq!(joined_with(&all, &[&last]), last);
}

#[test]
fn decoding_refuses_a_cell_item_with_dot_counter_zero() {
    for counter in [0, 1] {
        let bytes = codec::encode(&put(1, counter, "a"));
        assert_eq!(codec::decode::<1_000, Cell>(&bytes).is_ok(), counter > 0);
    }
}

#[test]
fn the_size_estimate_of_concurrent_values_is_at_least_their_encoded_size() {
    let mut cell = Cell::new();
    for writer in 1..=50 {
        cell.join(&put(writer, 1_000, &format!("{writer:016}"))).unwrap();
    }
    assert_eq!((cell.items.len(), cell.removals.len()), (50, 50));
    let bytes = codec::encode(&cell).len();
    assert!(bytes <= cell.weight(), "{bytes} bytes, {} expected", cell.weight());
}

proptest! {
    #[test]
    fn the_join_of_cells_is_a_least_upper_bound(a in any_cell(), b in any_cell(), c in any_cell()) {
        let join = |x: &Cell, y: &Cell| joined_with(x, &[y]);
        prop_assert_eq!(join(&a, &b), join(&b, &a));
        prop_assert_eq!(join(&join(&a, &b), &c), join(&a, &join(&b, &c)));
        prop_assert_eq!(join(&a, &a), a.clone());
        prop_assert!(join(&a, &b).includes(&a) && join(&a, &b).includes(&b));
        let all = join(&join(&a, &b), &c);
        prop_assert!(verify(&all, "k"));
        let bytes = codec::encode(&all);
        prop_assert_eq!(codec::decode::<100_000, Cell>(&bytes).unwrap(), all);
    }
}

#[test]
fn an_expired_value_is_hidden_beside_a_concurrent_one() {
    let end = NOW.plus_ms(1);
    let lasting = Cell::new().plan(&Edit::Set(value("lasting")), dot(1, 1), hlc_at(1), None).unwrap();
    let brief = Cell::new().plan(&Edit::Set(value("brief")), dot(2, 1), hlc_at(2), Some(end)).unwrap();
    let both = joined_with(&lasting, &[&brief]);
    assert_eq!(both.read_at(NOW), both.read());
    assert_eq!(both.read_at(end), lasting.read());
    assert_eq!(brief.read_at(end), None);
}

#[test]
fn a_change_is_by_the_writer_of_the_new_value_even_if_that_loses() {
    let [early, late] =
        [1, 2].map(|n| Cell::new().plan(&Edit::Set(value("v")), dot(n, 1), hlc_at(n.into()), None).unwrap());
    let both = joined_with(&early, &[&late]);
    assert_eq!(both.latest_writer_since(Some(&late)), Some(replica(1).node));
    assert_eq!(both.latest_writer_since(None), Some(replica(2).node));
    assert_eq!(both.latest_writer_since(Some(&both)), None);
}
