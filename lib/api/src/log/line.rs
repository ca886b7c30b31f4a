//! An event as a line of fields: each event in the log's file, and for people those without a
//! [sentence](super::sentence).
//!
//! JSON has plain numbers and full ids. For people, a line shortens the fields by their names:
//!
//! | JSON | text |
//! |---|---|
//! | `"away_ms":52000` | `away=52s` |
//! | `"bytes":1536` | `size=1.5KiB` |
//! | `"members":2,"of":3` | `members=2/3` |
//! | `"from":["ada","cleo"]` | `from=ada,cleo` |
//! | `"id":"12D3KooW…"` | left out, because the name is there |
//! | `"after_ms":73060,"took_ms":60` | `took=60ms`, because the rest was an absence |
//!
//! A terminal also gets words for the fields that are about the log itself, such as `and 94 more`.

use super::value::format_value;
use crate::event::{EventKind, Level};
use crate::{NodeEvent, human};
use chinwag_base::key::printable;
use jiff::{Timestamp, ZonedDateTime};
use serde_json::Value;

/// The width to which event names are padded, so that the lines of frequent events line up.
const NAME_WIDTH: usize = 16;

const ANSI_FAINT: &str = "2";

/// The style of a log line. The default suits files and pipes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Style {
    /// Whether to use plain words, and local time with the date unless it is today's. Otherwise each field is
    /// `name=value`, and times are RFC 3339 in UTC.
    pub for_terminal: bool,
    /// Whether to use ANSI colours.
    pub color: bool,
    /// Whether to leave out the milliseconds and some padding.
    pub compact: bool,
    /// Whether each duration is the longest of several, and is shown as `took≤40ms` or `at most 40 ms`.
    pub upper_bounds: bool,
}

impl Style {
    /// Wraps `text` in an ANSI colour code, if this style has colours.
    fn paint(self, code: &str, text: &str) -> String {
        match self.color && !code.is_empty() {
            true => format!("\x1b[{code}m{text}\x1b[0m"),
            false => text.to_owned(),
        }
    }
}

/// Formats an event as one line, without a line break. Control characters are escaped.
pub fn line(event: &NodeEvent, style: Style) -> String {
    line_parts(event, style).join(" ").trim_end().to_owned()
}

/// The parts between which a [`line()`] may break: its head, and each field. A field without a name is its
/// value.
pub fn line_parts(event: &NodeEvent, style: Style) -> Vec<String> {
    let mut parts = vec![head(event, style)];

    for (field, value) in &event.fields {
        if style.for_terminal
            && let Some(words) = plain_words(event, field, value)
        {
            parts.extend(words);
            continue;
        }

        let sign = if style.upper_bounds && field.ends_with("_ms") { '≤' } else { '=' };
        let (field, value) = match (field.as_str(), field.strip_suffix("_ms").zip(value.as_f64())) {
            ("id", _) => continue,
            ("after_ms", _) if event.fields.contains_key("took_ms") => continue,
            ("of", _) if value.is_number() => {
                *parts.last_mut().expect("at least the head") += &format!("/{value}");
                continue;
            }
            ("bytes", _) => ("size", human::size(value.as_u64().unwrap_or(0)).replace(' ', "")),
            (_, Some((field, ms))) => (field, format_duration(ms)),
            (field, None) => (field, format_value(value)),
        };

        let label = if field.is_empty() {
            String::new()
        } else {
            style.paint(ANSI_FAINT, &format!("{}{sign}", printable(field)))
        };
        parts.push(label + &value);
    }

    parts
}

/// The start of a line: the event's time, level and name.
pub(super) fn head(event: &NodeEvent, style: Style) -> String {
    let (of_level, of_name) = match event.level {
        Level::Trace | Level::Debug => (ANSI_FAINT, ANSI_FAINT),
        Level::Info if event.is(EventKind::Converged) || event.is(EventKind::ConvergedKnown) => {
            ("32", "1;32")
        }
        Level::Info if event.is(EventKind::ConvergedOnline) => ("32", "32"),
        Level::Info => ("32", ""),
        Level::Warn => ("33", "1;33"),
        Level::Error => ("31", "1;31"),
    };

    let at = format_time(event.at_unix_ms, style.for_terminal.then(ZonedDateTime::now).as_ref());
    let (at, level_width) = match at.rsplit_once('.').filter(|_| style.compact) {
        Some((seconds, rest)) => (seconds.to_owned() + rest.trim_start_matches(char::is_numeric), 4),
        None => (at, 5),
    };
    let level = format!("{:<level_width$}", event.level.as_str().to_uppercase());
    let name = format!("{:<NAME_WIDTH$}", printable(&event.event));

    let parts = [style.paint(ANSI_FAINT, &at), style.paint(of_level, &level), style.paint(of_name, &name)];
    parts.join(" ")
}

