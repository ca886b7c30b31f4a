use super::exclude;
use super::selection;
use super::storing::{StoreArgs, print_stored};
use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text;
use crate::{input, progress};
use chinwag_api::file::normalize_name;
use chinwag_api::{Client, Exit, Failure, FilePutQuery, FileStored, Kind, Pattern};
use chinwag_base::key::printable;
use chinwag_base::{FileAttributes, FileName};
use chinwag_folder as folder;
use chinwag_folder::source::{self, SourceFile};
use chinwag_folder::{Exclusions, Filter, Root};
use chinwag_os::fs::{Location, OpenDir, open_input};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::mpsc;

const EXCLUDE_HELP: &str = "Leave out the arguments, and the entries of folders, that match";

/// Store files and folders under their names
///
/// A file of the same name is replaced. Its last ten contents, and the first of each day, can be restored
/// for a week. An interrupted put stores no file. If a file changes meanwhile, the put fails; if it only
/// grows, its initial length is stored.
///
/// A repeated put sends only the chunks that have changed. Of a folder it leaves out, and names, sockets,
/// devices and links that lead outside. For such a link it exits with 1, unless --exclude has it. A daemon's
/// secret key is refused. Root follows another user's link only to a directory of that user.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag file put film.mkv photos/
  chinwag file put project/ --exclude '*.tmp' --exclude .venv
  pg_dump shop >shop.sql && chinwag file put shop.sql")]
pub(super) struct PutArgs {
    // This comes first, because clap takes the values of each field out of its matches.
    #[command(flatten)]
    order: exclude::Order,
    /// Files or folders, or patterns with * or ? in their last part; - reads standard input, and refuses an empty pipe
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Store it under this name [default: the last part of the path]
    #[arg(long = "as", value_name = "NAME")]
    stored_as: Option<String>,
    #[arg(long, value_name = "PATTERN", help = EXCLUDE_HELP)]
    #[arg(long_help = format!("{EXCLUDE_HELP}\n\n{} On a terminal it then asks before it stores anything. \
        Put wildcards in quotes. An argument inside another one is refused, because a shell may have made it. \
        So is one that follows a pattern, if others precede that.", exclude::FORMS))]
    exclude: Vec<String>,
    /// Don't ask if a pattern of --exclude has matched nothing
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    store: StoreArgs,
}

impl PutArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let exclusions = Exclusions::new(&self.exclude);
        let mut files = Vec::new();
        let mut names = BTreeSet::new();
        for path in self.included_paths(context, &exclusions)? {
            let name = self.name(&path)?;
            if !names.insert(name.clone()) {
                return Err(name_failure(&path, format!("another argument has the name {name}")).into());
            }
            files.push((path, name));
        }

        // A mistyped pattern may have been meant for a secret, and a put can't be taken back from the members.
        let has_unmatched = exclude::warn_of_unmatched(&mut context.out, &exclusions)?;
        if has_unmatched && !self.yes && context.is_interactive() && !context.confirm("Store anyway?")? {
            return Ok(Exit::No);
        }
        self.put_all(context, &files, &exclusions).await
    }

    async fn put_all(
        &self,
        context: &mut Context,
        files: &[(PathBuf, FileName)],
        exclusions: &Exclusions,
    ) -> Result<Exit, Abort> {
        let client = context.client()?;
        let are_bars_seen = progress::are_bars_seen(context);
        if files.iter().any(|(path, _)| path == Path::new("-")) {
            input::prompt(&mut context.out);
        }

        let put = async |(path, name): &(PathBuf, FileName)| {
            let filter = exclusions.filter(Root::read_from(path));
            let is_bar_seen = are_bars_seen && (files.len() == 1 || selection::needs_bar(file_bytes(path)));
            self.put(&client, path, name, &filter, is_bar_seen).await
        };
        selection::for_each(context, files, "stored", |(path, _)| file_bytes(path), put, print).await
    }

    /// The arguments that are not excluded. Afterwards `exclusions` knows which patterns match nothing.
    fn included_paths(&self, context: &mut Context, exclusions: &Exclusions) -> Result<Vec<PathBuf>, Abort> {
        if !self.exclude.is_empty() && self.paths == [Path::new("-")] {
            let failure = Failure::new(Kind::BadRequest, "--exclude cannot filter standard input");
            return Err(failure.hint("give the pattern to the program that writes the input").into());
        }
        let expanded = self.paths.iter().flat_map(|path| expand(path).unwrap_or_else(|| vec![path.clone()]));
        let paths = Vec::from_iter(expanded);
        exclude::check_not_expanded(&paths, &self.exclude)?;
        self.order.check()?;

        let mut included = Vec::new();
        for path in paths {
            let filter = exclusions.filter(Root::read_from(&path));
            if filter.excludes_root(path.is_dir()) {
                exclude::note_left_out(&mut context.out, &path.to_string_lossy())?;
                continue;
            }
            if path.is_dir()
                && let Ok(folder) = OpenDir::open(&path)
            {
                filter.survey(folder);
            }
            included.push(path);
        }
        if included.is_empty() { Err(exclude::nothing_left_failure().into()) } else { Ok(included) }
    }

    async fn put(
        &self,
        client: &Client,
        path: &Path,
        name: &FileName,
        filter: &Filter<'_>,
        is_bar_seen: bool,
    ) -> Result<(FileStored, Vec<folder::Omission>), Failure> {
        if Location::resolve(path).is_ok_and(|location| source::is_key_file(&location)) {
            let failure = Failure::new(Kind::Refused, format!("{} is a daemon's secret key", path.display()));
            return Err(
                failure.because("every member could read it, and act as that daemon; it was not stored")
            );
        }
        let mut query = self.store.query();
        let (omit, omitted) = mpsc::channel();
        let opened = open(path, name, &mut query, filter, omit).map_err(|error| {
            let failure = Failure::new(Kind::BadRequest, format!("cannot put {}", path.display()));
            let hint = format!("tar -c {} | chinwag file put - --as NAME.tar", text::argument(path));
            let is_unsupported = error.kind() == io::ErrorKind::Other;
            if is_unsupported { failure.hint(hint) } else { failure }.because(error.to_string())
        })?;
        let reader = match opened {
            Source::Sized(reader) => reader,
            Source::Stream(file) => {
                let mut shown = printable(&path.to_string_lossy()).into_owned();
                if path == Path::new("-") {
                    shown = "standard input".to_owned();
                }
                Box::new(input::require_content(file, &shown, "put an empty file")?)
            }
        };
        let bar = progress::bytes_bar(is_bar_seen, query.expected_bytes);
        let stored = client.put_file(name.as_str(), reader, &query, |bytes| bar.set_position(bytes)).await;
        drop(bar);
        Ok((stored?, omitted.try_iter().collect()))
    }

    fn name(&self, path: &Path) -> Result<FileName, Failure> {
        // `.` and `..` have their names only in a real path.
        let real = chinwag_os::fs::real_path(path).unwrap_or_default();
        let own = path.file_name().or(real.file_name()).and_then(|name| name.to_str());
        if folder::is_own_name(&real) {
            return Err(Failure::new(Kind::BadRequest, format!("{} is chinwag's own", path.display()))
                .hint("rename it first"));
        }
        let name = self.stored_as.as_deref().or(own.filter(|name| *name != "-")).unwrap_or_default();
        normalize_name(name).parse::<FileName>().map_err(|why| name_failure(path, why.to_string()))
    }
}

