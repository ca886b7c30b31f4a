//! Output that its reader has not taken yet.
//!
//! In `chinwag keys | less`, a write to the pipe blocks until the person turns the page. Meanwhile the request
//! for the next page would time out, and the daemon would close the view of its moment. So a command that
//! prints while it still reads from the daemon leaves the writes to a thread. The bytes wait in memory, and
//! beyond [`MEMORY_BYTES_MAX`] in a private temporary file without a name.

use chinwag_os::lock;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{self, JoinHandle};

/// Enough for a list of several hundred thousand keys, so that few commands need a file.
const MEMORY_BYTES_MAX: usize = 16 << 20;

/// Writes bytes to a sink, which may have several streams.
pub(crate) type WriteFn<S> = fn(&mut S, &[u8]) -> io::Result<()>;

/// A sink whose writes can be deferred. They keep their order.
pub(crate) struct Backlog<S> {
    sink: Arc<Mutex<S>>,
    is_deferring: bool,
    /// Started by the first deferred write.
    writer: Option<Writer<S>>,
}

impl<S: Send + 'static> Backlog<S> {
    pub(crate) fn new(sink: S) -> Self {
        Backlog { sink: Arc::new(Mutex::new(sink)), is_deferring: false, writer: None }
    }

    /// Until [`wait`](Self::wait), no write blocks.
    pub(crate) fn defer(&mut self) {
        self.is_deferring = true;
    }

    /// # Errors
    /// That of `write`, or of an earlier deferred write.
    pub(crate) fn write(&mut self, write: WriteFn<S>, bytes: &[u8]) -> io::Result<()> {
        if self.is_deferring && self.writer.is_none() {
            // Without a thread, the command keeps the pace of its reader.
            self.writer = Writer::start(self.sink.clone()).ok();
        }
        match &self.writer {
            Some(writer) => writer.push(write, bytes),
            None => write(&mut lock(&self.sink), bytes),
        }
    }

    /// Blocks until all is written. Later writes block too.
    ///
    /// # Errors
    /// That of a deferred write, unless [`write`](Self::write) has returned it.
    pub(crate) fn wait(&mut self) -> io::Result<()> {
        self.is_deferring = false;
        let Some(writer) = self.writer.take() else { return Ok(()) };
        let waiting = writer.waiting.clone();
        drop(writer);
        lock(&waiting).error.take().map_or(Ok(()), Err)
    }

    /// Like [`wait`](Self::wait), and returns the sink.
    pub(crate) fn finish(mut self) -> io::Result<S> {
        self.wait()?;
        let sink = Arc::into_inner(self.sink).expect("no other owner, because the thread has ended");
        sink.into_inner().map_err(|_| io::Error::other("a write has panicked"))
    }
}

/// The thread that writes. Dropping it waits for the remaining writes.
struct Writer<S> {
    pieces: Option<mpsc::Sender<(WriteFn<S>, Piece)>>,
    thread: Option<JoinHandle<()>>,
    waiting: Arc<Mutex<Waiting>>,
}

impl<S: Send + 'static> Writer<S> {
    fn start(sink: Arc<Mutex<S>>) -> io::Result<Self> {
        let (pieces, queue) = mpsc::channel::<(WriteFn<S>, Piece)>();
        let waiting = Arc::new(Mutex::new(Waiting::default()));
        let shared = waiting.clone();
        let thread = thread::Builder::new().spawn(move || {
            for (write, piece) in queue {
                let bytes = lock(&shared).take(piece);
                if let Err(error) = bytes.and_then(|bytes| write(&mut lock(&sink), &bytes)) {
                    lock(&shared).error.get_or_insert(error);
                }
            }
        })?;
        Ok(Writer { pieces: Some(pieces), thread: Some(thread), waiting })
    }

    fn push(&self, write: WriteFn<S>, bytes: &[u8]) -> io::Result<()> {
        let mut waiting = lock(&self.waiting);
        let piece = waiting.keep(bytes);
        if self.pieces.as_ref().is_none_or(|pieces| pieces.send((write, piece)).is_err()) {
            return Err(io::Error::other("a write has panicked"));
        }
        waiting.error.take().map_or(Ok(()), Err)
    }
}

impl<S> Drop for Writer<S> {
    fn drop(&mut self) {
        self.pieces = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// The bytes of one write.
enum Piece {
    InMemory(Vec<u8>),
    InFile { offset: u64, len: usize },
}

/// What the command and the thread share.
#[derive(Default)]
struct Waiting {
    memory_bytes: usize,
    file: Option<File>,
    /// The first error that the command doesn't know yet.
    error: Option<io::Error>,
}

impl Waiting {
    fn keep(&mut self, bytes: &[u8]) -> Piece {
        // If the temporary directory is full or missing, the bytes stay in memory after all.
        if self.memory_bytes >= MEMORY_BYTES_MAX
            && let Ok(offset) = self.append_to_file(bytes)
        {
            return Piece::InFile { offset, len: bytes.len() };
        }
        self.memory_bytes += bytes.len();
        Piece::InMemory(bytes.to_vec())
    }

    fn append_to_file(&mut self, bytes: &[u8]) -> io::Result<u64> {
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(tempfile::tempfile()?),
        };
        let offset = file.seek(SeekFrom::End(0))?;
        file.write_all(bytes)?;
        Ok(offset)
    }

    fn take(&mut self, piece: Piece) -> io::Result<Vec<u8>> {
        match piece {
            Piece::InMemory(bytes) => {
                self.memory_bytes -= bytes.len();
                Ok(bytes)
            }
            Piece::InFile { offset, len } => {
                let file = self.file.as_mut().expect("a file, because a piece was appended to it");
                let mut bytes = vec![0; len];
                file.seek(SeekFrom::Start(offset))?;
                file.read_exact(&mut bytes)?;
                Ok(bytes)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn a_paused_reader_gets_all_bytes_in_order_and_few_wait_in_memory() {
        const PIECE_BYTES: usize = MEMORY_BYTES_MAX / 4;
        let pieces = Vec::from_iter((0..8).map(|n| vec![n; PIECE_BYTES]));
        let mut backlog = Backlog::new(Vec::new());
        backlog.defer();

        let sink = backlog.sink.clone();
        let pause = lock(&sink);
        for piece in &pieces {
            backlog.write(Write::write_all, piece).unwrap();
        }
        let memory_bytes = lock(&backlog.writer.as_ref().unwrap().waiting).memory_bytes;
        drop(pause);
        drop(sink);

        assert!(memory_bytes <= MEMORY_BYTES_MAX, "{memory_bytes}");
        assert!(backlog.finish().unwrap() == pieces.concat());
    }

    #[test]
    fn the_error_of_a_deferred_write_is_returned_once() {
        let mut backlog = Backlog::new(());
        backlog.defer();
        let written = backlog.write(|(), _| Err(io::ErrorKind::StorageFull.into()), b"x");
        let errors = [written, backlog.wait(), backlog.wait()].into_iter().filter_map(Result::err);
        assert_eq!(Vec::from_iter(errors.map(|error| error.kind())), [io::ErrorKind::StorageFull]);
    }
}
