//! Where daemons of other users show themselves.
//!
//! A daemon takes requests from its own user and from root ([`super`]). So an ordinary user looks into the service's
//! directory only to learn that a service runs, while root can use every directory of the machine.

use super::Runtime;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// The directory that systemd makes for the packaged service, and removes when it stops.
const SERVICE: &str = "/run/chinwag";
/// The directories of users with a session, by their id.
const USERS: &str = "/run/user";
/// Users whose directories root looks through: far more than a machine has sessions.
const USERS_MAX: usize = 256;

/// The directory of a user without a session.
pub(super) fn in_tmp(user: u32) -> PathBuf {
    PathBuf::from(format!("/tmp/chinwag-{user}"))
}

/// The same, if it is that user's: any user can make a directory in /tmp that has another user's id in its name.
fn own_in_tmp(user: u32) -> Option<PathBuf> {
    Some(in_tmp(user)).filter(|path| std::fs::symlink_metadata(path).is_ok_and(|meta| meta.uid() == user))
}

/// Directories that exist besides `own`, in the order in which they are searched.
pub(super) fn elsewhere(own: &Path, me: u32) -> Vec<Runtime> {
    let caller = std::env::var("SUDO_UID").ok().and_then(|id| id.parse().ok());
    // The session's directory, for a shell that has another `$XDG_RUNTIME_DIR`.
    let mut places = vec![Path::new(USERS).join(me.to_string()).join("chinwag")];
    // A daemon moves there when its user logs out, and the directory of the session disappears.
    places.extend(own_in_tmp(me));
    places.push(SERVICE.into());
    if me == 0 {
        places.extend(of_users(Path::new(USERS), caller));
    }
    let mut seen = std::collections::BTreeSet::from([own.to_owned()]);
    places.retain(|path| path.is_dir() && seen.insert(path.clone()));
    places.into_iter().map(|path| Runtime { root_may_list: true, ..Runtime::at(path) }).collect()
}

/// The directories of the user that called `sudo`, then those of users with a session.
fn of_users(users: &Path, caller: Option<u32>) -> Vec<PathBuf> {
    let sessions = std::fs::read_dir(users).into_iter().flatten().take(USERS_MAX);
    let mut sessions: Vec<u32> =
        sessions.filter_map(|found| found.ok()?.file_name().to_str()?.parse().ok()).collect();
    sessions.sort_unstable();
    sessions.retain(|user| Some(*user) != caller);
    let in_session = |user: u32| users.join(user.to_string()).join("chinwag");
    let mut places = Vec::new();
    for user in caller.into_iter().chain(sessions) {
        places.push(in_session(user));
        places.extend(own_in_tmp(user));
    }
    places
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_caller_of_sudo_comes_first() {
        let dir = tempfile::tempdir().unwrap();
        for user in ["4294967001", "4294967002", "4294967003", "notes"] {
            std::fs::create_dir(dir.path().join(user)).unwrap();
        }
        let at = |user: u32| dir.path().join(format!("{user}/chinwag"));
        let places = of_users(dir.path(), Some(4_294_967_002));
        assert_eq!(places, [at(4_294_967_002), at(4_294_967_001), at(4_294_967_003)]);
        assert!(of_users(&dir.path().join("missing"), None).is_empty());
    }
}
