//! The modules of `store`, `daemon` and `cli` are layers: each imports only lower layers.
//! HTTP code and OS-specific code are each confined to their own modules.

use crate::scan::{Aliases, Source};
use crate::{repo_relative_path, repo_root, tree};
use std::path::Path;

/// The top-level modules of a crate, lowest first.
const LAYERS: [(&str, &[&str]); 3] = [
    (
        "lib/store",
        &[
            "layout",
            "error",
            "disk",
            "plain_file",
            "side_file",
            "mail",
            "rows",
            "database",
            "format",
            "repair",
            "members",
            "unsent",
            "past",
            "dht",
            "state",
            "data_dir",
            "storage",
            "fuzzing",
        ],
    ),
    (
        "daemon",
        &[
            "data_dir",
            "config",
            "roster",
            "shown_digest",
            "watch",
            "events",
            "engine",
            "ops",
            "doctor",
            "tasks",
            "dns",
            "http",
            "handle",
            "library",
            "relay",
            "process",
            "fuzzing",
        ],
    ),
    (
        "cli",
        &[
            "fixtures",
            "exit",
            "duration",
            "nearest",
            "daemon",
            "invocation",
            "backlog",
            "render",
            "namesakes",
            "input",
            "destination",
            "process",
            "stopped",
            "select",
            "complete",
            "context",
            "progress",
            "start",
            "web",
            "top",
            "lab",
            "commands",
            "args",
            "run",
            "tests",
        ],
    ),
];

/// The modules that serve HTTP: the daemon's API, and the web page of the CLI.
const HTTP_LAYERS: [&str; 2] = ["daemon/src/http", "cli/src/web"];

/// The crates that do I/O but must stay portable.
/// They reach OS-specific features only through the `os` crate.
const PORTABLE_CRATES: [&str; 6] = ["lib/api", "lib/store", "lib/net", "daemon", "lib/folder", "cli"];

/// Paths that exist on some operating systems only, and calls that need more care on Windows: `os` has
/// `rename` and `real_path`.
const OS_PATHS: [&str; 18] = [
    "std::fs::rename",
    "std::fs::canonicalize",
    "canonicalize",
    "windows_sys",
    "windows_registry",
    "tokio::signal::windows",
    "tokio::net::windows",
    "target_vendor",
    "std::os",
    "rustix",
    "libc",
    "close_fds",
    "sd_notify",
    "tokio::signal::unix",
    "tokio::net::UnixListener",
    "tokio::net::UnixStream",
    "target_os",
    "target_family",
];

/// The module of a file below `src/`: `["net", "kad"]` for `net/kad.rs`, none for `lib.rs`.
fn module_of(file: &Path) -> Vec<String> {
    let file = file.with_extension("");
    let segments = file.iter().map(|segment| segment.to_string_lossy().into_owned());
    segments.filter(|segment| !["lib", "main"].contains(&segment.as_str())).collect()
}

/// The lines of `module` that name a higher layer, or an item of the crate's root,
/// which could re-export a higher layer.
fn upward_imports(layers: &[&str], module: &[String], source: &Source) -> Vec<usize> {
    let Some(own) = module.first() else { return Vec::new() };
    let rank = |name: &str| layers.iter().position(|layer| *layer == name);
    let own = rank(own).unwrap_or_else(|| panic!("the module {own} needs a place in LAYERS"));
    let upward = source.usages.iter().filter(|usage| {
        let supers = usage.path.iter().take_while(|segment| *segment == "super").count();
        let target = match usage.path[0].as_str() {
            "crate" => usage.path.get(1),
            "super" if supers == module.len() + usage.depth => usage.path.get(supers),
            _ => None,
        };
        target.is_some_and(|target| rank(target).is_none_or(|target| target > own))
    });
    let root_globs = source.imports.iter().filter(|import| import.is_glob && import.path == ["crate"]);
    upward.map(|usage| usage.line).chain(root_globs.map(|import| import.line)).collect()
}

/// The lines outside tests that depend on the operating system.
fn os_dependencies(text: &str) -> Vec<usize> {
    let source = Source::read(text).expect("a source is valid Rust");
    let aliases = Aliases::from_sources([&*source]);
    let prefixes = OS_PATHS.map(|os| format!("{os}::"));
    let is_os = |path: &Vec<String>| {
        let path = path.join("::") + "::";
        prefixes.iter().any(|prefix| path.starts_with(prefix))
    };
    let lines: Vec<&str> = text.lines().collect();
    let is_cfg = |path: &[String], line: usize| {
        (path == ["unix"] || path == ["windows"]) && lines[line - 1].contains("cfg")
    };
    let usages = source.usages.iter().filter(|usage| !usage.is_test);
    let usages = usages
        .filter(|usage| aliases.resolve(&usage.path).iter().any(is_os) || is_cfg(&usage.path, usage.line));
    let literals = source.literals.iter().filter(|(text, _)| text.contains("/proc/"));
    usages.map(|usage| usage.line).chain(literals.map(|(_, line)| *line)).collect()
}

