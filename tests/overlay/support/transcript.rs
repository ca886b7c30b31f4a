//! Terminal sessions as text: the commands and their expected output.
//!
//! ```text
//! $ chinwag get greting              what is typed; 'quotes' keep spaces in a word
//! a line of standard output          [..] stands for anything within the line
//! ! a line of standard error
//! ? 1                                the exit code, if it is not 0
//! ```
//!
//! Runs of spaces count as one, because the width of a table's columns depends on times and ports.

use crate::support::{CmdOutput, TestEnv};

/// Runs all commands of `session` and compares their output.
pub(crate) async fn assert_transcript(env: &TestEnv, session: &str) {
    let (mut expected, mut actual) = (Vec::new(), Vec::new());
    for line in session.lines().map(str::trim).filter(|line| !line.is_empty()) {
        expected.push(line.to_owned());
        if let Some(args) = line.strip_prefix("$ chinwag ") {
            actual.push(line.to_owned());
            actual.extend(render(&env.cli(words(args)).await));
        }
    }
    let is_match = expected.len() == actual.len() && expected.iter().zip(&actual).all(|(e, a)| matches(e, a));
    let first = expected.iter().zip(&actual).find(|(e, a)| !matches(e, a));
    assert!(is_match, "first difference: {first:#?}\n--- actual:\n{}", actual.join("\n"));
}

/// The output in the format of a session.
fn render(output: &CmdOutput) -> Vec<String> {
    let out = output.out.lines().map(str::to_owned);
    let err = output.err.lines().map(|line| format!("! {line}"));
    let code = (output.code != 0).then(|| format!("? {}", output.code));
    out.chain(err).chain(code).collect()
}

/// The words of a command line.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    for (number, piece) in line.split('\'').enumerate() {
        if number % 2 == 1 {
            words.push(piece.to_owned());
        } else {
            words.extend(piece.split_whitespace().map(str::to_owned));
        }
    }
    words
}

/// Whether `text` matches `pattern`, in which `[..]` matches anything.
fn matches(pattern: &str, text: &str) -> bool {
    let squeeze = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let (pattern, text) = (squeeze(pattern), squeeze(text));
    let mut pieces = pattern.split("[..]");
    let Some(mut rest) = text.strip_prefix(pieces.next().unwrap_or_default()) else { return false };
    let pieces: Vec<&str> = pieces.collect();
    let Some((last, middle)) = pieces.split_last() else { return rest.is_empty() };
    for piece in middle {
        match rest.split_once(piece) {
            Some((_, after)) => rest = after,
            None => return false,
        }
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_matches_exactly_except_for_wildcards() {
        for (pattern, text) in [
            ("a", "a"),
            ("a [..] ms", "a 12.5 ms"),
            ("[..]", "anything"),
            ("x[..]y[..]z", "x1y2y3z"),
            ("NAME STATE", "NAME    STATE"),
            ("  try: it", "try: it"),
        ] {
            assert!(matches(pattern, text), "{pattern} is {text}");
        }
        for (pattern, text) in [
            ("a", "b"),
            ("a", "ab"),
            ("a", ""),
            ("a [..] ms", "a 12.5 s"),
            ("a [..] ms", "b 12.5 ms"),
            ("x[..]y[..]z", "x1z2y"),
            ("ab", "a b"),
        ] {
            assert!(!matches(pattern, text), "{pattern} is not {text}");
        }
        assert_eq!(words("set k 'a b' c"), ["set", "k", "a b", "c"]);
    }

    #[tokio::test]
    async fn mismatched_transcript_panics() {
        let env = TestEnv::new();
        assert_transcript(&env, "$ chinwag version\nchinwag [..], protocol 4").await;
        for wrong in [
            "$ chinwag version\nchinwag [..], protocol 1",
            "$ chinwag version",
            "$ chinwag version\nchinwag [..], protocol 4\n? 1",
            "$ chinwag version\nchinwag [..], protocol 4\nand more",
            "$ chinwag version --json\nchinwag [..], protocol 4",
        ] {
            let env = TestEnv::new();
            let played = tokio::spawn(async move { assert_transcript(&env, wrong).await });
            assert!(played.await.is_err(), "{wrong}");
        }
    }
}
