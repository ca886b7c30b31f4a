//! The standard streams.

#[cfg_attr(unix, path = "unix.rs")]
mod imp;

use std::fs::File;
use std::io;

/// A second, unbuffered handle to standard input.
pub fn stdin_file() -> io::Result<File> {
    imp::stdin_file()
}

/// Blocks until the reader of standard output closes its pipe, socket or terminal. Blocks forever if the output is a file.
pub fn wait_for_stdout_close() -> io::Result<()> {
    imp::wait_for_stdout_close()
}
