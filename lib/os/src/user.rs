//! User accounts.

#[cfg_attr(unix, path = "user/unix.rs")]
#[cfg_attr(windows, path = "user/windows.rs")]
mod imp;

use crate::fs::Access;
use std::path::Path;

/// A user account of this machine. Displays its id.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub struct User(imp::Id);

impl User {
    pub fn current() -> Self {
        User(imp::current())
    }

    /// The user who has made this process root with `sudo`. `None` if the process is not root's, or root has
    /// called `sudo`.
    pub fn sudo_caller() -> Option<Self> {
        let caller = User(imp::sudo_caller()?);
        (User::current().is_superuser() && !caller.is_superuser()).then_some(caller)
    }

    /// The owner of a file or a directory; `None` if it can't be inspected.
    pub fn owner_of(path: &Path) -> Option<Self> {
        let metadata = path.metadata().ok()?;
        Some(Access::of(path, &metadata).ok()?.owner())
    }

    /// Whether this user may access the files of all other users: root on Unix, SYSTEM on Windows.
    pub fn is_superuser(&self) -> bool {
        self.0 == imp::SUPERUSER
    }
}
