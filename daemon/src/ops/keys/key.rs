//! Parses the keys and patterns of requests, and suggests a key for a mistyped one.

use chinwag_api::{Failure, Kind, Pattern};
use chinwag_base::key::KeyError;
use chinwag_base::limits::SUGGESTION_KEY_BYTES_MAX;
use chinwag_base::{Key, PatternError, ReservedPrefix};
use chinwag_crdt::Replica;

/// A missing key that is longer is compared with fewer keys, in proportion.
const SHORT_KEY_BYTES: usize = 16;
/// The keys that are compared whatever their length: one neighbour on each side.
const CANDIDATES_MIN: usize = 2;
/// The lowest Jaro-Winkler similarity at which a key is suggested.
const SIMILARITY_MIN: f64 = 0.8;
/// Values that leases hide, after which the search for a hint ends.
const HINT_HIDDEN_VALUES_MAX: usize = 128;

pub(in crate::ops) fn parse_key(text: &str) -> Result<Key, Failure> {
    text.parse().map_err(key_failure)
}

/// Parses a key and the path to one of its fields. An empty path means the key itself.
pub(in crate::ops) fn parse_field(key: &str, field: &[String]) -> Result<Key, Failure> {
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

/// The keys of `replica` around the root of `key`, the nearest in sorted order first. A typo leaves the
/// beginning of a key intact, so the intended key is among the first.
pub(super) fn neighbours<'a>(replica: &'a Replica, key: &'a Key) -> impl Iterator<Item = Key> + 'a {
    let mut before = replica.keys_before(key);
    let mut after = replica.keys_after("", key.root_str());
    let pairs = std::iter::repeat_with(move || [before.next(), after.next()]);
    first_shown(replica, pairs.take_while(|pair| pair.iter().any(Option::is_some)).flatten().flatten())
}

/// The `keys` that readers see, for a hint. They end early among many that leases hide.
pub(super) fn first_shown(replica: &Replica, keys: impl Iterator<Item = Key>) -> impl Iterator<Item = Key> {
    let mut skipped = 0;
    let within_budget = keys.take_while(move |key| {
        let has_budget = skipped < HINT_HIDDEN_VALUES_MAX;
        skipped += replica.skipped_values(key);
        has_budget
    });
    within_budget.filter(|key| !replica.kinds(key).is_empty())
}

/// Returns the candidate that `typed` is most likely a typo of. Only the first candidates are compared,
/// within [`SUGGESTION_KEY_BYTES_MAX`].
pub(in crate::ops) fn most_similar(typed: &str, candidates: impl Iterator<Item = Key>) -> Option<String> {
    // A comparison costs the product of both lengths.
    let weight = typed.len().div_ceil(SHORT_KEY_BYTES);
    let mut compared = 0;
    let mut bytes = 0;
    candidates
        .take_while(|key| {
            compared += 1;
            bytes += weight * key.as_str().len();
            compared <= CANDIDATES_MIN || bytes <= SUGGESTION_KEY_BYTES_MAX
        })
        .filter(|key| ReservedPrefix::of(key.as_str()).is_none())
        .map(|key| (strsim::jaro_winkler(key.as_str(), typed), key))
        .filter(|(similarity, _)| *similarity > SIMILARITY_MIN)
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .map(|(_, key)| key.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::limits::{BATCH_OPS_MAX, KEY_BYTES_MAX};
    use chinwag_base::{Generation, Keypair, ReplicaId, Value, WallTime};
    use chinwag_crdt::Op;

    /// Returns the suggestion for `typed` in a replica with `keys`, and the number of keys that were read for
    /// it.
    fn suggest(typed: &str, keys: impl Iterator<Item = String>) -> (Option<String>, usize) {
        let node = Keypair::from_secret([1; 32]).id();
        let mut replica = Replica::new(ReplicaId { node, generation: Generation::new(1) });
        let set = |key: String| Op::Set { key: key.parse().unwrap(), value: Value::new(*b"v").unwrap() };
        for batch in keys.map(set).collect::<Vec<_>>().chunks(BATCH_OPS_MAX) {
            replica.stage_local(batch, WallTime::from_unix_ms(1)).unwrap();
            replica.commit();
        }
        let mut read = 0;
        let similar =
            most_similar(typed, neighbours(&replica, &typed.parse().unwrap()).inspect(|_| read += 1));
        (similar, read)
    }

    #[test]
    fn a_miss_among_many_keys_reads_few_and_still_finds_the_intended_one() {
        let key = |number: usize| format!("services/production/eu-west/{number:027}/port");
        let (similar, read) = suggest(&key(9_000).replace("port", "prot"), (0..10_000).map(key));
        assert_eq!(similar, Some(key(9_000)));
        assert!(read <= 10, "{read}");
    }

    #[test]
    fn a_miss_among_many_hidden_keys_reads_few_and_suggests_none_of_them() {
        let node = Keypair::from_secret([1; 32]).id();
        let mut replica = Replica::new(ReplicaId { node, generation: Generation::new(1) });
        let brief = |number: usize| {
            let op =
                Op::Set { key: format!("lock/{number}").parse().unwrap(), value: Value::new(*b"v").unwrap() };
            Op::Leased { term: chinwag_crdt::LeaseDuration::Ms(1), op: Box::new(op) }
        };
        replica
            .stage_local(&Vec::from_iter((0..BATCH_OPS_MAX).map(brief)), WallTime::from_unix_ms(1))
            .unwrap();
        replica.commit();
        replica.pass_time(WallTime::from_unix_ms(5_000));

        let mut read = 0;
        let shown = first_shown(&replica, replica.keys_after("", "").inspect(|_| read += 1)).count();
        assert_eq!((shown, read), (0, HINT_HIDDEN_VALUES_MAX + 1));
    }

    #[test]
    fn longer_keys_mean_fewer_comparisons() {
        let key = |number: usize| format!("{number:0KEY_BYTES_MAX$}");
        assert_eq!(suggest(&key(100), (0..100).map(key)).1, CANDIDATES_MIN + 1);
    }

    #[test]
    fn among_few_keys_a_typo_in_the_first_letter_is_found_but_no_reserved_key() {
        let keys = || ["_files/a", "greeting", "name", "visits", "weather"].map(String::from).into_iter();
        assert_eq!(suggest("freeting", keys()).0.as_deref(), Some("greeting"));
        assert_eq!(suggest("zreeting", keys()).0.as_deref(), Some("greeting"));
        assert_eq!(suggest("files/a", keys()).0, None);
    }
}
