//! Discovery of the daemons on one machine: a directory for each user, with one small file for each daemon.
//!
//! The directory is `$CHINWAG_RUNTIME_DIR`, else [the system's place](dirs::runtime) for it. It must
//! belong to the user, and be private. Any other directory is refused, because a process that can
//! write here can make the CLI talk to a false daemon. A daemon [claims](Runtime::claim) a name, listens on
//! the socket that the claim names, and then publishes its [`Entry`] as `NAME.json`. Readers
//! [list](Runtime::list) the directory; an entry whose process is gone or whose socket refuses is stale, and
//! other files are skipped.
//!
//! Root also [searches](Runtime::list_all) the directories of the system service and of the user who called
//! `sudo`. It searches no other user's, because any user can run a daemon under any name.

mod claim;
mod entry;
mod search;

pub use claim::Claim;
pub use entry::{Entry, Listing, StaleFile};
pub use search::{Account, Running};

use crate::failure::{Failure, Kind};
use chinwag_os::fs::{Access, create_private_dir_all};
use chinwag_os::{User, dirs};
use std::io;
use std::path::{Path, PathBuf};

/// The environment variable that overrides the runtime directory.
pub const RUNTIME_DIR_ENV: &str = "CHINWAG_RUNTIME_DIR";
/// The maximum number of files that a listing reads.
/// A user runs a few daemons, and `chinwag lab` a few dozen.
pub const ENTRIES_MAX: usize = 1_024;
/// The maximum size of an entry file. Sixteen addresses and three paths fit many times over.
pub const ENTRY_BYTES_MAX: u64 = 64 * 1024;
/// The highest suffix tried for a name that is taken: `alpha-2` up to `alpha-99`.
pub const SUFFIX_MAX: u32 = 99;

/// The reason why the runtime directory can't be used.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// The directory belongs to another user.
    #[error("{} belongs to user {owner}, not to you (user {me})", path.display())]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// The directory's owner.
        owner: User,
        /// The user of this process.
        me: User,
    },
    /// The directory is accessible to other users.
    #[error("{} is open to other users ({access})", path.display())]
    NotPrivate {
        /// The directory.
        path: PathBuf,
        /// The directory's permissions.
        access: Access,
    },
    /// The path is a file or a symbolic link.
    #[error("{} is not a directory", path.display())]
    NotADirectory {
        /// The path.
        path: PathBuf,
    },
    /// The name and all its suffixes are taken.
    #[error("the name {name} is taken, and so are {name}-2 to {name}-{SUFFIX_MAX}")]
    Taken {
        /// The name.
        name: String,
    },
    /// A socket's path in the directory would exceed the system's limit.
    #[error("the path of a socket in {} would be too long", path.display())]
    PathTooLong {
        /// The directory.
        path: PathBuf,
    },
    /// The path is not UTF-8, so an entry's JSON can't contain it.
    #[error("the path {} is not valid UTF-8", path.display())]
    NotUtf8 {
        /// The directory.
        path: PathBuf,
    },
    /// A system call failed.
    #[error("cannot {what} {}: {error}", path.display())]
    Io {
        /// The operation, as a verb.
        what: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        error: io::Error,
    },
}

impl From<RuntimeError> for Failure {
    fn from(error: RuntimeError) -> Failure {
        let failure = Failure::new(Kind::Permission, error.to_string());
        match error {
            RuntimeError::NotPrivate { path, access } => failure
                .because("a program that can write there could pose as your daemon")
                .hint(access.restrict_command(&path)),
            RuntimeError::Foreign { .. } | RuntimeError::NotADirectory { .. } => failure
                .because("a program that can write there could pose as your daemon")
                .hint(format!("set {RUNTIME_DIR_ENV} to a directory of your own")),
            RuntimeError::PathTooLong { .. } => {
                failure.hint(format!("set {RUNTIME_DIR_ENV} to a shorter path"))
            }
            RuntimeError::NotUtf8 { .. } => failure.hint(format!("set {RUNTIME_DIR_ENV} to another path")),
            RuntimeError::Taken { .. } => failure.hint("choose another name: --name NAME"),
            RuntimeError::Io { .. } => failure,
        }
    }
}

/// The runtime directory of a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Runtime {
    path: PathBuf,
    account: Account,
    /// The user to whom the directory must belong. With `None`, root accepts any owner.
    owner: Option<User>,
    /// The further directories to search, in their order.
    elsewhere: Vec<Runtime>,
}

impl Runtime {
    /// Returns the current user's runtime directory, without creating it. A [search](Self::list_all) includes
    /// further directories, unless `$CHINWAG_RUNTIME_DIR` is set.
    pub fn of_user() -> Self {
        Runtime::resolve(std::env::var_os(RUNTIME_DIR_ENV).map(PathBuf::from))
    }

