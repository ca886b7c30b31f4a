//! Recognizes an import of keys that were saved from a damaged store.
//!
//! Another member may still have these keys. If an import wrote them again, a counter would count twice.

use chinwag_api::{Cell, UnsentOrigin};
use chinwag_store::unsent;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufReader, Seek as _};
use std::path::Path;

/// Whether `imported` gives a key the content that it has in a pending file of the data directory `dir`, as
/// each excerpt of that file does.
pub(super) fn is_pending(dir: &Path, mut imported: &File) -> io::Result<bool> {
    let mut pending = BTreeMap::new();
    for saved in unsent::list(dir) {
        if saved.origin == UnsentOrigin::Salvaged
            && let Ok(file) = File::open(&saved.file)
        {
            pending.extend(cells_in(file).map(|cell| (cell.key, cell.content)));
        }
    }
    imported.rewind()?;
    let is_pending =
        !pending.is_empty() && cells_in(imported).any(|cell| pending.get(&cell.key) == Some(&cell.content));
    imported.rewind()?;
    Ok(is_pending)
}

fn cells_in(file: impl io::Read) -> impl Iterator<Item = Cell> {
    serde_json::Deserializer::from_reader(BufReader::new(file)).into_iter().map_while(Result::ok)
}
