//! Keys and values of the replicated state.

pub use crate::escape::{has_unprintable, is_unprintable, printable};

use crate::codec;
use crate::escape::is_printable_ascii;
use crate::limits::{KEY_BYTES_MAX, MAP_DEPTH_MAX, VALUE_BYTES_MAX};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smol_str::SmolStr;
use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// Why a key or a value is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("a key needs at least one character")]
    Empty,
    /// The key is longer than [`KEY_BYTES_MAX`].
    #[error("a key has at most {KEY_BYTES_MAX} bytes, this one has {len}")]
    TooLong {
        /// The key's length in bytes.
        len: usize,
    },
    /// A character that could control a terminal or change the text direction. It is printed escaped.
    #[error("a key has no control characters; this one has {} at byte {at}", found.escape_unicode())]
    Character {
        /// The first offending character.
        found: char,
        /// The character's position in the key, in bytes.
        at: usize,
    },
    /// A field without a name.
    #[error("a field needs at least one character")]
    FieldEmpty,
    /// Too many levels of fields.
    #[error("fields are nested {MAP_DEPTH_MAX} deep at most")]
    TooDeep,
    /// A value over its limit.
    #[error("a value has at most {VALUE_BYTES_MAX} bytes, this one has {len}")]
    ValueTooLong {
        /// The value's length in bytes.
        len: usize,
    },
}

/// A key: `namespace/key`, UTF-8 without control characters. A key without a slash is in the namespace "".
/// Cloning is cheap, and a key of up to 23 bytes needs no allocation.
///
/// A map has no cell of its own: each field is a cell, whose key consists of the map's key and the names of
/// the fields down to it. So fields are merged, sent and repaired individually. The parts are separated by
/// U+001F, which names can't contain and which sorts before all their characters: the fields of a key
/// directly follow it, and keys sort like the lists of their parts.
/// Text typed by a person is parsed as a key without fields.
#[derive(Clone, PartialEq, Eq, Hash, derive_more::Debug)]
#[debug("{:?}", self.to_string())]
pub struct Key(SmolStr);

/// Compares keys as text. Written by hand so that it is inlined, because map lookups compare keys constantly.
impl Ord for Key {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.as_bytes().cmp(other.0.as_bytes())
    }
}

impl PartialOrd for Key {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Key {
    #[inline]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The part before the first slash, or "".
    pub fn namespace(&self) -> &str {
        self.root_str().split_once('/').map_or("", |(namespace, _)| namespace)
    }

    /// The key without fields.
    pub fn root(&self) -> Key {
        if self.has_fields() { Key(self.root_str().into()) } else { self.clone() }
    }

    /// The key without fields, as text.
    pub fn root_str(&self) -> &str {
        self.0.split(FIELD).next().unwrap_or_default()
    }

    /// The field names on the path from the root key to this key; empty for a root key.
    pub fn fields(&self) -> impl Iterator<Item = &str> {
        self.0.split(FIELD).skip(1)
    }

    /// Whether this key names a field of a map.
    pub fn has_fields(&self) -> bool {
        self.0.as_bytes().contains(&(FIELD as u8))
    }

    /// Returns the key of the field `name` beneath this key.
    ///
    /// # Errors
    /// A name that is empty or has control characters, too many levels,
    /// or more than [`KEY_BYTES_MAX`] in all.
    pub fn field(&self, name: &str) -> Result<Key, KeyError> {
        if let Some(at) = name.find(FIELD) {
            return Err(KeyError::Character { found: FIELD, at });
        }
        let key = Key(format!("{}{FIELD}{name}", self.0).into());
        key.check().map(|()| key)
    }

    /// A bound for range scans: the lowest key that sorts after this key's root and all of the root's fields.
    pub fn bound_after_root_fields(&self) -> Key {
        Key(format!("{}{}", self.root_str(), char::from(FIELD as u8 + 1)).into())
    }

    /// Whether this key is a field of `other`, at any depth.
    pub fn is_beneath(&self, other: &Key) -> bool {
        self.0.strip_prefix(&*other.0).is_some_and(|rest| rest.starts_with(FIELD))
    }

    /// The keys that contain this field, from the nearest to the root.
    pub fn parents(&self) -> impl Iterator<Item = Key> + '_ {
        self.0.rmatch_indices(FIELD).map(|(at, _)| Key(self.0[..at].into()))
    }

