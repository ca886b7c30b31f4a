//! Queries and replies for reading the replicated state.

use crate::bytes::{self, Bytes};
use chinwag_base::Digest;
use chinwag_base::key::printable;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt;
use unicode_normalization::UnicodeNormalization as _;

/// The query of `GET /v1/keys/KEY?json`, apart from `field`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CellQuery {
    /// Include a register's `siblings` even if the register has only one value.
    /// The flag needs no value: `?siblings`.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub siblings: bool,
    /// Reply only once these writes are visible on the daemon: tokens from write replies,
    /// separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Token>,
    /// How long to wait for the writes in `token` to become visible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

/// The reply to `GET /v1/keys/KEY?json`: the content of a key, or of one of its fields.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cell {
    /// The key.
    pub key: String,
    /// The path of the requested field; empty for the key itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub field: Vec<String>,
    /// The type and the value.
    #[serde(flatten)]
    pub content: Content,
    /// The earliest expiry of any value in the cell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_unix_ms: Option<u64>,
    /// Whether any value in the cell is ephemeral, so that it expires when the daemon that wrote it stops.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ephemeral: bool,
    /// Each value that expires, if the content is a set, a map or a conflict.
    /// If the list is empty, `expires_unix_ms` and `ephemeral` apply to the whole content.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expiries: Vec<Expiry>,
    /// The version to pass to a conditional write. Every write to the key changes the version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<Digest>,
    /// In an export, if the cell has a counter: the increments that it includes. They would count twice if
    /// they arrived after an import of the cell.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub includes: Option<Token>,
}

impl Cell {
    /// A cell without a version and without an expiry.
    pub fn new(key: impl Into<String>, content: Content) -> Self {
        Cell {
            key: key.into(),
            field: Vec::new(),
            content,
            expires_unix_ms: None,
            ephemeral: false,
            expiries: Vec::new(),
            version: None,
            includes: None,
        }
    }

    /// Sets the expiries of the cell's values.
    pub fn expiring(self, expiries: Vec<Expiry>) -> Self {
        let is_one_value = matches!(self.content, Content::Register { .. } | Content::Flag { .. });
        Cell {
            expires_unix_ms: expiries.iter().filter_map(|expiry| expiry.expires_unix_ms).min(),
            ephemeral: expiries.iter().any(|expiry| expiry.ephemeral),
            expiries: if is_one_value { Vec::new() } else { expiries },
            ..self
        }
    }
}

/// The spelling in which [`CellsQuery::search`] compares texts: lower case, in Unicode's form NFC.
pub fn search_form(text: &str) -> String {
    if text.is_ascii() {
        text.to_ascii_lowercase()
    } else {
        text.nfc().flat_map(char::to_lowercase).collect()
    }
}

/// A key, or a field of it, for messages: `key[field][field]`.
pub fn key_path(key: &str, field: &[String]) -> String {
    let fields: String = field.iter().map(|name| format!("[{}]", printable(name))).collect();
    format!("{}{fields}", printable(key))
}

/// The expiry of one register value, set element or flag.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expiry {
    /// The path of the field that contains the value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub field: Vec<String>,
    /// The type of the expiring value: register, set or flag.
    pub kind: Kind,
    /// The expiring element, if the value belongs to a set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub element: Option<Bytes>,
    /// The expiry time, unless the value is ephemeral.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_unix_ms: Option<u64>,
    /// Whether the value expires when the daemon that wrote it stops.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ephemeral: bool,
}

/// The type of a cell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Kind {
    /// One value.
    Register,
    /// A number that increments add to.
    Counter,
    /// A set of elements.
    Set,
    /// A flag. A disabled flag is deleted.
    Flag,
    /// Named fields, each of any type.
    Map,
    /// Several types that were written concurrently.
    Conflict,
}

