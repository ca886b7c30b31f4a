//! Compares an undo file with the earlier values that `chinwag history` lists.

use super::UndoFile;
use crate::ops::keys::key::parse_field;
use chinwag_api::{Bytes, Cell, Content};
use chinwag_base::Key;
use chinwag_base::limits::PAST_BYTES_MAX;
use chinwag_os::clock;
use chinwag_store::Past;
use std::fs::File;
use std::io::BufReader;

/// Whether `past` has each value of the file. It blocks.
pub(super) fn has_all_values(past: &Past, file: &UndoFile) -> bool {
    if file.bytes > PAST_BYTES_MAX as u64 {
        return false;
    }
    let Ok(file) = File::open(&file.path) else { return false };
    for cell in serde_json::Deserializer::from_reader(BufReader::new(file)).into_iter::<Cell>() {
        let Ok(cell) = cell else { return false };
        let Ok(key) = parse_field(&cell.key, &cell.field) else { return false };
        if !has_content(past, &key, &cell.content) {
            return false;
        }
    }
    true
}

fn has_content(past: &Past, key: &Key, content: &Content) -> bool {
    match content {
        Content::Register { value, siblings } => {
            let earlier = past.timed_writes(key, clock::wall(), |_| String::new());
            let has = |value: &Bytes| earlier.iter().any(|timed| timed.write.what.value() == Some(value));
            has(value) && siblings.iter().all(|sibling| has(&sibling.value))
        }
        Content::Map { fields } => fields
            .iter()
            .all(|(name, content)| key.field(name).is_ok_and(|field| has_content(past, &field, content))),
        // Only registers have a history, and a conflict has another type too.
        _ => false,
    }
}
