//! Checks that no other user can have written a file, as OpenSSH's `StrictModes` does.
//!
//! For example, another user creates `/tmp/data/config.toml` before the daemon first starts on `/tmp/data`,
//! and names a hook in it. It isn't enough to look at that file, because the owner of any directory or link
//! on the way to it can replace it. So the check follows the path from the root, as the kernel does.
//!
//! If a path passes, no other user can change where it leads, so it is safe to open it afterwards. That
//! doesn't hold for a missing path, which another user may create in a sticky directory at any moment.

#[cfg_attr(unix, path = "writers/unix.rs")]
#[cfg_attr(windows, path = "writers/windows.rs")]
mod imp;

use super::Access;
use crate::User;
use std::io;
use std::path::{Path, PathBuf};

/// A file, directory or link that another user can have written.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub enum OtherWriter {
    #[display("{} belongs to user {owner}, and this is user {}", path.display(), User::current())]
    Owner { path: PathBuf, owner: User },
    #[display("all users may write to {} ({access})", path.display())]
    AllUsers { path: PathBuf, access: Access },
    /// A directory such as `/tmp`, which would pass as a parent. Other programs need its mode.
    #[display("all users may create files in {}", path.display())]
    SharedDir { path: PathBuf },
}

/// Finds the first entry on the way to `path`, itself included, that belongs to neither this user nor root,
/// or that all users may write. On Windows it checks only `path` itself.
///
/// A group may have any access. All users may write a parent that is sticky, like `/tmp`, or that is a mount
/// point of root, like a volume of Kubernetes.
///
/// # Errors
/// If an entry is missing or can't be examined. All entries before it have passed then.
pub fn find_other_writer(path: &Path) -> io::Result<Option<OtherWriter>> {
    imp::find_other_writer(path)
}
