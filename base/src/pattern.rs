//! Patterns that select keys. Every command and endpoint that takes a pattern uses this rule:
//!
//! - A pattern matches whole keys. `*` is any run of characters, slashes too, and `?` is any one character.
//! - A pattern that ends with a slash matches all keys that begin with it: `cfg/` is `cfg/*`.
//! - `\*` and `\?` are the characters themselves. Nothing else is special, so that a key with brackets or
//!   backslashes needs no escape.
//!
//! Matching takes at most pattern times key steps and no memory, whatever a client sends: on a mismatch it
//! goes back to the last star only, because an earlier star cannot match more than the last one can make up
//! for.

use crate::limits::KEY_BYTES_MAX;
use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// The longest pattern: the longest key with every character escaped, and a star.
const PATTERN_BYTES_MAX: usize = 2 * KEY_BYTES_MAX + 1;

/// A pattern for whole keys.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Display,
)]
#[serde(into = "String", try_from = "String")]
#[display("{text}")]
pub struct Pattern {
    text: String,
    parts: Vec<Part>,
    prefix: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Part {
    Literal(char),
    AnyChar,
    AnyText,
}

/// The pattern is too long.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a pattern has at most {PATTERN_BYTES_MAX} bytes, this one has {len}")]
pub struct PatternError {
    /// The pattern's length in bytes.
    pub len: usize,
}

impl Pattern {
    pub fn all() -> Self {
        Pattern::compile("*")
    }

    fn compile(text: &str) -> Self {
        let mut chars = text.chars().peekable();
        let mut parts = Vec::new();
        while let Some(c) = chars.next() {
            parts.push(match c {
                '*' => Part::AnyText,
                '?' => Part::AnyChar,
                '\\' => Part::Literal(chars.next_if(|next| matches!(next, '*' | '?')).unwrap_or(c)),
                _ => Part::Literal(c),
            });
        }
        let prefix = parts.iter().map_while(|part| if let Part::Literal(c) = part { Some(c) } else { None });
        Pattern { text: text.to_owned(), prefix: prefix.collect(), parts }
    }

    /// Escapes the wildcards in `key`, so that a pattern takes them literally.
    pub fn escape(key: &str) -> String {
        key.replace('*', r"\*").replace('?', r"\?")
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The literal prefix of all matching keys, where a scan of a sorted map starts.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The key that the pattern spells; `None` if the pattern has a wildcard.
    pub fn literal(&self) -> Option<&str> {
        self.parts.iter().all(|part| matches!(part, Part::Literal(_))).then_some(&self.prefix)
    }

    pub fn matches(&self, key: &str) -> bool {
        let mut pattern = self.parts.as_slice();
        let mut text = key;
        // The backtracking point: the pattern after the last star,
        // and the text that this star has not consumed yet.
        let mut retry: Option<(&[Part], &str)> = None;

        loop {
            match pattern.split_first() {
                Some((Part::AnyText, rest)) => {
                    pattern = rest;
                    retry = Some((pattern, text));
                    continue;
                }
                Some((wanted, rest)) => {
                    let mut left = text.chars();
                    if left.next().is_some_and(|found| [Part::AnyChar, Part::Literal(found)].contains(wanted))
                    {
                        pattern = rest;
                        text = left.as_str();
                        continue;
                    }
                }
                None if text.is_empty() || self.text.ends_with('/') => return true,
                None => {}
            }

            // A mismatch: let the last star take one character more.
            let Some((after_star, untaken)) = retry else { return false };
            let mut untaken = untaken.chars();
            if untaken.next().is_none() {
                return false;
            }
            pattern = after_star;
            text = untaken.as_str();
            retry = Some((pattern, text));
        }
    }
}

impl FromStr for Pattern {
    type Err = PatternError;
    fn from_str(s: &str) -> Result<Self, PatternError> {
        if s.len() > PATTERN_BYTES_MAX {
            return Err(PatternError { len: s.len() });
        }
        Ok(Pattern::compile(s))
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> Self {
        pattern.text
    }
}

impl TryFrom<String> for Pattern {
    type Error = PatternError;
    fn try_from(text: String) -> Result<Self, PatternError> {
        text.parse()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn matches(pattern: &str, key: &str) -> bool {
        pattern.parse::<Pattern>().unwrap().matches(key)
    }

    /// A naive reference implementation.
    fn matches_naively(pattern: &[char], key: &[char]) -> bool {
        match (pattern.first(), key.first()) {
            (None, None) => true,
            (Some('*'), _) => {
                matches_naively(&pattern[1..], key)
                    || (!key.is_empty() && matches_naively(pattern, &key[1..]))
            }
            (Some('?'), Some(_)) => matches_naively(&pattern[1..], &key[1..]),
            (Some(p), Some(k)) if p == k => matches_naively(&pattern[1..], &key[1..]),
            _ => false,
        }
    }

    #[test]
    fn a_star_matches_any_text_and_a_question_mark_one_character() {
        assert!(matches("greet*", "greeting"));
        assert!(matches("greet*", "greet"));
        assert!(!matches("greet*", "Greet"));
        assert!(matches("app/*/name", "app/a/b/name"));
        assert!(matches("gr??e", "größe".replace("ß", "s").as_str()));
        assert!(matches("?", "ß"));
        assert!(!matches("?", ""));
        assert!(!matches("", "a"));
        assert!(matches("a[1]", "a[1]"), "brackets are not special");
        assert!(matches("*", ""));
    }

    #[test]
    fn a_patterns_prefix_ends_at_its_first_wildcard() {
        assert_eq!("app/*".parse::<Pattern>().unwrap().prefix(), "app/");
        assert_eq!("a?b".parse::<Pattern>().unwrap().prefix(), "a");
        assert!("x".repeat(PATTERN_BYTES_MAX + 1).parse::<Pattern>().is_err());
    }

    #[test]
    fn only_a_final_slash_makes_a_pattern_a_prefix() {
        assert!(matches("cfg/", "cfg/") && matches("cfg/", "cfg/a/b") && matches("*/b/", "a/b/c"));
        assert!(!matches("cfg/", "cfg") && !matches("cfg", "cfg/a") && !matches("cfg", "cfg2"));
        assert_eq!("cfg/".parse::<Pattern>().unwrap().literal(), Some("cfg/"));
        assert_eq!("cfg/*".parse::<Pattern>().unwrap().literal(), None);
    }

    #[test]
    fn a_backslash_escapes_only_wildcards() {
        assert!(matches(r"what\?", "what?") && !matches(r"what\?", "whats"));
        assert!(matches(r"\\host\dir", r"\\host\dir"));
    }

    #[test]
    fn many_stars_do_not_take_exponential_time() {
        let pattern = "*a".repeat(256);
        assert!(!matches(&pattern, &"a".repeat(255)), "one a too few");
        assert!(!matches(&pattern, &format!("{}b", "a".repeat(511))));
    }

    proptest! {
        #[test]
        fn an_escaped_key_is_a_literal_pattern(key in r"[a*?\\/]{1,8}") {
            let pattern: Pattern = Pattern::escape(&key).parse().unwrap();
            prop_assert_eq!(pattern.literal(), Some(key.as_str()));
            prop_assert!(pattern.matches(&key));
        }

        #[test]
        fn pattern_matching_agrees_with_a_naive_implementation(pattern in "[ab*?]{0,8}", key in "[ab]{0,8}") {
            let p: Vec<char> = pattern.chars().collect();
            let k: Vec<char> = key.chars().collect();
            prop_assert_eq!(matches(&pattern, &key), matches_naively(&p, &k));
        }
    }
}
