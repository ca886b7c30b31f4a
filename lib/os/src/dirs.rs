//! The standard directories for chinwag's data and runtime files. Nothing here creates a directory.

#[cfg_attr(unix, path = "dirs/unix.rs")]
#[cfg_attr(windows, path = "dirs/windows.rs")]
mod imp;

use crate::User;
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

/// The runtime directories that the daemons of `user` may have without `$XDG_RUNTIME_DIR`. They may be
/// missing, and another user may have created one, so the caller must check the owner.
pub fn runtimes_of(user: &User) -> Vec<PathBuf> {
    imp::runtimes_of(user)
}

/// The data directory that [`User::sudo_caller`] has without `$XDG_DATA_HOME`, which `sudo` doesn't pass on.
/// `None` without such a user, or if that user's home directory is unknown.
pub fn data_of_sudo_caller() -> Option<PathBuf> {
    imp::data_of_sudo_caller()
}

/// The system service, as `packaging/chinwag.service` sets it up.
#[derive(Debug, Clone, Copy)]
pub struct SystemService {
    /// systemd creates this directory, and removes it when the service stops.
    pub runtime: &'static str,
    pub data: &'static str,
    pub config: &'static str,
    pub start_command: &'static str,
}

/// `None` on a system for which there is no package.
pub const SYSTEM_SERVICE: Option<SystemService> = match cfg!(target_os = "linux") {
    true => Some(SystemService {
        runtime: "/run/chinwag",
        data: "/var/lib/chinwag",
        config: "/etc/chinwag/config.toml",
        start_command: "sudo systemctl start chinwag",
    }),
    false => None,
};
