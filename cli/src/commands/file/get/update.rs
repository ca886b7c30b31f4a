//! `chinwag file get --update`.

use crate::destination::write_failure;
use crate::render::output::{Output, Tone};
use crate::render::text;
use chinwag_api::file::CHUNK_TIMEOUT_MS;
use chinwag_api::file::manifest::Child;
use chinwag_api::{BlobHash, Client, DiskShortage, Failure, FileUpdate, Pattern, human};
use chinwag_base::key::printable;
use chinwag_base::{Blob, FileAttributes};
use chinwag_folder::{StoredFile, Update, UpdateOptions};
use futures::{StreamExt as _, stream};
use indicatif::ProgressBar;
use std::io;
use std::path::Path;

/// Chunks that are fetched at a time. On a slow link, more would make the last one time out.
const CONCURRENT_CHUNKS: usize = 4;

#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct UpdateArgs {
    /// Change a copy that exists, and fetch only what differs
    ///
    /// Files that are only local stay. Each replaced file is moved to the hidden folder .NAME.replaced.
    /// Unless it may be a local edit, it is deleted within a week, or at once if the disk is short of room.
    /// With this flag, --output is a directory that gets NAME, or a path that ends with NAME. Existing files
    /// get only those changes of permissions that the sender has made.
    #[arg(long, conflicts_with = "raw")]
    update: bool,
    /// With --update, move the files that are only local to the hidden folder too
    #[arg(long, requires = "update")]
    delete: bool,
    /// With --update, list the changes without making them
    #[arg(long, requires = "update")]
    dry_run: bool,
}

/// The stored file of an update.
pub(super) struct RequestedFile<'a> {
    pub(super) name: &'a str,
    pub(super) hash: BlobHash,
    pub(super) attributes: FileAttributes,
    pub(super) timeout_ms: Option<u64>,
    pub(super) excluded: &'a [Pattern],
}

impl UpdateArgs {
    pub(super) fn is_update(self) -> bool {
        self.update
    }

    /// Updates `path`. Returns the file's length, and the changes.
    pub(super) async fn run(
        self,
        client: &Client,
        source: RequestedFile<'_>,
        path: &Path,
        bar: &ProgressBar,
    ) -> Result<(u64, FileUpdate), Failure> {
        let RequestedFile { name, hash, attributes, timeout_ms, excluded } = source;
        let timeout_ms = timeout_ms.or(Some(CHUNK_TIMEOUT_MS));
        let failed = |error: io::Error| error.downcast().unwrap_or_else(|error| write_failure(path, &error));
        let unavailable = |mut failure: Failure| {
            failure.message = format!("{name} is unavailable: {}", failure.message);
            failure
        };
        let chunks = client.file_chunks(hash, timeout_ms).await.map_err(unavailable)?;
        let len = chunks.iter().map(|chunk| chunk.len).sum();
        let fetch_one = async |chunk: Child| {
            let bytes = client
                .dht_blob(chunk.hash, timeout_ms)
                .await
                .map_err(unavailable)
                .map_err(io::Error::other)?;
            bar.inc(chunk.len);
            Ok(Blob::new(bytes))
        };
        let fetch = |missing: Vec<Child>| {
            bar.inc_length(missing.iter().map(|chunk| chunk.len).sum());
            stream::iter(missing).map(&fetch_one).buffer_unordered(CONCURRENT_CHUNKS)
        };
        let options = UpdateOptions { deletes: self.delete, is_dry_run: self.dry_run, excluded };
        let update =
            Update::begin(path, StoredFile { name, attributes, chunks }, options, fetch).map_err(failed)?;
        Ok((len, update.run().await.map_err(failed)?))
    }

    /// Prints the changes. `describe` makes the main line from their numbers.
    pub(super) fn print(
        self,
        out: &mut Output,
        changes: &FileUpdate,
        describe: impl Fn(&str) -> String,
    ) -> io::Result<()> {
        let kinds = [
            ("added", &changes.added),
            ("replaced", &changes.replaced),
            ("removed", &changes.removed),
            ("mode", &changes.mode_changed),
        ];
        let mut counts = Vec::new();
        for (kind, paths) in kinds.into_iter().filter(|(_, paths)| !paths.is_empty()) {
            if self.dry_run {
                for path in paths {
                    out.line(&format!("{kind:<8}  {}", printable(path)))?;
                }
            }
            let kind = if kind == "mode" { "given another mode" } else { kind };
            let would = if self.dry_run { "would be " } else { "" };
            counts.push(format!("{} {would}{kind}", text::thousands(paths.len() as u64)));
        }
        out.note(&describe(&if counts.is_empty() { "up to date".to_owned() } else { counts.join(", ") }))?;
        match changes.extra.len() as u64 {
            0 => {}
            1 => out.note("1 local file is not in the shared folder; --delete removes it")?,
            count => out.note(&format!(
                "{} are not in the shared folder; --delete removes them",
                text::count(count, "local file")
            ))?,
        }
        print_moved_files(out, changes)
    }
}

/// Prints where the update has kept the files that it replaced or removed, and which may have local edits.
fn print_moved_files(out: &mut Output, changes: &FileUpdate) -> io::Result<()> {
    let moved_to = changes.moved_to.as_deref().map(printable);
    let sign = out.paint_message(Tone::Warning, "!");
    for path in &changes.edited {
        let kept = moved_to.as_ref().map(|dir| format!("; it is kept in {dir}")).unwrap_or_default();
        out.note(&format!("{sign} {} may have a local edit{kept}", printable(path)))?;
    }
    for path in &changes.edited_earlier {
        let path = printable(path);
        out.note(&format!("{sign} {path} may have a local edit; an interrupted update has moved it there"))?;
    }
    let kind = if changes.removed.is_empty() { "replaced" } else { "old" };
    let kind = if changes.edited.is_empty() { kind } else { "unedited" };
    let unedited =
        (changes.replaced.len() + changes.removed.len()).saturating_sub(changes.edited.len()) as u64;
    let kept = changes.shortage.as_ref().map_or(unedited, |shortage| shortage.kept_files);
    if let Some(dir) = moved_to
        && kept > 0
    {
        let which = if kept == unedited { "The".to_owned() } else { text::thousands(kept) };
        let files_are = if kept == 1 { "file is" } else { "files are" };
        out.note(&format!("{which} {kind} {files_are} in {dir} for up to a week"))?;
    }
    match &changes.shortage {
        Some(shortage) => out.note(&format!("{sign} {}", describe_shortage(shortage))),
        None => Ok(()),
    }
}

fn describe_shortage(shortage: &DiskShortage) -> String {
    let hidden = printable(&shortage.hidden_folder);
    let size = human::size(shortage.hidden_bytes);
    match shortage.deleted_files {
        0 => format!("the disk is short of room, and {hidden} takes {size}"),
        count => format!(
            "the disk was short of room, so the update has deleted {} from {hidden}, which now takes {size}",
            text::count(count, "unedited file")
        ),
    }
}
