//! Installs a unit for `systemd --user`.

use super::{Job, Request, files, systemd};
use crate::User;
use std::io;
use std::path::{Path, PathBuf};

pub(super) use systemd::program;

pub(super) const MANAGER: Option<&str> = Some("systemd");

fn systemctl(args: &[&str]) -> io::Result<String> {
    files::run("systemctl", &[&["--user"], args].concat())
}

fn unit(id: &str) -> String {
    format!("chinwag-{id}.service")
}

/// The unit's file. An existing one is preferred, because `XDG_CONFIG_HOME` may have been set after it was
/// written.
fn path(id: &str) -> io::Result<PathBuf> {
    let dirs =
        [files::dir_in_env("XDG_CONFIG_HOME"), files::dir_in_env("HOME").map(|home| home.join(".config"))];
    let paths: Vec<PathBuf> =
        dirs.iter().flatten().map(|dir| dir.join("systemd/user").join(unit(id))).collect();
    paths.iter().find(|path| path.exists()).or(paths.first()).cloned().ok_or_else(files::no_home)
}

pub(super) fn is_implied_runtime_dir(dir: &Path) -> bool {
    dir == Path::new(&format!("/run/user/{}/chinwag", User::current()))
}

pub(super) fn check_manager() -> io::Result<()> {
    systemctl(&["show", "--property=Version"]).map(drop)
}

pub(super) fn alternatives(up: &str) -> Vec<String> {
    let mut hints = Vec::new();
    // The test of sd_booted(3). `su` and `sudo` don't start a user's manager.
    if Path::new("/run/systemd/system").is_dir() {
        hints.push("log in as this user, without su or sudo, and repeat the command".to_owned());
    }
    // cron ends a command at an unescaped `%`.
    hints.push(format!("add this line with crontab -e: @reboot {}", up.replace('%', r"\%")));
    hints.push("run `chinwag daemon` from your init system".to_owned());
    hints
}

pub(super) fn caveat() -> Option<String> {
    let linger = files::run("loginctl", &["show-user", &User::current().to_string(), "--property=Linger"]);
    (!linger.is_ok_and(|linger| linger.trim() == "Linger=yes")).then(|| {
        "It runs only while you are logged in. To run it from boot and after a logout: loginctl enable-linger".into()
    })
}

pub(super) fn location(id: &str) -> String {
    path(id).map_or_else(|_| unit(id), |path| path.display().to_string())
}

pub(super) fn render(_id: &str, job: &Job) -> io::Result<String> {
    systemd::render(job)
}

pub(super) fn read(id: &str) -> io::Result<Option<String>> {
    files::read(path(id))
}

pub(super) fn install(id: &str, text: &str) -> io::Result<()> {
    let path = path(id)?;
    files::write(&path, text)?;
    // Given a path, `enable` links the unit if the manager has another `XDG_CONFIG_HOME` than this shell.
    // It also reloads.
    systemctl(&["enable", super::text(&path)?]).map(drop)
}

pub(super) fn remove(id: &str) -> io::Result<()> {
    let path = path(id)?;
    if systemctl(&["disable", &unit(id)]).is_err() {
        files::remove(&path.with_file_name("default.target.wants").join(unit(id)))?;
    }
    files::remove(&path)?;
    // These only make the manager forget the unit before the next login.
    let _ = systemctl(&["daemon-reload"]);
    let _ = systemctl(&["reset-failed", &unit(id)]);
    Ok(())
}

fn property(id: &str, name: &str) -> Option<String> {
    let value = systemctl(&["show", "--value", &format!("--property={name}"), &unit(id)]).ok()?;
    Some(value.trim().to_owned())
}

pub(super) fn is_disabled(id: &str) -> bool {
    property(id, "UnitFileState").is_some_and(|state| state != "enabled")
}

pub(super) fn pid(id: &str) -> Option<u32> {
    property(id, "MainPID")?.parse().ok().filter(|pid| *pid != 0)
}

pub(super) fn request(id: &str, request: Request) -> io::Result<()> {
    let verb = match request {
        Request::Start => "start",
        Request::Stop => "stop",
        Request::Restart => "restart",
    };
    if request != Request::Stop {
        // Resets systemd's limit of five starts in ten seconds, which counts a script's starts too.
        let _ = systemctl(&["reset-failed", &unit(id)]);
    }
    systemctl(&[verb, &unit(id)]).map(drop)
}
