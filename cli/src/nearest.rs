//! Suggestions for mistyped names.

/// The largest edit distance of a suggestion.
const DISTANCE_MAX: usize = 2;

/// Returns the candidate most similar to `typed`, if any is at most two edits away or has a very similar
/// prefix.
pub(crate) fn nearest<'a>(typed: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let near = |candidate: &&str| {
        let distance = strsim::damerau_levenshtein(typed, candidate);
        let shorter = typed.chars().count().min(candidate.chars().count());
        // Short names allow fewer edits: two edits turn a word of three letters into an unrelated word.
        distance <= DISTANCE_MAX.min(shorter / 2)
            || (shorter >= 4 && strsim::jaro_winkler(typed, candidate) >= 0.9)
    };
    candidates
        .into_iter()
        .filter(|c| *c != typed)
        .filter(near)
        .min_by_key(|candidate| strsim::damerau_levenshtein(typed, candidate))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_within_a_few_typos_are_suggested() {
        let keys = ["greeting", "visits", "app/name", "b"];
        assert_eq!(nearest("greting", keys), Some("greeting"));
        assert_eq!(nearest("gretings", keys), Some("greeting"));
        assert_eq!(nearest("vistis", keys), Some("visits"));
        assert_eq!(nearest("app/nam", keys), Some("app/name"));
        assert_eq!(nearest("weather", keys), None);
        assert_eq!(nearest("a", keys), None);
        assert_eq!(nearest("greeting", keys), None, "itself is no suggestion");
    }
}
