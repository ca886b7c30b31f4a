//! The members on this machine whose daemons are not running,
//! so that a command doesn't take another daemon for one of them, and an error can name the command that
//! starts them.
//!
//! A reboot empties the runtime directory. So the default data directory has a list of the others that the
//! user has started.

use crate::daemon::{self, Background, DaemonArgs};
use crate::render::time;
use chinwag_api::runtime::Runtime;
use chinwag_api::{Failure, text_file};
use chinwag_base::{Name, OverlayName};
use chinwag_os::fs::{create_private_dir_all, open_input, replace};
use chinwag_os::hints::quote;
use chinwag_os::{User, dirs};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The length of the list. An error with more hints would be hard to read.
const DIRS_MAX: usize = 8;

/// A member whose daemon has no socket. It is stopped, unless [`check`] fails.
pub(crate) struct Member {
    name: Name,
    overlay: OverlayName,
    data: PathBuf,
    /// The error of its configuration file.
    invalid: Option<Failure>,
    /// Why it is no longer a member.
    exclusion: Option<Failure>,
}

impl Member {
    /// The member in the canonical directory `data`, if there is one.
    pub(crate) fn read(data: &Path) -> Option<Self> {
        let overlay = daemon::overlay_of(data)?;
        let mut exclusion = None;
        let args =
            DaemonArgs { data: Some(data.to_owned()), config: config_file(data), ..DaemonArgs::default() };

        // The checks of a start would refuse another user's directory, although that user can start it.
        let name = match is_of_another_user(data) {
            true => daemon::config::Config::inspect(&args).map(|config| config.name),
            false => Background::new(args).map(|background| {
                exclusion = background.exclusion();
                background.config().name.clone()
            }),
        };
        let (name, invalid) = match name {
            Ok(name) => (name, None),
            // Without its name, `-n` would pass over this member to the next user's daemon.
            Err(failure) => {
                (name_in_invalid_file(data).unwrap_or_else(|| daemon::default_name(data)), Some(failure))
            }
        };
        Some(Member { name, overlay, data: data.to_owned(), invalid, exclusion })
    }

    pub(crate) fn name(&self) -> &Name {
        &self.name
    }

    pub(crate) fn overlay(&self) -> &OverlayName {
        &self.overlay
    }

    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    pub(crate) fn is_former(&self) -> bool {
        self.exclusion.is_some()
    }

    /// Adds to `failure` that this member is stopped, and what keeps it from starting.
    pub(crate) fn add_to(&self, mut failure: Failure) -> Failure {
        let Member { name, overlay, data, invalid, exclusion } = self;
        let former = if exclusion.is_some() { "former " } else { "" };
        let who = format!("{name}, a {former}member of {overlay},");
        failure = failure.because(format!("{who} is stopped: {}", data.display()));

        if let Some(exclusion) = exclusion {
            failure = failure.because(exclusion.message.clone());
            failure.tries.extend(exclusion.tries.last().cloned());
        } else if let Some(invalid) = invalid {
            failure = failure.because(format!("it cannot start: {}", invalid.message));
            failure.because.extend(invalid.because.iter().cloned());
            failure = failure.hint(format!(
                "correct {}",
                quote(daemon::config::file_path(data, config_file(data).as_deref()))
            ));
        } else if let Some((why, hints)) = last_failure(data) {
            failure = failure.because(why);
            failure.tries.extend(hints);
        }
        failure
    }
}

/// Fails if a daemon holds the lock of `data`. Call it before you say that a daemon without a socket is
/// stopped.
pub(crate) fn check(data: &Path) -> Result<(), Failure> {
    match daemon::lock_holder(data) {
        Some(holder) => Err(daemon::socket_not_found_failure(data, holder)),
        None => Ok(()),
    }
}

/// Whether this process is root's, and `data` belongs to another user. Root can't start that daemon.
pub(crate) fn is_of_another_user(data: &Path) -> bool {
    User::current().is_superuser() && User::owner_of(data).is_some_and(|owner| !owner.is_superuser())
}

/// The system service, if `data` is its directory.
fn service_of(data: &Path) -> Option<dirs::SystemService> {
    let service = dirs::SYSTEM_SERVICE.filter(|_| is_of_another_user(data))?;
    (daemon::canonical(Path::new(service.data)) == daemon::canonical(data)).then_some(service)
}

