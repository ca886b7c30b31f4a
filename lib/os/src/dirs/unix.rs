use crate::User;
use std::ffi::OsString;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

pub(super) const DATA_VARIABLES: &[&str] = &["XDG_DATA_HOME", "HOME"];

const APP: &str = "chinwag";
const DATA_HOME_IN_HOME: &str = ".local/share";
/// Contains a directory for each user with a session, named by uid.
const SESSIONS_DIR: &str = "/run/user";
/// macOS has no session directories, deletes old files in `/tmp` and `$TMPDIR`, and gives the latter half of
/// a socket's path.
const RUNTIME_DIR_IN_HOME: &str = ".local/state/chinwag/run";

pub(super) fn data() -> Option<PathBuf> {
    let var = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    Some(var("XDG_DATA_HOME").or_else(|| Some(var("HOME")?.join(DATA_HOME_IN_HOME)))?.join(APP))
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

pub(super) fn runtimes_of(user: &User) -> Vec<PathBuf> {
    let session = Path::new(SESSIONS_DIR).join(user.uid().to_string());
    let mut dirs = vec![session.join(APP), runtime_dir_in_tmp(user.uid())];
    dirs.extend(macos_home().map(|home| home.join(RUNTIME_DIR_IN_HOME)));
    dirs
}

/// The runtime directory of a user without a session. A daemon also moves there when its user logs out.
fn runtime_dir_in_tmp(uid: u32) -> PathBuf {
    format!("/tmp/{APP}-{uid}").into()
}

pub(super) fn data_of_sudo_caller() -> Option<PathBuf> {
    let caller = User::sudo_caller()?;
    // Only sudo 1.9.16 and later set the variable. Unlike the file, it also covers users of LDAP.
    let home = match std::env::var_os("SUDO_HOME") {
        Some(home) => PathBuf::from(home),
        None => home_in_passwd(&std::fs::read_to_string("/etc/passwd").ok()?, caller.uid())?,
    };
    home.is_absolute().then(|| home.join(DATA_HOME_IN_HOME).join(APP))
}

/// The home directory of a user in `passwd`, which has the format of passwd(5).
fn home_in_passwd(passwd: &str, uid: u32) -> Option<PathBuf> {
    for line in passwd.lines() {
        let fields: Vec<&str> = line.split(':').collect();
        if let [_name, _password, id, _group, _comment, home, ..] = fields[..]
            && id.parse() == Ok(uid)
        {
            return Some(home.into());
        }
    }
    None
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
    fn a_home_directory_is_found_by_the_users_id() {
        let passwd = "# users\nroot:x:0:0::/root:/bin/sh\nada:x:1001:1000:Ada,,,:/home/ada:/bin/sh\n";
        assert_eq!(home_in_passwd(passwd, 1001), Some("/home/ada".into()));
        assert_eq!(home_in_passwd(passwd, 1000), None, "that is a group");
    }
}
