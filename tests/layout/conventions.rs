//! Checks conventions of the whole repository: inherited lints, `unsafe`, events and skipped tests.

use crate::scan::Source;
use crate::{repo_relative_path, repo_root, tree};
use chinwag_api::event::Area;
use std::path::PathBuf;

pub(crate) fn inherits_lints(manifest: &toml::Table) -> bool {
    let inherits = manifest.get("lints").and_then(|lints| lints.get("workspace"));
    inherits.and_then(|value| value.as_bool()) == Some(true)
}

#[test]
fn every_crate_inherits_the_workspace_lints() {
    assert!(inherits_lints(&tree::manifest(&repo_root().join("Cargo.toml"))));
    for member in tree::members().iter().filter(|member| member.folder != "os") {
        assert!(inherits_lints(&member.manifest), "{}/Cargo.toml: [lints] workspace = true", member.folder);
    }
}

/// rustdoc takes up to two seconds to find that a crate has no doctest, so such crates turn them off.
#[test]
fn a_crate_with_an_example_in_its_docs_runs_doctests() {
    let has_example = |text: &str| {
        let docs = text
            .lines()
            .map(str::trim)
            .filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
        docs.filter_map(|line| line.trim().strip_prefix("```")).step_by(2).any(|language| language != "text")
    };
    assert!(has_example("/// ```\n/// f();\n/// ```"));
    for member in tree::members() {
        if member.manifest.get("lib").and_then(|lib| lib.get("doctest")) == Some(&false.into()) {
            for (path, text) in tree::sources(&member.source()) {
                assert!(
                    !has_example(&text),
                    "{}: remove `doctest = false` from its crate",
                    repo_relative_path(&path)
                );
            }
        }
    }
}

/// Cargo can't override one inherited lint, so `os` has a copy of the list.
#[test]
fn the_lints_of_os_differ_only_for_unsafe_code() {
    let mut expected = tree::manifest(&repo_root().join("Cargo.toml"))["workspace"]["lints"].clone();
    assert_eq!(std::mem::replace(&mut expected["rust"]["unsafe_code"], "deny".into()), "forbid".into());
    expected["clippy"].as_table_mut().unwrap().insert("undocumented_unsafe_blocks".into(), "deny".into());
    assert_eq!(tree::manifest(&repo_root().join("lib/os/Cargo.toml"))["lints"], expected);
}

/// The lines with the keyword `unsafe`, each with whether a comment on its safety precedes it in the same
/// paragraph.
fn unsafe_lines(text: &str) -> Vec<(usize, bool)> {
    let lines: Vec<&str> = text.lines().collect();
    let is_explained = |line: usize| {
        let mut before = lines[..line].iter().rev().take_while(|line| !line.is_empty()).take(4);
        before.any(|line| line.contains("// SAFETY: ") || line.contains("/// # Safety"))
    };
    let source = Source::read(text).expect("a source is valid Rust");
    source
        .usages
        .iter()
        .filter(|usage| usage.path == ["unsafe"])
        .map(|usage| (usage.line, is_explained(usage.line)))
        .collect()
}

/// Clippy sees the files for Windows only when it checks that target.
#[test]
fn unsafe_code_is_explained_and_only_in_the_windows_files_of_os() {
    assert_eq!(unsafe_lines("// SAFETY: Why.\nunsafe { f() }\n\nunsafe { g() }"), [(2, true), (4, false)]);
    for (path, text) in tree::sources(&repo_root().join("lib/os")) {
        for (line, is_explained) in unsafe_lines(&text) {
            let place = format!("{}:{line}", repo_relative_path(&path));
            assert!(path.ends_with("windows.rs"), "{place}: `unsafe` belongs into a windows.rs");
            assert!(is_explained, "{place}: `unsafe` needs a SAFETY comment");
        }
    }
}

