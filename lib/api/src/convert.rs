//! Conversions from the types of the protocol crates to those of the API,
//! for all layers that show stored values.

use crate::{Bytes, Cell, CellKind, Content, Count, Expiry, Sibling, Token};
use chinwag_base::{Key, NodeId, ReplicaId, codec, hex};
use chinwag_crdt::{Dot, Dots, KeyContent, KeyRead, Kind, Lease, Replica};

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
    let distinct = |all| {
        let sibling = |s: &chinwag_crdt::Sibling| Sibling {
            value: Bytes::from(&s.value),
            origin: author(&s.dot),
            at_unix_ms: s.hlc.millis(),
            dot: dot_text(&s.dot),
        };
        chinwag_crdt::Sibling::distinct(all).into_iter().map(sibling).collect()
    };
    match read {
        KeyContent::Register { value, siblings: all } => {
            // The values of a conflict are listed even without `siblings`.
            let is_listed = siblings || all.iter().any(|sibling| sibling.value != *value);
            Content::Register {
                value: value.into(),
                siblings: if is_listed { distinct(all) } else { Vec::new() },
            }
        }
        KeyContent::Counter { total, siblings } => {
            Content::Counter { count: Count(*total), siblings: distinct(siblings) }
        }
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

/// The dots of one write: its replica, and the first and last counter.
pub type DotRange = (ReplicaId, u64, u64);

/// The token of one write, whose dots are consecutive: its [`DotRange`], if any, in hexadecimal.
pub fn write_token(dots: &[Dot]) -> Token {
    let range: Option<DotRange> =
        dots.first().zip(dots.last()).map(|(first, last)| (first.replica, first.counter, last.counter));
    Token::from(hex::encode(&codec::encode(&range)))
}

/// The token that names these writes: the token of each, separated by commas.
pub fn writes_token(dots: &Dots) -> Token {
    if dots.is_empty() {
        return write_token(&[]);
    }
    Token::from(Vec::from_iter(dots.iter().map(|dot| write_token(&[dot]).to_string())).join(","))
}

/// The last characters of a node id, which distinguish members of equal name.
pub fn id_suffix(id: &NodeId) -> String {
    let text = id.to_string();
    text[text.len() - ID_SUFFIX_CHARS..].to_owned()
}

/// The line of an export that has the content of `key` in `replica`; `None` if the key is absent.
pub fn exported_cell(replica: &Replica, key: &Key) -> Option<Cell> {
    Some(Cell { version: None, ..exported_read(key, &replica.read(key)?) })
}

/// The line of an export for a key that has been read.
pub fn exported_read(key: &Key, read: &KeyRead) -> Cell {
    let content = content(&read.content, false, &|dot| dot.replica.node.short());
    let includes = read.increments.as_ref().map(writes_token);
    Cell { version: read.version, includes, ..to_api_cell(key, content, &read.expiries) }
}
