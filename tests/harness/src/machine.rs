//! A machine-wide lock, for the few tests that fail if other tests' daemons compete for the CPU.

use std::fs::File;

/// A shared or exclusive lock, released on drop.
///
/// It is a file lock, so it also works with runners that start a process per test.
/// A waiting exclusive lock doesn't block shared ones, so a test may take several shared locks.
#[derive(Debug)]
pub struct MachineLock {
    _file: File,
}

impl MachineLock {
    /// Takes a shared lock, waiting until no test has the exclusive lock.
    pub fn shared() -> Self {
        let file = open();
        file.lock_shared().unwrap();
        MachineLock { _file: file }
    }

    /// Takes the exclusive lock, waiting until no other test has a lock.
    pub fn exclusive() -> Self {
        let file = open();
        file.lock().unwrap();
        MachineLock { _file: file }
    }
}

/// Opens the file to lock: the test executable, which every user who runs the tests can read.
fn open() -> File {
    File::open(std::env::current_exe().unwrap()).unwrap()
}
