mod destination;
mod escaper;

use crate::context::Context;
use crate::duration::{timeout, to_ms};
use crate::exit::Abort;
use crate::progress;
use crate::render::output::{Output, Tone};
use crate::render::text;
use chinwag_api::{BlobHash, Client, Exit, Failure, FileFetched, FileInfo, Kind, human};
use chinwag_base::key::printable;
use destination::Destination;
use escaper::Escaper;
use indicatif::ProgressBar;
use std::io;
use std::path::{Component, Path, PathBuf};
use std::time::Duration;

/// Fetch a file by its name or hash
///
/// The file appears only once all of it has arrived and is verified. After an interruption, the same command continues where
/// it stopped. Only a file that --output names is replaced; it keeps its permissions, and a symbolic link is followed.
///
/// With -o - on a terminal, control characters are escaped and binary content is refused.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag file get film.mkv
  chinwag file get photos.tar -o - | tar -x")]
pub(super) struct GetArgs {
    /// The file's name, or the hash of its content
    #[arg(value_name = "NAME|HASH")]
    file: String,
    /// Write to this file, or into this directory; - is standard output [default: the current directory]
    #[arg(short, long, value_name = "PATH")]
    output: Option<PathBuf>,
    /// With -o -, write the exact bytes on a terminal too
    #[arg(long, requires = "output")]
    raw: bool,
    /// Wait at most this long for one chunk, such as 30s or 5m [default: 1m]
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    timeout: Option<Duration>,
}

impl GetArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let (hash, concurrent) = self.resolve(&client).await?;
        for other in &concurrent {
            let sign = context.out.paint_message(Tone::Warning, "!");
            let get = context.out.localize_hint(&format!("chinwag file get {}", other.hash));
            context
                .out
                .note(&format!("{sign} {} put another file of this name: {get}", printable(&other.by)))?;
        }
        if self.output.as_deref() == Some(Path::new("-")) {
            return self.print(&client, hash, &mut context.out).await;
        }
        let path = self.target()?;
        let shown = printable(&path.to_string_lossy()).into_owned();
        let bar = progress::bytes_bar(context, Some(0));
        let saved = tokio::select! {
            saved = self.save(&client, hash, &path, &bar) => saved,
            () = chinwag_os::signal::ctrl_c() => {
                let failure = Failure::new(Kind::Interrupted, format!("interrupted; {shown} is unchanged"));
                Err(failure.hint("repeat the command to continue"))
            }
        };
        drop(bar);
        let (bytes, resumed_bytes) = saved?;
        let took_ms = context.started.elapsed().as_secs_f64() * 1_000.0;
        let concurrent = concurrent.iter().map(|other| other.hash).collect();
        if !context.out.json(&FileFetched { hash, bytes, resumed_bytes, concurrent, took_ms })? {
            let resumed = match resumed_bytes {
                0 => String::new(),
                had => format!(" · continued from {}", human::size(had)),
            };
            let (size, took) = (human::size(bytes), human::duration_ms(took_ms));
            context.out.note(&format!("{shown}  {size} after {took}{resumed}"))?;
        }
        Ok(Exit::Yes)
    }

    /// The hash of the file, and the other files that were put under its name concurrently.
    async fn resolve(&self, client: &Client) -> Result<(BlobHash, Vec<FileInfo>), Failure> {
        if let Ok(hash) = self.file.parse() {
            return Ok((hash, Vec::new()));
        }
        let mut versions = client.file_versions(&self.file).await?.files;
        let newest = versions.first().map(|file| file.hash);
        let hash = newest.ok_or_else(|| Failure::new(Kind::Incompatible, "the reply lists no file"))?;
        versions.retain(|file| file.hash != hash);
        Ok((hash, versions))
    }

    /// The path to write. It consists only of the command's arguments, never of text from another member.
    fn target(&self) -> Result<PathBuf, Failure> {
        let dir = match &self.output {
            Some(path) if !path.is_dir() => return Ok(path.clone()),
            Some(dir) => dir.as_path(),
            None => Path::new(""),
        };
        let first = Path::new(&self.file).components().next();
        if first != Some(Component::Normal(self.file.as_ref())) || chinwag_os::fs::is_device_name(&self.file)
        {
            let message = format!("{} is not a plain file name on this system", self.file);
            let hint = format!("chinwag file get {} -o PATH", text::argument(&self.file));
            return Err(Failure::new(Kind::BadRequest, message).hint(hint));
        }
        let path = dir.join(&self.file);
        if path.symlink_metadata().is_ok() {
            return Err(self.taken_failure(&path));
        }
        Ok(path)
    }

    fn taken_failure(&self, path: &Path) -> Failure {
        let (file, output) = (text::argument(&self.file), text::argument(path));
        Failure::new(Kind::Taken, format!("{} exists already", path.display()))
            .hint(format!("chinwag file get {file} -o {output}    replaces it"))
    }

    /// Writes the file to `path`. Returns its length, and the number of bytes that an earlier attempt had fetched.
    async fn save(
        &self,
        client: &Client,
        hash: BlobHash,
        path: &Path,
        bar: &ProgressBar,
    ) -> Result<(u64, u64), Failure> {
        let failed = |error: io::Error| {
            Failure::new(Kind::Permission, format!("cannot write {}", path.display()))
                .because(error.to_string())
        };
        let timeout_ms = self.timeout.map(to_ms);
        let mut destination = Destination::open(path).map_err(failed)?;
        let mut resumed = 0;
        if let Some(mut earlier) = destination.earlier_bytes() {
            // If the file is unavailable, the daemon's error for it says more than that for one of its manifests.
            client.get_file(hash, 0, timeout_ms).await?;
            resumed = client.verified_prefix(hash, &mut earlier, timeout_ms).await?;
            destination.truncate(resumed).map_err(failed)?;
        }
        let mut stream = client.get_file(hash, resumed, timeout_ms).await?;
        bar.set_length(stream.file_bytes());
        bar.set_position(resumed);
        bar.reset_eta();
        while let Some(bytes) = stream.next().await.map_err(|failure| destination.note_kept_bytes(failure))? {
            destination.write(&bytes).map_err(|error| destination.note_kept_bytes(failed(error)))?;
            bar.inc(bytes.len() as u64);
        }
        destination.finish(self.output.as_deref() == Some(path)).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => {
                self.taken_failure(path).because("it was created during the transfer")
            }
            _ => failed(error),
        })?;
        Ok((stream.file_bytes(), resumed))
    }

    async fn print(&self, client: &Client, hash: BlobHash, out: &mut Output) -> Result<Exit, Abort> {
        let refuse = |message: &str| {
            let hint = format!("chinwag file get {} -o PATH", text::argument(&self.file));
            Abort::from(Failure::new(Kind::BadRequest, message).hint(hint))
        };
        if out.is_json() {
            return Err(refuse("the bytes and a JSON object cannot both go to standard output"));
        }
        let not_text = || refuse("the file is not text, and the output is a terminal");
        let mut escaper = (out.is_terminal() && !self.raw).then(Escaper::default);
        let mut stream = client.get_file(hash, 0, self.timeout.map(to_ms)).await?;
        while let Some(bytes) = stream.next().await? {
            match &mut escaper {
                Some(escaper) => out.raw(escaper.escape(&bytes).ok_or_else(not_text)?.as_bytes())?,
                None => out.raw(&bytes)?,
            }
        }
        match escaper {
            Some(escaper) if escaper.is_within_character() => Err(not_text()),
            _ => Ok(Exit::Yes),
        }
    }
}