/// The parts that stand for a field on a terminal; `None` if the field keeps its usual form.
fn plain_words(event: &NodeEvent, field: &str, value: &Value) -> Option<Vec<String>> {
    let has = |field: &str| event.fields.contains_key(field);
    let words = match (field, value.as_str()) {
        // This list follows its count.
        ("more", _) if has("suppressed") => return Some(Vec::new()),
        ("suppressed", _) if has("more") => {
            return Some(vec![format!("and {} more:", value.as_u64()?), format_value(&event.fields["more"])]);
        }
        ("suppressed" | "others", _) => format!("and {} more", value.as_u64()?),
        ("time", Some("guessed")) => "(the time is a guess)".to_owned(),
        _ => return None,
    };
    Some(vec![words])
}

/// Formats a duration as one word: `0.4ms`, `140ms`, `6.1s`, `52s`, `4m12s`.
fn format_duration(ms: f64) -> String {
    human::duration_ms(ms).replace(".0 ", "").replace(' ', "")
}

/// Formats a time in the zone of `now`, or in UTC without it.
fn format_time(unix_ms: u64, now: Option<&ZonedDateTime>) -> String {
    let at = i64::try_from(unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let at = at.unwrap_or(Timestamp::MAX);
    let Some(now) = now else { return format!("{at:.3}") };
    let at = at.to_zoned_datetime(now.time_zone().clone());
    let date = match (at.date() == now.date(), at.year() == now.year()) {
        (true, _) => "",
        (false, true) => "%-d %b ",
        (false, false) => "%-d %b %Y ",
    };
    at.strftime(&format!("{date}%H:%M:%S.%3f")).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::tz::{TimeZone, offset};
    use serde_json::json;

    const AT_MS: u64 = 1_700_000_001_234;

    fn event(name: &str, fields: Value) -> NodeEvent {
        let Value::Object(fields) = fields else { panic!("{fields}") };
        NodeEvent { at_unix_ms: AT_MS, level: Level::Info, event: name.into(), fields }
    }

    #[test]
    fn a_log_line_shortens_numbers_and_lists_and_leaves_out_ids() {
        let fields =
            json!({"members": 2, "of": 3, "missing": ["ada", "cleo"], "id": "12D3", "after_ms": 52_300});
        assert_eq!(
            line(&event("converged.online", fields), Style::default()),
            "2023-11-14T22:13:21.234Z INFO  converged.online members=2/3 missing=ada,cleo after=52.3s"
        );
        let durations =
            [0.0, 0.4, 139.5, 6_100.0, 252_000.0, 11_100_000.0, 31_536_000_000.0].map(format_duration);
        assert_eq!(durations, ["0ms", "0.4ms", "140ms", "6.1s", "4m12s", "3h05m", "365d00h"]);
    }

    #[test]
    fn a_terminal_gets_local_time_and_colour() {
        let zone = TimeZone::fixed(offset(1));
        let now = |ms| Timestamp::from_millisecond(ms).unwrap().to_zoned_datetime(zone.clone());
        assert_eq!(format_time(AT_MS, Some(&now(AT_MS as i64))), "23:13:21.234");
        assert_eq!(format_time(AT_MS, Some(&now(AT_MS as i64 + 86_400_000))), "14 Nov 23:13:21.234");
        assert!(format_time(u64::MAX, None).starts_with("9999-12-"));
        let colored = line(
            &event("converged", json!({})),
            Style { for_terminal: true, color: true, ..Style::default() },
        );
        assert!(colored.contains("\x1b[1;32mconverged"), "{colored}");
    }

    #[test]
    fn only_a_terminal_gets_words_for_what_the_log_has_left_out() {
        for (fields, in_file, on_terminal) in [
            (r#"{"more":["b","c"],"suppressed":94}"#, "more=b,c suppressed=94", "and 94 more: b,c"),
            (r#"{"missing":["dan"],"others":2}"#, "missing=dan others=2", "missing=dan and 2 more"),
            (r#"{"time":"guessed"}"#, "time=guessed", "(the time is a guess)"),
        ] {
            let fields = serde_json::from_str(fields).unwrap();
            let event = NodeEvent { at_unix_ms: 0, level: Level::Info, event: "any".into(), fields };
            let text =
                |for_terminal| line_parts(&event, Style { for_terminal, ..Style::default() })[1..].join(" ");
            assert_eq!([text(false), text(true)], [in_file, on_terminal]);
        }
    }
}
