//! The default data directory and the default name of a node.

use chinwag_api::runtime::Runtime;
use chinwag_api::{Failure, Kind, text_file};
use chinwag_base::Name;
use chinwag_os::fs::open_untrusted;
use chinwag_store::{DataDir, DataFile, plain_file};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Far more than the longest name.
const NAME_FILE_BYTES_MAX: usize = 4_096;

/// The default data directory: `$CHINWAG_DATA`, else `$XDG_DATA_HOME/chinwag`, else `~/.local/share/chinwag`.
///
/// # Errors
/// If `CHINWAG_DATA`, `XDG_DATA_HOME` and `HOME` are all unset.
pub fn default_dir() -> Result<PathBuf, Failure> {
    let var = |name: &str| std::env::var_os(name).filter(|v| !v.is_empty()).map(PathBuf::from);
    if let Some(dir) = var("CHINWAG_DATA") {
        return Ok(dir);
    }
    chinwag_os::dirs::data().ok_or_else(|| {
        Failure::new(Kind::BadRequest, "no data directory is set")
            .because(format!(
                "neither CHINWAG_DATA nor {} is set",
                chinwag_os::dirs::DATA_VARIABLES.join(" nor ")
            ))
            .hint("--data DIR")
    })
}

/// The file in the default data directory that lists the user's other ones: one path a line, the latest first.
pub const OTHER_DIRS_FILE: &str = DataFile::OtherDirs.name();

/// The directories in the [`OTHER_DIRS_FILE`] of the directory `default`.
pub fn other_dirs(default: &Path) -> Vec<PathBuf> {
    // Under `sudo`, the list may be another user's.
    let path = default.join(OTHER_DIRS_FILE);
    let text = open_untrusted(&path).and_then(|file| text_file::read_opened(&path, file));
    text.unwrap_or_default().lines().map(PathBuf::from).collect()
}

/// The data directories of this user's daemons, whether they run or not.
pub(crate) fn user_dirs(runtime_dir: &Path) -> BTreeSet<PathBuf> {
    let entries = Runtime::at(runtime_dir).entries().unwrap_or_default();
    let mut dirs: BTreeSet<PathBuf> = entries.into_iter().map(|entry| entry.data).collect();
    // `CHINWAG_DATA` may be set for this daemon alone.
    for default in default_dir().into_iter().chain(chinwag_os::dirs::data()) {
        dirs.extend(other_dirs(&default));
        dirs.insert(default);
    }
    dirs
}

/// The default name of the node in the directory `data`: the name under which it joined, else the first label
/// of the host name.
pub fn default_name(data: &Path) -> Name {
    let saved = plain_file::read(&DataDir::unlocked(data).file(DataFile::Name), NAME_FILE_BYTES_MAX);
    if let Ok(saved) = saved
        && let Ok(name) = String::from_utf8_lossy(&saved).trim().parse()
    {
        return name;
    }
    let host = chinwag_os::host_name();
    let word: String = host
        .split('.')
        .next()
        .unwrap_or_default()
        .chars()
        .filter(|c| c.is_ascii_alphanumeric() || "-_".contains(*c))
        .skip_while(|c| !c.is_ascii_alphanumeric())
        .take(32)
        .collect();
    word.parse().unwrap_or_else(|_| "node".parse().expect("a name, because it is one plain word"))
}
