//! Parses a line of an export, and refuses one that an import would not carry out as it is written.
//!
//! A [`Cell`] ignores unknown fields, so that a client can read the replies of a newer daemon, and serde
//! can't refuse them in a flattened struct. In an import, an ignored `ttl_ms` would store a secret for ever.
//! So the names of the fields are checked here first, without a copy of their values.

use chinwag_api::{Cell, CellKind, Content, Failure, Kind, Schema as _, from_json, json};
use chinwag_base::key::printable;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use std::borrow::{Borrow, Cow};
use std::collections::BTreeMap;

/// The fields of a line, apart from those of its content.
const LINE_FIELDS: &[&str] = &[
    "schema",
    "key",
    "field",
    "expires_unix_ms",
    "ephemeral",
    "expiries",
    "version",
    "includes",
    "lines",
    "checksum",
];
const SIBLING_FIELDS: &[&str] = &["value", "value_base64", "origin", "at_unix_ms", "dot"];
const EXPIRY_FIELDS: &[&str] = &["field", "kind", "element", "expires_unix_ms", "ephemeral"];
const ELEMENT_FIELDS: &[&str] = &["base64"];
/// Nested contents that are checked. The parser refuses a line that is deeper.
const DEPTH_MAX: usize = 64;
/// The most characters of an unknown field's name in an error.
const NAME_CHARS_MAX: usize = 64;

type Object<'a> = BTreeMap<Name<'a>, &'a RawValue>;

/// The name of a field. It borrows from the line unless it has an escape, which a bare `Cow` would not do.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

impl Borrow<str> for Name<'_> {
    fn borrow(&self) -> &str {
        &self.0
    }
}

/// # Errors
/// The reason why `line` is not a cell.
pub(super) fn parse(line: &[u8]) -> Result<Cell, String> {
    if !line.starts_with(b"{") {
        return Err("it is not a JSON object".into());
    }
    let object: Object<'_> = serde_json::from_slice(line).map_err(|error| error.to_string())?;
    // The parser names another schema, which is the better reason.
    if field::<String>(&object, "schema").is_none_or(|schema| schema == Cell::SCHEMA) {
        check_content(&object, LINE_FIELDS, 0)?;
        check_items(&object, "expiries", EXPIRY_FIELDS)?;
    }
    from_json(line)
}

/// Checks the names in a content and in all that it contains. `object` may also have the fields `others`.
/// A value of the wrong JSON type is left to the parser.
fn check_content(object: &Object<'_>, others: &[&str], depth: usize) -> Result<(), String> {
    if !object.contains_key("kind") {
        return Err(json::plain("missing field `kind`"));
    }
    let Some(kind) = field::<CellKind>(object, "kind").filter(|_| depth < DEPTH_MAX) else { return Ok(()) };
    check_names(object, &[&["kind"], fields_of(kind), others].concat())?;
    check_items(object, "siblings", SIBLING_FIELDS)?;
    check_items(object, "elements", ELEMENT_FIELDS)?;

    let fields = object.get("fields").copied().and_then(as_object).unwrap_or_default();
    for nested in fields.into_values().chain(items(object, "contents")).filter_map(as_object) {
        check_content(&nested, &[], depth + 1)?;
    }
    Ok(())
}

#[warn(clippy::wildcard_enum_match_arm)]
fn fields_of(kind: CellKind) -> &'static [&'static str] {
    match kind {
        CellKind::Register => &["value", "value_base64", "siblings"],
        CellKind::Counter => &["count", "siblings"],
        CellKind::Set => &["elements"],
        CellKind::Flag => &["on"],
        CellKind::Map => &["fields"],
        CellKind::Conflict => &["contents"],
        _ => &[],
    }
}

/// Checks the names in each object of the list `name`.
fn check_items(object: &Object<'_>, name: &str, known: &[&str]) -> Result<(), String> {
    items(object, name).into_iter().filter_map(as_object).try_for_each(|item| check_names(&item, known))
}

fn check_names(object: &Object<'_>, known: &[&str]) -> Result<(), String> {
    let Some(Name(unknown)) = object.keys().find(|Name(name)| !known.contains(&&**name)) else {
        return Ok(());
    };
    let unknown: String = unknown.chars().take(NAME_CHARS_MAX).collect();
    Err(format!("there is no field `{}`; there is `{}`", printable(&unknown), known.join("`, `")))
}

fn field<T: DeserializeOwned>(object: &Object<'_>, name: &str) -> Option<T> {
    serde_json::from_str(object.get(name)?.get()).ok()
}

fn items<'a>(object: &Object<'a>, name: &str) -> Vec<&'a RawValue> {
    object.get(name).and_then(|list| serde_json::from_str(list.get()).ok()).unwrap_or_default()
}

fn as_object(value: &RawValue) -> Option<Object<'_>> {
    // Most elements of a set are strings, and the parser would build an error for each.
    if !value.get().starts_with('{') {
        return None;
    }
    serde_json::from_str(value.get()).ok()
}

