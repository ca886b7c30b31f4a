//! Starts a daemon in the background, for `chinwag up`, `init` and `join`.

use super::os_failure;
use crate::config::launch::Launch;
use crate::config::{Config, DaemonArgs, InviteSource};
use crate::data_dir::{check_utf8, create_checked, lock_holder, socket_not_found_failure, store_failure};
use crate::engine::authorizer::stored_exclusion;
use crate::ops::overlay::has_overlay_failure;
use crate::ops::overlay::join::read_invite;
use chinwag_api::runtime::{Entry, Runtime};
use chinwag_api::{Failure, Kind};
use chinwag_base::Name;
use chinwag_os::fs::{free_bytes, private_options};
use chinwag_store::DataDir;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant, SystemTime};

/// The time that the new daemon has to publish its entry in the runtime directory.
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The time that a daemon may lock its data directory without a runtime entry.
/// That happens during its start, and for up to five seconds after its runtime directory was deleted.
const MISSING_ENTRY_TIMEOUT: Duration = Duration::from_secs(7);
const INVITE_FILE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Bytes of the log that are searched for the error of a failed start.
const ERROR_BYTES_MAX: u64 = 16 * 1024;

/// The log file of a background daemon.
pub fn log_file(data: &Path) -> PathBuf {
    data.join("chinwag.log")
}

/// A daemon that is to run in the background. Its methods block.
#[derive(Debug)]
pub struct Background {
    args: DaemonArgs,
    config: Config,
    runtime: Runtime,
}

impl Background {
    /// Reads the daemon's settings. Starts nothing.
    ///
    /// # Errors
    /// Those of [`Config::from_args`].
    pub fn new(args: DaemonArgs) -> Result<Self, Failure> {
        let runtime = args.runtime_dir.as_ref().map_or_else(Runtime::of_user, Runtime::at);
        // Under `sudo`, the daemon that already runs may be another user's.
        let is_running = runtime.find(&args.data_dir()?).is_some();
        let config = if is_running { Config::inspect(&args)? } else { Config::from_args(&args)? };
        Ok(Background { args, config, runtime })
    }

    /// The settings with which the daemon starts.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The daemon that already runs on the data directory.
    /// After `None`, the directory exists and is unlocked.
    ///
    /// # Errors
    /// If that daemon has another name or overlay than the flags ask for, or the directory can't be locked.
    pub fn find_running(&self) -> Result<Option<Entry>, Failure> {
        let entry = find_running(&self.runtime, &self.config.data)?;
        entry.iter().try_for_each(|entry| check_compatible(&self.args, &self.config, entry))?;
        Ok(entry)
    }

