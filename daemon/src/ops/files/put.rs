//! Stores a file, by the steps of [`Upload`].

use super::blobs::{self, StoreResult};
use super::pipeline::{Pipeline, SMALL_BLOB_BYTES};
use super::room::{self, FreeBytes};
use super::spool::Spool;
use super::{NAME_TIMEOUT, parse_name};
use crate::engine::file_copies::Spread;
use crate::engine::{Engine, State};
use crate::ops::dht::owners::Owners;
use crate::ops::keys::reader;
use crate::ops::keys::write::{commit, summarize_members};
use crate::ops::mail;
use crate::ops::secrets;
use chinwag_api::file::cut::{Cuts, Cutter};
use chinwag_api::file::manifest::{Child, ManifestError};
use chinwag_api::file::tree::TreeBuilder;
use chinwag_api::{BlobHash, Delivery, Failure, FilePutQuery, FileStored, Kind, Room};
use chinwag_base::limits::TTL_MS_MAX;
use chinwag_base::{Blob, FileAttributes, FileName, NodeId};
use chinwag_crdt::Op;
use chinwag_dht::RecordKey;
use chinwag_gossip::{Wait, Written};
use chinwag_node::files::{self, Upload};
use chinwag_os::clock;
use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// The pause before an abort that the disk has refused is written again.
const ABORT_RETRY_DELAY: Duration = Duration::from_secs(1);

/// The write that gives a file its name.
struct Naming {
    ops: Vec<Op>,
    /// See [`FileStored::replaced`].
    replaced: bool,
    /// See [`FileStored::replaced_put_by`].
    replaced_put_by: Option<String>,
}

/// A running put. Dropping it before [`Put::finish`] has named the file releases the chunks that it has
/// stored, after a day if the put may be repeated.
pub(crate) struct Put {
    state: Arc<State>,
    name: FileName,
    query: FilePutQuery,
    pin: PinGuard,
    /// Whether the name was put before, so that the owners may have most chunks.
    is_repeat: bool,
    /// Only for a file that may not fit, while removed files are at risk.
    spool: Option<Spool>,
    cutter: Cutter,
    tree: TreeBuilder,
    stores: Pipeline<StoreResult>,
    /// The bytes of the chunks so far.
    len: u64,
    sent_bytes: u64,
    fewest_copies: usize,
    me: NodeId,
    spread: Spread,
    /// Whether each chunk so far has met the client's wait.
    is_wait_met: bool,
    /// Whether the client waits for the online members, and then for the mail.
    awaits_mail: bool,
    full_members: BTreeSet<String>,
    silent_members: BTreeSet<String>,
    started: Instant,
}

impl Put {
    /// # Errors
    /// If the name or the query is invalid, or this node is not a member.
    pub(crate) async fn begin(state: &Arc<State>, name: &str, query: FilePutQuery) -> Result<Self, Failure> {
        let engine = state.overlay_engine().await?;
        let awaits_mail = query.wait == Some(chinwag_api::Wait::Sent) && mail::is_on(&engine).await?;
        let query = FilePutQuery {
            wait: if awaits_mail { Some(chinwag_api::Wait::Online) } else { query.wait },
            ..query
        };
        let name = parse_name(name)?;
        if name.as_str().parse::<BlobHash>().is_ok() {
            return Err(Failure::new(Kind::BadRequest, format!("invalid file name: {name}"))
                .because("64 hexadecimal digits stand for the hash of a file's content")
                .hint("chinwag file put PATH --as NAME"));
        }
        if query.ttl_ms.is_some_and(|ms| !(1..=TTL_MS_MAX).contains(&ms)) {
            return Err(Failure::new(Kind::BadRequest, "the ttl is between a millisecond and ten years"));
        }

        // A pin is quick even on a slow link, where a wide window would queue the next new chunks.
        let may_widen =
            |result: &StoreResult| matches!(result, StoreResult::Stored { is_only_pinned: false, .. });
        let stores = Pipeline::new(state, may_widen).await?;
        let started = Instant::now();

        let wanted = name.clone();
        let is_repeat =
            engine.query(move |node, _, _| files::was_put_before(reader::unchecked(node), &wanted)).await?;

        // On a task of its own, so that the pin gets its guard even if the caller is cancelled during the
        // write.
        let pin = tokio::spawn(PinGuard::write(state.clone(), name.clone())).await;
        let pin = pin.map_err(|error| Failure::new(Kind::Internal, error.to_string()))??;

        Ok(Put {
            state: state.clone(),
            name,
            query,
            pin,
            is_repeat,
            spool: None,
            cutter: Cutter::new(if query.folder { Cuts::AtEntries } else { Cuts::Fixed }),
            tree: TreeBuilder::default(),
            stores,
            len: 0,
            sent_bytes: 0,
            fewest_copies: usize::MAX,
            me: engine.id(),
            spread: Spread::default(),
            is_wait_met: true,
            awaits_mail,
            full_members: BTreeSet::new(),
            silent_members: BTreeSet::new(),
            started,
        })
    }

