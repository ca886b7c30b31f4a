//! The CLI's imports of the daemon's crate: to run a daemon, and to prepare or examine its data directory.

use chinwag_api::{Failure, Finding, InitReply, InitRequest};
use chinwag_base::{OverlayName, RootCode};
use std::path::{Path, PathBuf};

pub(crate) use chinwag_daemon::config::{self, SettingFlags, parse_invite, prepare_mail_folder};
pub(crate) use chinwag_daemon::data_dir::{
    HttpTokens, OTHER_DIRS_FILE, TokenScope, archivable_files, check_not_foreign, check_utf8, create_checked,
    default_dir, default_name, erasable_files, has_archive, has_member, is_erasing, lock_holder, other_dirs,
    overlay_of, read_checked, root_key_refusal, socket_not_found_failure,
};
pub(crate) use chinwag_daemon::doctor::check_data_dir;
pub(crate) use chinwag_daemon::log::stored_events;
pub(crate) use chinwag_daemon::{
    Background, DaemonArgs, RelayArgs, check_supported, failure_in_log, last_failure, log_file, program, run,
    serve_relay,
};
pub(crate) use chinwag_daemon::{snapshots, undo};

/// Creates an overlay in the data directory of `args`, which no daemon uses.
pub(crate) fn init_overlay(args: &DaemonArgs, request: InitRequest) -> Result<InitReply, Failure> {
    let config::Config { data, name, .. } = config::Config::from_args(args)?;
    chinwag_daemon::init_overlay(&data, &name, request)
}

/// Reads the overlay's root key from a data directory.
/// Returns the overlay's name, and the key as a printable code.
pub(crate) fn root(data: &Path) -> Result<(OverlayName, RootCode), Failure> {
    chinwag_daemon::data_dir::root_of(data)
}

/// Deletes the root key from a data directory.
pub(crate) fn remove_root(data: &Path) -> Result<(), Failure> {
    chinwag_daemon::data_dir::remove_root(data)
}

/// Runs the checks of `chinwag doctor` that need no daemon: the data directory,
/// and this process's resource limits.
pub(crate) fn examine(data: &Path) -> Vec<Finding> {
    let mut findings = match chinwag_daemon::doctor::examine_formats(data) {
        Some(unreadable) => vec![unreadable],
        None => chinwag_daemon::doctor::examine_data_dir(data),
    };
    // A daemon would raise its limit too.
    chinwag_os::process::raise_open_files_limit();
    findings.extend(chinwag_daemon::doctor::examine_limits());
    findings
}

/// A path as a daemon reports it: absolute, and without links if it exists.
pub(crate) fn canonical(path: &Path) -> PathBuf {
    chinwag_os::fs::real_path(path).or_else(|_| std::path::absolute(path)).unwrap_or_else(|_| path.to_owned())
}

/// The length of a background daemon's log file.
pub(crate) fn log_len(data: &Path) -> u64 {
    std::fs::metadata(log_file(data)).map_or(0, |meta| meta.len())
}
