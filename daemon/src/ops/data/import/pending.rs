//! Recognizes an import of keys that were saved from a damaged store.
//!
//! Another member may still have these keys. If an import wrote them again, a counter would count twice.

use super::source::{self, ReadOptions};
use chinwag_api::{Cell, Failure, UnsentOrigin};
use chinwag_store::unsent;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;

/// Whether `imported` gives a key the content that it has in a pending file of the data directory `dir`, as
/// each excerpt of that file does.
///
/// # Errors
/// As [`source::send_pages`].
pub(super) fn is_pending(dir: &Path, imported: &File, options: &ReadOptions) -> Result<bool, Failure> {
    let mut pending = BTreeMap::new();
    for (path, origin) in unsent::files(dir) {
        if origin == UnsentOrigin::Salvaged
            && let Ok(file) = File::open(path)
        {
            pending.extend(cells_in(file).map(|cell| (cell.key, cell.content)));
        }
    }
    if pending.is_empty() {
        return Ok(false);
    }

    let mut is_pending = false;
    source::read(imported, options, &mut |record| {
        is_pending = pending.get(&record.cell.key) == Some(&record.cell.content);
        !is_pending
    })?;
    Ok(is_pending)
}

fn cells_in(file: impl io::Read) -> impl Iterator<Item = Cell> {
    serde_json::Deserializer::from_reader(BufReader::new(file)).into_iter().map_while(Result::ok)
}
