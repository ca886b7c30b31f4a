//! Stores and fetches the single blobs of a file.

use crate::data_dir::disk;
use crate::engine::{Command, Engine, State};
use crate::ops::dht::owners::Owners;
use crate::ops::dht::request::{OwnerReplies, ask_owners};
use crate::ops::keys::reader;
use chinwag_api::file::CHUNK_TIMEOUT_MS;
use chinwag_api::file::manifest::{Child, Manifest, ManifestError};
use chinwag_api::file::tree::{Seek, TreeCursor};
use chinwag_api::{BlobHash, DhtResponse, Failure, FilePutQuery, Kind, human};
use chinwag_base::{Blob, DiskErrorKind, NodeId};
use chinwag_crdt::Dot;
use chinwag_dht::{Content, DhtError, Input, Outcome, Record, RecordKey, RecordOp, Refusal, Text};
use chinwag_node::{Node, files};
use chinwag_os::task::spawn_blocking;
use chinwag_store::Storage;
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::{Duration, Instant};
use tokio::sync::OwnedSemaphorePermit;

/// The attempts for one blob while its owners are busy.
/// The delay between them doubles, for three seconds in total.
const ATTEMPTS_MAX: u32 = 6;
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) enum StoreResult {
    /// The blob is durable on `copies` members, the `holders`. The members in `refusing` had no room, and those in `silent`
    /// weren't waited for. `sent_bytes` is 0 if no other member lacked the blob, and in a repeated put it
    /// then `is_only_pinned`.
    Stored {
        copies: usize,
        holders: Vec<NodeId>,
        is_wait_met: bool,
        sent_bytes: usize,
        is_only_pinned: bool,
        refusing: Vec<String>,
        silent: Vec<String>,
    },
    /// Too few members have room. These have none.
    Full(BTreeSet<String>),
}

enum FetchResult {
    Found(Blob),
    /// No member that was asked has the blob. Those in `unasked` may have it.
    Missing {
        unasked: Vec<String>,
    },
}

/// Stores a blob with the pin of its file. See [`RecordOp::PutChunk`].
pub(super) async fn store(
    state: &State,
    slot: OwnedSemaphorePermit,
    blob: Blob,
    pin: Dot,
    may_be_stored: bool,
    query: FilePutQuery,
) -> Result<StoreResult, Failure> {
    let engine = state.read_engine().await?;
    let key = RecordKey::Blob(blob.hash());
    let quorum = match query.wait {
        None => None,
        wait => {
            Owners::for_write(&engine, key.clone(), wait).await?.quorum_for_blob(wait, query.timeout_ms)?
        }
    };

    let len = blob.len();
    let put = RecordOp::PutChunk { bytes: blob, pin, may_be_stored, quorum };
    let replies = ask(slot, &engine, put, key, query.timeout_ms).await?;

    let refusing = [Refusal::Full, Refusal::Disk(Text::new(""))].map(|why| replies.refusers(&why)).concat();
    if replies.result.is_err() && refusing.iter().all(|name| *name == state.name().as_str()) {
        // To the DHT, a member without its disk has no room.
        check_blob_disk(&engine).await?;
    }
    if matches!(replies.result, Err(DhtError::Refused { why: Refusal::Full })) {
        return Ok(StoreResult::Full(refusing.into_iter().collect()));
    }

    // Like a write, a file stands although its wait is not met.
    let has_timed_out = matches!(replies.result, Err(DhtError::Timeout { .. } | DhtError::TooSlow));
    let has_missed_wait = quorum.is_some() && has_timed_out;
    let explain = |failure| explain_timeout(failure, &replies, query.timeout_ms);
    if !has_missed_wait {
        replies.outcome().map_err(explain)?;
    }

    let (copies, is_wait_met) = replies.stored().map_err(explain)?;
    let sent_bytes = if replies.has_sent_record { len } else { 0 };
    let is_only_pinned = may_be_stored && !replies.has_sent_record;
    let holders = replies.trace.iter().filter(|asked| asked.response == DhtResponse::Stored);
    Ok(StoreResult::Stored {
        copies,
        holders: holders.map(|asked| asked.id).collect(),
        is_wait_met,
        sent_bytes,
        is_only_pinned,
        refusing,
        silent: replies.silent,
    })
}