/// Checks the cell of a line that a person or another program has written.
///
/// # Errors
/// `bad_request` if no write can give a key this content.
pub(super) fn check_edited(cell: &Cell) -> Result<(), Failure> {
    let name = super::report::name_of(cell);
    let name = printable(&name);
    let failure = if is_empty(&cell.content) {
        Failure::new(Kind::BadRequest, format!("{name} has no content"))
            .because(
                "an empty set or map, or a flag that is off, is a deleted key, and an import deletes no key",
            )
            .hint("remove the line; chinwag del deletes a key")
    } else if cell.content.kind() == CellKind::Counter && (cell.expires_unix_ms.is_some() || cell.ephemeral) {
        Failure::new(Kind::BadRequest, format!("{name} is a counter, which cannot expire"))
    } else {
        return Ok(());
    };
    Err(failure.because("nothing was written"))
}

fn is_empty(content: &Content) -> bool {
    match content {
        Content::Set { elements } => elements.is_empty(),
        Content::Flag { on } => !on,
        Content::Map { fields } => fields.values().all(is_empty),
        Content::Conflict { contents } => contents.iter().all(is_empty),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::{Bytes, Count, Expiry, Sibling, export};

    /// The literals have no defaults, so a new field of these types needs a line here.
    fn cell_with_every_field() -> Cell {
        let binary = || Bytes::from(vec![0xff]);
        let sibling = |value| Sibling { value, origin: "ada".into(), at_unix_ms: 1, dot: "d".into() };
        let contents = vec![
            Content::Register { value: "a".into(), siblings: vec![sibling("a".into()), sibling(binary())] },
            Content::Counter { count: Count(1), siblings: vec![sibling("1".into())] },
            Content::Set { elements: vec!["a".into(), binary()] },
            Content::Flag { on: true },
            Content::Map {
                fields: [("f".into(), Content::Register { value: binary(), siblings: Vec::new() })].into(),
            },
        ];
        let expiry = Expiry {
            field: vec!["f".into()],
            kind: CellKind::Set,
            element: Some("a".into()),
            expires_unix_ms: Some(1),
            ephemeral: true,
        };
        Cell {
            key: "k".into(),
            field: vec!["f".into()],
            content: Content::Conflict { contents },
            expires_unix_ms: Some(1),
            ephemeral: true,
            expiries: vec![expiry],
            version: Some(chinwag_base::Digest::EMPTY),
            includes: Some("00".into()),
        }
    }

    #[test]
    fn every_field_of_an_export_is_known_and_an_unknown_one_is_refused_in_each_object() {
        let cell = cell_with_every_field();
        let line = export::encode([&cell]);
        assert_eq!(parse(line.as_bytes()), Ok(cell));
        for (at, _) in line.match_indices('{') {
            let (before, after) = line.split_at(at + 1);
            // The names in this object are those of the map's fields.
            if !before.ends_with(r#""fields":{"#) {
                let why = parse(format!(r#"{before}"ttl_ms":1,{after}"#).as_bytes()).unwrap_err();
                assert!(why.starts_with("there is no field `ttl_ms`"), "{before}: {why}");
            }
        }
    }

    #[test]
    fn a_field_of_another_type_is_refused() {
        let why = parse(br#"{"key":"k","kind":"counter","count":1,"value":"2"}"#).unwrap_err();
        assert!(why.starts_with("there is no field `value`; there is `kind`, `count`, "), "{why}");
    }

    #[test]
    fn a_deeply_nested_line_is_refused() {
        let nested = r#""kind":"conflict","contents":[{"#.repeat(2_000);
        let line = format!(r#"{{"key":"k",{nested}"kind":"flag","on":true{}}}"#, "}]".repeat(2_000));
        assert!(parse(line.as_bytes()).unwrap_err().contains("recursion limit"));
    }

    #[test]
    fn an_edited_line_needs_a_value_and_a_counter_has_no_expiry() {
        let check = |content: &str| {
            let cell = parse(format!(r#"{{"key":"k",{content}}}"#).as_bytes()).unwrap();
            check_edited(&cell).map_err(|failure| failure.message)
        };
        for empty in [
            r#""kind":"flag","on":false"#,
            r#""kind":"set","elements":[]"#,
            r#""kind":"map","fields":{}"#,
            r#""kind":"map","fields":{"f":{"kind":"flag","on":false}}"#,
            r#""kind":"conflict","contents":[]"#,
        ] {
            assert_eq!(check(empty), Err("k has no content".into()), "{empty}");
        }
        assert_eq!(check(r#""kind":"register","value":"""#), Ok(()));
        assert_eq!(check(r#""kind":"counter","count":0"#), Ok(()));
        assert!(check(r#""kind":"counter","count":1,"expires_unix_ms":1"#).is_err());
    }
}
