//! Checks that each guarantee in the book has a test, and that each of these tests exists.
//!
//! `guarantees.toml` has a table for each page. A key is a phrase of that page, and its value names the tests.

use crate::{repo_root, tree};
use std::collections::{BTreeMap, BTreeSet};

/// Each page with guarantees, and the heading of the list in which each item must have a test.
const PAGES: [(&str, &str); 2] =
    [("docs/src/limits.md", "## Guarantees"), ("docs/src/security.md", "## What is protected")];

/// The names of tests, by the phrase that they check.
type Tests = BTreeMap<String, Vec<String>>;

fn read(path: &str) -> String {
    std::fs::read_to_string(repo_root().join(path)).expect("the file exists")
}

fn tests_by_page() -> BTreeMap<String, Tests> {
    toml::from_str(&read("tests/layout/guarantees.toml")).expect("each value is a list of names")
}

/// Joins the lines of a text, so that a phrase is found wherever they break.
fn one_line(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ")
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

#[test]
fn each_guarantee_has_a_test() {
    let tests = tests_by_page();
    for (page, heading) in PAGES {
        let text = read(page);
        let (_, rest) = text.split_once(heading).expect("the page has the heading");
        let (section, _) = rest.split_once("\n## ").expect("another section follows");

        let guarantees: Vec<String> = section.split("\n- ").skip(1).map(one_line).collect();
        assert!(!guarantees.is_empty(), "{page} has no list under {heading}");
        for guarantee in guarantees {
            let has_test = tests[page].keys().any(|phrase| guarantee.starts_with(phrase));
            assert!(has_test, "guarantees.toml lacks the first words of: {guarantee}");
        }
    }
}

#[test]
fn each_phrase_is_in_its_page_and_its_tests_exist() {
    let sources = tree::sources(&repo_root());
    let defined: BTreeSet<&str> = sources.iter().flat_map(|(_, source)| defined_tests(source)).collect();

    for (page, tests) in tests_by_page() {
        let text = one_line(&read(&page));
        for (phrase, names) in tests {
            assert_eq!(text.matches(&phrase).count(), 1, "{page} must say once: {phrase}");
            assert!(!names.is_empty(), "guarantees.toml names no test for: {phrase}");
            for name in names {
                assert!(defined.contains(name.as_str()), "guarantees.toml names {name}, which is no test");
            }
        }
    }
}

#[test]
fn only_a_function_with_a_test_attribute_counts_as_a_test() {
    let source = "#[tokio::test]\n#[ignore]\nasync fn one() {}\nfn helper() {}\n#[test]\nfn other() {}";
    assert_eq!(defined_tests(source), ["one", "other"]);
}
