//! The file of `watch --to`, which follows one key or a document of many.
//!
//! An edit of the file stays until the keys change, and then remains in a hidden copy. When the last key is
//! deleted, the file is emptied, so that a revoked secret goes out of use. It is not removed, because it
//! would lose its owner and its mode, and a file that is mounted into a container can't be removed at all.

use crate::commands::conflicts::{self, Conflict};
use crate::commands::document::{self, Layout, RenderedDocument};
use crate::commands::get::{describe_write, register};
use crate::context::Context;
use crate::destination::{ValueFile, write_failure};
use crate::exit::Abort;
use chinwag_api::past::CHANGES_MAX;
use chinwag_api::{
    AppliedOp, Cell, CellQuery, CellsQuery, Client, Content, Failure, KeyChangesQuery, Kind, Pattern,
};
use chinwag_base::key::printable;
use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};

/// The keys that a file follows.
pub(super) enum Source {
    Key(String),
    Document { pattern: Option<String>, layout: Layout },
}

pub(super) struct WatchedFile {
    source: Source,
    path: PathBuf,
    /// The content that the keys had at the last write, or when the file was last found up to date.
    content: Option<Vec<u8>>,
    /// Whether this watch has written `content` to the file.
    /// Otherwise it may be an edit that no other machine keeps.
    has_written: bool,
    /// The conflicts at the last read.
    conflicts: BTreeSet<Conflict>,
    /// The notes of the document at the last read.
    notes: Vec<String>,
}

/// The result of a read.
#[derive(Default)]
struct Wanted {
    /// Empty if no key exists.
    cells: Vec<Cell>,
    content: Vec<u8>,
    notes: Vec<String>,
}

