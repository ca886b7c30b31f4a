mod destination;

use crate::context::Context;
use crate::duration::{timeout, to_ms};
use crate::exit::Abort;
use crate::progress;
use crate::render::output::Output;
use crate::render::text;
use chinwag_api::client::file;
use chinwag_api::{BlobHash, Client, DhtFetched, Exit, Failure, Kind, human};
use chinwag_base::key::printable;
use destination::Destination;
use indicatif::ProgressBar;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;
use tokio::io::AsyncWrite;

/// Fetch a file by its hash
///
/// The content is verified before it is written. With --output, the file changes only after everything has arrived, and
/// keeps its permissions and links.
///
/// On a terminal, control characters are escaped and binary content is refused.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht cat 8245df2e91bd8cc79187196f224bab5900044346c72e170ed8ec12955a3824f2 -o photo.jpg")]
pub(super) struct CatArgs {
    /// The hash that `dht add` printed
    hash: BlobHash,
    /// Write to this file instead of standard output
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Fetch only this blob, even if it is a file's list of chunks
    #[arg(long)]
    blob: bool,
    /// Write the exact bytes on a terminal too
    #[arg(long, conflicts_with = "output")]
    raw: bool,
    /// Wait at most this long for one chunk, such as 30s or 5m [default: 5s]
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    timeout: Option<Duration>,
}

impl CatArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let Some(path) = self.output.as_deref().filter(|path| *path != Path::new("-")) else {
            if context.out.is_json() {
                let failure = Failure::new(
                    Kind::BadRequest,
                    "the bytes and a JSON object cannot both go to standard output",
                );
                return Err(failure.hint(format!("chinwag dht cat {} --json -o FILE", self.hash)).into());
            }
            return self.download_to_output(&client, &mut context.out).await;
        };
        let bar = progress::bytes_bar(context, None);
        let written = self.download_to_file(&client, path, &bar).await;
        drop(bar);
        let Some(got) = written? else {
            context.out.note(&format!("interrupted; {} is unchanged", printable(&path.to_string_lossy())))?;
            return Ok(Exit::Interrupted);
        };
        context.out.json(&got)?;
        let (len, took) = (human::size(got.bytes), human::duration_ms(got.took_ms));
        context.out.note(&format!("{}: {len} after {took}", printable(&path.to_string_lossy())))?;
        Ok(Exit::Yes)
    }

    async fn download_to_output(&self, client: &Client, out: &mut Output) -> Result<Exit, Abort> {
        let escaper = (out.is_terminal() && !self.raw).then(Escaper::default);
        let mut data = OutputWriter { out, escaper, error: None };
        let fetched = self.fetch(client, &mut data, |_, _| {}).await;
        let ends_within_character =
            fetched.is_ok() && data.escaper.is_some_and(|escaper| !escaper.rest.is_empty());
        match data.error {
            Some(io::ErrorKind::BrokenPipe) => Err(Abort::BrokenPipe),
            error if error == Some(io::ErrorKind::InvalidData) || ends_within_character => {
                let failure =
                    Failure::new(Kind::BadRequest, "the file is not text, and the output is a terminal");
                Err(failure.hint(format!("chinwag dht cat {} -o FILE", self.hash)).into())
            }
            _ => Ok(fetched.map(|_| Exit::Yes)?),
        }
    }

    /// Downloads the bytes to `path`. Returns `None` if the download was interrupted.
    async fn download_to_file(
        &self,
        client: &Client,
        path: &Path,
        bar: &ProgressBar,
    ) -> Result<Option<DhtFetched>, Failure> {
        let failed = |error: io::Error| {
            Failure::new(Kind::Permission, format!("cannot write {}", path.display()))
                .because(error.to_string())
        };
        let destination = Destination::open(path).map_err(failed)?;
        let mut file = destination.writer().map_err(failed)?;
        let show = |bytes, of| {
            bar.set_length(of);
            bar.set_position(bytes);
        };
        let got = tokio::select! {
            got = self.fetch(client, &mut file, show) => got?,
            () = chinwag_os::signal::ctrl_c() => return Ok(None),
        };
        destination.finish().map_err(failed)?;
        Ok(Some(got))
    }

    async fn fetch(
        &self,
        client: &Client,
        writer: &mut (impl AsyncWrite + Unpin),
        progress: impl FnMut(u64, u64),
    ) -> Result<DhtFetched, Failure> {
        file::cat(client, self.hash, writer, self.blob, self.timeout.map(to_ms), progress).await
    }
}

/// Makes text that arrives in chunks safe for a terminal.
#[derive(Default)]
struct Escaper {
    /// The first bytes of a character that continues in the next chunk.
    rest: Vec<u8>,
}

impl Escaper {
    /// Returns the escaped text of the next chunk, or `InvalidData` if the chunk is not UTF-8.
    fn escape(&mut self, chunk: &[u8]) -> io::Result<String> {
        let mut bytes = [&self.rest, chunk].concat();
        let whole = match std::str::from_utf8(&bytes) {
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            _ => bytes.len(),
        };
        self.rest = bytes.split_off(whole);
        String::from_utf8(bytes).map(|text| text::lines(&text)).map_err(|_| io::ErrorKind::InvalidData.into())
    }
}

/// Standard output as an [`AsyncWrite`].
struct OutputWriter<'a> {
    out: &'a mut Output,
    /// Escapes the output for a terminal; `None` if the exact bytes are written.
    escaper: Option<Escaper>,
    /// The error of the last write.
    error: Option<io::ErrorKind>,
}

impl AsyncWrite for OutputWriter<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        _: &mut TaskContext<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = match self.escaper.as_mut().map(|escaper| escaper.escape(bytes)) {
            Some(text) => text.and_then(|text| self.out.raw(text.as_bytes())),
            None => self.out.raw(bytes),
        };
        self.error = written.as_ref().err().map(io::Error::kind);
        Poll::Ready(written.map(|()| bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut TaskContext<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escaping_works_when_a_character_is_split_across_two_chunks() {
        let bytes = "größe\u{9b}\n".as_bytes();
        for at in 0..=bytes.len() {
            let mut escaper = Escaper::default();
            let text = escaper.escape(&bytes[..at]).unwrap() + &escaper.escape(&bytes[at..]).unwrap();
            assert_eq!(text, "größe\\u{9b}\n", "split at {at}");
        }
    }
}
