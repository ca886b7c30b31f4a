//! Conversions from the types of the protocol crates to those of the API,
//! for all layers that show stored values.

use crate::{Bytes, Cell, CellKind, Content, Count, Expiry, Sibling};
use chinwag_base::{Key, NodeId};
use chinwag_crdt::{Dot, KeyContent, Kind, Lease, Replica};

/// The length of an [`id_suffix`].
pub const ID_SUFFIX_CHARS: usize = 4;

/// The API cell of a key or field, without a version.
pub fn to_api_cell(key: &Key, content: Content, expiries: &[chinwag_crdt::Expiry]) -> Cell {
    let field = |key: &Key| key.fields().map(str::to_owned).collect();
    let expiry = |expiry: &chinwag_crdt::Expiry| Expiry {
        field: field(&expiry.key),
        kind: cell_kind(expiry.kind),
        element: expiry.element.as_ref().map(Bytes::from),
        expires_unix_ms: if let Lease::Until { unix_ms, .. } = expiry.lease { Some(unix_ms) } else { None },
        ephemeral: expiry.lease == Lease::Ephemeral,
    };
    Cell { field: field(key), ..Cell::new(key.root_str(), content) }
        .expiring(expiries.iter().map(expiry).collect())
}

/// Converts a CRDT value to its API form. `author` returns the name of the member that wrote a dot.
pub fn content(read: &KeyContent, siblings: bool, author: &dyn Fn(&Dot) -> String) -> Content {
    match read {
        KeyContent::Register { value, siblings: all } => {
            // The values of a conflict are listed even without `siblings`.
            let is_listed = siblings || all.iter().any(|sibling| sibling.value != *value);
            let listed = if is_listed { chinwag_crdt::Sibling::distinct(all) } else { Vec::new() };
            let listed = listed.into_iter().map(|s| Sibling {
                value: Bytes::from(&s.value),
                origin: author(&s.dot),
                at_unix_ms: s.hlc.millis(),
                dot: dot_text(&s.dot),
            });
            Content::Register { value: value.into(), siblings: listed.collect() }
        }
        KeyContent::Counter(sum) => Content::Counter { count: Count(*sum) },
        KeyContent::Set(elements) => Content::Set { elements: elements.iter().map(Bytes::from).collect() },
        KeyContent::Flag => Content::Flag { on: true },
        KeyContent::Map(fields) => {
            let fields = fields.iter().map(|(field, read)| (field.clone(), content(read, siblings, author)));
            Content::Map { fields: fields.collect() }
        }
        KeyContent::Conflict(reads) => {
            Content::Conflict { contents: reads.iter().map(|r| content(r, siblings, author)).collect() }
        }
    }
}

/// The API form of a CRDT type.
pub const fn cell_kind(kind: Kind) -> CellKind {
    match kind {
        Kind::Register => CellKind::Register,
        Kind::Counter => CellKind::Counter,
        Kind::Set => CellKind::Set,
        Kind::Flag => CellKind::Flag,
        Kind::Map => CellKind::Map,
    }
}

/// Formats a dot as `NODE.GENERATION:COUNTER`.
pub fn dot_text(dot: &chinwag_crdt::Dot) -> String {
    format!("{}.{}:{}", dot.replica.node.short(), dot.replica.generation, dot.counter)
}

/// The last characters of a node id, which distinguish members of equal name.
pub fn id_suffix(id: &NodeId) -> String {
    let text = id.to_string();
    text[text.len() - ID_SUFFIX_CHARS..].to_owned()
}

/// The line of an export that has the content of `key` in `replica`; `None` if the key is absent.
pub fn exported_cell(replica: &Replica, key: &Key) -> Option<Cell> {
    let content = content(&replica.get(key)?, false, &|dot| dot.replica.node.short());
    Some(to_api_cell(key, content, &replica.expiries(key)))
}