impl WatchedFile {
    pub(super) fn new(source: Source, path: PathBuf) -> Self {
        WatchedFile {
            source,
            path,
            content: None,
            has_written: false,
            conflicts: BTreeSet::new(),
            notes: Vec::new(),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Writes the file, if its keys have changed. Returns a line about that, also if the new value came from
    /// the file.
    ///
    /// # Errors
    /// `no_such_key` if no key exists and the file doesn't come from one; `wrong_kind` or `check_failed` if
    /// the keys have no form as a file. The file is unchanged then.
    pub(super) async fn write(
        &mut self,
        context: &mut Context,
        client: &Client,
    ) -> Result<Option<String>, Abort> {
        let wanted = self.source.read(client).await?;
        let known =
            std::mem::replace(&mut self.conflicts, wanted.cells.iter().flat_map(conflicts::of).collect());
        conflicts::note(context, &Vec::from_iter(self.conflicts.difference(&known).cloned()))?;
        let known = std::mem::replace(&mut self.notes, wanted.notes.clone());
        let new = self.notes.iter().filter(|note| !known.contains(note));
        document::note_readers(context, &Vec::from_iter(new.cloned()))?;

        let path = &self.path;
        let is_new = self.content.as_ref() != Some(&wanted.content);
        if !is_new && path.exists() {
            return Ok(None);
        }
        let is_deleted = wanted.cells.is_empty();
        if is_deleted && !path.is_file() {
            return Err(self.source.missing_failure().into());
        }

        let file = ValueFile::resolve(path)?;
        let found = file.content().map_err(|error| write_failure(path, &error))?;
        let is_earlier = match &found {
            Some(found) if self.content.as_ref() == Some(found) => true,
            Some(found) if *found != wanted.content => self.source.once_had(client, &wanted, found).await,
            _ => false,
        };
        if is_deleted && !is_earlier && !self.has_written {
            return Err(self.source.missing_failure().into());
        }

        // Content that this watch has written is replaced without a copy, unless the new value is empty.
        // An empty value often comes from a pipe whose first command has failed. A deleted value needs a copy
        // only if the history lacks it: after damage to the store, the file may be all that is left.
        let own: &[u8] = match &self.content {
            _ if !self.has_written => b"",
            Some(own) if is_deleted && self.source.once_had(client, &wanted, own).await => own,
            Some(own) if !is_deleted && !wanted.content.is_empty() => own,
            _ => b"",
        };
        let earlier = found.as_deref().filter(|_| is_earlier);
        let copy = file.keep_copy(&[b"", &wanted.content, own], earlier.as_slice());
        if let Some(copy) = copy.map_err(|error| write_failure(path, &error))? {
            context.out.note(&format!("! the old {} is kept as {}", path.display(), copy.display()))?;
        }

        let is_written = file.update(&wanted.content)?;
        let line = match is_written {
            true => self.source.describe_write(path, &wanted),
            false => format!("{} is up to date", path.display()),
        };
        self.content = Some(wanted.content);
        // If the file had the new content already, that may be the user's own edit.
        self.has_written = is_written;
        Ok(Some(line))
    }
}

impl Source {
    /// # Errors
    /// `bad_request` if `pattern` may match several keys, and there is no format.
    pub(super) fn of(pattern: Option<&str>, layout: Option<Layout>) -> Result<Self, Failure> {
        if let Some(layout) = layout {
            return Ok(Source::Document { pattern: pattern.map(str::to_owned), layout });
        }
        let pattern = pattern.and_then(|pattern| pattern.parse::<Pattern>().ok());
        match pattern.as_ref().and_then(Pattern::literal) {
            Some(key) if !key.ends_with('/') => Ok(Source::Key(key.to_owned())),
            _ => Err(Failure::new(Kind::BadRequest, "--to needs one key, or a pattern with --format")
                .hint("chinwag watch KEY --to FILE")
                .hint("chinwag watch PATTERN --format env --to FILE")),
        }
    }

    async fn read(&self, client: &Client) -> Result<Wanted, Failure> {
        match self {
            Source::Key(key) => {
                match client.cell(key, &CellQuery { siblings: true, ..CellQuery::default() }).await {
                    Ok(cell) => Ok(Wanted {
                        content: register(&cell)?.0.to_vec(),
                        cells: vec![cell],
                        notes: Vec::new(),
                    }),
                    Err(why) if why.kind == Kind::NoSuchKey => Ok(Wanted::default()),
                    Err(why) => Err(why),
                }
            }
            Source::Document { pattern, layout } => {
                let query = CellsQuery { pattern: pattern.clone(), ..CellsQuery::default() };
                let cells = document::read_matching(client, query).await?;
                let RenderedDocument { text, notes } =
                    layout.render(&cells, &document::prefix_of(pattern.as_deref()))?;
                Ok(Wanted { content: text.into_bytes(), cells, notes })
            }
        }
    }

    /// Whether the history of the keys has all of `content`, so that it is no edit. That is how a watch
    /// recognises the file of an earlier one. Without a history, the content counts as an edit.
    async fn once_had(&self, client: &Client, wanted: &Wanted, content: &[u8]) -> bool {
        match self {
            Source::Key(key) => {
                let Ok(past) = client.past(key, &[]).await else { return false };
                let is_it = |what: &AppliedOp| matches!(what, AppliedOp::Set { value } if value.as_bytes() == content);
                past.writes.iter().any(|write| is_it(&write.what))
            }
            Source::Document { pattern, layout } => {
                let limit = Some(CHANGES_MAX);
                let query = KeyChangesQuery { pattern: pattern.clone(), limit, ..KeyChangesQuery::default() };
                let Ok(history) = client.key_changes(&query).await else { return false };

                // Each key has its own lines, so a document of any earlier moment consists of these.
                let prefix = document::prefix_of(pattern.as_deref());
                let mut known = wanted.content.clone();
                for change in history.changes.iter().filter(|change| change.field.is_empty()) {
                    let ((AppliedOp::Set { value }, _) | (_, Some(value))) =
                        (&change.write.what, &change.was)
                    else {
                        continue;
                    };
                    let register = Content::Register { value: value.clone(), siblings: Vec::new() };
                    let document = layout.render(&[Cell::new(&change.key, register)], &prefix);
                    known.extend(document.map(|document| document.text).unwrap_or_default().into_bytes());
                }
                !content.is_empty() && lines(content).is_subset(&lines(&known))
            }
        }
    }

    fn missing_failure(&self) -> Failure {
        let message = match self {
            Source::Key(key) => format!("no such key: {}", printable(key)),
            Source::Document { pattern, .. } => document::no_match_message(pattern.as_deref()),
        };
        Failure::new(Kind::NoSuchKey, message)
    }

    fn describe_write(&self, path: &Path, wanted: &Wanted) -> String {
        match (self, wanted.cells.as_slice()) {
            (_, []) => format!("emptied {}  {}", path.display(), self.missing_failure().message),
            (Source::Key(_), [cell, ..]) => describe_write(path, cell),
            (Source::Document { .. }, cells) => document::describe_write(path, &wanted.content, cells),
        }
    }
}

/// The lines of a document, without the commas that depend on their position in a JSON object.
fn lines(document: &[u8]) -> HashSet<&[u8]> {
    document.split(|byte| *byte == b'\n').map(|line| line.trim_suffix(b",")).collect()
}
