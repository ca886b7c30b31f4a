//! The file `lock`, which keeps a second process out of a data directory.
//!
//! A daemon holds an exclusive lock on the file, and writes its process id into it. A command that only asks
//! whether a daemon runs takes a shared lock for a moment, because not every system can report a lock
//! without taking one.

use crate::error::{ErrorKind, StoreError};
use chinwag_os::fs::{is_locked, open_untrusted, try_lock};
use std::fmt;
use std::fs::{File, TryLockError};
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

/// The time that the system may need to release the lock of a killed process.
const EXCLUSIVE_TIMEOUT: Duration = Duration::from_millis(400);
/// The longest wait for shared locks. A command needs microseconds, unless a busy machine suspends it.
const SHARED_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// More than the digits of any process id.
const PID_BYTES_MAX: u64 = 32;

/// The process that holds the lock of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LockHolder {
    /// `None` if the process has not written its id yet, or its disk is full.
    pub pid: Option<u32>,
}

impl LockHolder {
    fn read(path: &Path) -> Self {
        let mut text = String::new();
        let _ = open_untrusted(path).and_then(|file| file.take(PID_BYTES_MAX).read_to_string(&mut text));
        LockHolder { pid: text.trim().parse().ok() }
    }
}

impl fmt::Display for LockHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.pid {
            Some(pid) => write!(f, "the process with pid {pid}"),
            None => f.write_str("another process"),
        }
    }
}

pub(super) fn holder(path: &Path) -> Option<LockHolder> {
    is_locked(path).then(|| LockHolder::read(path))
}

/// Locks `file`, whose path is `path`. Waits for a process that is exiting, and for calls of [`holder`].
pub(super) fn acquire(mut file: &File, path: &Path) -> Result<(), TryLockError> {
    let started = Instant::now();
    while let Err(error) = try_lock(file) {
        let timeout = if is_locked(path) { EXCLUSIVE_TIMEOUT } else { SHARED_TIMEOUT };
        if !matches!(error, TryLockError::WouldBlock) || started.elapsed() >= timeout {
            return Err(error);
        }
        std::thread::sleep(RETRY_DELAY);
    }
    // Only messages need the process id, so a failed write is ignored.
    let _ = file.set_len(0).and_then(|()| write!(file, "{}", std::process::id()));
    Ok(())
}

/// The error for the directory `dir`, whose lock file `path` another process has locked.
pub(super) fn in_use(dir: &Path, path: &Path) -> StoreError {
    let holder = LockHolder::read(path);
    StoreError::new(ErrorKind::Locked, format!("{} is in use by {holder}", dir.display()))
        .because("a data directory serves one daemon at a time")
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_os::fs::open_private;

    #[test]
    fn the_holder_is_the_process_that_has_the_lock_now() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        assert_eq!(holder(&path), None);
        assert!(!path.exists());

        std::fs::write(&path, "1234567").unwrap();
        assert_eq!(holder(&path), None, "that process has ended");

        let file = open_private(&path).unwrap();
        acquire(&file, &path).unwrap();
        assert_eq!(holder(&path), Some(LockHolder { pid: Some(std::process::id()) }));
    }

    #[test]
    fn a_start_waits_for_a_command_that_is_suspended_while_it_looks_at_the_lock() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lock");
        let daemon = open_private(&path).unwrap();
        let command = open_untrusted(&path).unwrap();
        command.lock_shared().unwrap();
        assert_eq!(holder(&path), None, "a second command doesn't take the first for a daemon");

        std::thread::spawn(move || {
            std::thread::sleep(EXCLUSIVE_TIMEOUT + 5 * RETRY_DELAY);
            drop(command);
        });
        acquire(&daemon, &path).unwrap();
    }
}
