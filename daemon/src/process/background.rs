//! `--detach`: starts the daemon in the background, and waits until it serves requests or fails.

use super::launch::Launch;
use super::os_failure;
use crate::config::{Config, DaemonArgs, InviteSource};
use crate::engine::authorizer::stored_exclusion;
use crate::ops::join::has_overlay_failure;
use crate::store::data_dir::DataDir;
use chinwag_api::runtime::{Entry, Runtime};
use chinwag_api::{Failure, Kind};
use chinwag_base::Name;
use chinwag_os::fs::private_options;
use clap::{Arg, Args as _};
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

/// The time that the new daemon has to publish its entry in the runtime directory.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The time that a daemon may lock its data directory without a runtime entry. That happens during its start, and for up to
/// five seconds after its runtime directory was deleted.
const MISSING_ENTRY_TIMEOUT: Duration = Duration::from_secs(7);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Bytes of the log that are searched for the error of a failed start.
const ERROR_BYTES_MAX: u64 = 16 * 1024;
/// Flags that [`check_compatible`] covers or that need no restart. A running daemon ignores all other flags.
const CHECKED_FLAGS: [&str; 6] = ["data", "name", "join", "init", "detach", "lab"];

/// The log file of a background daemon.
pub fn log_file(data: &Path) -> PathBuf {
    data.join("chinwagd.log")
}

