//! Checks that each guarantee in the book names a test, and that each named test exists.
//!
//! A page names tests in a sentence of its own: "Test: `name`." or "Tests: `one`, `other`."

use crate::{repo_root, tree};
use std::collections::BTreeSet;

/// Each page with guarantees, and the heading of the list in which each item must name a test.
const PAGES: [(&str, &str); 2] = [
    ("docs/src/operating/limits.md", "## Guarantees"),
    ("docs/src/operating/security.md", "## What is protected"),
];

/// The tests that a text of the book names.
fn named_tests(text: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for marker in ["Test: ", "Tests: "] {
        for rest in text.split(marker).skip(1) {
            let (sentence, _) = rest.split_once('.').expect("a sentence ends with a full stop");
            names.extend(sentence.split(',').map(|name| name.trim().trim_matches('`')));
        }
    }
    names
}

/// The test functions of a Rust source.
fn defined_tests(source: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut is_test = false;
    for line in source.lines().map(str::trim_start) {
        is_test |= line == "#[test]" || line.starts_with("#[tokio::test");
        let Some(signature) = line.trim_start_matches("async ").strip_prefix("fn ") else { continue };
        if is_test {
            names.extend(signature.split('(').next());
        }
        is_test = false;
    }
    names
}

fn read(page: &str) -> String {
    std::fs::read_to_string(repo_root().join(page)).expect("the page exists")
}

#[test]
fn each_guarantee_names_a_test() {
    for (page, heading) in PAGES {
        let text = read(page);
        let (_, rest) = text.split_once(heading).expect("the page has the heading");
        let (section, _) = rest.split_once("\n## ").expect("another section follows");

        let guarantees: Vec<&str> = section.split("\n- ").skip(1).collect();
        assert!(!guarantees.is_empty(), "{page} has no list under {heading}");
        for guarantee in guarantees {
            assert!(!named_tests(guarantee).is_empty(), "{page} names no test for: {guarantee}");
        }
    }
}

#[test]
fn each_test_that_a_guarantee_names_exists() {
    let sources = tree::sources(&repo_root());
    let defined: BTreeSet<&str> = sources.iter().flat_map(|(_, source)| defined_tests(source)).collect();

    for (page, _) in PAGES {
        for name in named_tests(&read(page)) {
            assert!(defined.contains(name), "{page} names the test {name}, which doesn't exist");
        }
    }
}

#[test]
fn only_a_function_with_a_test_attribute_counts_as_a_test() {
    let source = "#[tokio::test]\n#[ignore]\nasync fn one() {}\nfn helper() {}\n#[test]\nfn other() {}";
    assert_eq!(defined_tests(source), ["one", "other"]);
    assert_eq!(named_tests("`set` is durable. Tests: `one`,\n  `other`. So is `del`."), ["one", "other"]);
}
