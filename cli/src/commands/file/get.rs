mod escaper;

use super::{exclude, selection};
use crate::context::Context;
use crate::destination::{Destination, Existing, write_failure};
use crate::duration::{timeout, to_ms};
use crate::exit::Abort;
use crate::progress;
use crate::render::output::{Output, Tone};
use crate::render::text;
use chinwag_api::{BlobHash, Client, Exit, Failure, FileFetched, FileInfo, FilesQuery, Kind, Pattern, human};
use chinwag_base::FileAttributes;
use chinwag_base::key::printable;
use chinwag_folder::{Exclusions, Filter, Root};
use escaper::Escaper;
use indicatif::ProgressBar;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const EXCLUDE_HELP: &str =
    "Leave out the files, and the entries of folders, that match; such entries are still transferred";

/// Fetch files and folders by their names or hashes
///
/// A file or folder appears only once all of it has arrived and is verified, with the time of the original,
/// and its permissions as far as the umask allows. Content without permissions, as from a pipe, gets the mode
/// 600. After an interruption, the same command continues where it stopped. Only a file that --output names
/// is replaced; it keeps its permissions, and a symbolic link is followed. A folder that exists is never
/// changed.
///
/// With -o -, a folder is a tar archive. On a terminal, control characters are escaped and binary content is
/// refused.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag file get film.mkv photos
  chinwag file get '*.pdf' -o Documents
  chinwag file get photos -o - | tar -t")]
pub(super) struct GetArgs {
    /// Names, patterns with * or ? in quotes, or hashes of the content
    #[arg(required = true, value_name = "NAME|HASH")]
    files: Vec<Pattern>,
    /// Write to this file, or into this directory; - is standard output [default: the current directory]
    #[arg(short, long, value_name = "PATH")]
    output: Option<PathBuf>,
    /// With -o -, write the exact bytes on a terminal too
    #[arg(long, requires = "output")]
    raw: bool,
    #[arg(long, value_name = "PATTERN", help = EXCLUDE_HELP)]
    #[arg(long_help = format!("{EXCLUDE_HELP}\n\n{}", exclude::FORMS))]
    exclude: Vec<String>,
    /// Give up when no bytes move for this long, such as 30s or 5m [default: 1m, tried twice]
    #[arg(long, value_name = "TIME", value_parser = timeout)]
    timeout: Option<Duration>,
}

