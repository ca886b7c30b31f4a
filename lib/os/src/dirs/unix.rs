use crate::User;
use std::ffi::OsString;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

pub(super) const DATA_VARIABLES: &[&str] = &["XDG_DATA_HOME", "HOME"];

const APP: &str = "chinwag";
/// systemd creates this directory for the packaged service, and removes it when the service stops.
const SERVICE_DIR: &str = "/run/chinwag";
/// Contains a directory for each user with a session, named by uid.
const SESSIONS_DIR: &str = "/run/user";
/// macOS has no session directories, deletes old files in `/tmp` and `$TMPDIR`, and gives the latter half of
/// a socket's path.
const RUNTIME_DIR_IN_HOME: &str = ".local/state/chinwag/run";
/// Maximum number of users' session directories that root searches: far more than a machine has.
const SESSIONS_MAX: usize = 256;

pub(super) fn data() -> Option<PathBuf> {
    let var = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    Some(var("XDG_DATA_HOME").or_else(|| Some(var("HOME")?.join(".local/share")))?.join(APP))
}

pub(super) fn runtime() -> PathBuf {
    let uid = User::current().uid();
    let is_own = |path: &Path| path.metadata().is_ok_and(|meta| meta.is_dir() && meta.uid() == uid);
    match macos_home().filter(|home| is_own(home)) {
        Some(home) => home.join(RUNTIME_DIR_IN_HOME),
        None => choose_runtime(std::env::var_os("XDG_RUNTIME_DIR"), is_own, uid),
    }
}

/// The home directory on macOS. `sudo` keeps the caller's there.
fn macos_home() -> Option<PathBuf> {
    std::env::home_dir().filter(|home| cfg!(target_os = "macos") && home.is_absolute())
}

/// Chooses the session's runtime directory if `is_own` confirms that it exists and belongs to the user, else
/// one in `/tmp`. `$XDG_RUNTIME_DIR` may fail that check after `sudo -E` or in a container.
fn choose_runtime(xdg_runtime_dir: Option<OsString>, is_own: impl Fn(&Path) -> bool, uid: u32) -> PathBuf {
    // Cron jobs have no $XDG_RUNTIME_DIR, and must find the daemon of the user's session.
    let session = xdg_runtime_dir.map(PathBuf::from).filter(|path| path.is_absolute());
    let session = session.unwrap_or_else(|| Path::new(SESSIONS_DIR).join(uid.to_string()));
    if is_own(&session) { session.join(APP) } else { runtime_dir_in_tmp(uid) }
}

pub(super) fn runtime_candidates() -> Vec<PathBuf> {
    let user = User::current();
    let sessions = Path::new(SESSIONS_DIR);
    let mut dirs: Vec<PathBuf> =
        runtime_dirs_of_user(sessions, user.uid()).chain([SERVICE_DIR.into()]).collect();
    if user.is_superuser() {
        dirs.extend(macos_home().map(|home| home.join(RUNTIME_DIR_IN_HOME)));
        let sudo_caller = std::env::var("SUDO_UID").ok().and_then(|uid| uid.parse().ok());
        dirs.extend(runtime_dirs_of_all_users(sessions, sudo_caller));
    }
    dirs
}

/// The runtime directory of a user without a session. A daemon also moves there when its user logs out.
fn runtime_dir_in_tmp(uid: u32) -> PathBuf {
    format!("/tmp/{APP}-{uid}").into()
}

fn runtime_dirs_of_user(sessions: &Path, uid: u32) -> impl Iterator<Item = PathBuf> + use<> {
    // Any user can create a directory in /tmp with another user's uid in its name.
    let tmp = Some(runtime_dir_in_tmp(uid))
        .filter(|path| path.symlink_metadata().is_ok_and(|meta| meta.uid() == uid));
    [sessions.join(uid.to_string()).join(APP)].into_iter().chain(tmp)
}

/// The directories of the user that called `sudo`, then those of the other users with a session.
fn runtime_dirs_of_all_users(sessions: &Path, sudo_caller: Option<u32>) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(sessions).into_iter().flatten().take(SESSIONS_MAX);
    let mut uids: Vec<u32> =
        entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect();
    uids.sort_unstable();
    uids.retain(|uid| Some(*uid) != sudo_caller);
    sudo_caller.into_iter().chain(uids).flat_map(|uid| runtime_dirs_of_user(sessions, uid)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runtime_directory_falls_back_to_the_session_and_then_to_tmp() {
        let choose = |xdg: Option<&str>, is_own| choose_runtime(xdg.map(Into::into), |_| is_own, 1000);
        assert_eq!(choose(Some("/xdg"), true), Path::new("/xdg/chinwag"));
        assert_eq!(choose(Some("/xdg"), false), Path::new("/tmp/chinwag-1000"), "another user's");
        for unusable in [None, Some("relative"), Some("")] {
            assert_eq!(choose(unusable, true), Path::new("/run/user/1000/chinwag"), "as in a cron job");
            assert_eq!(choose(unusable, false), Path::new("/tmp/chinwag-1000"));
        }
    }

    #[test]
    fn root_searches_the_sudo_callers_directory_first() {
        let dir = tempfile::tempdir().unwrap();
        for user in ["4294967001", "4294967002", "4294967003", "notes"] {
            std::fs::create_dir(dir.path().join(user)).unwrap();
        }
        let of = |uid: u32| dir.path().join(format!("{uid}/chinwag"));
        let dirs = runtime_dirs_of_all_users(dir.path(), Some(4_294_967_002));
        assert_eq!(dirs, [of(4_294_967_002), of(4_294_967_001), of(4_294_967_003)]);
        assert!(runtime_dirs_of_all_users(&dir.path().join("missing"), None).is_empty());
    }
}