    /// Checks the length of the file before its first byte. A file that may not fit is checked as it arrives.
    ///
    /// # Errors
    /// `storage` if the online members plainly lack the room.
    pub(crate) async fn check_room(&mut self, len: Option<u64>) -> Result<(), Failure> {
        let engine = self.state.member_engine().await?;
        let Some(free) = engine.query(|node, _, now| FreeBytes::of_online_members(node, now)).await? else {
            return Ok(());
        };
        if len.is_some_and(|len| free.may_fit(len)) {
            return Ok(());
        }

        let name = self.name.clone();
        let room = free.clone();
        let found = engine
            .query(move |node, _, _| (room::similar_files(node, &name, len), room.without_displacing(node)));
        let (similar, direct_bytes) = found.await?;
        let shared_bytes_max = similar.iter().map(|file| file.size).max().unwrap_or(0);
        if let Some(len) = len
            && !free.may_fit(len.saturating_sub(shared_bytes_max))
        {
            return Err(room::refusal(&self.state, &self.name, &free, len).await?);
        }

        if let Some(direct_bytes) = direct_bytes {
            let stored = room::blobs_of(&self.state, &similar).await;
            self.spool = Some(Spool::new(self.state.data_dir().path(), free, len, direct_bytes, stored));
        }
        Ok(())
    }

    /// Appends bytes to the file. Waits while too many chunks are on their way.
    ///
    /// # Errors
    /// `storage` if the members are full, or another failure of an earlier chunk. The put is over then.
    pub(crate) async fn write(&mut self, mut bytes: &[u8]) -> Result<(), Failure> {
        while let Some(chunk) = self.cutter.cut(&mut bytes) {
            self.add_new_chunk(chunk).await?;
        }
        Ok(())
    }

    async fn add_new_chunk(&mut self, chunk: Blob) -> Result<(), Failure> {
        secrets::check_chunk(&self.state, self.name.as_str(), &chunk).await?;
        self.add_chunk(chunk).await
    }

    pub(super) async fn add_chunk(&mut self, chunk: Blob) -> Result<(), Failure> {
        let child = Child { hash: chunk.hash(), len: chunk.len() as u64 };
        if self.spool.as_ref().is_some_and(|spool| spool.does_rest_fit(self.len)) {
            self.store_spooled_blobs().await?;
        }
        self.len += child.len;
        let manifests = self.tree.push(child).map_err(invalid_tree)?;
        self.store(chunk).await?;
        for manifest in manifests {
            self.store(manifest).await?;
        }
        Ok(())
    }

    async fn store(&mut self, blob: Blob) -> Result<(), Failure> {
        if let Some(spool) = &mut self.spool
            && spool.hold(&blob).await?
        {
            if spool.free().may_fit(spool.new_bytes()) {
                return Ok(());
            }
            // A repetition would not fit either.
            self.pin.keeps_chunks = false;
            return Err(room::refusal(&self.state, &self.name, spool.free(), spool.new_bytes()).await?);
        }

        while !self.stores.has_room_for(blob.len()) {
            self.await_oldest().await?;
        }
        let state = self.state.clone();
        let pin = self.pin.upload.pin();
        // One unmet wait decides the result, so the remaining chunks needn't time out too.
        let query = FilePutQuery { wait: self.query.wait.filter(|_| self.is_wait_met), ..self.query };
        let is_repeat = self.is_repeat;
        // Small blobs are no burden even on a slow link, and the more are open, the more share a commit.
        let is_quick = self.stores.is_quick() || blob.len() <= SMALL_BLOB_BYTES;
        self.stores.start(async move {
            let locks = state.locks();
            let slot =
                if is_quick { locks.quick_chunks.take().await } else { locks.file_chunks.take().await };
            blobs::store(&state, slot, blob, pin, is_repeat, query).await
        });
        self.pin.keeps_chunks = true;
        Ok(())
    }

    /// Ends the spool, because the file is known to fit.
    async fn store_spooled_blobs(&mut self) -> Result<(), Failure> {
        let Some(mut spool) = self.spool.take() else { return Ok(()) };
        while let Some(blob) = spool.release().await? {
            self.store(blob).await?;
        }
        Ok(())
    }