    /// Runs `chinwag daemon`, and waits until it serves requests.
    /// Call [`find_running`](Self::find_running) first.
    ///
    /// # Errors
    /// The daemon's own error if it exits, or `timeout`.
    pub fn spawn(&self) -> Result<Entry, Failure> {
        self.wait_for_invite_file();
        let path = log_file(&self.config.data);
        let unwritable = os_failure("cannot write the log");
        let mut log =
            private_options().read(true).append(true).create(true).open(&path).map_err(&unwritable)?;
        let log_offset = log.seek(SeekFrom::End(0)).unwrap_or(0);

        let mut child = Launch::in_background(&self.args)?
            .detached()
            .stdin(Stdio::null())
            .stdout(log.try_clone().map_err(&unwritable)?)
            .stderr(log)
            .spawn()
            .map_err(os_failure("cannot start the daemon"))?;

        let deadline = Instant::now() + START_TIMEOUT;
        while Instant::now() < deadline {
            if let Ok(Some(entry)) = self.runtime.entry_of(child.id()) {
                return Ok(entry);
            }
            if let Ok(Some(status)) = child.try_wait() {
                // The child may have failed because a concurrently started daemon locked the data directory
                // first.
                if let Ok(Some(entry)) = find_running(&self.runtime, &self.config.data) {
                    return check_compatible(&self.args, &self.config, &entry).map(|()| entry);
                }
                return Err(failure_in_log(&self.config.data, log_offset, status.code()));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(Failure::new(Kind::Timeout, "the daemon does not answer yet")
            .because(format!("see {}", path.display())))
    }

    /// Gives the file of `--join @FILE` a moment to appear, because a script may just have started the
    /// inviter. After that the daemon does the waiting, and reports a file that it can't use.
    fn wait_for_invite_file(&self) {
        let Some(InviteSource::File(path)) = &self.config.join else { return };
        let is_new = matches!(DataDir::unlocked(&self.config.data).credentials(), Ok(None));
        let deadline = Instant::now() + INVITE_FILE_TIMEOUT;
        while is_new && matches!(read_invite(path), Ok(None)) && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Why the node is no longer a member of its overlay, according to its data directory.
    pub fn exclusion(&self) -> Option<Failure> {
        stored_exclusion(&DataDir::unlocked(&self.config.data))
    }
}

/// Returns the entry of the daemon that runs on the data directory.
/// After `None`, the directory exists and is unlocked.
fn find_running(runtime: &Runtime, data: &Path) -> Result<Option<Entry>, Failure> {
    let deadline = Instant::now() + MISSING_ENTRY_TIMEOUT;
    loop {
        if let Some(running) = runtime.find(data) {
            return Ok(Some(running.entry));
        }
        // No daemon could start without this user's runtime directory.
        runtime.check()?;
        check_utf8(data)?;
        create_checked(data)?;
        // `open` waits a moment for the lock, so the loop doesn't spin.
        match DataDir::open(data).map_err(store_failure) {
            Ok(_) => return Ok(None),
            Err(failure) if failure.kind == Kind::Taken && Instant::now() < deadline => {}
            Err(failure) => {
                let holder = lock_holder(data);
                return Err(holder.map_or(failure, |holder| socket_not_found_failure(data, holder)));
            }
        }
    }
}

/// Advises the user of a start that has failed because a daemon runs on the data directory. The hints name
/// that daemon, because a plain `chinwag down` may stop another one.
pub(super) fn with_running_daemon_hints(mut failure: Failure, args: &DaemonArgs) -> Failure {
    let runtime = args.runtime_dir.as_ref().map_or_else(Runtime::of_user, Runtime::at);
    if failure.kind == Kind::Taken
        && let Ok(data) = args.data_dir()
        && let Some(Entry { name, pid, .. }) = runtime.find(&data).map(|running| running.entry)
        && pid != std::process::id()
    {
        failure.tries = vec![
            format!("chinwag -n {name} logs -f    follows the log of that daemon"),
            format!("chinwag -n {name} down    stops it, so that this one can start"),
            "another data directory for a second daemon: --data DIR".to_owned(),
        ];
    }
    failure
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
        return Err(conflict(reason).hint(format!("chinwag -n {name} up --data DIR")));
    }

    match (&config.init, &config.join, &DataDir::unlocked(&config.data).credentials().map_err(store_failure)?)
    {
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

/// The error with which a background daemon has last exited, and its time, if the log ends with one.
pub fn last_failure(data: &Path) -> Option<(Failure, SystemTime)> {
    let metadata = log_file(data).metadata().ok()?;
    let offset = metadata.len().saturating_sub(ERROR_BYTES_MAX);
    let text = read_log(data, offset);
    // The further lines of an error are indented.
    text.lines().rfind(|line| !line.starts_with(' ')).filter(|line| line.starts_with("error: "))?;
    Some((failure_in_log(data, offset, None), metadata.modified().ok()?))
}

/// Reads up to [`ERROR_BYTES_MAX`] of the log file. Empty if that fails.
fn read_log(data: &Path, offset: u64) -> String {
    let mut bytes = Vec::new();
    let _ = File::open(log_file(data)).and_then(|mut log| {
        log.seek(SeekFrom::Start(offset))?;
        log.take(ERROR_BYTES_MAX).read_to_end(&mut bytes)
    });
    String::from_utf8_lossy_owned(bytes)
}

/// Parses the error of a failed background start from the log file, from byte `offset` on.
pub fn failure_in_log(data: &Path, offset: u64, exit_code: Option<i32>) -> Failure {
    let failure = parse_failure(&read_log(data, offset), exit_code);
    // The hints come last in an error, so they are the first to be cut off.
    if failure.tries.is_empty() && free_bytes(data).is_ok_and(|free| free < ERROR_BYTES_MAX) {
        return failure
            .because(format!("the disk of {} is full, so the log may lack the reason", data.display()))
            .hint("free some space and start again");
    }
    failure
}

fn parse_failure(text: &str, exit_code: Option<i32>) -> Failure {
    let kind = match exit_code {
        Some(2) => Kind::BadRequest,
        Some(4) => Kind::Permission,
        Some(5) => Kind::Timeout,
        _ => Kind::Internal,
    };
    let lines: Vec<&str> = text.lines().collect();
    let Some(first) = lines.iter().rposition(|line| line.starts_with("error: ")) else {
        let failure = Failure::new(kind, "the daemon exited during startup, without an error message");
        return lines.last().map_or(failure.clone(), |last| failure.because(*last));
    };
    // Only a parent learns the exit code. A daemon that has said why it doesn't start has not crashed.
    let kind = if exit_code.is_none() { Kind::Refused } else { kind };
    let message = lines[first].trim_start_matches("error: ");
    lines[first + 1..].iter().fold(Failure::new(kind, message), |failure, line| {
        match line.trim().strip_prefix("try: ").or_else(|| line.trim().strip_prefix("or: ")) {
            Some(hint) => failure.hint(hint),
            None => failure.because(line.trim()),
        }
    })
}
