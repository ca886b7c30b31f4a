//! Starts a daemon at login: by a systemd user unit, a LaunchAgent, or a value in the user's `Run` key.
//!
//! The three formats are pure functions in [`systemd`], [`launchd`] and [`run_key`], which build on every
//! system. Only the installation differs. An entry names the program and the directories, and no setting:
//! those are in `config.toml`.

#[cfg(unix)]
mod files;
#[cfg_attr(all(unix, not(target_os = "macos")), path = "autostart/linux.rs")]
#[cfg_attr(target_os = "macos", path = "autostart/macos.rs")]
#[cfg_attr(windows, path = "autostart/windows.rs")]
mod imp;
pub mod launchd;
pub mod run_key;
pub mod systemd;

use crate::process::DETACHED_ENV;
use chinwag_base::Digest;
use std::io;
use std::path::{Path, PathBuf};

/// The name of this system's service manager, which runs the daemon of an entry.
/// `None` on Windows, where an entry only runs `chinwag up` at login.
pub const MANAGER: Option<&str> = imp::MANAGER;

/// The environment of a managed daemon. It rotates its log file like any daemon in the background.
/// The manager sends TERM at each logout, which must not end the membership.
const ENVIRONMENT: [(&str, &str); 2] = [(DETACHED_ENV, "1"), ("CHINWAG_LEAVE_ON_TERMINATE", "off")];

/// The daemon that an entry starts. All paths are absolute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Job {
    /// The program `chinwag`.
    pub program: PathBuf,
    pub data: PathBuf,
    /// The file for the daemon's standard error.
    pub log: PathBuf,
    /// The runtime directory, unless [`is_implied_runtime_dir`] holds for it.
    pub runtime_dir: Option<PathBuf>,
}

impl Job {
    /// The arguments with which the program runs its subcommand `command`.
    fn args<'a>(&'a self, command: &'a str) -> io::Result<Vec<&'a str>> {
        let mut args = vec![command, "--data", text(&self.data)?];
        if let Some(dir) = &self.runtime_dir {
            args.extend(["--runtime-dir", text(dir)?]);
        }
        Ok(args)
    }
}

/// A path as the text of an entry. XML has no way to write most control characters,
/// and a unit's paths have no escapes.
fn text(path: &Path) -> io::Result<&str> {
    path.to_str().filter(|text| !text.contains(char::is_control)).ok_or_else(|| {
        let why = format!("the path {path:?} has a control character, or is not UTF-8");
        io::Error::new(io::ErrorKind::InvalidInput, why)
    })
}

/// Whether a daemon that starts at login chooses the runtime directory `dir` by itself.
pub fn is_implied_runtime_dir(dir: &Path) -> bool {
    imp::is_implied_runtime_dir(dir)
}

/// Checks that this user's service manager answers.
///
/// # Errors
/// The reason why it doesn't.
pub fn check_manager() -> io::Result<()> {
    imp::check_manager()
}

/// What to do on a machine where [`check_manager`] fails, as hints.
/// `up` is the shell command that starts the daemon.
pub fn alternatives(up: &str) -> Vec<String> {
    imp::alternatives(up)
}

/// A sentence about a limit of autostart for this user, such as a daemon that ends at logout;
/// `None` if there is none.
pub fn caveat() -> Option<String> {
    imp::caveat()
}

/// A request to the service manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    /// Starts the daemon, which is not running.
    Start,
    /// Sends the daemon TERM, and doesn't start it again before the next login.
    Stop,
    /// Stops the daemon, and starts it in a new process.
    Restart,
}

/// The entry of one data directory, whether it is installed or not. Its methods block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Autostart {
    /// A hash of the data directory's path, so that the entries of a user's daemons have different names.
    id: String,
}

impl Autostart {
    /// The entry of the data directory with the canonical path `data`.
    pub fn of(data: &Path) -> Self {
        Autostart { id: format!("{:#}", Digest::of("chinwag autostart", data.to_string_lossy().as_bytes())) }
    }

    /// The entry's file or registry value, for messages.
    pub fn location(&self) -> String {
        imp::location(&self.id)
    }

    /// The entry's text for `job`.
    ///
    /// # Errors
    /// If the format can't express a path.
    pub fn render(&self, job: &Job) -> io::Result<String> {
        imp::render(&self.id, job)
    }

    /// The program that an entry's text runs; `None` if the text was edited beyond recognition.
    pub fn program(text: &str) -> Option<PathBuf> {
        imp::program(text)
    }

    /// The installed text; `None` if autostart is off.
    ///
    /// # Errors
    /// If the entry exists and can't be read.
    pub fn read(&self) -> io::Result<Option<String>> {
        imp::read(&self.id)
    }

    /// Writes and enables the entry. Doesn't start the daemon.
    ///
    /// # Errors
    /// If the entry can't be written, or the manager refuses it. The entry may exist then.
    pub fn install(&self, text: &str) -> io::Result<()> {
        imp::install(&self.id, text)
    }

    /// Removes the entry, even if the manager doesn't answer. Stop its daemon first.
    ///
    /// # Errors
    /// If the entry exists and can't be removed.
    pub fn remove(&self) -> io::Result<()> {
        imp::remove(&self.id)
    }

    /// Whether the user has disabled the installed entry with the system's own tools.
    pub fn is_disabled(&self) -> bool {
        imp::is_disabled(&self.id)
    }

    /// The process that the manager runs for this entry.
    pub fn pid(&self) -> Option<u32> {
        imp::pid(&self.id)
    }

    /// Sends a request to the [`MANAGER`]. It may return before the daemon has started or exited.
    ///
    /// # Errors
    /// The manager's message.
    pub fn request(&self, request: Request) -> io::Result<()> {
        imp::request(&self.id, request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn job(program: &str, data: &str) -> Job {
        let log = format!("{data}/chinwag.log").into();
        Job { program: program.into(), data: data.into(), log, runtime_dir: None }
    }

    #[test]
    fn each_data_directory_has_an_entry_of_its_own() {
        let location = |data: &str| Autostart::of(Path::new(data)).location();
        assert_eq!(location("/a/chinwag"), location("/a/chinwag"));
        assert_ne!(location("/a/chinwag"), location("/b/chinwag"));
    }

    #[test]
    fn a_path_with_a_line_break_is_refused_in_every_format() {
        let job = job("/bin/chinwag", "/data\nExecStartPre=/bin/false");
        for result in [systemd::render(&job), launchd::render("id", &job), run_key::render(&job)] {
            assert!(result.unwrap_err().to_string().contains("control character"));
        }
    }
}
