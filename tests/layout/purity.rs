//! Names forbidden in pure (deterministic, I/O-free) crates: sockets, files, threads, clocks, entropy, hash
//! tables with a random order, and the terminal. Two runs of one seed must have equal trace hashes.

use crate::dependencies::PURE_CRATES;
use crate::scan::{Aliases, Source};
use crate::{fixtures, repo_relative_path, tree};

/// A pattern that a rule forbids.
#[derive(Debug, Clone, Copy)]
enum Pattern {
    /// A path, or anything below it.
    Path(&'static str),
    /// A path that ends in this suffix.
    Suffix(&'static str),
    /// An identifier anywhere.
    Identifier(&'static str),
    Macro(&'static str),
}

/// One forbidden facility: its name in fixtures and messages, and the patterns that detect it.
struct Rule {
    name: &'static str,
    /// Whether the rule applies to `#[cfg(test)]` code too.
    in_tests: bool,
    patterns: &'static [Pattern],
}

use Pattern::{Identifier, Macro, Path, Suffix};

const RULES: [Rule; 15] = [
    Rule { name: "tokio", in_tests: true, patterns: &[Path("tokio")] },
    Rule { name: "libp2p", in_tests: true, patterns: &[Path("libp2p")] },
    Rule { name: "std::net", in_tests: true, patterns: &[Path("std::net")] },
    Rule { name: "std::fs", in_tests: true, patterns: &[Path("std::fs")] },
    Rule { name: "std::thread", in_tests: true, patterns: &[Path("std::thread")] },
    // Forbid the types themselves, not only their `now`: pure crates represent time as `Moment` or
    // `WallTime`.
    Rule { name: "Instant", in_tests: true, patterns: &[Path("std::time::Instant"), Suffix("Instant::now")] },
    Rule {
        name: "SystemTime",
        in_tests: true,
        patterns: &[
            Path("std::time::SystemTime"),
            Path("std::time::UNIX_EPOCH"),
            Suffix("SystemTime::now"),
            Suffix("UNIX_EPOCH"),
        ],
    },
    // `random` is a method of seeded generators too, so the free functions are identified by their path.
    Rule {
        name: "rand::rng",
        in_tests: true,
        patterns: &[
            Path("rand::rng"),
            Path("rand::random"),
            Path("rand::random_iter"),
            Path("rand::random_range"),
            Path("rand::random_bool"),
            Path("rand::random_ratio"),
            Path("rand::fill"),
            Path("rand::make_rng"),
        ],
    },
    Rule {
        name: "thread_rng",
        in_tests: true,
        patterns: &[Identifier("thread_rng"), Identifier("ThreadRng")],
    },
    Rule { name: "OsRng", in_tests: true, patterns: &[Identifier("OsRng"), Identifier("SysRng")] },
    Rule {
        name: "from_os_rng",
        in_tests: true,
        patterns: &[Identifier("from_os_rng"), Identifier("try_from_os_rng"), Identifier("from_entropy")],
    },
    Rule { name: "getrandom", in_tests: true, patterns: &[Identifier("getrandom")] },
    Rule { name: "RandomState", in_tests: true, patterns: &[Identifier("RandomState")] },
    Rule {
        name: "HashMap",
        in_tests: false,
        patterns: &[
            Identifier("HashMap"),
            Identifier("HashSet"),
            Path("std::collections::hash_map"),
            Path("std::collections::hash_set"),
        ],
    },
    Rule {
        // A test may print its measurements, which doesn't affect a run.
        name: "print",
        in_tests: false,
        patterns: &[
            Macro("print"),
            Macro("println"),
            Macro("eprint"),
            Macro("eprintln"),
            Macro("dbg"),
            Path("std::io::stdout"),
            Path("std::io::stderr"),
        ],
    },
];

/// The name of the rule against imports that could hide a forbidden name:
/// a glob or a re-export of a parent path.
const HIDING_IMPORT_RULE: &str = "hidden";

fn is_below(path: &[String], parent: &str) -> bool {
    let mut segments = path.iter();
    parent.split("::").all(|part| segments.next().is_some_and(|segment| segment == part))
        || parent == "libp2p" && path.first().is_some_and(|root| root.starts_with("libp2p_"))
}

fn ends_in(path: &[String], suffix: &str) -> bool {
    let suffix: Vec<_> = suffix.split("::").collect();
    path.windows(suffix.len()).any(|window| window.iter().zip(&suffix).all(|(a, b)| a == b))
}

/// Whether `path` is a parent of a forbidden path: `std`, `std::collections`, `rand`.
fn is_parent_of_forbidden(path: &[String]) -> bool {
    let joined = format!("{}::", path.join("::"));
    RULES
        .iter()
        .flat_map(|rule| rule.patterns)
        .any(|pattern| matches!(pattern, Path(p) if p.starts_with(&joined)))
}

/// The violations in `source`, with their lines. `aliases` are those of the whole crate, since `use super::*`
/// imports the private aliases of another file.
fn violations(source: &Source, aliases: &Aliases, whole_file_is_test: bool) -> Vec<(&'static str, usize)> {
    let mut found = Vec::new();
    for import in &source.imports {
        if (import.is_glob || import.is_public)
            && aliases.resolve(&import.path).iter().any(|p| is_parent_of_forbidden(p))
        {
            found.push((HIDING_IMPORT_RULE, import.line));
        }
    }

    for usage in &source.usages {
        let paths = aliases.resolve(&usage.path);
        for rule in RULES.iter().filter(|rule| rule.in_tests || !(usage.is_test || whole_file_is_test)) {
            let breaks = |pattern: &Pattern| match pattern {
                Path(parent) => paths.iter().any(|path| is_below(path, parent)),
                Suffix(suffix) => paths.iter().any(|path| ends_in(path, suffix)),
                Identifier(name) => usage.path.iter().any(|segment| segment == name),
                Macro(name) => usage.is_macro && usage.path.last().is_some_and(|segment| segment == name),
            };
            if rule.patterns.iter().any(breaks) {
                found.push((rule.name, usage.line));
            }
        }
    }

    found
}

/// The simulator's program, which reads files and runs seeds on several threads.
const PROGRAM: &str = "verify/sim/src/tool/";

/// The simulator, except its program, is as pure as the code that it runs:
/// a seed gives the same run in every process.
#[test]
fn pure_crates_use_no_io_clock_or_entropy() {
    let mut failures = Vec::new();
    let members = tree::members();
    for folder in PURE_CRATES.into_iter().chain(["sim"]) {
        let member = members.iter().find(|member| member.folder == folder).expect("a crate of the workspace");
        let mut files = tree::sources(&member.source());
        files.retain(|(path, _)| !repo_relative_path(path).starts_with(PROGRAM));
        assert!(!files.is_empty(), "{folder} has sources");
        let sources: Vec<_> = files.iter().map(|(path, text)| (path, Source::read(text).unwrap())).collect();
        let aliases = Aliases::from_sources(sources.iter().map(|(_, source)| &**source));
        let test_files: Vec<_> =
            sources.iter().flat_map(|(path, source)| source.test_modules_beside(path)).collect();
        for (path, source) in &sources {
            let is_test = test_files.iter().any(|stem| path.with_extension("").starts_with(stem));
            for (rule, line) in violations(source, &aliases, is_test) {
                failures.push(format!("{}:{line}: {rule}", repo_relative_path(path)));
            }
        }
    }
    assert!(failures.is_empty(), "pure crates must not name these:\n  {}", failures.join("\n  "));
}

#[test]
fn each_fixture_violates_exactly_its_rule() {
    let mut uncovered: Vec<_> = RULES.iter().map(|rule| rule.name).chain([HIDING_IMPORT_RULE]).collect();
    let mut clean = 0;
    for (name, finds, text) in fixtures("rs") {
        let source = Source::read(&text).unwrap();
        let found = violations(&source, &Aliases::from_sources([&*source]), false);
        // After the first line, exactly the marked lines must be reported as violations.
        let marked: Vec<usize> = (1..)
            .zip(text.lines())
            .skip(1)
            .filter(|(_, line)| line.ends_with("// here"))
            .map(|(n, _)| n)
            .collect();
        let mut lines: Vec<_> = found.iter().map(|(_, line)| *line).collect();
        lines.dedup();
        assert_eq!(lines, marked, "{name}: {found:?}");
        assert!(found.iter().all(|(rule, _)| *rule == finds), "{name}: {found:?}");
        assert_eq!(finds.is_empty(), found.is_empty(), "{name}");
        clean += usize::from(finds.is_empty());
        uncovered.retain(|rule| *rule != finds);
    }
    assert!(uncovered.is_empty(), "no fixture breaks {uncovered:?}");
    assert!(clean > 0, "a clean fixture passes");
}

/// Tests each path, suffix, identifier and macro of each rule in a one-line source of its own.
#[test]
fn every_pattern_of_every_rule_is_detected() {
    for rule in &RULES {
        for pattern in rule.patterns {
            let text = match pattern {
                Path(name) | Suffix(name) | Identifier(name) => format!("fn f() {{ g({name}) }}"),
                Macro(name) => format!("fn f() {{ {name}!(\"x\") }}"),
            };
            let source = Source::read(&text).unwrap();
            let found = violations(&source, &Aliases::default(), false);
            assert_eq!(found, [(rule.name, 1)], "{pattern:?}");
        }
    }
}
