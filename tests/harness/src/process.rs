//! Child processes that don't depend on how the tests were started.
//!
//! A child inherits ignored and blocked signals, the umask and the environment. A script's background job
//! ignores SIGINT and SIGQUIT, `nohup` ignores SIGHUP, and a developer's shell may select a daemon or a
//! proxy.

use crate::settings::PROGRAM_DIRS;
use nix::sys::signal::SigSet;
use rustix::fs::{Mode, RawMode};
use signal_hook::consts::{SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2};
use std::ffi::OsStr;
use std::process::Command;
use std::sync::{Arc, Once};

const UMASK: RawMode = 0o022;
const ENVIRONMENT: [(&str, &str); 3] = [("LC_ALL", "C.UTF-8"), ("RUST_BACKTRACE", "0"), ("TZ", "UTC")];
/// The signals that tests send, or that a program which starts the tests may ignore.
const SIGNALS: [i32; 8] = [SIGALRM, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2];

/// A command with default signals, a umask of 022, a fixed locale and time zone,
/// and no other variable than `PATH`.
pub fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = build_tool(program);
    let path = format!("{}:{}", std::env::var("PATH").unwrap_or_default(), PROGRAM_DIRS.join(":"));
    command.env_clear().envs(ENVIRONMENT).env("PATH", path);
    command
}

/// Like [`command`], for a compiler or a script that installs packages. These need the user's variables, such
/// as a proxy for downloads, so only `CHINWAG_*` is removed.
pub fn build_tool(program: impl AsRef<OsStr>) -> Command {
    reset_inherited_state();
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("CHINWAG_")) {
        command.env_remove(name);
    }
    let exceptions = std::env::var("no_proxy").or_else(|_| std::env::var("NO_PROXY")).unwrap_or_default();
    command.env("no_proxy", format!("localhost,127.0.0.1,{exceptions}")).envs(ENVIRONMENT);
    command
}

/// Sets the signals and the umask of this process, because only `unsafe` code could set them in a child.
/// The umask applies to the files that a test creates, too.
pub fn reset_inherited_state() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        rustix::process::umask(Mode::from_raw_mode(UMASK));
        // `exec` keeps an ignored signal ignored, but resets a handled one.
        // With a handler that does nothing, this process still ignores the signal, and its children don't.
        // Only Linux lists the ignored signals.
        let Ok(status) = std::fs::read_to_string("/proc/self/status") else { return };
        let ignored = signal_mask(&status, "SigIgn");
        for signal in SIGNALS.into_iter().filter(|signal| contains(ignored, *signal)) {
            signal_hook::flag::register(signal, Arc::default()).unwrap();
        }
    });
    // Each thread has its own mask of blocked signals.
    SigSet::all().thread_unblock().unwrap();
}

/// A set of signals in the text of /proc/PID/status.
fn signal_mask(status: &str, field: &str) -> u64 {
    let value = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).unwrap();
    u64::from_str_radix(value.trim(), 16).unwrap()
}

fn contains(mask: u64, signal: i32) -> bool {
    mask & (1 << (signal - 1)) != 0
}

/// Runs itself again, started in the ways that this module undoes.
#[test]
#[cfg(target_os = "linux")]
fn a_child_does_not_depend_on_how_the_tests_were_started() {
    const IS_RESTARTED: &str = "CHINWAG_TEST_RESTARTED";
    if std::env::var_os(IS_RESTARTED).is_none() {
        let mut test = command("sh");
        test.args(["-c", r#"trap '' HUP INT QUIT TERM; umask 077; exec "$0" --exact "$1""#]);
        test.arg(std::env::current_exe().unwrap()).arg(std::thread::current().name().unwrap());
        test.envs([(IS_RESTARTED, "1"), ("http_proxy", "http://192.0.2.1:9"), ("TZ", "Asia/Kathmandu")]);
        let output = test.output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed"), "{output:?}");
        return;
    }

    SigSet::all().thread_block().unwrap();
    let stdout = |mut command: Command| String::from_utf8(command.output().unwrap().stdout).unwrap();
    let mut cat = command("cat");
    cat.arg("/proc/self/status");
    let status = stdout(cat);
    assert!(status.contains("Umask:\t0022\n"), "{status}");
    assert_eq!(signal_mask(&status, "SigBlk"), 0);
    assert!(!SIGNALS.into_iter().any(|signal| contains(signal_mask(&status, "SigIgn"), signal)), "{status}");

    let variables = stdout(command("env"));
    let variables: Vec<&str> = variables.lines().filter(|line| !line.starts_with("PATH=")).collect();
    assert_eq!(variables, ["LC_ALL=C.UTF-8", "RUST_BACKTRACE=0", "TZ=UTC"]);
    let variables = stdout(build_tool("env"));
    assert!(variables.contains("http_proxy=") && !variables.contains("CHINWAG_"), "{variables}");
}
