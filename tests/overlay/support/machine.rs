//! A lock on this machine, for the few tests that fail if other daemons take the processor.

use std::fs::File;

/// A shared or exclusive lock, released on drop.
///
/// It is a file lock, so it also works with runners that start a process per test. A waiting exclusive lock doesn't block
/// shared ones, so a test may take several of those.
#[derive(Debug)]
pub(crate) struct MachineLock {
    _file: File,
}

impl MachineLock {
    /// Waits until no test has the exclusive lock.
    pub(crate) fn shared() -> Self {
        let file = open();
        file.lock_shared().unwrap();
        MachineLock { _file: file }
    }

    /// Waits until no other test has a lock.
    pub(crate) fn exclusive() -> Self {
        let file = open();
        file.lock().unwrap();
        MachineLock { _file: file }
    }
}

/// Opens this test's executable, which exists and is readable for every user who runs it.
fn open() -> File {
    File::open(std::env::current_exe().unwrap()).unwrap()
}
