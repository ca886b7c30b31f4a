//! Finds the conflicts of keys, so that a document names them, and a watch reports each one once.
//!
//! On the member whose value wins, a conflict changes no value. Its user must learn of it all the same,
//! because the next `set` there replaces the other member's value.

use crate::commands::get::note_versions;
use crate::context::Context;
use crate::render::text;
use crate::render::value::key_arguments;
use chinwag_api::{Cell, Content};
use std::collections::BTreeSet;
use std::io;

/// Of many keys in conflict, only this many are named.
const LISTED_MAX: usize = 10;

/// The concurrent values of one key or field.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Conflict {
    key: String,
    field: Vec<String>,
    /// The ids of the writes, so that a later conflict of the same key differs.
    dots: Vec<String>,
}

/// The conflicts of a key and of its fields.
pub(super) fn of(cell: &Cell) -> BTreeSet<Conflict> {
    let mut found = BTreeSet::new();
    collect(&cell.key, &[], &cell.content, &mut found);
    found
}

fn collect(key: &str, field: &[String], content: &Content, found: &mut BTreeSet<Conflict>) {
    match content {
        Content::Register { siblings, .. } | Content::Counter { siblings, .. } if siblings.len() > 1 => {
            let dots = siblings.iter().map(|sibling| sibling.dot.clone()).collect();
            found.insert(Conflict { key: key.to_owned(), field: field.to_vec(), dots });
        }
        Content::Map { fields } => {
            for (name, content) in fields {
                collect(key, &[field, std::slice::from_ref(name)].concat(), content, found);
            }
        }
        _ => {}
    }
}

pub(super) fn note(context: &mut Context, conflicts: &[Conflict]) -> io::Result<()> {
    for Conflict { key, field, dots } in conflicts.iter().take(LISTED_MAX) {
        note_versions(context, "get", &key_arguments(key, field), dots.len())?;
    }
    let more = conflicts.len().saturating_sub(LISTED_MAX);
    if more > 0 {
        let list = context.out.localize_hint("chinwag keys -l");
        context.out.note(&format!("and {}: {list}", text::count(more as u64, "more conflict")))?;
    }
    Ok(())
}
