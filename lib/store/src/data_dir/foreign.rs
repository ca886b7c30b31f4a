//! Refuses a directory in which a first start would overwrite a user's files.
//!
//! For example, `--data work` names a folder that has a file `history`. The daemon would replace that file,
//! and a leave would erase it. Files with other names are never touched, so they are no reason to refuse.

use super::DataDir;
use crate::error::{ErrorKind, StoreError};
use crate::layout::{AtStart, Content, DataFile, Kind, names_in, own_files};
use crate::members;
use chinwag_os::fs::open_untrusted;
use std::collections::BTreeSet;
use std::io::Read as _;
use std::path::Path;

/// The bytes of a file that show whose it is.
const HEAD_BYTES: u64 = 4_096;
/// The digits of the largest process id.
const PID_DIGITS_MAX: usize = 10;
const SECRET_DIGITS: usize = 64;

impl DataDir {
    /// Refuses a directory that is no data directory yet, and has entries with the names of our files.
    /// Nothing is changed, and a missing directory passes.
    pub fn check_not_foreign(&self) -> Result<(), StoreError> {
        let dir = self.path();
        if is_data_dir(dir) {
            return Ok(());
        }

        // The fixed names are looked up too, because a file system may take `History` for `history`.
        let mut names: BTreeSet<String> = names_in(dir).collect();
        names.extend(DataFile::ALL.iter().map(DataFile::to_string));
        names.retain(|name| is_in_the_way(&dir.join(name), name));
        // Another first start may have written these files since the first check.
        if names.is_empty() || is_data_dir(dir) {
            return Ok(());
        }

        let message =
            format!("{} is no data directory, and has files that chinwag would overwrite", dir.display());
        let names = Vec::from_iter(names).join(", ");
        Err(StoreError::new(ErrorKind::ForeignFiles, message)
            .because(format!("a daemon needs these names for its own files: {names}")))
    }
}

fn is_data_dir(dir: &Path) -> bool {
    let proofs = own_files(dir, |kind| matches!(kind.at_start(), AtStart::Proves));
    // The temporary file of a first key proves nothing.
    let has_proof = proofs.iter().any(|proof| match proof.kind {
        Kind::File(file) => proof.name == file.name(),
        Kind::Group(_) => true,
    });
    // After a loss of the key and the store, the user removes `overlay.toml` in order to join again.
    has_proof || members::is_ours(&dir.join(DataFile::Members.name()))
}

fn is_in_the_way(path: &Path, name: &str) -> bool {
    let Some(kind) = Kind::of(name) else { return false };
    if path.symlink_metadata().is_err() {
        return false;
    }
    match kind.at_start() {
        AtStart::Proves | AtStart::Accepted => false,
        AtStart::AcceptedAs(content) => !has_content(path, content),
        AtStart::Refused => true,
    }
}

fn has_content(path: &Path, content: Content) -> bool {
    if !path.is_file() {
        return false;
    }
    let mut head = Vec::new();
    if open_untrusted(path).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head)).is_err() {
        // The start fails at this file anyway, with a better message.
        return true;
    }

    // A power cut leaves zeros in a file that wasn't synced.
    let text = String::from_utf8_lossy(&head);
    let text = text.trim_matches(['\0', '\n', '\r']);
    match content {
        _ if text.is_empty() => true,
        Content::ProcessId => text.len() <= PID_DIGITS_MAX && text.bytes().all(|byte| byte.is_ascii_digit()),
        Content::Secret => text.len() == SECRET_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit()),
        Content::Events => text.contains(r#""schema":"chinwag."#),
    }
}