/// Writes the variant's name as it appears in JSON.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The content of a cell, tagged by `"kind"`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Content {
    /// A register. Of concurrent values, `value` is the winner.
    Register {
        /// The value.
        #[serde(flatten, with = "bytes::field")]
        value: Bytes,
        /// All concurrent values, the winner first.
        /// A single value is listed only if the query has `?siblings`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        siblings: Vec<Sibling>,
    },
    /// A counter's sum.
    Counter {
        /// The sum.
        count: Count,
        /// If concurrent imports differ: the sum under each of them, in decimal digits, the winner first.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        siblings: Vec<Sibling>,
    },
    /// A set's elements, sorted.
    Set {
        /// The elements.
        elements: Vec<Bytes>,
    },
    /// A flag that is on.
    Flag {
        /// Always true, because a disabled flag is deleted.
        on: bool,
    },
    /// A map's fields, by name.
    Map {
        /// The fields.
        fields: BTreeMap<String, Content>,
    },
    /// Values of several types, written concurrently to one key. `chinwag del --kind` resolves the conflict.
    Conflict {
        /// The content of each type.
        contents: Vec<Content>,
    },
}

impl Content {
    /// A counter without a conflict.
    pub const fn counter(count: i128) -> Self {
        Content::Counter { count: Count(count), siblings: Vec::new() }
    }

    /// The concurrent values of a register or a counter, the winner first. Two or more are a conflict.
    pub fn siblings(&self) -> &[Sibling] {
        match self {
            Content::Register { siblings, .. } | Content::Counter { siblings, .. } => siblings,
            _ => &[],
        }
    }

    /// A register's value; `None` for another type.
    pub fn value(&self) -> Option<&Bytes> {
        if let Content::Register { value, .. } = self { Some(value) } else { None }
    }

    /// A register's value as text; `None` for another type, or if the value is not UTF-8.
    pub fn text(&self) -> Option<&str> {
        self.value()?.as_text()
    }

    /// A counter's sum; `None` for another type.
    pub fn count(&self) -> Option<i128> {
        if let Content::Counter { count, .. } = self { Some(count.0) } else { None }
    }

    /// A set's elements, sorted; `None` for another type.
    pub fn elements(&self) -> Option<&[Bytes]> {
        if let Content::Set { elements } = self { Some(elements) } else { None }
    }

    /// The total size in bytes of the content's values, elements and field names.
    pub fn bytes(&self) -> usize {
        match self {
            Content::Register { value, siblings } => {
                let beside = siblings.iter().map(|sibling| sibling.value.as_bytes().len());
                value.as_bytes().len() + beside.sum::<usize>()
            }
            Content::Counter { .. } => size_of::<Count>(),
            Content::Set { elements } => elements.iter().map(|element| element.as_bytes().len()).sum(),
            Content::Flag { .. } => size_of::<bool>(),
            Content::Map { fields } => {
                fields.iter().map(|(name, content)| name.len() + content.bytes()).sum()
            }
            Content::Conflict { contents } => contents.iter().map(Content::bytes).sum(),
        }
    }

    /// The content of each type: several for a conflict, and otherwise this content.
    pub fn types(&self) -> &[Content] {
        if let Content::Conflict { contents } = self { contents } else { std::slice::from_ref(self) }
    }

    /// Reverses [`types`](Self::types); `None` if there is no type.
    pub fn from_types(mut contents: Vec<Content>) -> Option<Content> {
        if contents.len() > 1 { Some(Content::Conflict { contents }) } else { contents.pop() }
    }

    /// Whether the content has this type, alone or in a conflict.
    pub fn has_type(&self, kind: Kind) -> bool {
        self.types().iter().any(|content| content.kind() == kind)
    }

    /// The type of the content.
    pub const fn kind(&self) -> Kind {
        match self {
            Content::Register { .. } => Kind::Register,
            Content::Counter { .. } => Kind::Counter,
            Content::Set { .. } => Kind::Set,
            Content::Flag { .. } => Kind::Flag,
            Content::Map { .. } => Kind::Map,
            Content::Conflict { .. } => Kind::Conflict,
        }
    }
}

/// One of several concurrent values of a register or a counter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sibling {
    /// The value.
    #[serde(flatten, with = "bytes::field")]
    pub value: Bytes,
    /// The name of the member that wrote the value.
    pub origin: String,
    /// The time of the write, by the writer's clock.
    pub at_unix_ms: u64,
    /// The write's dot as the log prints it: writer, generation and counter.
    #[serde(default)]
    pub dot: String,
}

