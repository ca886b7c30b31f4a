mod escaper;

use super::exclude;
use super::selection::{self, Selection};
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
use chinwag_os::fs::{Location, OpenDir};
use chinwag_os::task::spawn_blocking;
use escaper::Escaper;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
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
/// A wildcard fetches a name that begins with a dot only into a new or empty directory, because any member
/// can put a .bashrc. Elsewhere the command names such files, and exits with 1.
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
    /// Write to this file, or into this directory, which is created for several files, and for a pattern if it ends with a slash; - is standard output [default: the current directory]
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

/// What the daemon knows about an argument.
#[derive(Clone)]
struct Resolved {
    hash: BlobHash,
    /// `None` if only the hash is known.
    file: Option<FileInfo>,
    /// The other files that were put under its name concurrently.
    concurrent: Vec<FileInfo>,
}

/// A name that is to be fetched.
struct Wanted {
    name: String,
    resolved: Result<Resolved, Failure>,
}

impl Wanted {
    fn file(&self) -> Option<&FileInfo> {
        self.resolved.as_ref().ok()?.file.as_ref()
    }

    fn bytes(&self) -> Option<u64> {
        self.file().map(|file| file.bytes)
    }

    fn attributes(&self) -> FileAttributes {
        self.file().map(|file| file.attributes).unwrap_or_default()
    }

    fn root_at(&self, path: &Path) -> Root {
        Root::written_to(path, self.file().map_or(&self.name, |file| &file.name))
    }
}

/// A file that has its path.
struct Saved {
    shown_path: String,
    fetched: FileFetched,
}

