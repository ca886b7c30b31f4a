//! Compares actual output with a page's, ignoring values that differ from run to run.
//!
//! A page shows the real times, ports and ids of one run. Before two lines are compared, each such value is
//! replaced by a placeholder for its type: any time matches any other, but not a port.
//! Runs of spaces count as one, because the width of a table's columns depends on their content.

use regex_lite::Regex;
use std::sync::LazyLock;

/// Patterns and their placeholders, applied in order: later patterns see the placeholders of earlier ones.
const PLACEHOLDERS: [(&str, &str); 39] = [
    // The timestamp of a log line.
    (r"\b\d{4}-\d\d-\d\dT[0-9:.]+Z", "<utc>"),
    // A snapshot, named by its time.
    (r"\b\d{4}-\d\d-\d\d-\d{6}\b", "<snapshot>"),
    // A time of day, with a date unless it is today.
    (r"\b(\d{1,2} [A-Z][a-z]{2} (\d{4} )?)?\d\d:\d\d(:\d\d(\.\d{3})?)?\b", "<clock>"),
    (r"\bcw([23][a-z0-9]+|relay)-[0-9A-Z…-]+", "cw$1-<secret>"),
    (r"\bcwroot-[0-9A-Z…-]+", "cwroot-<secret>"),
    (r"12D3(KooW|…)\w+", "<id>"),
    // A dot: node, generation and counter.
    (r"<id>\.[0-9a-f]+:\d+\b", "<dot>"),
    (r"/ip4/[0-9.]+/(udp/\d+/quic-v1|tcp/\d+)", "<multiaddr>"),
    (r"\b\d{1,3}(\.\d{1,3}){3}:\d+\b", "<address>"),
    (r"\b\d{1,3}(\.\d{1,3}){3}\b", "<ip>"),
    // JSON values, matched by the name of their field.
    (
        r#""(\w+_ms|\w+_us|\w+_per_s|before_bytes|after_bytes|pid|phi|incarnation|behind|rank)":(-?[0-9.e-]+|null)"#,
        r#""$1":<number>"#,
    ),
    (r#""(checksum|digest|id|generation|token|dot|position)":("[^"]*"|null)"#, r#""$1":<text>"#),
    // Log fields, by name.
    (
        r"\b(inc|generation|phi|age|delay|after|took|away|silent|digest|dot|pid|address|peer|from|rtt)=\S+",
        "$1=<value>",
    ),
    (r"\b(\d+m\d\ds|\d+h\d\dm|\d+d\d\dh)\b", "<time>"),
    (r"\b\d+(\.\d+)? (ms|s|µs)\b", "<time>"),
    // A member that has just joined may not know all other members yet.
    (r"^(✓ joined \w+ through \w+ \(<ip>\) in <time>): \d+ members, ", "$1: <members>, "),
    (r"\b[0-9a-f]{8}\b", "<digest>"),
    // A write token, and other long hexadecimal strings.
    (r"\b[0-9a-f]{32,}\b", "<hex>"),
    // A row of `members` after the name. A value that isn't measured yet is a dash.
    (
        r"\b(alive|suspect|down|stopped)( \?)? (–|<time>) (–|\d+) (–|<address>) (–|\d+\.\d) (–|<time>)( |$)",
        "$1$2 <measured>$8",
    ),
    (r"φ \d+(\.\d)?", "φ <number>"),
    (r" highest φ <number> \(\w+, down at 8\)", ""),
    (r"\d+\.\d rounds/s · ", ""),
    (r"in [0-9.]+ (B|KiB|MiB)/s · out [0-9.]+ (B|KiB|MiB)/s · ", ""),
    (r"\bpid \d+", "pid <number>"),
    (r"\bkill (-\w+) \d+", "kill $1 <number>"),
    (r"\b(suspected by) \w+(, \w+)*( and \w+)?", "$1 <names>"),
    // A record's owners depend on the ids: rows of `dht find --trace` and of `dht ls`.
    (r"^\d+ \w+ <time> ├─*● (\w+)$", "<owner> $1"),
    // Distances depend on the ids as well: rows of `dht buckets` and of `--lookup`.
    (r"^2\d\d \d \d \w+(, \w+)*$", "<bucket>"),
    (r"^\w+ 2\^\d+ <time>$", "<step>"),
    (r"\b(owners?): \w+(, \w+)*( and \w+)?", "$1: <names>"),
    // A record's size depends on node ids too, and so does the total size of all records.
    (r"^blob ([0-9.]+ \w+) \d+ ", "blob $1 <rank> "),
    (r"^(register|set|deleted) [0-9.]+ \w+ \d+ ", "$1 <size> <rank> "),
    (r"\b(records? here) · [0-9.]+ \w+", "$1 · <size>"),
    (r"\b\d{4}-\d\d-\d\d \d\d:\d\d\b", "<day>"),
    (r" · [0-9,]+ to compare or hand off", ""),
    // A member receives missing writes as log entries or by state transfer, so the row counts vary.
    (r"^(✓ rows) [0-9,]+ rows? ", "$1 <rows> "),
    (r"^(✓ log no rows are missing): [0-9,]+ up to position [0-9,]+", "$1: <rows>"),
    // The result of `compact` depends on whether the last acknowledgement has arrived.
    (r"^(the store had) [0-9.]+ KiB, .*", "$1 <result>"),
    (r"\(budget <time>\)|OVER ITS BUDGET of <time>", "(budget)"),
];

static COMPILED: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| {
    PLACEHOLDERS.iter().map(|(pattern, placeholder)| (Regex::new(pattern).unwrap(), *placeholder)).collect()
});

