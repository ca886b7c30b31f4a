use rustix::event::{PollFd, PollFlags, poll};
use rustix::fs::{FileType, fstat};
use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;

pub(super) fn stdin_file() -> io::Result<File> {
    io::stdin().as_fd().try_clone_to_owned().map(File::from)
}

pub(super) fn is_regular_file(file: &File) -> bool {
    file.metadata().is_ok_and(|about| about.is_file())
}

pub(super) fn redirect_output(file: &File) {
    let _ = rustix::stdio::dup2_stdout(file).and_then(|()| rustix::stdio::dup2_stderr(file));
}

pub(super) fn wait_for_stdout_close() -> io::Result<()> {
    let stdout = io::stdout();
    // Linux reports errors and hang-ups even if no event is requested, but macOS then watches nothing. A
    // socket gets no such request, because macOS also reports a hang-up if its peer has only stopped writing.
    let is_pipe = FileType::from_raw_mode(fstat(&stdout)?.st_mode) == FileType::Fifo;
    let events = if is_pipe { PollFlags::HUP } else { PollFlags::empty() };
    let mut polled = [PollFd::new(&stdout, events)];
    rustix::io::retry_on_intr(|| poll(&mut polled, None))?;
    match polled[0].revents().intersects(PollFlags::ERR | PollFlags::HUP) {
        true => Ok(()),
        false => Err(io::ErrorKind::Unsupported.into()),
    }
}

pub(super) fn enable_escape_sequences() {}
