//! Environment variables that control the tests, and skips for missing prerequisites.

use std::path::{Path, PathBuf};

/// Whether `CHINWAG_LONG=1` selects the long versions of the tests.
pub fn is_long_run() -> bool {
    env_equals("CHINWAG_LONG", "1")
}

/// Whether this is continuous integration, where tests may install packages and must not be skipped.
pub fn is_ci() -> bool {
    env_equals("CI", "true")
}

/// Whether tests that need root must run: in CI, as root.
pub fn is_root_in_ci() -> bool {
    is_ci() && rustix::process::geteuid().is_root()
}

/// Prints why a test is skipped.
///
/// # Panics
///
/// If `is_required` says that the test must not be skipped.
#[track_caller]
pub fn skip(why: &str, is_required: bool) {
    assert!(!is_required, "this may not be skipped here: {why}");
    eprintln!("SKIPPED: {why}");
}

/// The path of libfaketime, or `None` after reporting the test as skipped.
/// Tests preload the library, because the program `faketime` would be the daemon's parent process.
pub fn libfaketime() -> Option<PathBuf> {
    let folders = std::fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
    let folders = folders.chain(["/usr/lib".into(), "/usr/local/lib".into()]);
    let library = folders.map(|folder| folder.join("faketime/libfaketime.so.1")).find(|path| path.exists());
    if library.is_none() {
        skip("libfaketime is not installed (Debian's package faketime)", is_root_in_ci());
    }
    library
}

/// The directories in which tests look for the machine's programs.
pub const PROGRAM_DIRS: [&str; 4] = ["/usr/local/bin", "/usr/bin", "/bin", "/usr/sbin"];

/// Whether these programs are installed. If not, reports the test as skipped.
pub fn has_programs(programs: &[&str]) -> bool {
    let is_installed = |program: &str| PROGRAM_DIRS.iter().any(|dir| Path::new(dir).join(program).exists());
    let missing = programs.iter().find(|program| !is_installed(program));
    missing.inspect(|program| skip(&format!("{program} is not installed"), is_root_in_ci())).is_none()
}

/// Whether this machine has IPv6 on loopback. If not, reports the test as skipped.
pub fn has_ipv6() -> bool {
    let bound = std::net::UdpSocket::bind("[::1]:0");
    bound.inspect_err(|error| skip(&format!("no socket can bind to ::1: {error}"), is_root_in_ci())).is_ok()
}

fn env_equals(variable: &str, value: &str) -> bool {
    std::env::var_os(variable).is_some_and(|v| v == value)
}