/// An event that went straight to `tracing` would be missing from the API, the metrics and `chinwag logs`.
#[test]
fn daemon_events_go_through_the_event_sink() {
    let bypasses = |text: &str| {
        let call = text.split("tracing::").skip(1).map(|rest| rest.split(';').next().unwrap_or(rest));
        let mut calls = call.filter(|call| call.split('(').next().is_some_and(|name| name.ends_with('!')));
        calls.any(|call| {
            call.contains("event =") || !(call.starts_with("debug!") || call.starts_with("trace!"))
        })
    };
    assert!(bypasses("tracing::warn!(%error);") && bypasses(r#"tracing::debug!(event = "a.b");"#));
    assert!(!bypasses(r#"use tracing::Event; tracing::debug!(%peer, "no circuit");"#));
    for path in ["lib/store/src", "lib/net/src", "daemon/src"]
        .iter()
        .flat_map(|dir| tree::files(&repo_root().join(dir)))
    {
        let is_exempt = path.ends_with("tests.rs");
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(is_exempt || !bypasses(&text), "{}: use EventSink::emit", repo_relative_path(&path));
    }
}

/// The default target is the path of the module, which the filter of an area doesn't match.
#[test]
fn each_debug_line_has_the_target_of_an_area() {
    let lacks_area = |text: &str| {
        let targets = Area::ALL.map(|area| format!("target: {:?},", area.target()));
        let mut calls = ["debug!(", "trace!("].into_iter().flat_map(|name| text.split(name).skip(1));
        calls.any(|call| !targets.iter().any(|target| call.trim_start().starts_with(target)))
    };
    assert!(lacks_area(r#"tracing::debug!(%peer, "no circuit");"#));
    assert!(lacks_area(r#"tracing::debug!(target: "chinwag::nett", "no circuit");"#));
    assert!(!lacks_area(r#"tracing::debug!(target: "chinwag::net", "no circuit");"#));

    for dir in ["lib/store/src", "lib/net/src", "daemon/src"] {
        for (path, text) in tree::sources(&repo_root().join(dir)) {
            assert!(!lacks_area(&text), "{}: name the target of an area", repo_relative_path(&path));
        }
    }
}

fn end_to_end_sources() -> impl Iterator<Item = (PathBuf, String)> {
    let layout = repo_root().join("tests/layout");
    tree::sources(&repo_root().join("tests")).into_iter().filter(move |(path, _)| !path.starts_with(&layout))
}

/// Any other child process would inherit the signals, the umask and the variables of the tests' caller.
#[test]
fn overlay_tests_build_their_commands_in_one_place() {
    for (path, text) in end_to_end_sources() {
        let is_definition = path.ends_with("harness/src/process.rs");
        let place = repo_relative_path(&path);
        assert_eq!(
            text.contains("Command::new("),
            is_definition,
            "{place}: use chinwag_harness::process::command"
        );
    }
}

/// A skip that only prints its reason would go unnoticed in CI, where `skip` fails the test instead.
#[test]
fn every_skip_calls_the_skip_function() {
    for (path, text) in end_to_end_sources() {
        let is_definition = path.ends_with("harness/src/settings.rs");
        assert_eq!(text.contains("\"SKIPPED"), is_definition, "{}", repo_relative_path(&path));
    }
}

/// proptest finds the saved cases by the path of their source, and silently ignores those of a moved one.
#[test]
fn each_file_of_saved_cases_has_its_properties() {
    for path in tree::files(&repo_root()).iter().map(|path| repo_relative_path(path)) {
        let Some((package, file)) = path.split_once("/proptest-regressions/") else { continue };
        let source = repo_root().join(package).join("src").join(file).with_extension("rs");
        let text = std::fs::read_to_string(source).unwrap_or_default();
        assert!(text.contains("proptest!"), "{path} is never read; move it like its source");
    }
}

/// Only a core's own module connects its parts. With private fields, the compiler enforces that.
#[test]
fn the_fields_of_the_cores_are_private() {
    for (folder, name) in
        [("membership", "Membership"), ("gossip", "Gossip"), ("dht", "Dht"), ("crdt", "Replica")]
    {
        let path = repo_root().join(format!("{folder}/src/{}.rs", name.to_lowercase()));
        let text = std::fs::read_to_string(path).unwrap();
        let (_, rest) = text.split_once(&format!("pub struct {name} {{")).unwrap();
        let (fields, _) = rest.split_once("\n}").unwrap();
        assert!(!fields.contains("\n    pub"), "{name} has a visible field");
    }
}