fn uses_axum(source: &Source) -> bool {
    source.usages.iter().any(|usage| usage.path[0] == "axum")
}

#[test]
fn each_layer_imports_only_lower_layers() {
    let mut found = Vec::new();
    for (folder, layers) in LAYERS {
        let src = repo_root().join(folder).join("src");
        for layer in layers {
            assert!(src.join(format!("{layer}.rs")).is_file(), "{folder} has no {layer}");
        }
        for (path, text) in tree::sources(&src) {
            let module = module_of(path.strip_prefix(&src).unwrap());
            let lines = upward_imports(layers, &module, &Source::read(&text).unwrap());
            found.extend(lines.into_iter().map(|line| format!("{}:{line}", repo_relative_path(&path))));
        }
    }
    assert!(found.is_empty(), "imports from a higher layer: {found:#?}");
}

#[test]
fn operations_reach_the_keys_only_through_the_reader() {
    let sources = tree::sources(&repo_root().join("daemon/src/ops"));
    let direct = sources.iter().filter(|(_, text)| text.contains(".replica()"));
    assert_eq!(
        Vec::from_iter(direct.map(|(path, _)| repo_relative_path(path))),
        ["daemon/src/ops/keys/reader.rs"]
    );
}

#[test]
fn only_the_http_layers_use_axum() {
    for member in tree::members() {
        for (path, text) in tree::sources(&member.source()) {
            let is_http = HTTP_LAYERS
                .iter()
                .any(|module| path.with_extension("").starts_with(repo_root().join(module)));
            assert!(
                is_http || !uses_axum(&Source::read(&text).unwrap()),
                "{} uses axum",
                repo_relative_path(&path)
            );
        }
    }
}

#[test]
fn only_the_os_crate_depends_on_the_operating_system() {
    let mut found = Vec::new();
    for folder in PORTABLE_CRATES {
        let files = tree::sources(&repo_root().join(folder).join("src"));
        let test_files: Vec<_> = files
            .iter()
            .flat_map(|(path, text)| Source::read(text).unwrap().test_modules_beside(path))
            .collect();
        for (path, text) in &files {
            if !test_files.iter().any(|stem| path.with_extension("").starts_with(stem)) {
                found.extend(
                    os_dependencies(text)
                        .into_iter()
                        .map(|line| format!("{}:{line}", repo_relative_path(path))),
                );
            }
        }
    }
    assert!(found.is_empty(), "these belong into chinwag-os: {found:#?}");
}

#[test]
fn every_form_of_an_upward_import_is_detected() {
    let is_upward = |file: &str, text: &str| {
        !upward_imports(&["low", "middle", "high"], &module_of(Path::new(file)), &Source::read(text).unwrap())
            .is_empty()
    };
    for text in [
        "use crate::high::Item;",
        "use crate::{low, high};",
        "fn f() { g!(crate::high::f()) }",
        "use crate::Reexported;",
        "use crate::*;",
        "use super::high;",
        "mod tests { use super::super::high; }",
    ] {
        assert!(is_upward("middle.rs", text), "{text}");
    }
    assert!(is_upward("middle/part.rs", "use super::super::high;"));
    for text in ["use crate::{low, middle::part};", "pub(crate) fn f() {}", "mod tests { use super::high; }"]
    {
        assert!(!is_upward("middle.rs", text), "{text}");
    }
}

#[test]
fn every_form_of_an_os_dependency_is_detected() {
    for text in [
        "use std::os::unix::fs::PermissionsExt;",
        "use std::{fs, os};",
        "fn f() { rustix::process::getuid(); }",
        "use tokio::net; fn f(_: net::UnixStream) {}",
        r#"fn f() { read(format!("/proc/{pid}/stat")); }"#,
        "#[cfg(windows)] fn f() {}",
        "fn f() -> bool { cfg!(unix) }",
        "use std::fs; fn f() { fs::rename(a, b); }",
        "fn f() { path.canonicalize(); }",
        r#"#[cfg(target_os = "linux")] fn f() {}"#,
    ] {
        assert!(!os_dependencies(text).is_empty(), "{text}");
        assert!(os_dependencies(&format!("#[cfg(test)] mod tests {{ {text} }}")).is_empty(), "{text}");
    }
    assert!(os_dependencies("/// Not from /proc/net.\nfn f(unix: u64) { chinwag_os::f() }").is_empty());
    assert!(uses_axum(&Source::read("fn f(_: axum::Json<u8>) {}").unwrap()));
}
