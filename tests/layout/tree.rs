//! The files and crates of the repository.

use crate::repo_root;
use std::path::{Path, PathBuf};

pub(crate) struct Member {
    /// The crate's name without the prefix `chinwag-`.
    pub(crate) folder: String,
    path: PathBuf,
    pub(crate) manifest: toml::Table,
}

impl Member {
    pub(crate) fn source(&self) -> PathBuf {
        self.path.join("src")
    }
}

/// The members of the workspace, in order, except those in `tests/`, which may use anything.
pub(crate) fn members() -> Vec<Member> {
    let workspace = manifest(&repo_root().join("Cargo.toml"));
    let named = workspace["workspace"]["members"].as_array().expect("a list of members");
    let folders = named.iter().filter_map(|folder| folder.as_str());
    let members: Vec<_> = folders.filter(|folder| !folder.starts_with("tests/")).map(member).collect();
    assert!(members.len() >= 9, "the workspace names all its crates");
    members
}

fn member(folder: &str) -> Member {
    let path = repo_root().join(folder);
    let name = path.file_name().expect("a folder has a name").to_string_lossy().into_owned();
    Member { folder: name, manifest: manifest(&path.join("Cargo.toml")), path }
}

pub(crate) fn manifest(path: &Path) -> toml::Table {
    let text = std::fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    text.parse().unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// All files under `folder`, sorted, except build output and version control.
pub(crate) fn files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    let mut open = vec![folder.to_owned()];
    while let Some(folder) = open.pop() {
        let entries = std::fs::read_dir(&folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
        for path in entries.map(|entry| entry.expect("a readable folder").path()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if path.is_symlink() || name == ".git" || name.starts_with("target") {
                continue;
            }
            if path.is_dir() { open.push(path) } else { files.push(path) }
        }
    }
    files.sort();
    files
}

/// The Rust sources under `folder`.
pub(crate) fn sources(folder: &Path) -> Vec<(PathBuf, String)> {
    let rust = files(folder).into_iter().filter(|path| path.extension().is_some_and(|e| e == "rs"));
    rust.map(|path| (path.clone(), std::fs::read_to_string(&path).expect("a source is text"))).collect()
}