    /// If this key is beneath `other`: the next field name on the path from `other`.
    pub fn next_field_below<'a>(&'a self, other: &Key) -> Option<&'a str> {
        let rest = self.0.strip_prefix(&*other.0)?.strip_prefix(FIELD)?;
        rest.split(FIELD).next()
    }

    fn check(&self) -> Result<(), KeyError> {
        if self.0.len() > KEY_BYTES_MAX {
            return Err(KeyError::TooLong { len: self.0.len() });
        }
        // Most keys are printable ASCII and need no check per character.
        if !self.0.is_empty() && is_printable_ascii(&self.0) {
            return Ok(());
        }
        let mut at = 0;
        for (level, name) in self.0.split(FIELD).enumerate() {
            if name.is_empty() {
                return Err(if level == 0 { KeyError::Empty } else { KeyError::FieldEmpty });
            }
            if level > MAP_DEPTH_MAX {
                return Err(KeyError::TooDeep);
            }
            if let Some((within, found)) = name.char_indices().find(|(_, c)| is_unprintable(*c)) {
                return Err(KeyError::Character { found, at: at + within });
            }
            at += name.len() + FIELD.len_utf8();
        }
        Ok(())
    }
}

/// The separator between a key and the names of fields.
const FIELD: char = '\u{1f}';

impl FromStr for Key {
    type Err = KeyError;
    fn from_str(s: &str) -> Result<Self, KeyError> {
        match s.find(FIELD) {
            Some(at) => Err(KeyError::Character { found: FIELD, at }),
            None => Key::try_from(s),
        }
    }
}

/// Parses the encoded form, which may have fields.
impl TryFrom<&str> for Key {
    type Error = KeyError;
    fn try_from(s: &str) -> Result<Self, KeyError> {
        let key = Key(s.into());
        key.check().map(|()| key)
    }
}

/// Parses the encoded form, which may have fields.
impl TryFrom<String> for Key {
    type Error = KeyError;
    fn try_from(s: String) -> Result<Self, KeyError> {
        Key::try_from(s.as_str())
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        /// A visitor that builds the key with a single copy of the text.
        struct Text;
        impl Visitor<'_> for Text {
            type Value = Key;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a key")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<Key, E> {
                Key::try_from(text).map_err(E::custom)
            }
        }
        deserializer.deserialize_str(Text)
    }
}

/// Prints `key` or `key[field][field]`.
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.has_fields() {
            return f.pad(&self.0);
        }
        let fields: String = self.fields().map(|name| format!("[{name}]")).collect();
        f.pad(&format!("{}{fields}", self.root_str()))
    }
}

/// A value: bytes, usually text. Cloning is cheap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value(Arc<[u8]>);

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        codec::bytes::serialize(&self.0, serializer)
    }
}

impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Value::new(codec::bytes::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl Value {
    /// The value of these bytes.
    ///
    /// # Errors
    /// [`KeyError::ValueTooLong`] above [`VALUE_BYTES_MAX`].
    pub fn new(bytes: impl Into<Arc<[u8]>>) -> Result<Self, KeyError> {
        let bytes = bytes.into();
        if bytes.len() > VALUE_BYTES_MAX {
            return Err(KeyError::ValueTooLong { len: bytes.len() });
        }
        Ok(Value(bytes))
    }

    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The bytes, without copying them.
    pub fn to_shared(&self) -> Arc<[u8]> {
        self.0.clone()
    }

    /// The text, if the value is text.
    pub fn as_text(&self) -> Option<&str> {
        std::str::from_utf8(&self.0).ok()
    }
}

impl TryFrom<Vec<u8>> for Value {
    type Error = KeyError;
    fn try_from(bytes: Vec<u8>) -> Result<Self, KeyError> {
        Value::new(bytes)
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.as_text() {
            Some(text) => fmt::Debug::fmt(text, f),
            None => write!(f, "<{} bytes>", self.0.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn keys_have_no_control_characters() {
        assert_eq!("greeting".parse::<Key>().unwrap().namespace(), "");
        assert_eq!("app/a/b".parse::<Key>().unwrap().namespace(), "app");
        assert_eq!("".parse::<Key>(), Err(KeyError::Empty));
        assert_eq!("k".repeat(513).parse::<Key>(), Err(KeyError::TooLong { len: 513 }));
        for bad in ["a\u{1b}[2J", "a\nb", "a\u{202e}b", "\u{9b}", "\u{feff}x"] {
            let error = bad.parse::<Key>().unwrap_err();
            assert!(!error.to_string().contains(is_unprintable), "{error}");
        }
        assert_eq!(printable("a\u{1b}[2J"), "a\\u{1b}[2J");
        assert_eq!(printable("größe"), "größe");
    }

    #[test]
    fn fields_sort_directly_after_their_key() {
        let root: Key = "app/user".parse().unwrap();
        let name = root.field("name").unwrap();
        let city = root.field("address").unwrap().field("city").unwrap();

        assert_eq!(
            (name.root(), name.namespace(), name.to_string()),
            (root.clone(), "app", "app/user[name]".into())
        );
        assert_eq!(city.fields().collect::<Vec<_>>(), ["address", "city"]);
        assert_eq!(
            city.parents().map(|key| key.to_string()).collect::<Vec<_>>(),
            ["app/user[address]", "app/user"]
        );
        assert_eq!((city.next_field_below(&root), city.next_field_below(&name)), (Some("address"), None));
        assert_eq!(root.field("a/b").unwrap().root().field("x").unwrap().namespace(), "app");
        assert_eq!("plain".parse::<Key>().unwrap().field("a/b").unwrap().namespace(), "");

        let near: Vec<Key> =
            ["app/user", "app/user ", "app/user!", "app/user0"].map(|k| k.parse().unwrap()).into();
        let mut sorted = [near.clone(), vec![city.clone(), name.clone()]].concat();
        sorted.sort();
        assert_eq!(sorted, [&[root.clone(), city.clone(), name][..], &near[1..]].concat());

        assert_eq!(root.field(""), Err(KeyError::FieldEmpty));
        assert_matches!(root.field("a\u{1f}b"), Err(KeyError::Character { .. }));
        assert_matches!(root.field("a\nb"), Err(KeyError::Character { at: 10, .. }));
        assert!(
            matches!("app/user\u{1f}name".parse::<Key>(), Err(KeyError::Character { at: 8, .. })),
            "not typed"
        );
        let deep = (0..MAP_DEPTH_MAX).try_fold(root.clone(), |key, _| key.field("x")).unwrap();
        assert_eq!(deep.field("x"), Err(KeyError::TooDeep));
        assert_matches!(root.field(&"x".repeat(KEY_BYTES_MAX)), Err(KeyError::TooLong { .. }));

        for travels in [&root, &city, &deep] {
            assert_eq!(codec::decode::<1_000, Key>(&codec::encode(travels)).as_ref(), Ok(travels));
        }
        for bad in ["", "\u{1f}", "a\u{1f}", "\u{1f}a", "a\u{1f}\u{1f}b"] {
            assert!(codec::decode::<1_000, Key>(&codec::encode(&bad)).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn a_value_is_encoded_as_its_bytes_and_a_false_length_is_refused() {
        for len in [0, 1, 250, 251, 5_000, VALUE_BYTES_MAX] {
            let value = Value::new(vec![7; len]).unwrap();
            let bytes = codec::encode(&value);
            assert_eq!(bytes, codec::encode(&vec![7_u8; len]), "as a sequence of numbers is");
            assert_eq!(codec::decode::<100_000, Value>(&bytes), Ok(value));
        }
        let too_long = codec::encode(&vec![7_u8; VALUE_BYTES_MAX + 1]);
        assert!(codec::decode::<100_000, Value>(&too_long).is_err());
        // A length of four thousand million without any bytes.
        assert!(codec::decode::<100_000, Value>(&[252, 0xff, 0xff, 0xff, 0xff]).is_err());
        let json = value_from_numbers(&[1, 2, 3]);
        assert_eq!(json.as_bytes(), [1, 2, 3]);
    }

    /// Deserializes a value from a sequence of numbers, as formats without a byte-string type (such as JSON)
    /// provide it.
    fn value_from_numbers(numbers: &[u8]) -> Value {
        use serde::de::value::{Error, SeqDeserializer};
        let seq = SeqDeserializer::<_, Error>::new(numbers.iter().copied());
        Value::deserialize(seq).unwrap()
    }

    #[test]
    fn values_over_the_size_limit_are_refused() {
        assert!(Value::new(vec![0; VALUE_BYTES_MAX]).is_ok());
        assert_matches!(Value::new(vec![0; VALUE_BYTES_MAX + 1]), Err(KeyError::ValueTooLong { .. }));
    }
}