    /// Waits for the oldest blob on its way. Returns false if there is none.
    async fn await_oldest(&mut self) -> Result<bool, Failure> {
        match self.stores.next().await? {
            None => Ok(false),
            Some(StoreResult::Stored {
                copies, holders, is_wait_met, sent_bytes, refusing, silent, ..
            }) => {
                self.spread.add(self.me, &holders);
                self.is_wait_met &= is_wait_met;
                self.sent_bytes += sent_bytes as u64;
                self.fewest_copies = self.fewest_copies.min(copies);
                self.full_members.extend(refusing);
                self.silent_members.extend(silent);
                Ok(true)
            }
            Some(StoreResult::Full(members)) => {
                self.pin.keeps_chunks = false;
                Err(room::ended(&self.state, &self.name, self.len, members).await?)
            }
        }
    }

    /// Names the file, once all its blobs are durable.
    ///
    /// # Errors
    /// As for [`write`](Self::write). After `wait_not_met` the file is stored.
    pub(crate) async fn finish(mut self) -> Result<FileStored, Failure> {
        let Child { hash, len } = self.store_remaining_blobs().await?;
        let engine = self.state.member_engine().await?;
        let owners = Owners::of(&engine, RecordKey::Blob(hash)).await?;

        let Naming { ops, replaced, replaced_put_by } = self.plan_naming(&engine, hash, len).await?;
        let expires = self.query.ttl_ms.map(|ms| clock::wall().plus_ms(ms).unix_ms());
        let named = self.write_name(ops, &owners).await;
        // A file stands although its wait is not met.
        engine.file_copies().lock().await.on_put(hash, self.me, &self.spread);
        let (written, copies) = named?;

        let full_count = owners.full_count();
        let offline = owners.into_offline();
        let mail_note = match offline.is_empty() || self.awaits_mail {
            true => None,
            false => engine.query(move |node, _, _| mail::note_on_file(node, len)).await.unwrap_or_default(),
        };
        let lacking =
            summarize_members(&self.state, written.lacking).await.into_iter().map(|member| member.name);
        self.silent_members.extend(lacking);
        let sent = if self.awaits_mail { self.await_mail(&offline).await? } else { Vec::new() };
        let mut no_room = room::reasons(&engine, &self.full_members).await.map_err(Failure::after_write)?;
        no_room.0.retain(|name, _| self.full_members.contains(name));
        Ok(FileStored {
            name: self.name.to_string(),
            hash,
            bytes: len,
            copies,
            owners: full_count,
            full: self.full_members.into_iter().collect(),
            metered: no_room.names(Room::Metered),
            disk_absent: no_room.names(Room::DiskAbsent),
            no_room,
            replaced,
            replaced_put_by,
            sent_bytes: self.is_repeat.then_some(self.sent_bytes),
            // An offline owner is silent too, and is listed only once.
            silent: self.silent_members.into_iter().filter(|name| !offline.contains(name)).collect(),
            offline,
            sent,
            mail_note,
            after_ms: self.started.elapsed().as_secs_f64() * 1_000.0,
            expires_unix_ms: expires,
        })
    }

    async fn await_mail(&self, offline: &[String]) -> Result<Vec<Delivery>, Failure> {
        let lacking = Vec::from_iter(offline.iter().chain(&self.silent_members).chain(&self.full_members));
        let unconfirmed = |member: &str| !self.is_wait_met || lacking.iter().any(|name| *name == member);
        let timeout = self.query.timeout_ms.map(Duration::from_millis);
        let sent = mail::await_file(&self.state, &self.name, unconfirmed, timeout)
            .await
            .map_err(Failure::after_write)?;
        let unsent = chinwag_api::mail::describe(sent.iter().filter(|it| !it.place.is_sent()));
        if unsent.is_empty() {
            return Ok(sent);
        }
        Err(Failure::new(Kind::WaitNotMet, format!("{} is saved, but {}", self.name, unsent.join("; ")))
            .because("--wait is not met; the file keeps replicating, so don't repeat the put")
            .hint("chinwag status"))
    }

    /// Plans the write that names the content with this root `hash` and length.
    async fn plan_naming(&mut self, engine: &Engine, hash: BlobHash, len: u64) -> Result<Naming, Failure> {
        let upload = self.pin.upload.clone();
        let name = self.name.clone();
        let ttl_ms = self.query.ttl_ms;
        let FilePutQuery { folder, mode, modified_unix_s, .. } = self.query;
        let attributes = FileAttributes { folder, mode, modified_unix_s };

        // The write removes the name's present versions, so it is planned on the driver's task, which has the
        // replica.
        let planned = engine.query(move |node, names, _| {
            let replica = reader::unchecked(node);
            let mut replaced = files::versions(replica, &name);
            replaced.retain(|old| old.hash != hash);
            let other =
                replaced.iter().find(|old| old.by != node.membership().me()).map(|old| names.label(&old.by));
            let ops = upload.finish(replica, hash, len, attributes, ttl_ms);
            Naming { ops, replaced: !replaced.is_empty(), replaced_put_by: other }
        });
        Ok(planned.await?)
    }

