//! The command that runs this daemon again: in the background, after `chinwag restart`, or to hide an invite.
//!
//! A daemon outlives the shell that started it, so the command must not depend on that shell. Its paths are
//! absolute, and an invite is in its environment: all users of a machine can read a command line,
//! but not an environment.

use super::DaemonArgs;
use crate::data_dir;
use chinwag_api::runtime::RUNTIME_DIR_ENV;
use chinwag_api::{Failure, Kind};
use chinwag_os::fs::real_path;
use std::env;
use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf, absolute};
use std::process::{Command, Stdio};
use std::time::Duration;
use tokio::time::timeout;

/// How long the installed program may take for its check. It is shorter than the client's timeout, so the
/// client gets the reason.
const CHECK_TIMEOUT: Duration = Duration::from_secs(8);
/// The environment variable that stands for `--join`.
const JOIN_ENV: &str = "CHINWAG_JOIN";
/// The flags that [`Launch`] rewrites.
const REPLACED_FLAGS: [&str; 6] =
    ["--data", "--config", "--invite-to", "--mail-folder", "--join", "--runtime-dir"];

/// The program, arguments and invite with which to run this daemon again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Launch {
    program: PathBuf,
    args: Vec<OsString>,
    data: PathBuf,
    join: Option<OsString>,
    runtime_dir: Option<PathBuf>,
}

impl Launch {
    /// Captures the command of this process, whose parsed flags are `flags`.
    /// Call it early, because the working directory may be deleted later, and the program replaced.
    ///
    /// # Errors
    /// If the program is not found, or a path is relative and the working directory was deleted. If another
    /// user could have written the data directory.
    pub(crate) fn of_process(flags: &DaemonArgs) -> Result<Self, Failure> {
        Launch::new(flags, env::args_os().skip(1).collect())
    }

    /// The command `chinwag daemon` with these flags, but without settings: a flag would override later
    /// changes of `config.toml`.
    ///
    /// # Errors
    /// As [`of_process`](Self::of_process).
    pub(crate) fn in_background(flags: &DaemonArgs) -> Result<Self, Failure> {
        let init = flags.settings.init().map(|overlay| format!("--init={overlay}").into());
        Launch::new(flags, ["daemon".into()].into_iter().chain(init).collect())
    }

    fn new(flags: &DaemonArgs, args: Vec<OsString>) -> Result<Self, Failure> {
        let data = flags.data_dir()?;
        // The command has this path without its links, so the next process can't check those.
        data_dir::check_writers(&data)?;
        let failure = Failure::new(Kind::Permission, "cannot find this program or the working directory");
        Launch::resolve(flags, &data, args).map_err(|error| failure.caused_by(error))
    }

    fn resolve(flags: &DaemonArgs, data: &Path, args: Vec<OsString>) -> io::Result<Self> {
        // A symbolic link may be retargeted later, and the daemon must restart as the same member.
        let data = real_path(data).or_else(|_| absolute(data))?;
        let mut args = without_replaced_flags(args.into_iter());
        args.extend(["--data".into(), data.clone().into()]);
        let paths = [
            ("--config", flags.config.as_ref()),
            ("--invite-to", flags.settings.path("invite_to")),
            ("--mail-folder", flags.settings.path("mail_folder")),
        ];
        for (flag, path) in paths {
            if let Some(path) = path {
                args.extend([flag.into(), absolute(path)?.into()]);
            }
        }
        let join = match flags.join.as_deref().and_then(|join| join.strip_prefix('@')) {
            Some(file) => Some([OsStr::new("@"), absolute(file)?.as_os_str()].into_iter().collect()),
            None => flags.join.clone().map(OsString::from),
        };
        let runtime_dir = flags.runtime_dir.as_ref().map(absolute).transpose()?;
        Ok(Launch { program: program()?, args, data, join, runtime_dir })
    }