impl GetArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let names = selection::select(&client, &self.files, false).await?.names;
        let exclusions = Exclusions::new(&self.exclude);
        let names = self.included_names(context, &client, names, &exclusions).await?;
        if let Some(output) = self.output.as_ref().filter(|output| names.len() > 1 && !output.is_dir()) {
            let message = format!("{} files need a directory, and {} is none", names.len(), output.display());
            return Err(Failure::new(Kind::BadRequest, message).into());
        }
        let get =
            async |context: &mut Context, name: &String| self.get(context, &client, name, &exclusions).await;
        let exit = selection::for_each(context, &names, "fetched", get).await?;
        // A pattern may match in a folder that has not arrived.
        if exit == Exit::Yes {
            exclude::warn_of_unmatched(&mut context.out, &exclusions)?;
        }
        Ok(exit)
    }

    async fn included_names(
        &self,
        context: &mut Context,
        client: &Client,
        names: Vec<String>,
        exclusions: &Exclusions,
    ) -> Result<Vec<String>, Abort> {
        if self.exclude.is_empty() {
            return Ok(names);
        }
        let mut included = Vec::new();
        for name in names {
            // The get reports a name that can't be resolved.
            let file = resolve(client, &name).await.ok().and_then(|(_, file, _)| file);
            let is_folder = file.as_ref().is_some_and(|file| file.attributes.folder);
            let path = self.path_for(&name, is_folder).unwrap_or_default();
            let root = Root::written_to(&path, file.as_ref().map_or(&name, |file| &file.name));
            if exclusions.filter(root).excludes_root(is_folder) {
                exclude::note_left_out(&mut context.out, &name)?;
            } else {
                included.push(name);
            }
        }
        if included.is_empty() { Err(exclude::nothing_left_failure().into()) } else { Ok(included) }
    }

    async fn get(
        &self,
        context: &mut Context,
        client: &Client,
        name: &str,
        exclusions: &Exclusions,
    ) -> Result<Exit, Abort> {
        let started = Instant::now();
        let (hash, file, concurrent) = resolve(client, name).await?;
        let attributes = file.as_ref().map(|file| file.attributes).unwrap_or_default();
        warn_of_concurrent_puts(context, &concurrent)?;
        if self.output.as_deref() == Some(Path::new("-")) {
            return self.print(client, name, hash, &mut context.out).await;
        }

        let path = self.target(name, attributes.folder)?;
        let filter =
            exclusions.filter(Root::written_to(&path, file.as_ref().map_or(name, |file| &file.name)));
        let shown = printable(&path.to_string_lossy()).into_owned();
        let bar = progress::bytes_bar(context, Some(0));
        // A get has no await point after it has replaced the path, so the message is true.
        let saved = tokio::select! {
            saved = self.save(client, hash, attributes, &path, &filter, &bar) => saved,
            () = chinwag_os::signal::ctrl_c() => {
                let failure = Failure::new(Kind::Interrupted, format!("interrupted; the content of {shown} is unchanged"));
                Err(failure.hint("repeat the command to continue"))
            }
        };
        drop(bar);
        let (bytes, resumed_bytes) = saved?;

        let after_ms = started.elapsed().as_secs_f64() * 1_000.0;
        let concurrent = concurrent.iter().map(|other| other.hash).collect();
        let fetched = FileFetched { hash, bytes, resumed_bytes, concurrent, after_ms };
        if !context.out.json(&fetched)? {
            print_fetched(context, &shown, &fetched)?;
        }
        Ok(Exit::Yes)
    }

    /// The path to write. A name that another member has chosen can only become a new entry of the directory.
    fn path_for(&self, name: &str, is_folder: bool) -> Result<PathBuf, Failure> {
        match &self.output {
            // A repeated `get photos -o new/photos` must not create `new/photos/photos`.
            Some(path) if !path.is_dir() || is_folder && path.ends_with(name) => Ok(path.clone()),
            dir => entry_of(dir.as_deref(), name),
        }
    }

    /// Like [`path_for`](Self::path_for), and fails if the get may not replace what is there.
    fn target(&self, name: &str, is_folder: bool) -> Result<PathBuf, Failure> {
        let path = self.path_for(name, is_folder)?;
        let may_replace = !is_folder && self.output.as_ref() == Some(&path);
        if may_replace || path.symlink_metadata().is_err() {
            return Ok(path);
        }

        let failure = taken_failure(&path);
        if is_folder || path.is_dir() {
            return Err(failure.hint(hint(name, "NEW_PATH") + "    or rename the old one first"));
        }
        Err(failure.hint(hint(name, &text::argument(&path)) + "    replaces it"))
    }

    /// Writes the file to `path`. Returns its length, and the number of bytes that an earlier attempt had
    /// fetched.
    async fn save(
        &self,
        client: &Client,
        hash: BlobHash,
        attributes: FileAttributes,
        path: &Path,
        filter: &Filter<'_>,
        bar: &ProgressBar,
    ) -> Result<(u64, u64), Failure> {
        let failed = |error: io::Error| write_failure(path, &error);
        let timeout_ms = self.timeout.map(to_ms);
        let is_named = self.output.as_deref() == Some(path);
        let existing = if is_named && !attributes.folder { Existing::Replace } else { Existing::Refuse };
        let mut destination = Destination::open(path, existing, attributes).map_err(failed)?;

        let mut resumed = 0;
        if let Some(mut earlier) = destination.earlier_bytes() {
            let verified = client.verified_prefix(hash, &mut earlier, timeout_ms).await;
            if verified.is_err() {
                // If the file is unavailable, the daemon's error for it says more than that for one of its
                // manifests. This request fetches the first chunk, so it is made only now.
                client.get_file(hash, 0, timeout_ms).await?;
            }
            resumed = verified?;
            destination = destination.truncate(resumed).map_err(failed)?;
        }

        let mut stream = client.get_file(hash, resumed, timeout_ms).await?;
        bar.set_length(stream.file_bytes());
        bar.set_position(resumed);
        bar.reset_eta();
        while let Some(bytes) = stream.next().await.map_err(|failure| destination.note_kept_bytes(failure))? {
            destination.write(&bytes).map_err(|error| destination.note_kept_bytes(failed(error)))?;
            bar.inc(bytes.len() as u64);
        }
        bar.reset();

        let unfinished = |error: io::Error| match error.kind() {
            io::ErrorKind::AlreadyExists => taken_failure(path).because("it was created during the transfer"),
            _ => failed(error),
        };
        let finished = match attributes.folder {
            true => destination
                .finish_folder(filter, bar)
                .await
                .map_err(|error| destination.note_kept_bytes(unfinished(error))),
            false => destination.finish().map_err(unfinished),
        };
        finished?;
        Ok((stream.file_bytes(), resumed))
    }

    async fn print(
        &self,
        client: &Client,
        name: &str,
        hash: BlobHash,
        out: &mut Output,
    ) -> Result<Exit, Abort> {
        let refuse =
            |message: &str| Abort::from(Failure::new(Kind::BadRequest, message).hint(hint(name, "PATH")));
        if out.is_json() {
            return Err(refuse("the bytes and a JSON object cannot both go to standard output"));
        }
        if !self.exclude.is_empty() {
            return Err(refuse("--exclude needs a path, because standard output gets the whole archive"));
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

fn print_fetched(context: &mut Context, shown: &str, fetched: &FileFetched) -> io::Result<()> {
    let resumed = match fetched.resumed_bytes {
        0 => String::new(),
        had => format!(" · continued from {}", human::size(had)),
    };
    let size = human::size(fetched.bytes);
    let took = human::duration_ms(fetched.after_ms);
    context.out.note(&format!("{shown}  {size} after {took}{resumed}"))
}

fn warn_of_concurrent_puts(context: &mut Context, concurrent: &[FileInfo]) -> io::Result<()> {
    for other in concurrent {
        let sign = context.out.paint_message(Tone::Warning, "!");
        let get = context.out.localize_hint(&format!("chinwag file get {}", other.hash));
        context.out.note(&format!("{sign} {} put another file of this name: {get}", printable(&other.by)))?;
    }
    Ok(())
}

/// The hash of a file, its description unless only the hash is known, and the other files that were put under
/// its name concurrently.
async fn resolve(
    client: &Client,
    name: &str,
) -> Result<(BlobHash, Option<FileInfo>, Vec<FileInfo>), Failure> {
    if let Ok(hash) = name.parse() {
        let mut files = Vec::new();
        for removed in [false, true] {
            match client.files(&FilesQuery { removed, ..FilesQuery::default() }).await {
                // The hash verifies the content, also on a member that has lost the name.
                Err(why) if why.kind == Kind::Inconclusive => {}
                listed => files.extend(listed?.files),
            }
        }
        return Ok((hash, files.into_iter().find(|file| file.hash == hash), Vec::new()));
    }
    let mut versions = client.file_versions(name).await?.files;
    let newest = versions
        .first()
        .cloned()
        .ok_or_else(|| Failure::new(Kind::Incompatible, "the reply lists no file"))?;
    let hash = newest.hash;
    versions.retain(|file| file.hash != hash);
    Ok((hash, Some(newest), versions))
}

/// The path of the entry `name` in a directory, by default the current one.
fn entry_of(dir: Option<&Path>, name: &str) -> Result<PathBuf, Failure> {
    if chinwag_os::fs::entry_name(name.as_bytes()).is_none() {
        let message = format!("{name} is not a plain file name on this system");
        return Err(Failure::new(Kind::BadRequest, message).hint(hint(name, "PATH")));
    }
    if chinwag_folder::is_own_name(Path::new(name)) {
        let message = format!("chinwag keeps its own files under the name {name}");
        return Err(Failure::new(Kind::BadRequest, message).hint(hint(name, "PATH")));
    }
    Ok(dir.unwrap_or(Path::new("")).join(name))
}

fn taken_failure(path: &Path) -> Failure {
    Failure::new(Kind::Taken, format!("{} exists already", path.display()))
}

fn hint(name: &str, output: &str) -> String {
    format!("chinwag file get {} -o {output}", text::argument(Pattern::escape(name)))
}
