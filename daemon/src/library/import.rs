//! An import or a restore, and its options.

#[allow(unused_imports, reason = "the docs link to it")]
use super::ErrorKind;
use super::files::io_error;
use super::time::to_ms;
use super::write::wait_not_met;
use super::{BoxFuture, Existing, ImportFormat, Result, SkipReason, Wait};
use crate::engine::State;
use crate::ops;
use chinwag_api::{self as api, ImportQuery};
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The size of one read from the export: large enough that a file needs few calls to the system.
const PIECE_BYTES: usize = 256 * 1024;

/// An import that runs when it is awaited; see [`Node::import`](super::Node::import) and
/// [`Node::restore`](super::Node::restore).
///
/// # Errors
/// After [`ErrorKind::CheckFailed`] (the file is damaged) and [`ErrorKind::NoSuchKey`] (it has no matching
/// key), nothing is written. After [`ErrorKind::WaitNotMet`] the import has finished. Any other error of a
/// [`Write`](super::Write) names its line, and earlier batches stay written.
#[must_use = "an import does nothing until it is awaited"]
pub struct Import<'a> {
    state: &'a Arc<State>,
    body: BoxStream<'a, Result<bytes::Bytes>>,
    query: ImportQuery,
}

impl<'a> Import<'a> {
    pub(super) fn from_reader(state: &'a Arc<State>, reader: impl AsyncRead + Unpin + Send + 'a) -> Self {
        let body = stream::try_unfold(reader, read_piece).boxed();
        Import { state, body, query: ImportQuery::default() }
    }

    pub(super) fn from_snapshot(state: &'a Arc<State>, name: &str) -> Self {
        let query = ImportQuery { snapshot: Some(name.to_owned()), ..ImportQuery::default() };
        Import { state, body: stream::empty().boxed(), query }
    }

    /// Reads a JSON object or a `.env` file instead of an export, and writes its names below `prefix`, such
    /// as `cfg/`. The prefix may be empty.
    pub fn document(mut self, format: ImportFormat, prefix: &str) -> Self {
        self.query.format = Some(format);
        self.query.prefix = Some(prefix.to_owned());
        self
    }

    /// Imports only the keys that match `pattern`. Repeat it to add further keys. Each pattern must match one.
    pub fn only(mut self, pattern: &str) -> Self {
        self.query.pattern = Some(match self.query.pattern {
            Some(earlier) => format!("{earlier}\n{pattern}"),
            None => pattern.to_owned(),
        });
        self
    }

    /// Chooses what happens to a key that exists. The default is [`Existing::Fail`].
    pub fn existing(mut self, existing: Existing) -> Self {
        self.query.existing = existing;
        self
    }

    /// Accepts an export with missing lines.
    pub fn partial(mut self) -> Self {
        self.query.partial = true;
        self
    }

    /// Imports the keys of a damaged store, or a snapshot after such damage, although another member may
    /// still have their writes. That can double a counter, and undo later writes.
    /// It also lifts the limits on the length and the JSON values of a line.
    pub fn force(mut self) -> Self {
        self.query.force = true;
        self
    }

    /// Writes counters although this member may lack some of their increments, which count twice if they arrive
    /// later. Otherwise their keys are skipped, as [`SkipReason::Counter`].
    pub fn counters(mut self) -> Self {
        self.query.counters = true;
        self
    }

    /// Saves the overwritten values first, in [`Imported::undo_file`].
    pub fn with_undo(mut self) -> Self {
        self.query.undo = true;
        self
    }

    /// Writes nothing, and returns the result or the error that the import would have.
    pub fn dry_run(mut self) -> Self {
        self.query.dry_run = true;
        self
    }

    /// Returns only when these members have stored all keys durably.
    pub fn wait(mut self, members: Wait) -> Self {
        self.query.wait = Some(members);
        self
    }

    /// Like [`Write::timeout`](super::Write::timeout). It starts after the last write.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.query.timeout_ms = Some(to_ms(timeout));
        self
    }

    async fn run(self) -> Result<Imported> {
        let done = ops::data::import::import(self.state, self.query, self.body).await?;
        match &done.replication {
            Some(reply) if !reply.met => Err(wait_not_met(reply, done.undo_file.as_deref())),
            _ => Ok(Imported::new(done)),
        }
    }
}

impl<'a> IntoFuture for Import<'a> {
    type Output = Result<Imported>;
    type IntoFuture = BoxFuture<'a, Imported>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

/// Reads the next bytes, and returns them with the reader; `None` at the end.
async fn read_piece<R: AsyncRead + Unpin>(mut reader: R) -> Result<Option<(bytes::Bytes, R)>> {
    let mut piece = Vec::with_capacity(PIECE_BYTES);
    let count = reader.read_buf(&mut piece).await.map_err(|e| io_error("the file cannot be read", e))?;
    Ok((count > 0).then(|| (piece.into(), reader)))
}

/// The result of an [`Import`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Imported {
    /// The name of the snapshot that was read.
    pub snapshot: Option<String>,
    /// The number of written keys, including the overwritten ones.
    pub imported: u64,
    /// The number of written keys that had another content.
    pub overwritten: u64,
    /// Up to 1,000 of those keys, other members' newest writes first. A field is written as `key[field]`.
    pub replaced: Vec<String>,
    /// The number of keys that had the export's content already.
    pub unchanged: u64,
    /// The number of keys with another content that [`Existing`] has left as they are.
    pub kept: u64,
    /// For a [document](Import::document) with a prefix: the first 1,000 keys below that prefix which it lacks.
    pub not_in_file: Vec<String>,
    /// For a document: sentences for a person, on what may not come back as it is in the file.
    pub notes: Vec<String>,
    /// The number of values whose ttl has passed. They don't count as skipped.
    pub expired: u64,
    /// The first 1,000 keys that were skipped for each reason, entirely or in part.
    /// A field is written as `key[field]`.
    pub skipped: BTreeMap<SkipReason, Vec<String>>,
    /// The number of lines that were not verified, because they have no checksum or were reformatted.
    pub unverified: u64,
    /// The export with the overwritten values, if [`Import::with_undo`] was called and there are any.
    pub undo_file: Option<PathBuf>,
}

impl Imported {
    fn new(done: api::Imported) -> Self {
        Imported {
            snapshot: done.snapshot,
            imported: done.imported,
            overwritten: done.overwritten,
            replaced: done.replaced.into_iter().map(|replaced| replaced.key).collect(),
            unchanged: done.unchanged,
            kept: done.kept.count,
            not_in_file: done.not_in_file.keys,
            notes: done.notes,
            expired: done.expired,
            skipped: done.skipped.into_iter().map(|(reason, list)| (reason, list.keys)).collect(),
            unverified: done.unverified,
            undo_file: done.undo_file,
        }
    }
}