/// Fetches a blob from any member that holds it.
async fn fetch(state: &State, hash: BlobHash, timeout_ms: Option<u64>) -> Result<FetchResult, Failure> {
    let engine = state.read_engine().await?;
    let key = RecordKey::Blob(hash);
    let slot = state.locks().file_chunks.take().await;
    let replies = ask(slot, &engine, RecordOp::GetChunk { hash }, key, timeout_ms).await?;
    match replies.outcome() {
        Ok(Outcome::Found(Some(Record { content: Content::Blob(blob), .. }))) => Ok(FetchResult::Found(blob)),
        Err(failure) if failure.kind == Kind::Storage => {
            let hint = "start another member that has the file";
            check_blob_disk(&engine).await.map_err(|absent| absent.hint(hint))?;
            Err(failure)
        }
        Err(failure) if failure.kind != Kind::Inconclusive => {
            Err(explain_timeout(failure, &replies, timeout_ms))
        }
        // This disk may have the blob without an index entry.
        // If the disk is absent, the owners' answer stands.
        _ => Ok(read_local(&engine, hash)
            .await
            .unwrap_or_default()
            .map_or(FetchResult::Missing { unasked: replies.unasked }, FetchResult::Found)),
    }
}

/// Describes the timeout of a blob as that of a transfer. The failure keeps its list of the silent owners.
fn explain_timeout(mut failure: Failure, replies: &OwnerReplies, timeout_ms: Option<u64>) -> Failure {
    let timeout = Duration::from_millis(timeout_ms.unwrap_or(CHUNK_TIMEOUT_MS));
    // A wait that needs an offline member ends before the timeout.
    if !matches!(replies.result, Err(DhtError::Timeout { .. })) || replies.took() < timeout {
        return failure;
    }
    failure.message = format!("the transfer has made no progress for {}", human::duration(timeout));
    failure.hint("a longer --timeout, if the link or a disk pauses for so long")
}

/// Reads a blob from this member's disk, indexed or not; `None` if it is missing or damaged.
pub(super) async fn read_local(engine: &Engine, hash: BlobHash) -> Result<Option<Blob>, Failure> {
    let storage = engine.storage().clone();
    let read = spawn_blocking(move || read_from_disk(&storage, hash)).await;
    read.map_err(|panic| Failure::new(Kind::Internal, panic.to_string()))?
}

/// Like [`read_local`], but blocks.
pub(super) fn read_from_disk(storage: &Storage, hash: BlobHash) -> Result<Option<Blob>, Failure> {
    let read = storage.blob(&RecordKey::Blob(hash).id());
    let blob = read.map_err(|why| disk::failure("cannot read a chunk", why))?;
    Ok(blob.filter(|blob| blob.hash() == hash))
}

