//! Environment variables that control the tests, and skips for missing prerequisites.

use std::path::{Path, PathBuf};

/// Whether `CHINWAG_LONG=1` selects the long versions of the tests.
pub fn is_long_run() -> bool {
    env_equals("CHINWAG_LONG", "1")
}

/// Whether `CHINWAG_IDLE=1` promises that nothing else runs on this machine. Only then may a test assert an
/// upper bound on time, such as that no member was suspected.
///
/// # Panics
///
/// If `.ci/long timing` doesn't select the calling test, because its bound would never be checked.
#[track_caller]
pub fn is_machine_idle() -> bool {
    if let Ok(group) = std::env::var("NEXTEST_TEST_GROUP") {
        assert_eq!(group, "timing", "add this test to that group in .config/nextest.toml");
    }
    env_equals("CHINWAG_IDLE", "1")
}

/// The seed of a test's random choices: `CHINWAG_SEED`, or a fixed one.
pub fn seed() -> u64 {
    std::env::var("CHINWAG_SEED").map_or(1, |text| text.parse().expect("CHINWAG_SEED is a number"))
}

/// The number of a test's random trials: `CHINWAG_TRIALS`, or `default`.
pub fn trials(default: usize) -> usize {
    std::env::var("CHINWAG_TRIALS").map_or(default, |text| text.parse().expect("CHINWAG_TRIALS is a number"))
}

/// Prints why a test is skipped.
///
/// # Panics
///
/// With `CHINWAG_NO_SKIP=1`, which the scripts in `.ci` set once they have installed what the tests need.
#[track_caller]
pub fn skip(why: &str) {
    assert!(!env_equals("CHINWAG_NO_SKIP", "1"), "CHINWAG_NO_SKIP=1 forbids this skip: {why}");
    eprintln!("SKIPPED: {why}");
}

/// Whether this machine lets a test do what the shell script tries, in an empty directory. If not, reports
/// the test as skipped. The user id doesn't show that: root in a container lacks most privileges.
#[track_caller]
pub fn can_run(script: &str) -> bool {
    let dir = tempfile::tempdir().unwrap();
    let output = crate::process::command("sh").args(["-ec", script]).current_dir(&dir).output().unwrap();
    if !output.status.success() {
        skip(&format!("`{script}` fails: {}", String::from_utf8_lossy(&output.stderr).trim()));
    }
    output.status.success()
}

/// The path of libfaketime, or `None` after reporting the test as skipped.
/// Tests preload the library, because the program `faketime` would be the daemon's parent process.
pub fn libfaketime() -> Option<PathBuf> {
    let folders = std::fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
    let folders = folders.chain(["/usr/lib".into(), "/usr/local/lib".into()]);
    let library = folders.map(|folder| folder.join("faketime/libfaketime.so.1")).find(|path| path.exists());
    if library.is_none() {
        skip("libfaketime is not installed (Debian's package faketime)");
    }
    library
}

/// The directories in which tests look for the machine's programs.
pub const PROGRAM_DIRS: [&str; 4] = ["/usr/local/bin", "/usr/bin", "/bin", "/usr/sbin"];

/// Whether these programs are installed. If not, reports the test as skipped.
pub fn has_programs(programs: &[&str]) -> bool {
    let is_installed = |program: &str| PROGRAM_DIRS.iter().any(|dir| Path::new(dir).join(program).exists());
    let missing = programs.iter().find(|program| !is_installed(program));
    missing.inspect(|program| skip(&format!("{program} is not installed"))).is_none()
}

/// Whether this machine has IPv6 on loopback. If not, reports the test as skipped.
pub fn has_ipv6() -> bool {
    let bound = std::net::UdpSocket::bind("[::1]:0");
    bound.inspect_err(|error| skip(&format!("no socket can bind to ::1: {error}"))).is_ok()
}

fn env_equals(variable: &str, value: &str) -> bool {
    std::env::var_os(variable).is_some_and(|v| v == value)
}
