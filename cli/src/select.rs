//! Selects one of the running daemons.
//!
//! `--socket`, `-n` and `--overlay` select a daemon. Without these flags the member of the default data
//! directory is selected, even while it is stopped: its writes must never reach a second overlay or a lab. If
//! there is no such member, the only running daemon is used, or among several that of the default directory.
//! The current user's daemons take precedence over other users' daemons, which only root can query.

use crate::daemon;
use crate::nearest::nearest;
use chinwag_api::runtime::{Entry, Runtime, RuntimeError};
use chinwag_api::{Client, Failure, Kind};
use chinwag_base::{Name, OverlayName};
use chinwag_os::fs::real_path;
use std::path::{Path, PathBuf};

/// The most stale runtime files that an error lists; more would bury the hint.
const STALE_FILES_SHOWN_MAX: usize = 5;
/// The most daemons that an error names; a lab has up to 64.
const DAEMONS_NAMED_MAX: usize = 8;

/// The environment variable for `-n`.
pub(crate) const NAME_ENV: &str = "CHINWAG_NAME";
/// The environment variable for `--overlay`.
pub(crate) const OVERLAY_ENV: &str = "CHINWAG_OVERLAY";

/// The values of `-n`, `--overlay` and `--socket`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Selector {
    pub(crate) name: Option<Name>,
    pub(crate) overlay: Option<OverlayName>,
    pub(crate) socket: Option<PathBuf>,
    /// Without those flags: the canonical default data directory, if it has a member.
    pub(crate) data: Option<PathBuf>,
}

impl Selector {
    /// Whether `-n` and `--overlay` allow a daemon with this name and overlay.
    pub(crate) fn matches(&self, name: &Name, overlay: Option<&OverlayName>) -> bool {
        self.name.as_ref().is_none_or(|wanted| wanted == name)
            && self.overlay.as_ref().is_none_or(|wanted| Some(wanted) == overlay)
    }
}

/// The daemon that the flags choose, or the default one.
///
/// # Errors
/// If no daemon runs, no daemon matches the flags, or several match and none of them is the default.
pub(crate) fn daemon(selector: &Selector, runtime: &Runtime) -> Result<Client, Failure> {
    find(selector, runtime)?.ok_or_else(|| not_running_failure(runtime))
}

/// Like [`daemon`], but `None` where no daemon runs, or the default member is stopped.
///
/// # Errors
/// If no daemon matches the flags, or several match and none of them is the default.
pub(crate) fn find(selector: &Selector, runtime: &Runtime) -> Result<Option<Client>, Failure> {
    if let Some(socket) = &selector.socket {
        return Ok(Some(Client::new(socket)));
    }
    let mut running = Vec::new();
    for live in runtime.list_all()? {
        let (matching, rest): (Vec<Entry>, _) =
            live.into_iter().partition(|entry| matches_selector(entry, selector));
        if !matching.is_empty() {
            return only_or_default(matching, selector).map(|entry| Some(Client::new(entry.socket)));
        }
        running.extend(rest);
    }
    if running.is_empty() || selector.data.is_some() {
        Ok(None)
    } else {
        Err(no_match_failure(selector, &running))
    }
}

/// Returns a client of the daemon that runs on the data directory `data`, or `None`.
/// It never falls back to another daemon.
///
/// # Errors
/// If the runtime directory cannot be read.
pub(crate) fn find_at(data: &Path, runtime: &Runtime) -> Result<Option<Client>, Failure> {
    // No daemon runs on a directory that does not exist.
    let Ok(data) = real_path(data) else { return Ok(None) };
    let found = runtime.list_all()?.into_iter().flatten().find(|entry| entry.data == data);
    Ok(found.map(|entry| Client::new(entry.socket)))
}

/// Selects the daemon for `init` or `join`; `None` means that a new daemon is needed. Unlike [`find`], it
/// resolves an ambiguity by ignoring daemons that have an overlay, such as those of a running lab.
///
/// # Errors
/// Several daemons without an overlay run, or the runtime directory cannot be read.
pub(crate) fn find_for_init_or_join(
    selector: &Selector,
    data: Option<&Path>,
    runtime: &Runtime,
) -> Result<Option<Client>, Failure> {
    if let Some(data) = data {
        return find_at(data, runtime);
    }
    match find(selector, runtime) {
        // No running daemon matches `-n`, so the flag names the new daemon.
        Err(failure) if failure.kind == Kind::Unreachable => Ok(None),
        Err(failure) if failure.kind == Kind::Ambiguous && selector.overlay.is_none() => {
            let mut free = runtime.list()?.live;
            free.retain(|entry| entry.overlay.is_none() && matches_selector(entry, selector));
            if free.is_empty() {
                Ok(None)
            } else {
                only_or_default(free, selector).map(|entry| Some(Client::new(entry.socket)))
            }
        }
        found => found,
    }
}

