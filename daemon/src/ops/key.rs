//! Parses the keys and patterns of requests, and suggests a key for a mistyped one.

use chinwag_api::{Failure, Kind, Pattern};
use chinwag_base::key::KeyError;
use chinwag_base::{Key, PatternError, ReservedPrefix};
use chinwag_node::Node;

/// The maximum number of keys that are compared for a suggestion. The limit keeps the cost of a miss independent of the number of
/// keys.
const CANDIDATES_MAX: usize = 10_000;
/// The lowest Jaro-Winkler similarity at which a key is suggested.
const SIMILARITY_MIN: f64 = 0.8;

pub(super) fn parse_key(text: &str) -> Result<Key, Failure> {
    text.parse().map_err(key_failure)
}

/// Parses a key and the path to one of its fields. An empty path means the key itself.
pub(super) fn parse_field(key: &str, field: &[String]) -> Result<Key, Failure> {
    field.iter().try_fold(parse_key(key)?, |key, name| key.field(name).map_err(key_failure))
}

/// Parses a pattern. `None` matches all keys.
pub(crate) fn parse_pattern(text: Option<&str>) -> Result<Pattern, Failure> {
    let Some(text) = text else { return Ok(Pattern::all()) };
    text.parse().map_err(|e: PatternError| Failure::new(Kind::BadRequest, e.to_string()))
}

/// Whether a list or a watch of `pattern` includes `key`.
pub(crate) fn is_listed(pattern: &Pattern, key: &str) -> bool {
    pattern.matches(key) && !ReservedPrefix::hides(pattern, key)
}

fn key_failure(error: KeyError) -> Failure {
    let kind = match error {
        KeyError::TooLong { .. } | KeyError::TooDeep | KeyError::ValueTooLong { .. } => Kind::TooLarge,
        KeyError::Empty | KeyError::FieldEmpty | KeyError::Character { .. } => Kind::BadRequest,
    };
    Failure::new(kind, error.to_string())
}

/// Copies keys for [`most_similar`], which is too slow for the driver's task.
pub(super) fn suggestion_candidates(node: &Node) -> Vec<Key> {
    let keys = node.gossip().replica().keys().take(CANDIDATES_MAX);
    keys.filter(|key| ReservedPrefix::of(key.as_str()).is_none()).collect()
}

/// Returns the candidate that `typed` is most likely a typo of.
pub(super) fn most_similar(typed: &str, candidates: &[Key]) -> Option<String> {
    candidates
        .iter()
        .map(|key| (strsim::jaro_winkler(key.as_str(), typed), key))
        .filter(|(similarity, _)| *similarity > SIMILARITY_MIN)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, key)| key.to_string())
}
