//! What systemd and launchd have in common: an entry is a file, and a program controls the manager.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The value of an environment variable, if it is an absolute path.
pub(super) fn dir_in_env(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute())
}

pub(super) fn no_home() -> io::Error {
    io::Error::new(ErrorKind::NotFound, "HOME is not set")
}

pub(super) fn read(path: io::Result<PathBuf>) -> io::Result<Option<String>> {
    match path.and_then(std::fs::read_to_string) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}

pub(super) fn write(path: &Path, text: &str) -> io::Result<()> {
    let dir = path.parent().unwrap_or(path);
    crate::fs::create_private_dir_all(dir)?;
    crate::fs::replace(path, text.as_bytes())?;
    crate::fs::sync_dir(dir)
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result.and_then(|()| crate::fs::sync_dir(&path.with_file_name("."))),
    }
}

/// Runs a program, and returns its standard output.
/// The error has the command line and the first line of standard error.
pub(super) fn run(program: &str, args: &[&str]) -> io::Result<String> {
    let output = Command::new(program).args(args).stdin(Stdio::null()).output().map_err(|error| {
        io::Error::other(match error.kind() {
            ErrorKind::NotFound => format!("{program} is not installed"),
            _ => format!("{program}: {error}"),
        })
    })?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy_owned(output.stdout));
    }
    let errors = String::from_utf8_lossy(&output.stderr);
    let why = errors.lines().next().map_or_else(|| output.status.to_string(), str::to_owned);
    Err(io::Error::other(format!("{program} {}: {why}", args.join(" "))))
}
