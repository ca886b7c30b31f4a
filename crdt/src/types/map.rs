//! The map CRDT: the cells beneath a key.
//!
//! For example, the map `user` with the fields `name` and `age` is two cells. Their keys sort directly after
//! `user`, which is their *root*, so one scan reads the whole map.
//!
//! A map has no store of its own. Each field is a cell under a [`Key`] that contains the names of its fields,
//! and the map is a view of all cells beneath one key. So a map merges field by field, and two members that
//! differ in one field exchange only that field.
//! Fields may be of any kind, including maps.
//!
//! Deleting a map, or a field that is a map, is a batch: one write per cell beneath, each removing what it
//! has seen. Concurrently written fields survive, and with them the map.
//!
//! A key has one kind: a register with fields beneath is a conflict, which only concurrent writes can cause.

use crate::lease::{LeaseIndex, Shown};
use crate::{Cell, KeyContent};
use chinwag_base::Key;
use std::iter::Peekable;

/// Reads `key`, whose own cell is `cell`, with its fields. A key without visible fields is no map.
/// Consumes the cells of the key's fields from the front of `rest`.
pub(crate) fn read<'a>(
    lease_index: &LeaseIndex,
    key: &Key,
    cell: &Cell,
    rest: &mut Peekable<impl Iterator<Item = (&'a Key, &'a Cell)>>,
) -> Option<KeyContent> {
    let own = Shown::new(cell, lease_index).read();

    let mut fields = Vec::new();
    while let Some(&(next, cell)) = rest.peek()
        && let Some(name) = next.next_field_below(key)
    {
        // The 1 is the separator before the field's name.
        let is_direct_field = next.as_str().len() == key.as_str().len() + 1 + name.len();
        let content = if is_direct_field {
            rest.next();
            read(lease_index, next, cell, rest)
        } else {
            // A nested map has no cell of its own.
            let field = key.field(name).expect("a valid key, because a longer one begins with it");
            read(lease_index, &field, &Cell::EMPTY, rest)
        };
        if let Some(content) = content {
            fields.push((name.to_owned(), content));
        }
    }

    if fields.is_empty() {
        return own;
    }
    let map = KeyContent::Map(fields.into_iter().collect());
    // A key with a value of its own beside its fields has several kinds.
    match own {
        None => Some(map),
        Some(KeyContent::Conflict(mut reads)) => {
            reads.push(map);
            Some(KeyContent::Conflict(reads))
        }
        Some(read) => Some(KeyContent::Conflict(vec![read, map])),
    }
}
