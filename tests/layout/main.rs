//! Rules for the code layout, as tests: allowed dependencies between crates,
//! and names forbidden in pure crates.
//!
//! The checks parse manifests as tables and sources as tokens (so comments and strings are ignored, and
//! macros are included). Each check also runs on `fixtures/`: the first line of each file there names the
//! expected finding, and a rule without a fixture is an error too.

mod conventions;
mod dependencies;
mod events;
mod guarantees;
mod layers;
mod library;
mod purity;
mod scan;
mod stability;
mod store;
mod tracked;
mod tree;

use std::path::{Path, PathBuf};

/// The repository's root. Read at run time, so that the test can check another checkout.
fn repo_root() -> PathBuf {
    std::env::var_os("CARGO_MANIFEST_DIR").map_or_else(|| env!("CARGO_MANIFEST_DIR").into(), PathBuf::from)
}

/// Returns the fixtures whose file name ends in `extension`, each as (name, expected finding or "" for none,
/// text).
fn fixtures(extension: &str) -> Vec<(String, String, String)> {
    let mut fixtures = Vec::new();
    for path in tree::files(&repo_root().join("tests/layout/fixtures")) {
        if path.extension().is_some_and(|found| found == extension) {
            let text = std::fs::read_to_string(&path).expect("a fixture is text");
            let head = text.lines().next().unwrap_or_default();
            let finds = head.trim_start_matches(['/', '#', ' ']).strip_prefix("finds:").map(str::trim);
            let name = path.file_name().expect("a file has a name").to_string_lossy().into_owned();
            let finds =
                finds.unwrap_or_else(|| panic!("{name} says on its first line what it finds")).to_owned();
            fixtures.push((name, finds, text));
        }
    }
    assert!(!fixtures.is_empty(), "there are fixtures of .{extension}");
    fixtures
}

fn repo_relative_path(path: &Path) -> String {
    path.trim_prefix(repo_root()).display().to_string().replace('\\', "/")
}
