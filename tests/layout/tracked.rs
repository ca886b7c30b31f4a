//! Files that must not be committed: keys, databases and large files.

use crate::{repo_relative_path, repo_root, tree};
use std::process::Command;

const FILE_BYTES_MAX: usize = 500_000;

/// The paths in git's index, or all files of a source archive.
fn tracked_files() -> Vec<String> {
    match Command::new("git").args(["ls-files", "-z"]).current_dir(repo_root()).output() {
        Ok(output) if output.status.success() && !output.stdout.is_empty() => {
            String::from_utf8_lossy(&output.stdout).split_terminator('\0').map(str::to_owned).collect()
        }
        _ => tree::files(&repo_root()).iter().map(|path| repo_relative_path(path)).collect(),
    }
}

/// Returns the reason why this file must not be committed, if there is one.
fn violation(path: &str, content: &[u8]) -> Option<&'static str> {
    let ends_in = |endings: &[&str]| endings.iter().any(|ending| path.ends_with(ending));
    if ends_in(&[".key", ".pem"]) {
        Some("a key")
    } else if ends_in(&[".redb", ".journal", ".db", ".sqlite"]) || content.starts_with(b"redb\x1a") {
        Some("a database")
    } else if content.starts_with(b"\x1f\x8b") && !path.starts_with("tests/releases/") {
        // The releases' data directories have throw-away keys.
        Some("an archive, which may hide keys")
    } else if content.len() > FILE_BYTES_MAX {
        Some("larger than 500 kB")
    } else {
        None
    }
}

#[test]
fn repository_tracks_only_sources() {
    for path in tracked_files() {
        // A deleted file stays in the index until the deletion is staged.
        let content = std::fs::read(repo_root().join(&path)).unwrap_or_default();
        assert_eq!(violation(&path, &content), None, "{path}");
    }
}

#[test]
fn keys_databases_and_large_files_are_refused() {
    assert_eq!(violation("base/src/key.rs", &[0; FILE_BYTES_MAX]), None);
    assert_eq!(violation("tests/identity.key", b""), Some("a key"));
    assert_eq!(violation("tests/store.redb", b""), Some("a database"));
    assert_eq!(violation("tests/renamed", b"redb\x1a\x0a"), Some("a database"));
    assert_eq!(violation("tests/data.tgz", b"\x1f\x8b"), Some("an archive, which may hide keys"));
    assert_eq!(violation("docs/a.png", &[0; FILE_BYTES_MAX + 1]), Some("larger than 500 kB"));
}