/// The configuration file of the daemon of `data`, if it is known to be outside that directory.
pub(crate) fn config_file(data: &Path) -> Option<PathBuf> {
    Some(PathBuf::from(service_of(data)?.config)).filter(|file| file.exists())
}

/// The command that starts the daemon of the directory `data`. A name selects no stopped daemon.
pub(crate) fn up_command(default: Option<&Path>, data: &Path) -> String {
    if let Some(service) = service_of(data) {
        return service.start_command.to_owned();
    }
    // Backticks keep the flags of this command out of a command for another user.
    match User::owner_of(data).filter(|_| is_of_another_user(data)) {
        None => format!("chinwag up{}", data_flag(default, data)),
        Some(owner) if Some(&owner) == User::sudo_caller().as_ref() => {
            format!("`chinwag up{}` without sudo", data_flag(dirs::data_of_sudo_caller().as_deref(), data))
        }
        Some(owner) => format!("`chinwag up{}` as user {owner}", data_flag(None, data)),
    }
}

/// The flag `--data` after a space; empty if `data` is the directory `default`.
pub(crate) fn data_flag(default: Option<&Path>, data: &Path) -> String {
    let data = daemon::canonical(data);
    match default.is_some_and(|default| daemon::canonical(default) == data) {
        true => String::new(),
        false => format!(" --data {}", quote(data.as_os_str())),
    }
}

/// If the daemon of `data` has last exited with an error: a sentence with its time and reason, and its hints.
pub(crate) fn last_failure(data: &Path) -> Option<(String, Vec<String>)> {
    let (mut failure, at) = daemon::last_failure(data)?;
    let at = time::timestamp(at.duration_since(UNIX_EPOCH).ok()?.as_millis() as u64);
    let hints = std::mem::take(&mut failure.tries);
    Some((format!("it failed at {at}: {failure}"), hints))
}

/// The name in an invalid configuration file, if its line is intact.
fn name_in_invalid_file(data: &Path) -> Option<Name> {
    let path = daemon::config::file_path(data, config_file(data).as_deref());
    let text = text_file::read_opened(&path, open_input(&path).ok()?).ok()?;
    let top_level = text.lines().take_while(|line| !line.starts_with('['));
    let (_, value) =
        top_level.filter_map(|line| line.split_once('=')).find(|(key, _)| key.trim() == "name")?;
    value.split(['"', '\'']).nth(1)?.parse().ok()
}

/// Adds the canonical directory `data` to the list in the directory `default`.
/// Errors are ignored, because a daemon must also start for a user without a writable home directory.
pub(crate) fn remember(default: Option<&Path>, data: &Path) {
    let Some(default) = default.filter(|default| daemon::canonical(default) != data) else { return };
    // Under `sudo`, the list must stay that of one user.
    if is_of_another_user(data) || is_of_another_user(default) {
        return;
    }
    if create_private_dir_all(default).is_err() {
        return;
    }
    // Two daemons may start at once. Windows can't lock a directory.
    let _lock = File::open(default).ok().filter(|dir| dir.lock().is_ok());
    let listed = daemon::other_dirs(default);
    if listed.first().is_some_and(|latest| latest == data) {
        return;
    }
    let others = listed.into_iter().filter(|dir| dir != data && dir.is_dir());
    let dirs = [data.to_owned()].into_iter().chain(others).take(DIRS_MAX);
    let text: String = dirs.map(|dir| format!("{}\n", dir.display())).collect();
    let _ = replace(&default.join(daemon::OTHER_DIRS_FILE), text.as_bytes());
}

/// The directory `default` and those of its list, in this order, as far as their daemons have no socket.
pub(crate) fn directories(default: Option<&Path>, runtime: &Runtime) -> Vec<PathBuf> {
    let Some(default) = default.map(daemon::canonical) else { return Vec::new() };
    let mut dirs = daemon::other_dirs(&default);
    dirs.insert(0, default);
    dirs.retain(|data| runtime.find(data).is_none());
    dirs
}

/// The members in those [`directories`].
pub(crate) fn members(default: Option<&Path>, runtime: &Runtime) -> Vec<Member> {
    directories(default, runtime).iter().filter_map(|data| Member::read(data)).collect()
}
