//! The standard streams.

#[cfg_attr(unix, path = "stdio/unix.rs")]
#[cfg_attr(windows, path = "stdio/windows.rs")]
mod imp;

use std::fs::File;
use std::io;

/// A second, unbuffered handle to standard input.
pub fn stdin_file() -> io::Result<File> {
    imp::stdin_file()
}

/// Whether `file` is a regular file, and no pipe, socket, terminal or other device.
pub fn is_regular_file(file: &File) -> bool {
    imp::is_regular_file(file)
}

/// Makes `file` the standard output and error of this process.
/// Does nothing on Windows, or if the system refuses.
pub fn redirect_output(file: &File) {
    imp::redirect_output(file);
}

/// Sends standard output and error to the null device, like [`redirect_output`].
pub fn discard_output() {
    if let Ok(null) = File::options().write(true).open("/dev/null") {
        redirect_output(&null);
    }
}

/// Blocks until the reader of standard output closes its pipe, socket or terminal. Blocks forever if the
/// output is a file, and on macOS for all but a pipe.
///
/// # Errors
/// If the system can't tell, as on Windows.
pub fn wait_for_stdout_close() -> io::Result<()> {
    imp::wait_for_stdout_close()
}

/// Makes the terminal interpret the escape sequences for colours, which the classic console of Windows
/// doesn't by default.
pub fn enable_escape_sequences() {
    imp::enable_escape_sequences();
}
