//! Finds out which values a DHT cell has replaced.
//!
//! A cell names the replaced values only by their dots, and a client never learns the dot of its put. So the
//! simulator notes the dot of each value that reaches a disk.

use crate::observation::Request;
use chinwag_base::{Key, Value};
use chinwag_crdt::{Dot, KeyContent, Sibling};
use chinwag_dht::{Cell, IndexEntry, RecordKey};
use std::collections::{BTreeMap, BTreeSet};

/// The puts of all clients, by key. Each put has a value of its own.
#[derive(Debug, Default)]
pub(super) struct RecordValues {
    puts: BTreeMap<Key, Vec<Put>>,
}

#[derive(Debug)]
struct Put {
    request: Request,
    value: Value,
    /// The dots with which the value has reached a disk. A put that is repeated has two.
    dots: BTreeSet<Dot>,
    is_answered: bool,
    /// Whether another put of the key was open at the same time.
    has_overlapped: bool,
}

impl RecordValues {
    pub(super) fn on_requested(&mut self, request: Request, key: Key, value: Value) {
        let puts = self.puts.entry(key).or_default();
        let mut has_overlapped = false;
        for open in puts.iter_mut().filter(|put| !put.is_answered) {
            open.has_overlapped = true;
            has_overlapped = true;
        }
        puts.push(Put { request, value, dots: BTreeSet::new(), is_answered: false, has_overlapped });
    }

    pub(super) fn on_answered(&mut self, request: Request) {
        if let Some(put) = self.puts.values_mut().flatten().find(|put| put.request == request) {
            put.is_answered = true;
        }
    }

    pub(super) fn on_written(&mut self, entry: &IndexEntry) {
        let (RecordKey::Cell(key), Some(cell)) = (&entry.key, entry.cell()) else { return };
        let Some(puts) = self.puts.get_mut(key) else { return };
        for sibling in siblings(cell) {
            if let Some(put) = puts.iter_mut().find(|put| put.value == sibling.value) {
                put.dots.insert(sibling.dot);
            }
        }
    }

    /// The values that `cell` contains or has replaced, as far as their dots are known.
    pub(super) fn seen_by(&self, key: &Key, cell: &Cell) -> Vec<Value> {
        let context = cell.context();
        self.values(key, |put| put.dots.iter().any(|dot| context.contains(*dot)))
    }

    /// The values that another put may have replaced before they reached any disk, so that their dots are
    /// unknown.
    pub(super) fn overtaken(&self, key: &Key) -> Vec<Value> {
        self.values(key, |put| put.dots.is_empty() && put.has_overlapped)
    }

    fn values(&self, key: &Key, is_wanted: impl Fn(&Put) -> bool) -> Vec<Value> {
        let puts = self.puts.get(key).into_iter().flatten();
        puts.filter(|put| is_wanted(put)).map(|put| put.value.clone()).collect()
    }
}

/// The live values of a cell.
pub(super) fn siblings(cell: &Cell) -> Vec<Sibling> {
    match cell.read() {
        Some(KeyContent::Register { siblings, .. }) => siblings,
        _ => Vec::new(),
    }
}
