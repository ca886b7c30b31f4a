//! The standard directories for chinwag's data and runtime files. Nothing here creates a directory.

#[cfg_attr(unix, path = "dirs/unix.rs")]
#[cfg_attr(windows, path = "dirs/windows.rs")]
mod imp;

use std::path::PathBuf;

/// The environment variables from which [`data`] is derived, for error messages.
pub const DATA_VARIABLES: &[&str] = imp::DATA_VARIABLES;

/// The user's data directory: `$XDG_DATA_HOME/chinwag`, else `~/.local/share/chinwag`; on Windows
/// `%LOCALAPPDATA%\chinwag`. `None` without these variables.
pub fn data() -> Option<PathBuf> {
    imp::data()
}

/// The user's runtime directory: `$XDG_RUNTIME_DIR/chinwag`, else `/run/user/UID/chinwag`, else
/// `/tmp/chinwag-UID`. On macOS it is `~/.local/state/chinwag/run`, and on Windows
/// `%LOCALAPPDATA%\chinwag-run`.
pub fn runtime() -> PathBuf {
    imp::runtime()
}

/// All runtime directories in which this user may find daemons, in search order: the user's own, the system
/// service's, and for the superuser those of all users. They may be missing or repeated.
pub fn runtime_candidates() -> Vec<PathBuf> {
    imp::runtime_candidates()
}
