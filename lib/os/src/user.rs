//! User accounts.

#[cfg_attr(unix, path = "user/unix.rs")]
#[cfg_attr(windows, path = "user/windows.rs")]
mod imp;

/// A user account of this machine. Displays its id.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub struct User(imp::Id);

impl User {
    pub fn current() -> Self {
        User(imp::current())
    }

    /// Whether this user may access the files of all other users: root on Unix, SYSTEM on Windows.
    pub fn is_superuser(&self) -> bool {
        self.0 == imp::SUPERUSER
    }
}