/// Runs this process's command in the background, unless a daemon already runs on the data directory.
pub(super) fn start(args: &DaemonArgs, config: &Config) -> Result<(), Failure> {
    let runtime = Runtime::of_user();
    if let Some(entry) = find_running(&runtime, &config.data)? {
        return report_already_running(args, config, &entry);
    }
    let path = log_file(&config.data);
    let unwritable = os_failure("cannot write the log");
    let mut log = private_options().read(true).append(true).create(true).open(&path).map_err(&unwritable)?;
    let log_offset = log.seek(SeekFrom::End(0)).unwrap_or(0);
    let mut child = Launch::of_process(args)?
        .detached()
        .stdin(Stdio::null())
        .stdout(log.try_clone().map_err(&unwritable)?)
        .stderr(log)
        .spawn()
        .map_err(os_failure("cannot start the daemon"))?;

    let deadline = Instant::now() + START_TIMEOUT;
    while Instant::now() < deadline {
        if let Ok(Some(entry)) = runtime.entry_of(child.id()) {
            return report_running(config, &entry, "is running");
        }
        if let Ok(Some(status)) = child.try_wait() {
            // The child may have failed because a concurrently started daemon locked the data directory first.
            if let Ok(Some(entry)) = find_running(&runtime, &config.data) {
                return report_already_running(args, config, &entry);
            }
            return Err(failure_in_log(&config.data, log_offset, status.code()));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Err(Failure::new(Kind::Timeout, "the daemon does not answer yet")
        .because(format!("see {}", path.display())))
}

/// Returns the entry of the daemon that runs on the data directory. After `None`, the directory exists and is unlocked.
fn find_running(runtime: &Runtime, data: &Path) -> Result<Option<Entry>, Failure> {
    let deadline = Instant::now() + MISSING_ENTRY_TIMEOUT;
    loop {
        if let Ok(data) = data.canonicalize()
            && let Some(entry) = runtime.list_all()?.into_iter().flatten().find(|entry| entry.data == data)
        {
            return Ok(Some(entry));
        }
        // `open` waits a moment for the lock, so the loop doesn't spin.
        match DataDir::open(data) {
            Ok(_) => return Ok(None),
            Err(failure) if failure.kind == Kind::Taken && Instant::now() < deadline => {}
            Err(failure) => return Err(failure),
        }
    }
}

fn report_already_running(args: &DaemonArgs, config: &Config, entry: &Entry) -> Result<(), Failure> {
    check_compatible(args, config, entry)?;
    report_running(config, entry, "is already running")?;
    let ignored = ignored_flags();
    if !ignored.is_empty() {
        let _ = writeln!(
            io::stderr(),
            "It keeps its settings. To change {}: chinwag stop, and then this command again.",
            ignored.join(" and ")
        );
    }
    Ok(())
}

/// Checks that the running daemon has the name and the overlay that `--name`, `--init` and `--join` ask for.
fn check_compatible(args: &DaemonArgs, config: &Config, entry: &Entry) -> Result<(), Failure> {
    let conflict = |reason: String| {
        let message = format!("{} (pid {}) already runs on {}", entry.name, entry.pid, entry.data.display());
        Failure::new(Kind::Taken, message).because(reason)
    };
    // A daemon whose name was taken has a suffix: ada-2.
    let suffix =
        |name: &Name| entry.name.as_str().strip_prefix(name.as_str())?.strip_prefix('-')?.parse::<u32>().ok();
    if let Some(name) = args.settings.name().filter(|name| entry.name != **name && suffix(name).is_none()) {
        let reason = format!("a daemon named {name} needs a data directory of its own");
        return Err(conflict(reason).hint(format!("chinwag up -d --name {name} --data DIR")));
    }
    match (&config.init, &config.join, &DataDir::read_only(&config.data).credentials()?) {
        (Some(overlay), _, None) => {
            Err(conflict(format!("it does not belong to {overlay} yet"))
                .hint(format!("chinwag init {overlay}")))
        }
        (Some(overlay), _, Some(credentials)) if credentials.name != *overlay => {
            Err(has_overlay_failure(credentials))
        }
        (_, Some(InviteSource::Invite(invite)), Some(credentials))
            if !invite.is_to(credentials.overlay()) =>
        {
            Err(has_overlay_failure(credentials))
        }
        (_, Some(_), None) => {
            Err(conflict("it has not joined an overlay yet".into()).hint("chinwag join TOKEN"))
        }
        _ => Ok(()),
    }
}

/// The flags on this process's command line that have no effect on a running daemon.
fn ignored_flags() -> Vec<String> {
    let command = DaemonArgs::augment_args(clap::Command::new("up"));
    let is_ignored = |word: &String| {
        let mut flags = command.get_arguments().filter_map(Arg::get_long);
        flags.any(|flag| !CHECKED_FLAGS.contains(&flag) && word.strip_prefix("--") == Some(flag))
    };
    let words = std::env::args_os().filter_map(|word| word.into_string().ok());
    let names = words.map(|word| word.split('=').next().unwrap_or_default().to_owned());
    let mut ignored: Vec<String> = names.filter(is_ignored).collect();
    ignored.dedup();
    ignored
}

/// Prints that the daemon runs, and whether it is a member.
///
/// # Errors
/// If `--join` was given to a former member, which can only rejoin with a new key.
fn report_running(config: &Config, entry: &Entry, state: &str) -> Result<(), Failure> {
    let exclusion = stored_exclusion(&DataDir::read_only(&config.data));
    let summary = format!("{} {state} (pid {})", entry.name, entry.pid);
    if let Some(failure) = exclusion.clone().filter(|_| config.join.is_some()) {
        return Err(failure.because(format!("{summary}, but --join does not admit it again")));
    }
    let log = log_file(&config.data);
    // A daemon that has only run in the foreground has no log file.
    let log = if log.exists() { format!("; its log is {}", log.display()) } else { String::new() };
    let mut out = io::stdout();
    let _ = writeln!(out, "✓ {summary}{log}");
    if entry.overlay.is_none() {
        let _ = writeln!(out, "It belongs to no overlay yet. Next: chinwag init NAME, or chinwag join TOKEN");
    }
    if let Some(failure) = exclusion {
        let _ = writeln!(out, "! It is no member: {}. See chinwag status", failure.message);
    }
    Ok(())
}

/// Parses the error of a failed background start from the log file, from byte `offset` on.
pub fn failure_in_log(data: &Path, offset: u64, exit_code: Option<i32>) -> Failure {
    let kind = match exit_code {
        Some(2) => Kind::BadRequest,
        Some(4) => Kind::Permission,
        Some(5) => Kind::Timeout,
        _ => Kind::Internal,
    };
    let mut text = String::new();
    let _ = File::open(log_file(data)).and_then(|mut log| {
        log.seek(SeekFrom::Start(offset))?;
        log.take(ERROR_BYTES_MAX).read_to_string(&mut text)
    });
    let lines: Vec<&str> = text.lines().collect();
    let Some(first) = lines.iter().rposition(|line| line.starts_with("error: ")) else {
        let failure = Failure::new(kind, "the daemon ended at its start, without an error message");
        return lines.last().map_or(failure.clone(), |last| failure.because(*last));
    };
    let message = lines[first].trim_start_matches("error: ");
    lines[first + 1..].iter().fold(Failure::new(kind, message), |failure, line| {
        match line.trim().strip_prefix("try: ") {
            Some(hint) => failure.hint(hint),
            None => failure.because(line.trim()),
        }
    })
}
