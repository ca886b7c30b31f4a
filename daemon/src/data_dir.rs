//! The data directory as a user meets it: its default place, and errors with the steps to try.
//!
//! The crate `chinwag-store` reads and writes the files, and its errors only say what has failed. This module
//! adds the exit code and the hints. It also has the functions with which a command uses a data directory
//! without a daemon, as `chinwag config root-code` does.

mod defaults;
pub(crate) mod disk;
mod failure;
mod http_tokens;
mod writers;

pub(crate) use defaults::user_dirs;
pub use defaults::{OTHER_DIRS_FILE, default_dir, default_name, other_dirs};
pub(crate) use failure::{UNREADABLE_HINT, store_failure, superseded_failure};
pub use http_tokens::{HttpTokens, TokenScope};
pub use writers::{check_writers, create_checked, read_checked};

use chinwag_api::runtime::RUNTIME_DIR_ENV;
use chinwag_api::{Failure, Kind};
use chinwag_base::{OverlayId, OverlayName, RootCode};
use chinwag_os::fs::real_path;
use chinwag_store::{DataDir, DataFile, FileGroup, LockHolder, format};
use std::path::{Path, PathBuf};

/// [`DataDir::open`], after [`check_utf8`] and [`create_checked`].
pub(crate) fn open(dir: &Path) -> Result<DataDir, Failure> {
    check_utf8(dir)?;
    create_checked(dir)?;
    DataDir::open(dir).map_err(store_failure)
}

/// Checks that the path of a directory is UTF-8, also with the working directory and links resolved.
/// The API and `--json` have paths as text. The directory need not exist.
///
/// # Errors
/// A usage error if the path is not UTF-8.
pub fn check_utf8(dir: &Path) -> Result<(), Failure> {
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let existing = dir.ancestors().find_map(|ancestor| real_path(ancestor).ok());
    match existing.iter().chain([&dir]).find(|path| path.to_str().is_none()) {
        None => Ok(()),
        Some(path) => {
            Err(Failure::new(Kind::BadRequest, format!("the path {} is not valid UTF-8", path.display()))
                .hint("use a directory whose path is UTF-8"))
        }
    }
}

/// Refuses the data directory `dir` if its format is too old to convert.
pub fn check_supported(dir: &Path) -> Result<(), Failure> {
    format::check_supported(dir).map_err(store_failure)
}

/// Refuses a directory that is no data directory yet, and has a user's files with the names of ours.
pub fn check_not_foreign(dir: &Path) -> Result<(), Failure> {
    DataDir::unlocked(dir).check_not_foreign().map_err(store_failure)
}

/// Refuses a data directory whose key a copy of it has taken over.
pub(crate) fn check_not_superseded(data_dir: &DataDir) -> Result<(), Failure> {
    if data_dir.is_superseded().map_err(store_failure)? {
        return Err(superseded_failure(data_dir.path()));
    }
    Ok(())
}

/// The overlay to which the data directory `dir` belongs; `None` if it belongs to none or can't be read.
pub fn overlay_of(dir: &Path) -> Option<OverlayName> {
    let credentials = DataDir::unlocked(dir).credentials().ok()??;
    Some(credentials.name)
}

/// Whether the data directory `dir` has a member, even one whose credentials are damaged or lost.
pub fn has_member(dir: &Path) -> bool {
    let data_dir = DataDir::unlocked(dir);
    data_dir.file(DataFile::Credentials).exists() || data_dir.file(DataFile::Members).exists()
}

/// Whether a leave is erasing the data in the data directory `dir`.
pub fn is_erasing(dir: &Path) -> bool {
    DataDir::unlocked(dir).is_erasing()
}

/// The files in `dir` that a leave erases after a handoff, except for the blobs.
pub fn erasable_files(dir: &Path) -> Vec<PathBuf> {
    DataDir::unlocked(dir).erasable_files()
}

/// The files in `dir` that a leave without a handoff moves to its archive.
pub fn archivable_files(dir: &Path) -> Vec<PathBuf> {
    DataDir::unlocked(dir).archivable_files()
}

/// Whether a member of the data directory `dir` has left its overlay, and its archive is still there.
pub fn has_archive(dir: &Path) -> bool {
    !DataDir::unlocked(dir).list(FileGroup::Archives).is_empty()
}

/// The process that holds the lock of the data directory `dir`, as a running daemon does.
pub fn lock_holder(dir: &Path) -> Option<LockHolder> {
    DataDir::unlocked(dir).lock_holder()
}

/// The error for a daemon that holds the lock of `dir`, but has no entry in a runtime directory that this
/// process searches.
pub fn socket_not_found_failure(dir: &Path, holder: LockHolder) -> Failure {
    let pid = holder.pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default();
    let message = format!("a daemon is running on {}{pid}, but its socket can't be found", dir.display());
    Failure::new(Kind::Unreachable, message)
        .because("it is starting or stopping, or it has another runtime directory than this command")
        .hint(format!("set {RUNTIME_DIR_ENV} to the daemon's runtime directory"))
}

/// The root key of the overlay to which the data directory `dir` belongs.
///
/// # Errors
/// If the directory has no overlay or no root key, or a file can't be read.
pub fn root_of(dir: &Path) -> Result<(OverlayName, RootCode), Failure> {
    let data_dir = DataDir::unlocked(dir);
    let credentials = data_dir
        .credentials()
        .map_err(store_failure)?
        .ok_or_else(|| Failure::new(Kind::NoOverlay, "this daemon belongs to no overlay yet"))?;
    let root = data_dir.read_key(DataFile::RootKey).map_err(store_failure)?;
    let root = root.filter(|root| OverlayId::of_root(&root.id()) == credentials.overlay());
    let root = root.ok_or_else(|| {
        Failure::new(Kind::NotFound, format!("the root key of {} is not on this machine", credentials.name))
            .because("`chinwag init` has shown its code, and has kept it only with --keep-root")
    })?;
    Ok((credentials.name, RootCode(root)))
}

/// Whether the directory has its overlay's root key. One that can't be read counts too.
pub(crate) fn has_root_key(data_dir: &DataDir) -> bool {
    let Ok(Some(credentials)) = data_dir.credentials() else { return false };
    match data_dir.read_key(DataFile::RootKey) {
        Ok(root) => root.is_some_and(|root| OverlayId::of_root(&root.id()) == credentials.overlay()),
        Err(_) => true,
    }
}

/// The error for a leave while the root key is on the disk.
pub fn root_key_refusal() -> Failure {
    Failure::new(Kind::Refused, "this daemon has not left, because the overlay's root key is on its disk")
        .because("the key can evict every member, and this may be its only copy")
        .because("write down its code, remove the key, and leave again")
        .hint("chinwag config root-code    shows the code")
        .hint("chinwag config root-code --remove    asks for the code, and deletes the key")
}

/// Deletes the root key from the data directory `dir`.
pub fn remove_root(dir: &Path) -> Result<(), Failure> {
    DataDir::unlocked(dir).remove_root().map_err(store_failure)
}
