//! Parses a JSON object as names and values: `{"db": {"port": 5432}}` has `db/port` with the value `5432`.
//!
//! A value that is no string is taken as it is spelled, so `1.10` and a number of 30 digits stay exact.

use super::{Entry, TakeEntry, limit_failure, mistake};
use chinwag_api::dotenv::WHOLE_FILE_HINT;
use chinwag_api::{Failure, Kind, json};
use chinwag_base::limits::KEY_BYTES_MAX;
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// Nested objects. Each level scans its text again, so this bounds the time.
const DEPTH_MAX: usize = 32;
/// The start of each line of chinwag's exports.
const EXPORT_START: &str = r#"{"schema":"chinwag.cell/"#;
const LOSS_NOTE: &str = "nesting and types don't come back, so false returns as \"false\"; to keep the file as it is: chinwag set KEY - <FILE";

/// Returns a note if `keys --format json` would not give the same object again.
pub(super) fn parse(text: &str, values_max: usize, take: &mut TakeEntry<'_>) -> Result<Vec<String>, Failure> {
    let start = text.trim_ascii_start();
    if start.starts_with(EXPORT_START) {
        return Err(
            not_an_object("it is an export of chinwag").hint("the same without --format and --prefix")
        );
    }
    if start.starts_with('[') {
        let hint = "the same without --format and --prefix, if it comes from Consul";
        return Err(not_an_object("it is a list").hint(hint));
    }
    if json::count_values(text.as_bytes()) > values_max {
        return Err(limit_failure(&format!("{values_max} values")));
    }

    let object: &RawValue = serde_json::from_str(text).map_err(|error| syntax_failure(text, &error))?;
    if !object.get().starts_with('{') {
        return Err(not_an_object("it is a single value"));
    }
    let mut walk = Walk { text, counted: 0, line: 1, has_only_strings: true, take };
    walk.object(object, "", 1)?;
    Ok(if walk.has_only_strings { Vec::new() } else { vec![LOSS_NOTE.to_owned()] })
}

fn not_an_object(why: impl Into<String>) -> Failure {
    Failure::new(Kind::BadRequest, "the input is not a JSON object").because(why)
}

fn syntax_failure(text: &str, error: &serde_json::Error) -> Failure {
    let failure = not_an_object(json::explain(error));
    let line = text.split('\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
    let (before, from) = line.split_at_checked(error.column().saturating_sub(1)).unwrap_or_default();
    let start = text.split_inclusive('\n').take(error.line().saturating_sub(1)).map(str::len).sum::<usize>();
    let follows_comma = text[..start + before.len()].trim_ascii_end().ends_with(',');

    // The parser names what it has expected, which doesn't explain these habits from other formats.
    match from.as_bytes().first() {
        _ if !error.is_syntax() => failure,
        Some(b'/' | b'#') => failure.because("JSON has no comments").hint(WHOLE_FILE_HINT),
        Some(b'}' | b']') if follows_comma => failure.because("JSON has no comma after the last value"),
        Some(b'\'') => failure.because("JSON has only double quotes"),
        Some(b'`') => failure.because("remove the code fence of Markdown"),
        _ if from.starts_with("NaN") || from.starts_with("Infinity") => {
            failure.because("JSON has no NaN and no Infinity; put it in quotes")
        }
        _ => failure,
    }
}

/// Visits the values of `text` in their order.
struct Walk<'a, 'b> {
    text: &'a str,
    /// The offset up to which lines are counted, and the line at that offset.
    counted: usize,
    line: u64,
    has_only_strings: bool,
    take: &'a mut TakeEntry<'b>,
}

impl Walk<'_, '_> {
    /// `path` has the names of the enclosing objects, each with a slash.
    fn object(&mut self, object: &RawValue, path: &str, depth: usize) -> Result<(), Failure> {
        let line = self.line_of(object);
        if depth > DEPTH_MAX {
            return Err(mistake(line, format!("objects are nested {DEPTH_MAX} deep at most")));
        }
        let Members(members) = serde_json::from_str(object.get()).map_err(|_| surrogate_failure(line))?;

        for (name, value) in members {
            let line = self.line_of(value);
            // Checked here too, because each name below it would copy it.
            if path.len() + name.len() > KEY_BYTES_MAX {
                return Err(mistake(line, format!("a name has at most {KEY_BYTES_MAX} bytes")));
            }
            let name = format!("{path}{name}");
            let spelled = value.get();
            self.has_only_strings &= spelled.starts_with('"');
            if has_members(spelled) {
                self.object(value, &format!("{name}/"), depth + 1)?;
                continue;
            }

            let value = if spelled.starts_with('"') {
                serde_json::from_str(spelled).map_err(|_| surrogate_failure(line))?
            } else {
                // A CR can only be part of a line break between the items of a list.
                spelled.replace("\r\n", "\n")
            };
            (self.take)(Entry { line, name: &name, value })?;
        }
        Ok(())
    }

    /// The parser reports no positions, but a raw value borrows from the text.
    fn line_of(&mut self, value: &RawValue) -> u64 {
        let place = self.text.substr_range(value.get());
        let offset = place.expect("a place, because the value is a part of the text").start;
        self.line += self.text[self.counted..offset].matches('\n').count() as u64;
        self.counted = offset;
        self.line
    }
}

/// An empty object is a value, like an empty list, so that its name isn't lost.
fn has_members(spelled: &str) -> bool {
    spelled.strip_prefix('{').is_some_and(|rest| rest.trim_ascii_start().starts_with('"'))
}

/// The syntax of a raw value is checked, so only this can be wrong with its strings.
fn surrogate_failure(line: u64) -> Failure {
    mistake(line, "a string has a \\u escape that is half of a surrogate pair")
}

/// The members of an object. A map would hide a repeated name.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
