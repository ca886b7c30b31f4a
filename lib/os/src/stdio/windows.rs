#![allow(unsafe_code, reason = "calls of the Windows API")]

use std::fs::File;
use std::io;
use std::os::windows::io::{AsHandle as _, AsRawHandle as _};
use windows_sys::Win32::Storage::FileSystem::{FILE_TYPE_DISK, GetFileType};
use windows_sys::Win32::System::Console::{
    ENABLE_VIRTUAL_TERMINAL_PROCESSING, GetConsoleMode, SetConsoleMode,
};

pub(super) fn stdin_file() -> io::Result<File> {
    io::stdin().as_handle().try_clone_to_owned().map(File::from)
}

/// The metadata of a pipe looks like that of a file.
pub(super) fn is_regular_file(file: &File) -> bool {
    // SAFETY: The handle is open as long as `file` exists.
    unsafe { GetFileType(file.as_raw_handle()) == FILE_TYPE_DISK }
}

pub(super) fn redirect_output(_: &File) {}

/// Only a write shows that the reader of a pipe has closed it.
pub(super) fn wait_for_stdout_close() -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(super) fn enable_escape_sequences() {
    for stream in [io::stdout().as_raw_handle(), io::stderr().as_raw_handle()] {
        let mut mode = 0;
        // SAFETY: Both calls fail for a handle that is not a console, and `mode` is writable.
        unsafe {
            if GetConsoleMode(stream, &mut mode) != 0 {
                SetConsoleMode(stream, mode | ENABLE_VIRTUAL_TERMINAL_PROCESSING);
            }
        }
    }
}
