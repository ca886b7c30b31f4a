//! Takes a group's access to the data directory away.
//!
//! Kubernetes gives a volume's group (`fsGroup`) access to all files before each start of a pod. A daemon
//! that only refused such a key would never start again, because no `chmod` lasts.

use crate::layout::DataFile;
use chinwag_os::fs::{Access, remove_group_access};
use std::path::{Path, PathBuf};

/// The permission bits of users that are neither the owner nor in the group.
const OTHERS: u32 = 0o007;
/// Only these files cause a change, because `--data` may name a directory with another program's keys.
const KEYS: [DataFile; 4] =
    [DataFile::IdentityKey, DataFile::RootKey, DataFile::HttpSecret, DataFile::GatewayKey];

/// If a group has access to a key in `dir`, removes that access from `dir` and its entries, as far as this
/// user owns them. Returns whether a key has become private.
///
/// A file to which all users have access stays as it is, because that is a mistake of a person. Errors are
/// ignored here: a key that is still shared is refused when it is read.
pub fn restrict_to_owner(dir: &Path) -> bool {
    let Ok(entries) = dir.read_dir() else { return false };
    let shared = entries.flatten().map(|entry| entry.path()).filter(|path| is_shared_with_group_only(path));
    let (keys, others): (Vec<PathBuf>, Vec<PathBuf>) =
        shared.partition(|path| KEYS.iter().any(|key| path.ends_with(key.name())));
    if keys.is_empty() {
        return false;
    }
    // With the dot, `dir` itself may be a link.
    let _ = remove_group_access(&dir.join("."));
    for path in others {
        let _ = remove_group_access(&path);
    }
    // The keys come last, so that the next start finishes the work after a crash.
    let mut has_changed = false;
    for key in keys {
        has_changed |= remove_group_access(&key).is_ok();
    }
    has_changed
}

fn is_shared_with_group_only(path: &Path) -> bool {
    let access = path.symlink_metadata().and_then(|metadata| Access::of(path, &metadata));
    access.is_ok_and(|access| !access.is_private() && access.mode() & OTHERS == 0)
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use super::*;
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    fn create(dir: &Path, name: &str, mode: u32) -> PathBuf {
        let path = dir.join(name);
        fs::write(&path, "").unwrap();
        fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
        path
    }

    fn mode(path: &Path) -> u32 {
        path.metadata().unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn a_key_that_all_can_read_is_left_for_a_person() {
        let dir = tempfile::tempdir().unwrap();
        let key = create(dir.path(), "identity.key", 0o644);
        let log = create(dir.path(), "chinwag.log", 0o640);
        assert!(!restrict_to_owner(dir.path()));
        assert_eq!([mode(&key), mode(&log)], [0o644, 0o640]);
    }

    #[test]
    fn another_programs_key_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let key = create(dir.path(), "tls.key", 0o640);
        assert!(!restrict_to_owner(dir.path()));
        assert_eq!(mode(&key), 0o640);
    }

    #[test]
    fn a_link_that_the_group_has_made_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        let elsewhere = tempfile::tempdir().unwrap();
        let key = create(dir.path(), "identity.key", 0o660);
        let target = create(elsewhere.path(), "notes", 0o660);
        let link = dir.path().join("root.key");
        symlink(&target, &link).unwrap();
        assert!(restrict_to_owner(dir.path()));
        assert!(remove_group_access(&link).is_err(), "also if it appears after the listing");
        assert_eq!([mode(&key), mode(&target)], [0o600, 0o660]);
        assert!(!restrict_to_owner(dir.path()), "the second time");
    }
}
