//! Request parsing, with error messages in JSON's terms.
//!
//! serde's errors name Rust's types, such as `unit` and `map`. [`explain`] translates them.

use crate::failure::{Failure, Kind};
use serde::de::DeserializeOwned;
use serde_json::error::Category;

/// Reads a request's body.
///
/// # Errors
/// A [`Kind::BadRequest`] that names the invalid part.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(without_bom(body)).map_err(|error| invalid_body(explain(&error)))
}

/// A body may be a file of an editor that writes a byte order mark, which a parser may ignore (RFC 8259,
/// section 8.1).
pub(crate) fn without_bom(body: &[u8]) -> &[u8] {
    body.trim_prefix(crate::text_file::BOM)
}

/// The error for an invalid request body.
pub(crate) fn invalid_body(why: impl Into<String>) -> Failure {
    Failure::new(Kind::BadRequest, "the request's body is not valid").because(why)
}

/// Counts the values in a JSON text without parsing it, and so without the memory that they would take. An
/// empty list or object counts twice.
pub fn count_values(json: &[u8]) -> usize {
    let mut values = 1;
    let mut is_in_string = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            // The escaped byte may be a quotation mark.
            b'\\' if is_in_string => _ = bytes.next(),
            // Each value but the outermost follows one of these.
            b'[' | b'{' | b',' if !is_in_string => values += 1,
            _ => {}
        }
    }
    values
}

/// The size of the longest string in a JSON text, with its escapes. The text is not parsed.
pub fn longest_string_bytes(json: &[u8]) -> usize {
    let mut longest = 0;
    let mut start = None;
    let mut bytes = json.iter().enumerate();
    while let Some((at, byte)) = bytes.next() {
        match (byte, start) {
            (b'"', None) => start = Some(at + 1),
            (b'"', Some(from)) => {
                longest = longest.max(at - from);
                start = None;
            }
            (b'\\', Some(_)) => _ = bytes.next(),
            _ => {}
        }
    }
    start.map_or(longest, |from| longest.max(json.len() - from))
}

/// Describes a parse error in JSON's terms.
pub fn explain(error: &serde_json::Error) -> String {
    let place = format!("line {}, column {}", error.line(), error.column());
    let full = error.to_string();
    // An error from converting an already parsed `Value` has no line and column.
    let words = full.split(" at line ").next().unwrap_or_default();
    match error.classify() {
        Category::Eof if error.line() <= 1 && error.column() == 0 => {
            "it is empty, and JSON is expected".into()
        }
        Category::Eof => "the JSON ends too early".into(),
        Category::Syntax | Category::Io => format!("it is not JSON: {words} ({place})"),
        Category::Data if error.line() == 0 => plain(words),
        Category::Data => format!("{} ({place})", plain(words)),
    }
}

/// Replaces the names of Rust's types in a serde error message.
pub fn plain(words: &str) -> String {
    if let Some(field) = words.strip_prefix("missing field ") {
        return format!("{field} is missing");
    }

    for (prefix, noun) in [("unknown field ", "field"), ("unknown variant ", "value")] {
        if let Some((name, known)) = words.strip_prefix(prefix).and_then(|rest| rest.split_once(", ")) {
            let known = known.trim_prefix("expected ").replacen("one of ", "", 1);
            return match known.as_str() {
                "there are no fields" => format!("there is no {noun} {name}"),
                known => format!("there is no {noun} {name}; there is {known}"),
            };
        }
    }

    for prefix in ["invalid type: ", "invalid value: ", "invalid length "] {
        if let Some((found, expected)) =
            words.strip_prefix(prefix).and_then(|rest| rest.rsplit_once(", expected "))
        {
            return format!(
                "{} is expected, not {}",
                describe_expected_type(expected),
                describe_found_value(found)
            );
        }
    }
    words.to_owned()
}

fn describe_found_value(found: &str) -> String {
    let found = found.replacen("integer ", "the number ", 1).replacen("floating point ", "the number ", 1);
    let found = found.replacen("string ", "the text ", 1).replacen("boolean ", "", 1);
    match found.as_str() {
        "map" => "an object".into(),
        "sequence" => "a list".into(),
        "unit" | "unit value" | "Option value" => "null".into(),
        _ => found,
    }
}

fn describe_expected_type(expected: &str) -> String {
    match expected {
        "a string" | "a borrowed string" => "a string".into(),
        "a map" => "an object".into(),
        "a sequence" => "a list".into(),
        "unit" | "unit variant" => "no value".into(),
        "a boolean" => "true or false".into(),
        "i8" | "i16" | "i32" | "i64" => "a whole number".into(),
        "u8" | "u16" | "u32" | "u64" | "usize" => "a whole number of at least 0".into(),
        _ if expected.starts_with("struct ") || expected.starts_with("internally tagged enum ") => {
            "an object".into()
        }
        _ if expected.starts_with("enum ") || expected.starts_with("variant ") => {
            "a string or an object".into()
        }
        _ => expected.to_owned(),
    }
}