    /// Writes the name, and waits for it as for the chunks. Also returns the number of the file's copies.
    async fn write_name(&mut self, ops: Vec<Op>, owners: &Owners) -> Result<(Written, u64), Failure> {
        let timeout = self.query.timeout_ms.map(Duration::from_millis);
        // The name waits for the online members even without --wait, so that a command that follows on one of
        // them finds the file.
        let named = commit(&self.state, ops, Wait::Online, timeout.or(Some(NAME_TIMEOUT))).await;
        let mut written = named.map_err(explain_ended_upload)?;
        // From here on an error must not release the chunks.
        self.pin.is_named = true;

        let needed = owners.needed(self.query.wait);
        if let Some(needed) = needed
            && self.is_wait_met
            && written.holders < needed
        {
            // The chunks have met --wait, but the name hasn't. An empty write continues the wait for it.
            let rest = timeout.map(|timeout| timeout.saturating_sub(written.after));
            written = commit(&self.state, Vec::new(), Wait::Count(needed), rest)
                .await
                .map_err(Failure::after_write)?;
        }

        // A file is only as safe as its least copied part, and that includes its name.
        let copies = owners.stored_count(self.fewest_copies.min(written.holders));
        let has_name_met_wait = match needed {
            Some(needed) => written.holders >= needed,
            None => written.met,
        };
        if self.query.wait.is_some() && !self.awaits_mail && !(self.is_wait_met && has_name_met_wait) {
            let message =
                format!("{} is saved, but on {copies} of {} members", self.name, owners.full_count());
            return Err(Failure::new(Kind::WaitNotMet, message)
                .because("--wait is not met; the file keeps replicating, so don't repeat the put")
                .hint("chinwag members"));
        }
        Ok((written, copies))
    }

    /// Stores the last chunk and the manifests, and returns the root of the file's tree.
    async fn store_remaining_blobs(&mut self) -> Result<Child, Failure> {
        if let Some(chunk) = self.cutter.finish() {
            self.add_new_chunk(chunk).await?;
        }
        let (manifests, root) = std::mem::take(&mut self.tree).finish().map_err(invalid_tree)?;
        for manifest in manifests {
            self.store(manifest).await?;
        }
        self.store_spooled_blobs().await?;
        // A member that sees the name may read the file at once, so all blobs must be stored first.
        while self.await_oldest().await? {}
        Ok(root)
    }
}

fn invalid_tree(why: ManifestError) -> Failure {
    Failure::new(Kind::TooLarge, "the file's chunks don't fit a manifest").caused_by(why)
}

fn explain_ended_upload(failure: Failure) -> Failure {
    match failure.kind {
        Kind::ConditionFailed => Failure::new(Kind::Refused, "the put was cancelled, and no file was stored")
            .because("the daemon's node has restarted since the put began")
            .hint("repeat the put"),
        _ => failure,
    }
}

/// Releases the pin of an upload when it is dropped, unless the file has its name.
struct PinGuard {
    /// Weak, so that a pending abort doesn't keep a stopped daemon's data directory locked.
    /// A later process ends the upload then.
    state: Weak<State>,
    upload: Upload,
    is_named: bool,
    /// Whether the chunks stay for a repetition of the put.
    keeps_chunks: bool,
}

impl PinGuard {
    async fn write(state: Arc<State>, name: FileName) -> Result<Self, Failure> {
        let nonce: u64 = rand::random();
        let written = commit(&state, Upload::begin(&name, nonce), Wait::Local, None).await?;
        let upload = Upload::new(name, nonce, written.token[0]);
        Ok(PinGuard { state: Arc::downgrade(&state), upload, is_named: false, keeps_chunks: false })
    }
}

impl Drop for PinGuard {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.is_named, tokio::runtime::Handle::try_current()) {
            let ops = if self.keeps_chunks { self.upload.interrupt() } else { self.upload.abort() };
            runtime.spawn(abort(self.state.clone(), ops));
        }
    }
}

async fn abort(daemon: Weak<State>, ops: Vec<Op>) {
    while let Some(state) = daemon.upgrade() {
        match commit(&state, ops.clone(), Wait::Local, None).await {
            Err(Failure { kind: Kind::Busy | Kind::Storage, .. }) => drop(state),
            _ => return,
        }
        tokio::time::sleep(ABORT_RETRY_DELAY).await;
    }
}
