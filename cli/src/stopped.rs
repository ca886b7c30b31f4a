//! The members on this machine whose daemons are not running,
//! so that an error can name the command that starts them.
//!
//! A reboot empties the runtime directory. So the default data directory has a list of the others that the
//! user has started.

use crate::daemon::{self, Background, DaemonArgs};
use crate::render::time;
use crate::select::{self, Selector};
use chinwag_api::Failure;
use chinwag_api::runtime::Runtime;
use chinwag_base::{Name, OverlayName};
use chinwag_os::autostart::{self, Autostart};
use chinwag_os::fs::{create_private_dir_all, replace};
use chinwag_os::hints::quote;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// The list's file: one path a line, the latest first.
const LIST_FILE: &str = "other-directories";
/// The length of the list. An error with more hints would be hard to read.
const DIRS_MAX: usize = 8;

/// A member whose daemon is not running.
pub(crate) struct Member {
    /// `None` if an invalid configuration file hides the name.
    name: Option<Name>,
    overlay: OverlayName,
    pub(crate) data: PathBuf,
    is_default: bool,
    /// The error of its configuration file.
    invalid: Option<Failure>,
    /// Why it is no longer a member.
    exclusion: Option<Failure>,
}

impl Member {
    /// Whether `-n` and `--overlay` allow this member.
    pub(crate) fn matches(&self, selector: &Selector) -> bool {
        match &self.name {
            Some(name) => selector.matches(name, Some(&self.overlay)),
            None => {
                selector.name.is_none()
                    && selector.overlay.as_ref().is_none_or(|wanted| *wanted == self.overlay)
            }
        }
    }
}

/// The command that starts the daemon of the directory `data`. A name selects no stopped daemon.
pub(crate) fn up_command(default: Option<&Path>, data: &Path) -> String {
    let data = daemon::canonical(data);
    match default.is_some_and(|default| daemon::canonical(default) == data) {
        true => "chinwag up".to_owned(),
        false => format!("chinwag up --data {}", quote(data.as_os_str())),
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
    let text = std::fs::read_to_string(daemon::config::file_path(data, None)).ok()?;
    let top_level = text.lines().take_while(|line| !line.starts_with('['));
    let (_, value) =
        top_level.filter_map(|line| line.split_once('=')).find(|(key, _)| key.trim() == "name")?;
    value.split(['"', '\'']).nth(1)?.parse().ok()
}

/// Adds the canonical directory `data` to the list in the directory `default`.
/// Errors are ignored: only hints need the list.
pub(crate) fn remember(default: Option<&Path>, data: &Path) {
    let Some(default) = default.filter(|default| daemon::canonical(default) != data) else { return };
    let others = listed(default).into_iter().filter(|dir| dir != data && dir.is_dir());
    let dirs = [data.to_owned()].into_iter().chain(others).take(DIRS_MAX);
    let text: String = dirs.map(|dir| format!("{}\n", dir.display())).collect();
    let _ = create_private_dir_all(default).and_then(|()| replace(&default.join(LIST_FILE), text.as_bytes()));
}

fn listed(default: &Path) -> Vec<PathBuf> {
    std::fs::read_to_string(default.join(LIST_FILE)).unwrap_or_default().lines().map(PathBuf::from).collect()
}

/// The stopped members of the directory `default` and of its list, in this order.
pub(crate) fn members(default: Option<&Path>, runtime: &Runtime) -> Vec<Member> {
    let Some(default) = default.map(daemon::canonical) else { return Vec::new() };
    let running: Vec<_> = runtime.list_all().unwrap_or_default().into_iter().flatten().collect();
    let mut dirs = vec![default.clone()];
    dirs.extend(listed(&default));
    let mut members = Vec::new();
    for data in dirs {
        if running.iter().any(|entry| entry.data == data) {
            continue;
        }
        let Some(overlay) = daemon::overlay_of(&data) else { continue };
        let args = DaemonArgs { data: Some(data.clone()), ..DaemonArgs::default() };
        let (name, invalid, exclusion) = match Background::new(args) {
            Ok(background) => (Some(background.config().name.clone()), None, background.exclusion()),
            Err(failure) => (name_in_invalid_file(&data), Some(failure), None),
        };
        members.push(Member { name, overlay, is_default: data == default, data, invalid, exclusion });
    }
    members
}

/// Replaces the hints of the error that no daemon runs with the commands that start the selected `members`.
/// If there are no members, adds the commands that make this machine one.
pub(crate) fn with_start_hints(mut failure: Failure, members: &[Member], selector: &Selector) -> Failure {
    let (selected, others): (Vec<&Member>, _) = members.iter().partition(|member| member.matches(selector));
    if selected.is_empty() && others.is_empty() {
        if failure.tries == select::START_HINTS {
            let first = ["chinwag init NAME", "chinwag join TOKEN"];
            failure.tries = first.into_iter().chain(select::START_HINTS).map(String::from).collect();
        }
        return failure;
    }

    // `chinwag -n NAME up` would rename the member of the default directory.
    failure.tries.retain(|hint| selected.is_empty() && hint != "chinwag up");
    let flag = |member: &Member| match member.is_default {
        true => String::new(),
        false => format!(" --data {}", quote(member.data.as_os_str())),
    };

    for member in if selected.is_empty() { &others } else { &selected } {
        failure = with_stopped_member(failure, member);
    }

    failure.tries.extend(selected.iter().map(|member| format!("chinwag up{}", flag(member))));
    match selected[..] {
        [only]
            if only.exclusion.is_none()
                && matches!(Autostart::of(&only.data).read(), Ok(None))
                && autostart::check_manager().is_ok() =>
        {
            failure.hint(format!("chinwag autostart on{}, to start it at each login too", flag(only)))
        }
        _ => failure,
    }
}

/// Adds to `failure` that `member` is stopped, and what keeps it from starting.
fn with_stopped_member(mut failure: Failure, member: &Member) -> Failure {
    let Member { name, overlay, data, invalid, exclusion, .. } = member;
    let former = if exclusion.is_some() { "former " } else { "" };
    let who = match name {
        Some(name) => format!("{name}, a {former}member of {overlay},"),
        None => format!("a member of {overlay}"),
    };
    failure = failure.because(format!("{who} is stopped: {}", data.display()));

    if let Some(exclusion) = exclusion {
        failure = failure.because(exclusion.message.clone());
        failure.tries.extend(exclusion.tries.last().cloned());
    } else if let Some(invalid) = invalid {
        failure = failure.because(format!("it cannot start: {}", invalid.message));
        failure.because.extend(invalid.because.iter().cloned());
        failure = failure.hint(format!("correct {}", quote(daemon::config::file_path(data, None))));
    } else if let Some((why, hints)) = last_failure(data) {
        failure = failure.because(why);
        failure.tries.extend(hints);
    }
    failure
}