impl GetArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let Selection { names, hidden, .. } = selection::select(&client, &self.files, false).await?;
        let exclusions = Exclusions::new(&self.exclude);
        let mut wanted = self.included(context, resolve_all(&client, names).await?, &exclusions)?;

        let mut skipped = Vec::new();
        if !hidden.is_empty() && !self.is_output_new_or_empty() {
            skipped.extend(wanted.extract_if(.., |one| hidden.contains(&one.name)).map(|one| one.name));
        }
        if self.needs_directory(wanted.len()) && self.create_directory(wanted.len())? {
            // The files have their local paths only now, and a pattern may name one.
            wanted = self.included(context, wanted, &exclusions)?;
        }

        let mut exit = Exit::Yes;
        if !wanted.is_empty() {
            exit = self.get_all(context, &client, &wanted, &exclusions).await?;
        }
        if !skipped.is_empty() {
            context.out.failure(&skipped_failure(&skipped))?;
            exit = exit.max(Exit::No);
        }
        Ok(exit)
    }

    fn is_printed(&self) -> bool {
        self.output.as_deref() == Some(Path::new("-"))
    }

    /// Whether the files go where the user has nothing yet, so that no program looks for its settings there.
    fn is_output_new_or_empty(&self) -> bool {
        let dir = self.output.as_deref().unwrap_or(Path::new("."));
        let is_new_or_empty = match OpenDir::open(dir).and_then(|dir| dir.names()) {
            // An interrupted get leaves its unfinished files.
            Ok(names) => names.iter().all(|name| chinwag_folder::is_own_name(Path::new(name))),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        is_new_or_empty && !self.is_printed()
    }

    /// With a final slash in the output, a wildcard gives the same paths however many files it matches.
    fn needs_directory(&self, files: usize) -> bool {
        let has_wildcard = self.files.iter().any(|file| file.literal().is_none());
        let has_slash = self
            .output
            .as_ref()
            .is_some_and(|path| path.to_string_lossy().ends_with(std::path::is_separator));
        files > 1 || (files == 1 && has_wildcard && has_slash)
    }

    /// Creates the directory for the files if it is missing, and returns whether it was.
    fn create_directory(&self, files: usize) -> Result<bool, Failure> {
        let Some(output) = &self.output else { return Ok(false) };
        if self.is_printed() || (!output.is_dir() && output.symlink_metadata().is_ok()) {
            let message = format!("{files} files need a directory, and {} is none", output.display());
            return Err(Failure::new(Kind::BadRequest, message));
        }
        if output.is_dir() {
            return Ok(false);
        }
        let create = || {
            let location = Location::resolve_parent(output.components().as_path())?;
            location.create_dir(0o777)?;
            location.dir().sync()
        };
        create().map(|()| true).map_err(|error| write_failure(output, &error))
    }

    async fn get_all(
        &self,
        context: &mut Context,
        client: &Client,
        wanted: &[Wanted],
        exclusions: &Exclusions,
    ) -> Result<Exit, Abort> {
        // This comes first, because the other file matters most if the newest one is unavailable.
        warn_of_concurrent_puts(context, wanted)?;
        if let [Wanted { name, resolved }] = wanted
            && self.is_printed()
        {
            return self.print(client, name, resolved.clone()?.hash, &mut context.out).await;
        }

        let are_bars_seen = progress::are_bars_seen(context);
        // All files share one listener, so that no signal falls between two of them.
        let interrupted = chinwag_os::signal::ctrl_c().shared();
        let get = async |one: &Wanted| {
            let is_bar_seen = are_bars_seen && (wanted.len() == 1 || selection::needs_bar(one.bytes()));
            self.get(client, one, exclusions, is_bar_seen, interrupted.clone()).await
        };
        let exit = selection::for_each(context, wanted, "fetched", Wanted::bytes, get, print_saved).await?;
        // A pattern may match in a folder that has not arrived.
        if exit == Exit::Yes {
            exclude::warn_of_unmatched(&mut context.out, exclusions)?;
        }
        Ok(exit)
    }

    /// The files that are not excluded.
    fn included(
        &self,
        context: &mut Context,
        all: Vec<Wanted>,
        exclusions: &Exclusions,
    ) -> Result<Vec<Wanted>, Abort> {
        if self.exclude.is_empty() {
            return Ok(all);
        }
        let mut included = Vec::new();
        for wanted in all {
            let is_folder = wanted.attributes().folder;
            let path = self.path_for(&wanted.name, is_folder).unwrap_or_default();
            if exclusions.filter(wanted.root_at(&path)).excludes_root(is_folder) {
                exclude::note_left_out(&mut context.out, &wanted.name)?;
            } else {
                included.push(wanted);
            }
        }
        if included.is_empty() { Err(exclude::nothing_left_failure().into()) } else { Ok(included) }
    }

    async fn get(
        &self,
        client: &Client,
        wanted: &Wanted,
        exclusions: &Exclusions,
        is_bar_seen: bool,
        interrupted: impl Future<Output = ()>,
    ) -> Result<Saved, Failure> {
        let started = Instant::now();
        let Resolved { hash, concurrent, .. } = wanted.resolved.clone()?;
        let attributes = wanted.attributes();
        let path = self.target(&wanted.name, attributes.folder)?;
        let filter = exclusions.filter(wanted.root_at(&path));
        let shown_path = printable(&path.to_string_lossy()).into_owned();

        let bar = progress::bytes_bar(is_bar_seen, Some(0));
        // A folder has no await point after it has got its name, and a file gets its name below. So the message
        // is true.
        let (destination, bytes, resumed_bytes) = tokio::select! {
            biased;
            () = interrupted => {
                let message = format!("interrupted; the content of {shown_path} is unchanged");
                return Err(Failure::new(Kind::Interrupted, message).hint("repeat the command to continue"));
            }
            received = self.receive(client, hash, attributes, &path, &filter, &bar) => received?,
        };
        if !attributes.folder {
            // On a thread of its own, so that the fsyncs of several files overlap.
            let finished = spawn_blocking(|| destination.finish()).await;
            finished
                .unwrap_or_else(|panic| Err(panic.into()))
                .map_err(|error| naming_failure(&path, &error))?;
        }

        let after_ms = started.elapsed().as_secs_f64() * 1_000.0;
        let hashes = concurrent.iter().map(|other| other.hash).collect();
        let fetched = FileFetched { hash, bytes, resumed_bytes, concurrent: hashes, after_ms };
        Ok(Saved { shown_path, fetched })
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

    /// Receives the bytes for `path`, and unpacks a folder. A file must still be finished. Also returns the
    /// length, and the number of bytes that an earlier attempt had fetched.
    async fn receive(
        &self,
        client: &Client,
        hash: BlobHash,
        attributes: FileAttributes,
        path: &Path,
        filter: &Filter<'_>,
        bar: &ProgressBar,
    ) -> Result<(Destination, u64, u64), Failure> {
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

        if attributes.folder {
            let unpacked = destination.finish_folder(filter, bar).await;
            unpacked.map_err(|error| destination.note_kept_bytes(naming_failure(path, &error)))?;
        }
        Ok((destination, stream.file_bytes(), resumed))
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

fn print_saved(context: &mut Context, saved: Saved) -> Result<Exit, Abort> {
    let Saved { shown_path, fetched } = saved;
    context.out.on_stored();
    if context.out.json(&fetched)? {
        return Ok(Exit::Yes);
    }

    let resumed = match fetched.resumed_bytes {
        0 => String::new(),
        had => format!(" · continued from {}", human::size(had)),
    };
    let size = human::size(fetched.bytes);
    let took = human::duration_ms(fetched.after_ms);
    context.out.note(&format!("{shown_path}  {size} after {took}{resumed}"))?;
    Ok(Exit::Yes)
}

fn warn_of_concurrent_puts(context: &mut Context, wanted: &[Wanted]) -> io::Result<()> {
    for other in wanted.iter().flat_map(|one| &one.resolved).flat_map(|resolved| &resolved.concurrent) {
        let sign = context.out.paint_message(Tone::Warning, "!");
        let get = context.out.localize_hint(&format!("chinwag file get {}", other.hash));
        let [by, name] = [&other.by, &other.name].map(|text| printable(text));
        context.out.note(&format!("{sign} {by} put another file named {name}: {get}"))?;
    }
    Ok(())
}

/// Resolves the names before any transfer, because the sizes decide which files go together.
///
/// # Errors
/// If the daemon doesn't answer, or can't list the files for a hash. Any other failure concerns only its name.
async fn resolve_all(client: &Client, names: Vec<String>) -> Result<Vec<Wanted>, Failure> {
    let has_hash = names.iter().any(|name| name.parse::<BlobHash>().is_ok());
    let all_files = &if has_hash { list_all(client).await? } else { Vec::new() };
    let resolve = |name: String| async move {
        match resolve(client, &name, all_files).await {
            Err(failure) if failure.exit() == Exit::Unreachable => Err(failure),
            resolved => Ok(Wanted { name, resolved }),
        }
    };
    stream::iter(names).map(resolve).buffered(selection::OVERLAPPING_FILES_MAX).try_collect().await
}

/// The present and the removed files.
async fn list_all(client: &Client) -> Result<Vec<FileInfo>, Failure> {
    let mut files = Vec::new();
    for removed in [false, true] {
        match client.files(&FilesQuery { removed, ..FilesQuery::default() }).await {
            // A hash verifies the content, also on a member that has lost the name.
            Err(why) if why.kind == Kind::Inconclusive => {}
            listed => files.extend(listed?.files),
        }
    }
    Ok(files)
}

async fn resolve(client: &Client, name: &str, all_files: &[FileInfo]) -> Result<Resolved, Failure> {
    if let Ok(hash) = name.parse() {
        let file = all_files.iter().find(|file| file.hash == hash).cloned();
        return Ok(Resolved { hash, file, concurrent: Vec::new() });
    }
    let mut versions = client.file_versions(name).await?.files;
    let newest = versions
        .first()
        .cloned()
        .ok_or_else(|| Failure::new(Kind::Incompatible, "the reply lists no file"))?;
    let hash = newest.hash;
    versions.retain(|file| file.hash != hash);
    Ok(Resolved { hash, file: Some(newest), concurrent: versions })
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

/// The failure of the step that gives a received file or folder its name.
fn naming_failure(path: &Path, error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::AlreadyExists => taken_failure(path).because("it was created during the transfer"),
        _ => write_failure(path, error),
    }
}

fn skipped_failure(names: &[String]) -> Failure {
    Failure::new(Kind::CheckFailed, format!("skipped {}", text::all_names(names)))
        .because("a wildcard fetches a name that begins with a dot only into a new or empty directory")
        .hint("name such a file, or leave it out with --exclude")
}

fn taken_failure(path: &Path) -> Failure {
    Failure::new(Kind::Taken, format!("{} exists already", path.display()))
}

fn hint(name: &str, output: &str) -> String {
    format!("chinwag file get {} -o {output}", text::argument(Pattern::escape(name)))
}