/// The data directory of the daemon that listens on this socket, if one does.
pub(crate) fn data_of(daemon: &Client, runtime: &Runtime) -> Option<PathBuf> {
    let mut running = runtime.list_all().ok()?.into_iter().flatten();
    running.find(|entry| entry.socket == daemon.socket()).map(|entry| entry.data)
}

fn matches_selector(entry: &Entry, selector: &Selector) -> bool {
    selector.matches(&entry.name, entry.overlay_name.as_ref())
        && selector.data.as_ref().is_none_or(|data| *data == entry.data)
}

/// The only matching daemon, or the one in the default data directory.
fn only_or_default(mut matching: Vec<Entry>, selector: &Selector) -> Result<Entry, Failure> {
    if matching.len() > 1 {
        let default = daemon::default_dir().ok().and_then(|data| real_path(&data).ok());
        match default.and_then(|data| matching.iter().position(|entry| entry.data == data)) {
            Some(at) => return Ok(matching.swap_remove(at)),
            None => return Err(ambiguous_selection_failure(&matching, selector)),
        }
    }
    Ok(matching.pop().expect("an entry, because the caller has found one"))
}

fn ambiguous_selection_failure(matching: &[Entry], selector: &Selector) -> Failure {
    let first = &matching[0];
    let of = selector.overlay.as_ref().map(|overlay| format!(" of overlay {overlay}")).unwrap_or_default();
    let message =
        format!("{} daemons{of} are running ({}); pick one with -n", matching.len(), names(matching));
    let failure = Failure::new(Kind::Ambiguous, message).hint(format!("chinwag -n {} …", first.name));
    // Suggest `--overlay` only if exactly one running daemon belongs to that overlay.
    let of_overlay = |entry: &Entry| matching.iter().filter(|e| e.overlay_name == entry.overlay_name).count();
    match &first.overlay_name {
        Some(overlay) if of_overlay(first) == 1 => failure.hint(format!("chinwag --overlay {overlay} …")),
        _ => failure.hint(chinwag_os::hints::set_variable(NAME_ENV, first.name.as_str())),
    }
}

fn no_match_failure(selector: &Selector, running: &[Entry]) -> Failure {
    let named = selector.name.as_ref().map(|name| format!(" named {name}")).unwrap_or_default();
    let of = selector.overlay.as_ref().map(|overlay| format!(" of overlay {overlay}")).unwrap_or_default();
    let failure = Failure::new(Kind::Unreachable, format!("no daemon{named}{of} is running"))
        .because(format!("running: {}", names(running)));
    let wanted = selector.name.as_ref().map_or("", |name| name.as_str());
    let near = nearest(wanted, running.iter().map(|entry| entry.name.as_str()));
    failure.hint(format!("chinwag -n {} …", near.unwrap_or(running[0].name.as_str())))
}

/// Lists the daemons' names, as in `alpha, beta`.
/// If their overlays differ, each name is followed by its overlay.
fn names(entries: &[Entry]) -> String {
    let differ = entries.iter().any(|entry| entry.overlay_name != entries[0].overlay_name);
    let name = |entry: &Entry| match &entry.overlay_name {
        Some(overlay) if differ => format!("{} in {overlay}", entry.name),
        _ => entry.name.to_string(),
    };
    let mut names: Vec<String> = entries.iter().take(DAEMONS_NAMED_MAX).map(name).collect();
    if entries.len() > DAEMONS_NAMED_MAX {
        names.push(format!("{} more", entries.len() - DAEMONS_NAMED_MAX));
    }
    names.join(", ")
}

/// The hints of the error that no daemon runs.
pub(crate) const START_HINTS: [&str; 2] = ["chinwag up", "chinwag lab 3"];

fn not_running_failure(runtime: &Runtime) -> Failure {
    let closed = runtime.elsewhere().iter().find_map(|place| match place.check() {
        Err(RuntimeError::Foreign { path, .. }) => Some(path),
        _ => None,
    });
    if let Some(path) = closed {
        return Failure::new(
            Kind::Unreachable,
            "the daemon on this machine is a system service that only root can use",
        )
        .because(format!("its runtime directory {} belongs to another user", path.display()))
        .hint("sudo chinwag …")
        .hint("chinwag up, for a daemon of your own");
    }

    let listing = runtime.list().unwrap_or_default();
    if !listing.live.is_empty() {
        return Failure::new(Kind::Unreachable, "the default daemon is not running")
            .because(format!("-n selects one that runs: {}", names(&listing.live)));
    }

    let looked = format!("looked in {}", runtime.path().display());
    let mut failure = Failure::new(Kind::Unreachable, "no daemon is running for this user").because(
        match listing.stale.len() {
            0 => format!("{looked}: empty"),
            1 => format!("{looked}: one stale file"),
            n => format!("{looked}: {n} stale files"),
        },
    );
    for stale in listing.stale.iter().take(STALE_FILES_SHOWN_MAX) {
        failure = failure.because(format!("{}: {}", stale.file, stale.why));
    }
    START_HINTS.into_iter().fold(failure, Failure::hint)
}