/// Replaces run-specific values by placeholders.
fn normalize(line: &str) -> String {
    let mut line = line.split_whitespace().collect::<Vec<_>>().join(" ");
    for (pattern, placeholder) in COMPILED.iter() {
        line = pattern.replace_all(&line, *placeholder).into_owned();
    }
    line
}

/// Whether a line matches. `…` in `expected` matches any text.
fn line_matches(expected: &str, actual: &str) -> bool {
    // Normalizing comes first, so that the ellipsis in a shortened id isn't a wildcard.
    let expected = normalize(expected);
    let actual = normalize(actual);
    let mut pieces = expected.split('…');
    let Some(mut rest) = actual.strip_prefix(pieces.next().unwrap_or_default()) else { return false };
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

/// Whether the whole output matches. A line `…` matches any number of lines.
pub fn matches(expected: &[String], actual: &[String]) -> bool {
    match expected.split_first() {
        None => actual.is_empty(),
        Some((first, rest)) if first.trim() == "…" => {
            (0..=actual.len()).any(|n| matches(rest, &actual[n..]))
        }
        Some((first, rest)) => actual
            .split_first()
            .is_some_and(|(line, later)| line_matches(first, line) && matches(rest, later)),
    }
}

/// Whether the output starts with the expected lines.
pub(crate) fn matches_prefix(expected: &[String], actual: &[String]) -> bool {
    (0..=actual.len()).any(|n| matches(expected, &actual[..n]))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn output_may_differ_from_the_page_only_in_times_ports_and_ids() {
        for (expected, actual) in [
            ("joined alpha in 38 ms", "joined alpha in 1.2 s"),
            ("up 4m12s", "up 0.3 ms"),
            ("  alpha  127.0.0.1:41731  12D3…q7Vf", "alpha 127.0.0.1:1 12D3…m2Xk"),
            ("(digest 9c1fa07e)", "(digest 0000ffff)"),
            (
                "beta  alive  210 ms  0  127.0.0.1:4  0.8  0.4 ms  member",
                "beta alive – – 127.0.0.1:5 – – member",
            ),
            ("members  3 alive     highest φ 5.1 (gamma, down at 8)", "members  3 alive"),
            (r#"{"after_ms":0.8,"token":"ab","key":"k"}"#, r#"{"after_ms":12,"token":"cd","key":"k"}"#),
            ("chinwag join cw2home-7QX4-…-K2", "chinwag join cw2home-AAAA-BBBB-CCCC"),
            (
                "14:03:22.118  set    greeting  \"hello\"  alpha  +0 ms",
                "00:00:00.000 set greeting \"hello\" alpha +7 ms",
            ),
            ("   0  gamma  1.2 ms  ├───●  holds", "0 alpha 85 µs ├● holds"),
            (
                "motto is on 3 of 3 owners: a, b and c · after 1 ms",
                "motto is on 3 of 3 owners: c, a and b · after 2 ms",
            ),
            (
                "✓ joined home through ada (1.2.3.4) in 0.4 s: 3 members, 1 key",
                "✓ joined home through ada (127.0.0.1) in 1.1 s: 2 members, 1 key",
            ),
            ("a … z", "a b c z"),
        ] {
            assert!(line_matches(expected, actual), "{expected} | {actual} | {}", normalize(actual));
        }

        for (expected, actual) in [
            ("joined alpha in 38 ms", "joined beta in 38 ms"),
            (
                "✓ joined home through ada (1.2.3.4) in 0.4 s: 3 members, 1 key",
                "✓ joined home through ada (1.2.3.4) in 0.4 s: 3 members, 2 keys",
            ),
            ("joined alpha in 38 ms", "joined alpha in 38"),
            ("3 members agree", "2 members agree"),
            ("127.0.0.1:41731", "127.0.0.1"),
            (r#"{"after_ms":0.8,"holders":1}"#, r#"{"after_ms":0.8,"holders":2}"#),
            (
                "beta  alive  210 ms  0  127.0.0.1:4  0.8  0.4 ms  member",
                "beta suspect – – 127.0.0.1:5 – – member",
            ),
            ("chinwag join cw2home-7QX4", "chinwag join cw2work-7QX4"),
            ("   0  gamma  1.2 ms  ├───●  holds", "0 gamma 1.2 ms ├───● absent"),
            (
                "motto is on 3 of 3 owners: a, b and c · after 1 ms",
                "motto is on 2 of 3 owners: a and b · after 1 ms",
            ),
            ("a … z", "a b c"),
        ] {
            assert!(!line_matches(expected, actual), "{expected} | {actual} | {}", normalize(actual));
        }
    }

    #[test]
    fn ellipsis_line_matches_any_number_of_lines() {
        assert!(matches(&lines("a\n…\nz"), &lines("a\nb\nc\nz")));
        assert!(matches(&lines("a\n…"), &lines("a")));
        assert!(!matches(&lines("a\n…\nz"), &lines("a\nb")));
        assert!(!matches(&lines("a"), &lines("a\nb")));
        assert!(matches_prefix(&lines("a\nb"), &lines("a\nb\nc")));
        assert!(!matches_prefix(&lines("a\nc"), &lines("a\nb\nc")));
    }
}
