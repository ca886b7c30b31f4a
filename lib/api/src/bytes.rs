//! Values in JSON: a string if they are UTF-8, and base64 otherwise.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chinwag_base::Value;
use chinwag_base::key::{KeyError, has_unprintable, printable};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::sync::Arc;

/// The bytes of a value or of a set's element. In a JSON list they are a string, or `{"base64": "…"}` if not
/// UTF-8; as a struct field with `#[serde(flatten, with = "bytes::field")]`,
/// they are `value` or `value_base64`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize, derive_more::From)]
#[from(Vec<u8>, &[u8])]
#[serde(from = "TextOrBase64", into = "TextOrBase64")]
pub struct Bytes(Arc<[u8]>);

impl Bytes {
    /// Returns the raw bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the bytes as text, if they are UTF-8.
    pub fn as_text(&self) -> Option<&str> {
        std::str::from_utf8(&self.0).ok()
    }

    pub(crate) fn to_base64(&self) -> String {
        STANDARD.encode(&self.0)
    }

    pub(crate) fn from_base64(text: &str) -> Result<Self, String> {
        STANDARD.decode(text).map(Bytes::from).map_err(|e| e.to_string())
    }

    /// Converts the bytes to a [`Value`].
    ///
    /// # Errors
    /// [`KeyError::ValueTooLong`] above the limit of a value.
    pub fn to_value(&self) -> Result<Value, KeyError> {
        Value::new(self.0.clone())
    }
}

/// Writes quoted text with control characters escaped, or the length if the bytes are not UTF-8.
impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.as_text() {
            Some(text) if !has_unprintable(text) && !text.contains('\\') && !text.contains('"') => {
                write!(f, "\"{text}\"")
            }
            Some(text) => {
                let escaped = text.replace('\\', "\\\\").replace('"', "\\\"");
                let escaped = escaped.replace('\n', "\\n").replace('\t', "\\t").replace('\r', "\\r");
                write!(f, "\"{}\"", printable(&escaped))
            }
            None => write!(f, "<{} bytes>", self.0.len()),
        }
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Shares the value's memory.
impl From<&Value> for Bytes {
    fn from(value: &Value) -> Self {
        Bytes(value.to_shared())
    }
}

impl From<&str> for Bytes {
    fn from(text: &str) -> Self {
        text.as_bytes().into()
    }
}

impl From<String> for Bytes {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

/// Bytes that are base64 in JSON whether or not they are text.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Base64(pub Vec<u8>);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        STANDARD.decode(String::deserialize(d)?).map(Base64).map_err(serde::de::Error::custom)
    }
}

/// The JSON form of a list item.
#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "expected a string or {\"base64\": \"…\"}")]
enum TextOrBase64 {
    Text(String),
    Binary { base64: Base64 },
}

impl From<TextOrBase64> for Bytes {
    fn from(item: TextOrBase64) -> Self {
        match item {
            TextOrBase64::Text(text) => text.into(),
            TextOrBase64::Binary { base64 } => base64.0.into(),
        }
    }
}

impl From<Bytes> for TextOrBase64 {
    fn from(bytes: Bytes) -> Self {
        match String::from_utf8(bytes.0.to_vec()) {
            Ok(text) => TextOrBase64::Text(text),
            Err(error) => TextOrBase64::Binary { base64: Base64(error.into_bytes()) },
        }
    }
}

/// Serde functions that encode `Bytes` as the struct field `value` or `value_base64`.
pub mod field {
    use super::{Base64, Bytes};
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};
    use std::borrow::Cow;

    #[derive(Serialize, Deserialize)]
    struct Fields<'a> {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        value: Option<Cow<'a, str>>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        value_base64: Option<Base64>,
    }

    /// Writes `value`, or `value_base64` where the bytes are not text.
    ///
    /// # Errors
    /// Only those of the serializer.
    pub fn serialize<S: Serializer>(bytes: &Bytes, s: S) -> Result<S::Ok, S::Error> {
        let text = bytes.as_text().map(Cow::Borrowed);
        let value_base64 = text.is_none().then(|| Base64(bytes.0.to_vec()));
        Fields { value: text, value_base64 }.serialize(s)
    }

    /// Reads either `value` or `value_base64`.
    ///
    /// # Errors
    /// If neither or both are present, or the base64 is invalid.
    pub fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Bytes, D::Error> {
        match Fields::deserialize(d)? {
            Fields { value: Some(text), value_base64: None } => Ok(text.as_ref().into()),
            Fields { value: None, value_base64: Some(bytes) } => Ok(bytes.0.into()),
            Fields { value: None, value_base64: None } => Err(D::Error::missing_field("value")),
            _ => Err(D::Error::custom("`value` and `value_base64` exclude each other")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize, Deserialize, PartialEq, Debug)]
    struct Row {
        key: String,
        #[serde(flatten, with = "field")]
        value: Bytes,
    }

    fn row(json: &str) -> Result<Row, String> {
        serde_json::from_str(json).map_err(|e| e.to_string())
    }

    #[test]
    fn a_value_is_either_text_or_base64() {
        let text = Row { key: "k".into(), value: "hello".into() };
        assert_eq!(serde_json::to_string(&text).unwrap(), r#"{"key":"k","value":"hello"}"#);
        let binary = Row { key: "k".into(), value: vec![0xff, 0].into() };
        assert_eq!(serde_json::to_string(&binary).unwrap(), r#"{"key":"k","value_base64":"/wA="}"#);
        assert_eq!(row(r#"{"key":"k","value":"hello"}"#), Ok(text));
        assert_eq!(row(r#"{"key":"k","value_base64":"/wA="}"#), Ok(binary));
        assert!(row(r#"{"key":"k"}"#).unwrap_err().contains("missing field `value`"));
        assert!(row(r#"{"key":"k","value":"a","value_base64":"/wA="}"#).unwrap_err().contains("exclude"));
        assert!(row(r#"{"key":"k","value_base64":"?"}"#).is_err());
    }

    #[test]
    fn list_items_are_json_strings_if_utf8_and_base64_otherwise() {
        let items: Vec<Bytes> = vec!["a".into(), vec![0xff].into()];
        let json = serde_json::to_string(&items).unwrap();
        assert_eq!(json, r#"["a",{"base64":"/w=="}]"#);
        assert_eq!(serde_json::from_str::<Vec<Bytes>>(&json).unwrap(), items);
        let error = serde_json::from_str::<Vec<Bytes>>("[7]").unwrap_err().to_string();
        assert!(error.contains("base64"), "{error}");
    }

    #[test]
    fn display_escapes_control_characters() {
        assert_eq!(Bytes::from("say \"hi\"\n").to_string(), r#""say \"hi\"\n""#);
        assert_eq!(Bytes::from("\u{1b}[2J").to_string(), "\"\\u{1b}[2J\"");
        assert_eq!(Bytes::from(vec![0xff, 0xfe]).to_string(), "<2 bytes>");
    }
}