/// The length of a regular file.
fn file_bytes(path: &Path) -> Option<u64> {
    let about = path.metadata().ok()?;
    (path != Path::new("-") && about.is_file()).then_some(about.len())
}

fn print(
    context: &mut Context,
    (stored, omissions): (FileStored, Vec<folder::Omission>),
) -> Result<Exit, Abort> {
    context.out.on_stored();
    let sign = context.out.paint_message(Tone::Warning, "!");
    for omission in &omissions {
        context.out.note(&format!("{sign} left out {}", printable(&omission.text)))?;
    }
    let exit = print_stored(context, &stored)?;
    // A script must not take the stored folder for a whole copy.
    Ok(if omissions.iter().any(|omission| omission.is_loss) { exit.max(Exit::No) } else { exit })
}

fn name_failure(path: &Path, why: String) -> Failure {
    Failure::new(Kind::BadRequest, format!("{} needs another name", path.display()))
        .because(why)
        .hint(format!("chinwag file put {} --as NAME", text::argument(path)))
}

/// The paths that match a pattern, because the shells of Windows don't expand it; `None` if there are none.
/// As in other shells, a wildcard doesn't match the dot of a hidden file.
fn expand(path: &Path) -> Option<Vec<PathBuf>> {
    let pattern: Pattern = normalize_name(path.file_name()?.to_str()?).parse().ok()?;
    // An existing file is meant literally, even if its name contains a wildcard.
    if pattern.literal().is_some() || path.symlink_metadata().is_ok() {
        return None;
    }
    let wants_hidden = pattern.prefix().starts_with('.');
    let entries = path.with_file_name(".").read_dir().ok()?;
    let mut paths = Vec::new();
    for entry in entries.flatten() {
        let name = entry.file_name();
        let text = name.to_string_lossy();
        if pattern.matches(&normalize_name(&text)) && text.starts_with('.') == wants_hidden {
            paths.push(path.with_file_name(&name));
        }
    }
    paths.sort();
    if paths.is_empty() { None } else { Some(paths) }
}

/// The content of an argument.
enum Source {
    /// A folder or a file whose length is known.
    Sized(Box<dyn Read + Send>),
    /// It is read to its end, and may be a pipe.
    Stream(File),
}

/// Opens a file, a folder, or standard input for `-`.
/// Adds its length and its attributes to `query`, as far as it has them. The other arguments are those of
/// [`folder::pack`].
fn open(
    path: &Path,
    name: &FileName,
    query: &mut FilePutQuery,
    filter: &Filter<'_>,
    omitted: mpsc::Sender<folder::Omission>,
) -> io::Result<Source> {
    if path == Path::new("-") {
        return Ok(Source::Stream(chinwag_os::stdio::stdin_file()?));
    }

    // This only chooses the branch. Each of them checks the links while it opens the path.
    if path.is_dir() {
        let (archive, len) = folder::pack(OpenDir::open(path)?, name.as_str(), filter, omitted)?;
        // The archive is private, because some of its files may be.
        query.folder = true;
        query.mode = Some(0o600);
        query.expected_bytes = Some(len);
        return Ok(Source::Sized(Box::new(archive)));
    }

    let file = open_input(path)?;
    let about = file.metadata()?;
    if about.is_file() {
        let FileAttributes { mode, modified_unix_s, .. } = source::attributes(path, &about)?;
        query.mode = mode;
        query.modified_unix_s = modified_unix_s;
    }

    // Files that the kernel generates report a length of zero, so zero counts as unknown.
    query.expected_bytes = Some(about.len()).filter(|len| about.is_file() && *len > 0);
    Ok(if query.expected_bytes.is_some() {
        Source::Sized(Box::new(SourceFile::new(path, file, about)))
    } else {
        Source::Stream(file)
    })
}