/// Explains why `value` can't be a register's value; `None` if it is a string.
pub(crate) fn value_type_error(name: &str, value: &serde_json::Value) -> Option<String> {
    let found = match value {
        serde_json::Value::String(_) => return None,
        serde_json::Value::Number(number) => {
            return Some(format!(
                "`{name}` is a string: \"{number}\" with quotation marks. To add to a counter, use the operation `incr`"
            ));
        }
        serde_json::Value::Null => "null",
        serde_json::Value::Bool(_) => "true or false",
        serde_json::Value::Array(_) => "a list",
        serde_json::Value::Object(_) => "an object",
    };
    Some(format!("`{name}` is a string, not {found}; a string may contain JSON"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{InviteRequest, JoinRequest, KeysQuery, WriteRequest};

    #[test]
    fn parse_errors_name_json_types_instead_of_rust_types() {
        fn parse_error_text<T: DeserializeOwned>(body: &str) -> String {
            let failure = parse::<T>(body.as_bytes()).map(|_| ()).unwrap_err();
            assert_eq!(failure.kind, Kind::BadRequest);
            failure.because.join("; ")
        }

        assert_eq!(parse_error_text::<JoinRequest>(""), "it is empty, and JSON is expected");
        assert_eq!(parse_error_text::<JoinRequest>(r#"{"token":"#), "the JSON ends too early");
        assert_eq!(
            parse_error_text::<JoinRequest>("{token}"),
            "it is not JSON: key must be a string (line 1, column 2)"
        );

        assert_eq!(parse_error_text::<JoinRequest>("{}"), "`token` is missing (line 1, column 2)");
        assert_eq!(
            parse_error_text::<JoinRequest>(r#"{"token":5}"#),
            "a string is expected, not the number `5` (line 1, column 10)"
        );
        assert_eq!(
            parse_error_text::<JoinRequest>("[7]"),
            "a string is expected, not the number `7` (line 1, column 2)"
        );
        assert!(
            parse_error_text::<InviteRequest>(r#"{"uses":-1}"#)
                .contains("a whole number of at least 0 is expected, not the number `-1`")
        );
        assert!(
            parse_error_text::<KeysQuery>(r#"{"patern":"x"}"#)
                .starts_with("there is no field `patern`; there is `pattern`, ")
        );

        for body in [
            "null",
            "7",
            "{}",
            r#"{"ops":7}"#,
            r#"{"ops":[{"op":"set","key":"k","value":"v","if":{"absent":1}}]}"#,
        ] {
            let why = WriteRequest::from_json(body.as_bytes()).unwrap_err().to_string();
            let words = ["unit", "sequence", "struct", "enum", "variant", "map", "integer"];
            assert!(
                !words.iter().any(|word| why.split(|c: char| !c.is_alphanumeric()).any(|w| w == *word)),
                "{why}"
            );
        }
    }

    #[test]
    fn a_write_request_may_begin_with_a_byte_order_mark() {
        let body = r#"{"ops":[{"op":"del","key":"k"}]}"#;
        let request = WriteRequest::from_json(body.as_bytes()).unwrap();
        assert_eq!(WriteRequest::from_json(format!("\u{feff}{body}").as_bytes()), Ok(request));
    }

    #[test]
    fn values_are_counted_at_every_depth_but_not_within_strings() {
        assert_eq!(count_values(b"7"), 1);
        assert_eq!(count_values(br#"{"a":[1,2],"b":{"c":null}}"#), 6);
        assert_eq!(count_values(br#"["[{,","\",,","\\",0]"#), 5);
    }

    #[test]
    fn a_string_is_measured_with_its_escapes_and_even_without_its_end() {
        assert_eq!(longest_string_bytes(b"[1234]"), 0);
        assert_eq!(longest_string_bytes(br#"{"a":"b\"c","d":123456}"#), 4);
        assert_eq!(longest_string_bytes(br#"["a","bcd"#), 3);
    }

    #[test]
    fn a_numeric_value_is_refused_with_a_hint() {
        let why = |body: &str| WriteRequest::from_json(body.as_bytes()).unwrap_err().because.join("; ");
        let set = why(r#"{"ops":[{"op":"set","key":"k","value":5}]}"#);
        assert!(
            set.contains("`value` is a string: \"5\" with quotation marks") && set.contains("`incr`"),
            "{set}"
        );
        assert!(why(r#"{"ops":[{"op":"set","key":"k","value":{"a":1}}]}"#).contains("not an object"));
        let bare = WriteRequest::from_json(br#"{"value":5}"#).unwrap_err();
        assert!(bare.tries[0].contains(r#"{"ops":[{"op":"set","#), "{bare}");
    }
}