    fn resolve(from_env: Option<PathBuf>) -> Self {
        if let Some(path) = from_env.filter(|path| path.is_absolute()) {
            return Runtime::of_any_owner(path);
        }
        let own = dirs::runtime();
        Runtime { elsewhere: search::further_dirs(&own), ..Runtime::at(own) }
    }

    /// The directory at this path, which must belong to the current user.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Runtime { owner: Some(User::current()), ..Runtime::of_any_owner(path) }
    }

    /// The directory at this path, which root may list even if it belongs to another user.
    pub fn of_any_owner(path: impl Into<PathBuf>) -> Self {
        Runtime { path: path.into(), account: Account::Own, owner: None, elsewhere: Vec::new() }
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Creates the directory if it is missing, private to its user.
    ///
    /// # Errors
    /// If the directory can't be created, belongs to another user, is accessible to others,
    /// or its path is not UTF-8.
    pub fn create(&self) -> Result<(), RuntimeError> {
        if self.path.to_str().is_none() {
            return Err(RuntimeError::NotUtf8 { path: self.path.clone() });
        }
        match create_private_dir_all(&self.path) {
            Ok(()) => {}
            // The check below reports what kind of file occupies the path.
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(RuntimeError::Io { what: "create", path: self.path.clone(), error }),
        }
        // Even root must own the directory, because another user could replace a daemon's entry in that
        // user's own directory.
        Runtime::at(&self.path).check().map(|_| ())
    }

    /// Checks the directory's owner and permissions, and returns whether the directory exists.
    ///
    /// # Errors
    /// If the directory belongs to another user, or is accessible to others.
    pub fn check(&self) -> Result<bool, RuntimeError> {
        Ok(self.checked_owner()?.is_some())
    }

    /// As [`check`](Self::check), but returns the owner of a directory that exists.
    fn checked_owner(&self) -> Result<Option<User>, RuntimeError> {
        let path = || self.path.clone();
        // Don't follow a symbolic link, which another user could redirect.
        let meta = match std::fs::symlink_metadata(&self.path) {
            Ok(meta) => meta,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(RuntimeError::Io { what: "inspect", path: path(), error }),
        };
        if !meta.is_dir() {
            return Err(RuntimeError::NotADirectory { path: path() });
        }

        let access = Access::of(&self.path, &meta).map_err(|error| RuntimeError::Io {
            what: "inspect",
            path: path(),
            error,
        })?;
        let me = User::current();
        let is_expected = match &self.owner {
            Some(owner) => access.owner() == *owner,
            None => access.owner() == me || me.is_superuser(),
        };
        if !is_expected {
            return Err(RuntimeError::Foreign { path: path(), owner: access.owner(), me });
        }
        if !access.is_private() {
            return Err(RuntimeError::NotPrivate { path: path(), access });
        }
        Ok(Some(access.owner()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absolute_path_in_the_environment_overrides_all_runtime_directories() {
        let path = std::path::absolute("/x").unwrap();
        let runtime = Runtime::resolve(Some(path.clone()));
        assert_eq!((runtime.path(), runtime.elsewhere.len()), (path.as_path(), 0));
        assert_eq!(Runtime::resolve(Some("relative".into())).path(), dirs::runtime());
    }

    #[test]
    fn a_missing_runtime_directory_is_created_private() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::at(dir.path().join("deep/chinwag"));
        assert!(!runtime.check().unwrap(), "missing is no error");
        runtime.create().unwrap();
        assert!(runtime.check().unwrap());
        assert!(Access::of(runtime.path(), &runtime.path().metadata().unwrap()).unwrap().is_private());
        runtime.create().unwrap();
    }

    #[test]
    #[cfg(unix)]
    fn a_directory_that_others_could_write_is_refused() {
        use std::assert_matches;
        use std::os::unix::fs::PermissionsExt as _;
        let dir = tempfile::tempdir().unwrap();
        let loose = dir.path().join("loose");
        std::fs::create_dir(&loose).unwrap();
        std::fs::set_permissions(&loose, std::fs::Permissions::from_mode(0o755)).unwrap();
        let error = Runtime::at(&loose).create().unwrap_err();
        assert!(error.to_string().ends_with("is open to other users (mode 755)"), "{error}");
        let failure = Failure::from(error);
        assert_eq!(failure.tries, [format!("chmod 700 {}", loose.display())]);

        let link = dir.path().join("link");
        std::os::unix::fs::symlink(dir.path(), &link).unwrap();
        assert_matches!(Runtime::at(&link).create(), Err(RuntimeError::NotADirectory { .. }));
        let file = dir.path().join("file");
        std::fs::write(&file, "").unwrap();
        assert_matches!(Runtime::at(&file).create(), Err(RuntimeError::NotADirectory { .. }));
    }
}