/// A counter's sum. In JSON it is a number if it fits 64 bits, and otherwise a string of decimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, derive_more::Display)]
pub struct Count(pub i128);

impl Serialize for Count {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match i64::try_from(self.0) {
            Ok(small) => s.serialize_i64(small),
            Err(_) => s.collect_str(&self.0),
        }
    }
}

impl<'de> Deserialize<'de> for Count {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(
            untagged,
            expecting = "a count is a whole number, in quotation marks if it needs more than 64 bits"
        )]
        enum Form {
            Small(i64),
            Text(String),
        }
        match Form::deserialize(d)? {
            Form::Small(n) => Ok(Count(n.into())),
            Form::Text(text) => text
                .parse()
                .map(Count)
                .map_err(|_| serde::de::Error::custom("a count is a whole number of at most 128 bits")),
        }
    }
}

/// The query of `GET /v1/keys/KEY`, apart from `field`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyQuery {
    /// Reply only once these writes are visible on the daemon: tokens from write replies,
    /// separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Token>,
    /// How long to wait for the writes in `token` to become visible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

/// The query of `GET /v1/keys`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeysQuery {
    /// A [`Pattern`](crate::Pattern) that selects keys; all keys if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// Only keys on which concurrent writes have left several values or types, in the key or in a field.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub conflicts: bool,
    /// The page size, capped at [`KEYS_PAGE_MAX`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// Where the page starts. Pass the `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// Reply only once these writes are visible on the daemon: tokens from write replies,
    /// separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Token>,
    /// How long to wait for the writes in `token` to become visible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

/// The maximum number of keys in one page. Even with keys of the largest size, a page stays below a megabyte.
pub const KEYS_PAGE_MAX: u32 = 1_000;

/// `GET /v1/keys`: one page, sorted by key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    /// The keys.
    pub keys: Vec<KeyRow>,
    /// The value to pass as `cursor` to get the next page; null on the last page.
    pub next: Option<String>,
}

/// The query of `GET /v1/keys?values`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CellsQuery {
    /// A [`Pattern`](crate::Pattern) that selects keys; all keys if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    /// Only keys that contain this text, in which no character is special.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contains: Option<String>,
    /// The same, regardless of letter case and of how accents are encoded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub search: Option<String>,
    /// Only keys with concurrent values or types, as for [`KeysQuery`].
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub conflicts: bool,
    /// Include the `siblings` of registers even if they have only one value.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub siblings: bool,
    /// Give each cell with a counter its [`includes`](Cell::includes), as an export does.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub includes: bool,
    /// The page size, capped by [`CELLS_PAGE_MAX`] and [`CELLS_PAGE_BYTES_MAX`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
    /// Where the page starts. Pass the `next` of the previous page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
    /// Reply only once these writes are visible on the daemon: tokens from write replies,
    /// separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<Token>,
    /// How long to wait for the writes in `token` to become visible.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
}

/// The maximum number of cells in one page.
pub const CELLS_PAGE_MAX: u32 = KEYS_PAGE_MAX;

/// A page ends once its keys, values and elements reach this many bytes.
/// The last cell can take the page over the limit.
pub const CELLS_PAGE_BYTES_MAX: usize = 256 * 1024;

/// `GET /v1/keys?values`: one page, sorted by key.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Cells {
    /// The cells.
    pub cells: Vec<Cell>,
    /// The value to pass as `cursor` to get the next page; null on the last page.
    pub next: Option<String>,
}

/// A key and its type.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRow {
    /// The key.
    pub key: String,
    /// The type of the key's cell.
    pub kind: Kind,
}

/// An opaque identifier of a write: its dots. A read on any member can wait until the write is visible.
/// Queries accept several tokens, separated by commas.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Display,
)]
#[serde(transparent)]
pub struct Token(String);

impl Token {
    /// The token's text, which another process can turn into a token again with [`Token::from`].
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The text is not checked here. A read with an invalid token fails.
impl From<String> for Token {
    fn from(text: String) -> Self {
        Token(text)
    }
}

impl From<&str> for Token {
    fn from(text: &str) -> Self {
        Token(text.to_owned())
    }
}
