//! Installs a LaunchAgent in the user's graphical session.

use super::{Request, files, launchd};
use crate::User;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub(super) use launchd::{program, render};

pub(super) const MANAGER: Option<&str> = Some("launchd");

/// The longest wait for `launchctl bootout`, which may return before the job is unloaded.
/// launchd kills a job after 20 seconds.
const UNLOAD_TIMEOUT: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

fn launchctl(args: &[&str]) -> io::Result<String> {
    files::run("/bin/launchctl", args)
}

fn domain() -> String {
    format!("gui/{}", User::current())
}

fn target(id: &str) -> String {
    format!("{}/{}", domain(), launchd::label(id))
}

fn path(id: &str) -> io::Result<PathBuf> {
    let home = files::dir_in_env("HOME").ok_or_else(files::no_home)?;
    Ok(home.join("Library/LaunchAgents").join(launchd::label(id) + ".plist"))
}

/// Never: the runtime directory depends on variables that a shell sets and launchd doesn't.
pub(super) fn is_implied_runtime_dir(_dir: &Path) -> bool {
    false
}

pub(super) fn check_manager() -> io::Result<()> {
    launchctl(&["print", &domain()]).map(drop)
}

pub(super) fn alternatives(_up: &str) -> Vec<String> {
    vec![
        "log in at the Mac's screen, and repeat the command".to_owned(),
        "install a LaunchDaemon, which needs no login: see \"Start at login\" in the book".to_owned(),
    ]
}

pub(super) fn caveat() -> Option<String> {
    Some("If macOS asks whether chinwag may find devices on local networks, allow it.".to_owned())
}

pub(super) fn location(id: &str) -> String {
    path(id).map_or_else(|_| launchd::label(id), |path| path.display().to_string())
}

pub(super) fn read(id: &str) -> io::Result<Option<String>> {
    files::read(path(id))
}

pub(super) fn install(id: &str, text: &str) -> io::Result<()> {
    files::write(&path(id)?, text)?;
    launchctl(&["enable", &target(id)]).map(drop)
}

pub(super) fn remove(id: &str) -> io::Result<()> {
    unload(id)?;
    files::remove(&path(id)?)
}

pub(super) fn is_disabled(id: &str) -> bool {
    let label = launchd::label(id);
    // macOS 13 changed the word.
    let lines = [format!("\"{label}\" => disabled"), format!("\"{label}\" => true")];
    launchctl(&["print-disabled", &domain()]).is_ok_and(|list| lines.iter().any(|line| list.contains(line)))
}

pub(super) fn pid(id: &str) -> Option<u32> {
    let job = launchctl(&["print", &target(id)]).ok()?;
    job.lines().find_map(|line| line.trim().strip_prefix("pid = ")?.parse().ok())
}

/// launchd reads a property list only when it loads the job, and starts a loaded job again after a failure.
/// So a stop unloads the job, and a start loads it anew. The next login loads it too.
pub(super) fn request(id: &str, request: Request) -> io::Result<()> {
    match request {
        Request::Start => {
            unload(id)?;
            launchctl(&["bootstrap", &domain(), super::text(&path(id)?)?]).map(drop)
        }
        Request::Stop => unload(id),
        Request::Restart => launchctl(&["kickstart", "-k", &target(id)]).map(drop),
    }
}

fn unload(id: &str) -> io::Result<()> {
    // `bootout` also fails for a job that isn't loaded, or is still exiting.
    let requested = launchctl(&["bootout", &target(id)]);
    let deadline = Instant::now() + UNLOAD_TIMEOUT;
    while launchctl(&["print", &target(id)]).is_ok() {
        if Instant::now() > deadline {
            return requested.and(Err(io::Error::other(format!("launchd has not unloaded {}", target(id)))));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}
