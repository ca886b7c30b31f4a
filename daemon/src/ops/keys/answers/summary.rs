//! The digest and the preview of a key's content.
//!
//! Both depend only on what a read shows. For example, if ada and bob have each set `theme` to "dark" and
//! haven't met since, their versions of the key differ, but their answers are equal.

use chinwag_api::Bytes;
use chinwag_base::Digest;
use chinwag_base::key::printable;
use chinwag_crdt::{KeyContent, Sibling};

/// Leaves room for a member's name and the arrival of the write in a row of a terminal.
const PREVIEW_CHARS_MAX: usize = 32;

/// Members compare this digest, so all releases must compute it alike.
pub(super) fn digest(content: &KeyContent) -> Digest {
    let parts = match content {
        KeyContent::Register { value, siblings } => {
            let values =
                Sibling::distinct(siblings).into_iter().map(|it| Digest::of("value", it.value.as_bytes()));
            Digest::of("shown value", value.as_bytes()) + sum(values)
        }
        KeyContent::Counter { total, .. } => Digest::of("counter", &total.to_le_bytes()),
        KeyContent::Set(elements) => sum(elements.iter().map(|it| Digest::of("element", it.as_bytes()))),
        KeyContent::Flag => Digest::of("flag", &[]),
        KeyContent::Map(fields) => sum(fields.iter().map(|(name, field)| {
            Digest::of("field", &[&digest(field).to_bytes()[..], name.as_bytes()].concat())
        })),
        KeyContent::Conflict(contents) => sum(contents.iter().map(digest)),
    };
    Digest::of("chinwag answer", &parts.to_bytes())
}

fn sum(digests: impl Iterator<Item = Digest>) -> Digest {
    digests.fold(Digest::EMPTY, |sum, digest| sum + digest)
}

/// The beginning of the content, on one line and escaped.
pub(in crate::ops::keys) fn preview(content: &KeyContent) -> String {
    let quoted = |value| Bytes::from(value).to_string();
    let text = match content {
        KeyContent::Register { value, siblings } => match &Sibling::distinct(siblings)[..] {
            [] | [_] => quoted(value),
            values => format!("conflict: {}", join(values.iter().map(|it| quoted(&it.value)), " or ")),
        },
        KeyContent::Counter { total, .. } => total.to_string(),
        KeyContent::Set(elements) => format!("{{{}}}", join(elements.iter().map(quoted), ", ")),
        KeyContent::Flag => "on".to_owned(),
        KeyContent::Map(fields) => {
            let fields =
                fields.iter().map(|(name, field)| format!("{}: {}", printable(name), preview(field)));
            format!("{{{}}}", join(fields, ", "))
        }
        KeyContent::Conflict(contents) => format!("conflict: {}", join(contents.iter().map(preview), " or ")),
    };
    cut(text, PREVIEW_CHARS_MAX)
}

/// Joins only as many parts as a preview can show, because a set may have millions.
fn join(mut parts: impl Iterator<Item = String>, separator: &str) -> String {
    let mut text = parts.next().unwrap_or_default();
    while text.chars().count() <= PREVIEW_CHARS_MAX
        && let Some(part) = parts.next()
    {
        text += separator;
        text += &part;
    }
    text
}

pub(super) fn cut(text: String, chars_max: usize) -> String {
    match text.char_indices().nth(chars_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::{ReplicaId, Value};
    use chinwag_crdt::{Dot, Hlc};

    fn value(text: &str) -> Value {
        Value::new(text.as_bytes()).unwrap()
    }

    fn register(values: &[&str]) -> KeyContent {
        let siblings = values.iter().zip(1..).map(|(text, n)| Sibling {
            value: value(text),
            hlc: Hlc::new(n, 0),
            dot: Dot::new(ReplicaId::ZERO, n),
        });
        KeyContent::Register { value: value(values[0]), siblings: siblings.collect() }
    }

    #[test]
    fn different_contents_have_different_digests_and_short_escaped_previews() {
        let map = |name: &str| KeyContent::Map([(name.to_owned(), KeyContent::counter(5))].into());
        let shortened = format!("\"{}…", "é".repeat(PREVIEW_CHARS_MAX - 1));
        let mut digests = Vec::new();
        for (content, expected) in [
            (register(&["5"]), r#""5""#),
            (register(&["5", "6"]), r#"conflict: "5" or "6""#),
            (register(&["6", "5"]), r#"conflict: "6" or "5""#),
            (register(&["\n\u{1b}"]), r#""\n\u{1b}""#),
            (register(&[&"é".repeat(100)]), &shortened),
            (register(&[&"é".repeat(101)]), &shortened),
            (KeyContent::counter(5), "5"),
            (KeyContent::Set(vec![value("5")]), r#"{"5"}"#),
            (KeyContent::Flag, "on"),
            (map("a"), "{a: 5}"),
            (map("b"), "{b: 5}"),
            (KeyContent::Conflict(vec![KeyContent::Flag, map("a")]), "conflict: on or {a: 5}"),
        ] {
            assert_eq!(preview(&content), expected);
            assert!(!digests.contains(&digest(&content)), "{expected}");
            digests.push(digest(&content));
        }
    }

    #[test]
    fn equal_concurrent_values_count_once() {
        assert_eq!(digest(&register(&["a", "a"])), digest(&register(&["a"])));
        assert_eq!(preview(&register(&["a", "a"])), r#""a""#);
    }
}
