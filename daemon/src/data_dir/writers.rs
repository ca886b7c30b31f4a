//! The daemon obeys no file that another user could have written.
//!
//! For example, `config.toml` can name a hook, which runs as the daemon's user and can read its keys.
//! [`find_other_writer`] has the rule. No hint here advises `chown`, because that would adopt such a hook.

use chinwag_api::{Failure, Kind, text_file};
use chinwag_os::fs::{Access, OtherWriter, create_private_dir_all, find_other_writer};
use chinwag_os::hints::quote;
use std::io;
use std::path::Path;

/// Refuses the data directory `dir` if another user could have written it. The directory need not exist, and
/// nothing is changed.
pub fn check_writers(dir: &Path) -> Result<(), Failure> {
    // The step that uses a path explains better why it is missing or unreadable.
    if let Ok(Some(other)) = find_other_writer(dir) {
        return Err(directory_refusal(dir, other));
    }

    // A file that another user has put here stays after the directory's mode was corrected.
    let is_private = dir.metadata().and_then(|it| Access::of(dir, &it)).is_ok_and(|it| it.is_private());
    for entry in dir.read_dir().into_iter().flatten().flatten() {
        match find_other_writer(&entry.path()) {
            Ok(Some(OtherWriter::AllUsers { .. } | OtherWriter::SharedDir { .. })) if is_private => {}
            // Blobs are checked against their hashes, so their link may lead to any disk.
            Ok(Some(_)) if is_private && entry.file_name() == "blobs" => {}
            Ok(Some(other)) => return Err(directory_refusal(dir, other)),
            Ok(None) | Err(_) => {}
        }
    }
    Ok(())
}

/// As [`check_writers`], and creates the directory if it is missing.
pub fn create_checked(dir: &Path) -> Result<(), Failure> {
    check_writers(dir)?;
    // Another user may have created it since that check.
    match create_private_dir_all(dir).and_then(|()| find_other_writer(dir)) {
        Ok(None) => Ok(()),
        Ok(Some(other)) => Err(directory_refusal(dir, other)),
        Err(error) => Err(Failure::new(Kind::Permission, format!("cannot create {}", dir.display()))
            .caused_by(error)
            .hint("use another directory")),
    }
}

/// Reads a text file that the daemon will obey. The outer error is the refusal of a file that another user
/// could have written, and the inner one is that of [`text_file::read`].
pub fn read_checked(path: &Path) -> Result<io::Result<String>, Failure> {
    match find_other_writer(path) {
        Ok(None) => Ok(text_file::read(path)),
        Ok(Some(other)) => Err(refusal(path, path, other)),
        // A missing file isn't opened, because another user may have created it since.
        Err(error) => Ok(Err(error)),
    }
}

fn directory_refusal(dir: &Path, other: OtherWriter) -> Failure {
    refusal(dir, &dir.join("config.toml"), other)
}

/// The error for `path`. A person should read the file `obeyed` before the daemon does.
fn refusal(path: &Path, obeyed: &Path, other: OtherWriter) -> Failure {
    let message = format!("cannot use {}, because another user could write to it", path.display());
    let advice = match &other {
        OtherWriter::Owner { owner, .. } => format!("run chinwag as user {owner}"),
        OtherWriter::AllUsers { path, access } if obeyed.exists() => {
            format!(
                "read {}, and if you have written all of it: {}",
                quote(obeyed),
                access.protect_command(path)
            )
        }
        OtherWriter::AllUsers { path, access } => access.protect_command(path),
        OtherWriter::SharedDir { path } => format!(
            "use {}; if chinwag has run here before, read config.toml, and move your own files there",
            quote(path.join("chinwag"))
        ),
    };
    Failure::new(Kind::Permission, message)
        .because(other.to_string())
        .hint(advice)
        .hint("choose another directory, which only you can write to")
}
