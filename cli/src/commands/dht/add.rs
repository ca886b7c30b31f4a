use super::common::{Ttl, WaitArgs, parse_ttl};
use crate::context::Context;
use crate::exit::Abort;
use crate::render::{text, time};
use crate::{input, progress};
use chinwag_api::client::file;
use chinwag_api::{DhtBlobQuery, Exit, Failure, Kind, human};
use chinwag_base::key::printable;
use chinwag_os::hints::quote;
use std::path::{Path, PathBuf};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// Store a file of any size, and print its hash
///
/// The file is split into chunks, which are spread over the members. The same content always has the same hash. To keep a
/// file longer, add it again. If the file grows meanwhile, only its initial length is stored.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht add photo.jpg
  tar -c photos | chinwag dht add - --ttl never")]
pub(super) struct AddArgs {
    /// The file; - reads standard input
    file: PathBuf,
    /// Expire after this time, such as 2h or 7d, or never
    #[arg(long, value_name = "TIME", default_value = "30d", value_parser = parse_ttl)]
    ttl: Ttl,
    #[command(flatten)]
    wait: WaitArgs,
}

impl AddArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        if self.file == Path::new("-") {
            input::prompt(&mut context.out);
        }
        let (mut reader, len) = open(&self.file).await?;
        let query = DhtBlobQuery {
            ttl_ms: self.ttl.ms(),
            wait: self.wait.wait(),
            timeout_ms: self.wait.timeout_ms(),
        };
        let bar = progress::bytes_bar(context, len);
        let added = file::add(&client, &mut reader, &query, |bytes| bar.set_position(bytes)).await;
        drop(bar);
        let added = added?;
        if context.out.is_json() {
            context.out.json(&added)?;
            return Ok(Exit::Yes);
        }
        context.out.line(&added.hash.to_string())?;
        let until = added
            .expires_unix_ms
            .map_or_else(|| "kept forever".into(), |at| format!("kept until {}", time::timestamp(at)));
        let name = self.file.to_string_lossy();
        context.out.note(&format!(
            "{}: {} in {} after {} · {until}",
            if name == "-" { "standard input".into() } else { printable(&name) },
            human::size(added.bytes),
            text::count(added.chunks, "chunk"),
            human::duration_ms(added.took_ms)
        ))?;
        if context.out.is_terminal() {
            let file = self.file.file_name().filter(|file| *file != "-").unwrap_or("FILE".as_ref());
            context.out.note(&format!(
                "To fetch it on another member: chinwag dht cat {} -o {}",
                added.hash,
                printable(&quote(file))
            ))?;
        }
        Ok(Exit::Yes)
    }
}

/// Opens a file, or standard input for `-`. Returns a reader, and the length if it is known.
async fn open(path: &Path) -> Result<(Box<dyn AsyncRead + Unpin>, Option<u64>), Failure> {
    if path == Path::new("-") {
        let input = chinwag_os::stdio::stdin_file().map_err(|e| {
            Failure::new(Kind::BadRequest, "standard input cannot be read").because(e.to_string())
        })?;
        return Ok((Box::new(tokio::fs::File::from_std(input)), None));
    }
    let failed = |why: String| {
        let shown = path.to_string_lossy();
        Failure::new(Kind::BadRequest, format!("cannot read {}", printable(&shown))).because(why)
    };
    let file = tokio::fs::File::open(path).await.map_err(|e| failed(e.to_string()))?;
    let about = file.metadata().await.map_err(|e| failed(e.to_string()))?;
    if about.is_dir() {
        return Err(failed("it is a directory".into()).hint("tar -c DIR | chinwag dht add -"));
    }
    // Files in /proc report a length of zero, so zero counts as unknown.
    match about.len() {
        len if about.is_file() && len > 0 => Ok((Box::new(file.take(len)), Some(len))),
        _ => Ok((Box::new(file), None)),
    }
}
