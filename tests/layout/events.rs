//! Checks that the table of events is the only way to make an event, and to name one.

use crate::scan::Source;
use crate::{repo_relative_path, repo_root, tree};
use chinwag_api::event::EventKind;
use std::process::Command;

/// Compiles the real macro with a table of one row that has `fields`, and the expression `event`. Returns the
/// compiler's errors.
fn errors(fields: &str, event: &str) -> String {
    let path = repo_root().join("lib/api/src/event/declaration.rs");
    let program = format!(
        r#"
        #[path = {path:?}] mod declaration;
        #[derive(Debug)] pub enum Level {{ Warn }}
        struct FieldWriter;
        impl FieldWriter {{ fn write<T>(&mut self, _: T) {{}} }}
        mod table {{
            use super::{{FieldWriter, Level, declaration::*}};
            events! {{
                /// The disk is full.
                DiskFull = "disk.full", Store, Warn, Shared {{ {fields} }};
            }}
        }}
        use table::*;
        fn make() -> LogEvent {{ {event} }}
        "#
    );

    let dir = tempfile::tempdir().expect("a temporary directory");
    let source = dir.path().join("table.rs");
    std::fs::write(&source, program).expect("the directory is writable");

    let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or("rustc".into()));
    rustc.args(["--edition=2024", "--crate-type=lib", "--emit=metadata", "--allow=warnings", "--out-dir"]);
    let output = rustc.arg(dir.path()).arg(source).output().expect("rustc runs");
    String::from_utf8_lossy_owned(output.stderr)
}

#[test]
fn only_a_declared_event_with_marked_fields_compiles() {
    let declared = "LogEvent::DiskFull { bytes: 1 }";
    assert_eq!(errors("private bytes: u64", declared), "");
    for (fields, event, expected) in [
        ("bytes: u64", declared, "$field:ident"),
        ("public bytes: u64", declared, "E0599"),
        ("shared bytes: u64", "LogEvent::DiskSlow { bytes: 1 }", "E0599"),
        ("shared bytes: u64", "LogEvent::DiskFull { bytes: 1, path: 2 }", "E0559"),
        ("shared bytes: bool", declared, "E0308"),
    ] {
        let errors = errors(fields, event);
        assert!(errors.contains(expected), "{event} with `{fields}`: {errors}");
    }
}

/// The files that use the name of an event as an ordinary word.
const ORDINARY_WORDS: [(&str, &str); 3] = [
    ("lib/api/src/log/sentence/convergence.rs", "writes"),
    ("cli/src/args/hints.rs", "conflict"),
    ("daemon/src/engine/health.rs", "writes"),
];

/// The lines with a literal that is the name of an event.
fn lines_that_name_an_event(path: &str, text: &str) -> Vec<usize> {
    let source = Source::read(text).expect("a source is valid Rust");
    let mut lines = Vec::new();
    for (literal, line) in &source.literals {
        let word = literal.trim_matches('"');
        if EventKind::from_name(word).is_some() && !ORDINARY_WORDS.contains(&(path, word)) {
            lines.push(*line);
        }
    }
    lines
}

#[test]
fn only_the_table_has_the_name_of_an_event() {
    for name in ["member.down", "conflict", "writes", "diverged"] {
        let text = format!("fn f() -> bool {{ name == {name:?} }}");
        assert_eq!(lines_that_name_an_event("cli/src/top.rs", &text), [1]);
    }
    for (path, text) in
        ["lib/api", "cli", "daemon"].iter().flat_map(|dir| tree::sources(&repo_root().join(dir)))
    {
        let path = repo_relative_path(&path);
        if path != "lib/api/src/event/table.rs" && !path.contains("/tests") {
            assert_eq!(
                lines_that_name_an_event(&path, &text),
                [0; 0],
                "{path}: use EventKind in these lines"
            );
        }
    }
}