    /// The command that replaces this process.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.args).envs(self.join.iter().map(|join| (JOIN_ENV, join)));
        command.envs(self.runtime_dir.iter().map(|dir| (RUNTIME_DIR_ENV, dir)));
        command
    }

    /// Asks the program that is installed now whether it would start with these settings and this data
    /// directory.
    ///
    /// # Errors
    /// Its reason why it would not.
    pub(crate) async fn check(&self) -> Result<(), Failure> {
        let failure = Failure::new(Kind::Refused, format!("{} does not run", self.program.display()));
        let mut command = tokio::process::Command::from(self.command());
        let output = command.arg("--check").stdin(Stdio::null()).kill_on_drop(true).output();
        match timeout(CHECK_TIMEOUT, output).await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(output) if output.status.success() => Ok(()),
            Ok(output) => Err(chinwag_api::from_json(&output.stdout).unwrap_or_else(|_| {
                let said = String::from_utf8_lossy(&output.stderr).lines().next().map(str::to_owned);
                failure.because(said.unwrap_or_else(|| output.status.to_string()))
            })),
            Err(error) => Err(failure.caused_by(error)),
        }
    }

    /// The command that starts a background daemon. Its working directory is the data directory, so it keeps
    /// no other disk busy.
    pub(crate) fn detached(&self) -> Command {
        let mut command = self.command();
        chinwag_os::process::detach(command.current_dir(&self.data));
        command
    }
}

/// Whether the command line of this process contains an invite.
pub(crate) fn is_invite_in_args(flags: &DaemonArgs) -> bool {
    let is_invite = flags.join.as_ref().is_some_and(|join| !join.starts_with('@'));
    is_invite && env::args_os().any(|arg| flag_name(&arg) == b"--join")
}

/// The path by which this program was called. [`env::current_exe`] follows links, and so names the old
/// version after an upgrade that changes a link, as Homebrew and Nix do.
///
/// # Errors
/// If the system does not reveal the running program.
pub fn program() -> io::Result<PathBuf> {
    let argv0 = PathBuf::from(env::args_os().next().unwrap_or_default());
    // Linux reveals the program in `/proc`, which a chroot may lack.
    let running = env::current_exe().or_else(|error| real_path(&argv0).map_err(|_| error))?;
    // A shell searches PATH only for a name without a directory.
    let candidates: Vec<PathBuf> = if argv0.components().count() > 1 {
        vec![argv0]
    } else {
        env::split_paths(&env::var_os("PATH").unwrap_or_default()).map(|dir| dir.join(&argv0)).collect()
    };
    for candidate in candidates {
        // The caller chooses argv[0] freely, so it counts only if it leads to the running program.
        if let Ok(path) = absolute(candidate)
            && real_path(&path).is_ok_and(|real| real == running)
        {
            return Ok(path);
        }
    }
    Ok(running)
}

/// An argument up to its first `=`.
fn flag_name(arg: &OsStr) -> &[u8] {
    arg.as_encoded_bytes().split(|byte| *byte == b'=').next().unwrap_or_default()
}

/// Removes the [`REPLACED_FLAGS`] flags with their values, and `--`, after which no flag could be appended.
/// Another flag's value is never mistaken for a flag, because clap accepts values that start with `--` only
/// after `=`.
fn without_replaced_flags(mut args: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let mut kept = Vec::new();
    while let Some(arg) = args.next() {
        if REPLACED_FLAGS.iter().any(|flag| arg == *flag) {
            args.next();
        } else if arg != "--" && !REPLACED_FLAGS.iter().any(|flag| flag_name(&arg) == flag.as_bytes()) {
            kept.push(arg);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::{Args as _, ValueHint};

    #[test]
    fn replaced_flags_are_removed_with_and_without_an_equals_sign() {
        let line = "daemon --data d --join=cw2-x --tags a=b --on-member=--data --config=a=b --lab --";
        let kept = without_replaced_flags(line.split(' ').map(OsString::from));
        assert_eq!(kept, ["daemon", "--tags", "a=b", "--on-member=--data", "--lab"]);
    }

    #[test]
    fn every_flag_with_a_path_is_rewritten_when_the_daemon_relaunches() {
        let mut command = DaemonArgs::augment_args(clap::Command::new("up"));
        command.build();
        let paths = command.get_arguments().filter(|arg| arg.get_value_hint() == ValueHint::AnyPath);
        let mut flags: Vec<String> = paths.map(|arg| format!("--{}", arg.get_long().unwrap())).collect();
        flags.push("--join".into());
        flags.sort();
        let mut replaced = REPLACED_FLAGS;
        replaced.sort_unstable();
        assert_eq!(flags, replaced);
    }
}