/// Makes the node fetch these damaged blobs from their other owners.
/// Returns those that are intact afterwards.
pub(crate) async fn repair(engine: &Engine, damaged: &[BlobHash]) -> Result<Vec<BlobHash>, Failure> {
    /// The time for which a blob is awaited. After that, no owner that has it seems to be online.
    const TIMEOUT: Duration = Duration::from_secs(3);

    let mut is_waiting = true;
    let mut repaired = Vec::new();
    for &hash in damaged {
        let id = RecordKey::Blob(hash).id();
        // The node drops a damaged blob from its index even if no owner has it now,
        // so a later handoff brings it.
        engine.send(Command::input(Input::Scrub(vec![id])))?;

        let began = Instant::now();
        loop {
            let is_intact = read_local(engine, hash).await.is_ok_and(|blob| blob.is_some());
            if is_intact && engine.query(move |node, _, _| node.dht().store().has_blob(hash)).await? {
                repaired.push(hash);
                is_waiting = true;
                break;
            }
            is_waiting &= began.elapsed() < TIMEOUT;
            if !is_waiting {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
    Ok(repaired)
}

/// Like [`ask_repeatedly`], while it holds a `slot` of the daemon's limit for chunks in flight.
async fn ask(
    slot: OwnedSemaphorePermit,
    engine: &Engine,
    op: RecordOp,
    key: RecordKey,
    timeout_ms: Option<u64>,
) -> Result<OwnerReplies, Failure> {
    let mut asked = pin!(ask_repeatedly(engine, op, key, timeout_ms));
    if let Ok(replies) = tokio::time::timeout(Duration::from_millis(CHUNK_TIMEOUT_MS), &mut asked).await {
        return replies;
    }
    // A put may wait for an offline member for hours, and must not hold up other transfers meanwhile.
    drop(slot);
    asked.await
}

/// Like [`ask_owners`], but repeats a request that was refused as busy, and once a request whose bytes have
/// stopped for the default timeout.
async fn ask_repeatedly(
    engine: &Engine,
    op: RecordOp,
    key: RecordKey,
    timeout_ms: Option<u64>,
) -> Result<OwnerReplies, Failure> {
    let mut may_repeat_timeout = timeout_ms.is_none();
    let timeout_ms = timeout_ms.or(Some(CHUNK_TIMEOUT_MS));
    let mut delay = FIRST_RETRY_DELAY;
    for _ in 1..ATTEMPTS_MAX {
        let replies = ask_owners(engine, op.clone(), key.clone(), timeout_ms).await;
        match replies.as_ref().map(|replies| &replies.result) {
            Err(Failure { kind: Kind::Busy, .. })
            | Ok(Err(DhtError::Busy { .. } | DhtError::Refused { why: Refusal::Busy | Refusal::Leaving })) => {
            }
            Ok(Err(DhtError::Timeout { .. })) if may_repeat_timeout => may_repeat_timeout = false,
            _ => return replies,
        }
        tokio::time::sleep(delay).await;
        delay *= 2;
    }
    ask_owners(engine, op, key, timeout_ms).await
}

/// A file's hash tree, whose manifests are fetched as they are needed.
pub(super) struct Tree {
    cursor: TreeCursor,
    source: FileSource,
}

/// How errors name a file.
#[derive(Clone)]
pub(super) enum FileLabel {
    Name(String),
    Hash,
    /// By its name, if it has one. That takes a search of all files, so it waits until a blob is missing.
    LookUp,
}

/// Fetches the blobs of one file, and names that file in errors.
#[derive(Clone)]
pub(super) struct FileSource {
    root: BlobHash,
    label: FileLabel,
    timeout_ms: Option<u64>,
}

impl FileSource {
    pub(super) fn new(root: BlobHash, label: FileLabel, timeout_ms: Option<u64>) -> Self {
        FileSource { root, label, timeout_ms }
    }

    /// # Errors
    /// `inconclusive` if only offline members may have the blob, and `no_such_key` if no member has it.
    pub(super) async fn blob(&self, state: &State, hash: BlobHash) -> Result<Blob, Failure> {
        let mut fetched = fetch(state, hash, self.timeout_ms).await?;
        if let FetchResult::Missing { .. } = fetched
            && crate::ops::mail::await_blob(
                &*state.read_engine().await?,
                hash,
                self.timeout_ms.map(Duration::from_millis),
            )
            .await?
        {
            fetched = fetch(state, hash, self.timeout_ms).await?;
        }
        let unasked = match fetched {
            FetchResult::Found(blob) => return Ok(blob),
            FetchResult::Missing { unasked } => unasked,
        };
        let name = self.name(state).await?;
        let label = name.clone().unwrap_or_else(|| self.root.to_string());
        Err(if !unasked.is_empty() {
            Failure::new(
                Kind::Inconclusive,
                format!("{label} is unavailable: no online member has all of it"),
            )
            .because(format!("{} could not be asked", unasked.join(", ")))
            .hint("chinwag members")
        } else if hash == self.root && name.is_none() {
            Failure::new(Kind::NoSuchKey, format!("no such file: {label}")).hint("chinwag file ls")
        } else {
            Failure::new(Kind::NoSuchKey, format!("{label} is incomplete: no member has all of it"))
                .because(format!("its blob {hash:#} is missing or damaged on all members"))
                .hint("put it again from the original")
                .hint(format!("chinwag dht find {hash} --trace"))
        })
    }

    /// Like [`blob`](Self::blob), and decodes it.
    pub(super) async fn manifest(&self, state: &State, hash: BlobHash) -> Result<Manifest, Failure> {
        Manifest::from_blob(&self.blob(state, hash).await?).map_err(|why| self.invalid(&why))
    }

    /// Like [`blob`](Self::blob), and checks the length that the manifest lists.
    pub(super) async fn chunk(&self, state: &State, chunk: Child) -> Result<Blob, Failure> {
        let blob = self.blob(state, chunk.hash).await?;
        if blob.len() as u64 != chunk.len {
            return Err(self.invalid(&ManifestError::Shape("it lists a chunk with the wrong length")));
        }
        Ok(blob)
    }

    pub(super) fn invalid(&self, why: &ManifestError) -> Failure {
        let label = match &self.label {
            FileLabel::Name(name) => name.clone(),
            FileLabel::Hash | FileLabel::LookUp => self.root.to_string(),
        };
        Failure::new(Kind::Incompatible, format!("{label} has an invalid manifest")).because(why.to_string())
    }

    async fn name(&self, state: &State) -> Result<Option<String>, Failure> {
        let root = self.root;
        let look_up = move |node: &Node, _: &_, _| {
            let named = files::list(reader::unchecked(node)).into_iter().find(|file| file.hash == root);
            named.map(|file| String::from(file.name))
        };
        Ok(match &self.label {
            FileLabel::Name(name) => Some(name.clone()),
            FileLabel::Hash => None,
            FileLabel::LookUp => state.member_engine().await?.query(look_up).await?,
        })
    }
}

impl Tree {
    pub(super) async fn open(state: &State, source: FileSource) -> Result<Self, Failure> {
        let root = source.blob(state, source.root).await?;
        let cursor = TreeCursor::new(source.root, &root).map_err(|why| source.invalid(&why))?;
        Ok(Tree { cursor, source })
    }

    pub(super) fn source(&self) -> &FileSource {
        &self.source
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.cursor.file_bytes()
    }

    /// The chunk that contains the byte at `offset`, after the offset of its first byte; `None` behind the
    /// end of the file.
    pub(super) async fn chunk_at(
        &mut self,
        state: &State,
        offset: u64,
    ) -> Result<Option<(u64, Child)>, Failure> {
        loop {
            match self.cursor.seek(offset) {
                Seek::End => return Ok(None),
                Seek::Chunk(start, chunk) => return Ok(Some((start, chunk))),
                Seek::Manifest(hash) => {
                    let manifest = self.source.blob(state, hash).await?;
                    self.cursor.descend(offset, &manifest).map_err(|why| self.source.invalid(&why))?;
                }
            }
        }
    }
}

/// Refuses a request that would lose the chunks on an absent disk.
pub(crate) async fn check_blob_disk(engine: &Engine) -> Result<(), Failure> {
    if !engine.query(|node, _, _| node.dht().store().is_blob_disk_absent()).await? {
        return Ok(());
    }
    Err(Failure::new(Kind::Storage, "the disk with this member's chunks is absent")
        .hint(disk::hint(DiskErrorKind::Absent)))
}
