//! Simulated clients of files. They take the daemon's steps, and their writes come from the daemon's own
//! [`chinwag_node::files`].

mod oracle;

use super::World;
use super::open_request::{FileTransfer, OpenRequest, TransferStep};
use super::sim_event::{ProcessId, SimEvent};
use crate::observation::{Fact, Host, Request};
use crate::plan::FileOp;
use chinwag_base::limits::{REMOVED_FILE_TTL_MS, SLOW_REQUEST_MS_MAX};
use chinwag_base::{Blob, FileName, Key, Lane, RequestId, ReservedPrefix, Value};
use chinwag_crdt::{Dot, Op};
use chinwag_dht::{Content, Id, Outcome, Record, RecordKey, RecordOp};
use chinwag_gossip::Reply::Written;
use chinwag_gossip::{Wait, WriteError};
use chinwag_node::Reply;
use chinwag_node::files::{self, Upload};
use chinwag_node::wire::{self, Frame};
use std::time::Duration;

/// Size of every chunk and manifest, unless the plan has another.
pub(super) const CHUNK_BYTES: usize = 32;
/// The key that each import writes.
pub(crate) const IMPORTED_KEY: &str = "imported";
/// A client's timeout for one small chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before a step is repeated, while the process is paused or the disk refuses an abort.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// The true content of one version of a file, which no node can lose.
#[derive(Debug, Clone)]
pub(crate) struct KnownVersion {
    name: FileName,
    chunks: Vec<Id>,
    /// Set once the client has learned the pin.
    pin: Option<Dot>,
}

/// Three chunks, of which the next contents share two and one, and last a manifest that no other content has.
fn chunks_of(content: u32, len: usize) -> [Blob; 4] {
    let blob = |kind: &str, number: u64| {
        let mut bytes = format!("{kind:<12}{number:>20}").into_bytes();
        bytes.resize(len.max(CHUNK_BYTES), 0);
        Blob::new(bytes)
    };
    let first = u64::from(content);
    [blob("chunk", first), blob("chunk", first + 1), blob("chunk", first + 2), blob("manifest", first)]
}

pub(crate) fn decode_manifest(blob: &[u8]) -> Option<files::Children> {
    let content =
        str::from_utf8(blob.get(..CHUNK_BYTES)?).ok()?.strip_prefix("manifest")?.trim().parse().ok()?;
    let [chunks @ .., _] = chunks_of(content, blob.len());
    Some(files::Children::Chunks(chunks.iter().map(Blob::hash).collect()))
}

impl World {
    /// Performs a client's operation on a file, if it is possible at this time.
    pub(crate) fn run_file_op(&mut self, host: Host, name: u32, op: FileOp) {
        let Some(node) = self.serving_node(host) else { return self.count("clients_without_a_daemon") };
        let replica = node.gossip().replica();
        let name: FileName =
            format!("file-{name}").parse().expect("a name, because it is letters and digits");

        match op {
            FileOp::Put { content, ttl_ms, pause_ms } => {
                self.begin_transfer(host, name, content, ttl_ms, pause_ms, false);
            }
            FileOp::Undo { pause_ms } => {
                // A file's size is the number of its content.
                if let Some(removed) = files::last_removed(replica, &name) {
                    self.begin_transfer(host, name, removed.size as u32, None, pause_ms, true);
                }
            }
            FileOp::Remove | FileOp::Purge => {
                let is_purge = op == FileOp::Purge;
                let ops = if is_purge { files::purge(replica, &name) } else { files::remove(replica, &name) };
                if !ops.is_empty() {
                    self.count(if is_purge { "file_purges" } else { "file_removals" });
                    self.report_removals(&name, &ops, is_purge);
                    let number = self.next_request();
                    self.write_locally(host, number, ops);
                }
            }
        }
    }

    /// Replaces all keys that `chinwag import` and `restore` may change by a single new one, as an old backup
    /// does. Keys of the other clients are left alone, because their checkers don't expect this write.
    pub(crate) fn import(&mut self, host: Host) {
        let number = self.next_request();
        let Some(node) = self.serving_node(host) else { return self.count("clients_without_a_daemon") };
        let is_replaced =
            |key: &Key| ReservedPrefix::of(key.as_str()).is_none() && !self.keys.contains(&key.root());
        let keys = node.gossip().replica().keys().filter(is_replaced);
        let mut ops: Vec<Op> = keys.map(|key| Op::Delete { key, kind: None }).collect();
        ops.push(Op::Set {
            key: IMPORTED_KEY.parse().expect("a key, because it is letters"),
            value: Value::new(number.to_string().as_bytes()).expect("a value, because it is a few digits"),
        });
        self.count("imports");
        self.observe(Fact::ImportRequested { request: Request(number), host, ops: ops.as_slice().into() });
        self.write_locally(host, number, ops);
    }

    fn begin_transfer(
        &mut self,
        host: Host,
        name: FileName,
        content: u32,
        ttl_ms: Option<u64>,
        pause_ms: u64,
        is_undo: bool,
    ) {
        let number = self.next_request();
        let is_repeat =
            self.node(host).is_some_and(|node| files::was_put_before(node.gossip().replica(), &name));
        let ops = Upload::begin(&name, number);
        let key = ops[0].key().clone();
        let chunks = chunks_of(content, self.large_chunk_bytes().unwrap_or(CHUNK_BYTES));
        let ids: Vec<Id> = chunks.iter().map(|chunk| RecordKey::Blob(chunk.hash()).id()).collect();

        self.observe(Fact::UploadBegan { host, version: key.clone(), chunks: ids.clone() });
        self.files.insert(key.clone(), KnownVersion { name: name.clone(), chunks: ids, pin: None });
        self.count("uploads");

        let pause = Duration::from_millis(pause_ms);
        let step = TransferStep::Begin;
        let transfer = FileTransfer { key, name, content, chunks, ttl_ms, pause, is_undo, is_repeat, step };
        self.machines[host.index()].open.insert(number, OpenRequest::File(Box::new(transfer)));
        self.write_locally(host, number, ops);
    }

    /// Sends the next request of a transfer. All its requests have the same number, one after the other.
    pub(super) fn continue_transfer(&mut self, host: Host, process: ProcessId, number: u64) {
        let Some(OpenRequest::File(transfer)) = self.machines[host.index()].open.get(&number).cloned() else {
            return;
        };
        let Some(node) = self.serving_node(host) else {
            return self.queue.put(self.now + RETRY_DELAY, SimEvent::FileStep(host, process, number));
        };

        let chunks = &transfer.chunks;
        let timeout =
            self.large_chunk_bytes().map_or(CHUNK_TIMEOUT, |_| Duration::from_millis(SLOW_REQUEST_MS_MAX));
        match transfer.step {
            TransferStep::Begin => {}
            TransferStep::Read(_, position) => {
                let get = RecordOp::GetChunk { hash: chunks[position].hash() };
                self.submit_dht_op(host, number, get, timeout);
            }
            TransferStep::Store(upload, _, bytes) => {
                let put = RecordOp::PutChunk {
                    bytes,
                    pin: upload.pin(),
                    may_be_stored: transfer.is_repeat,
                    quorum: None,
                };
                self.submit_dht_op(host, number, put, timeout);
            }
            TransferStep::Finish(upload) => {
                let [.., manifest] = chunks;
                let ops = upload.finish(
                    node.gossip().replica(),
                    manifest.hash(),
                    transfer.content.into(),
                    Default::default(),
                    transfer.ttl_ms,
                );
                self.report_removals(&transfer.name, &ops, false);
                if let Some(ms) = transfer.ttl_ms {
                    self.observe(Fact::FileEnds { version: transfer.key, after: Duration::from_millis(ms) });
                }
                self.write_locally(host, number, ops);
            }
            // The daemon chooses by the cause of the failure.
            TransferStep::Abort(upload) if number.is_multiple_of(2) => {
                self.write_locally(host, number, upload.interrupt())
            }
            TransferStep::Abort(upload) => self.write_locally(host, number, upload.abort()),
        }
    }

    /// Handles the answer to a transfer's request, and schedules the next step.
    pub(super) fn on_transfer_reply(
        &mut self,
        host: Host,
        number: u64,
        mut transfer: Box<FileTransfer>,
        reply: Reply,
    ) {
        let mut pause = transfer.pause;
        transfer.step = match (transfer.step.clone(), reply) {
            (TransferStep::Begin, Reply::Gossip(Written(Ok(written)))) => {
                let pin = written.token[0];
                self.files.entry(transfer.key.clone()).and_modify(|version| version.pin = Some(pin));
                transfer.step_for(Upload::new(transfer.name.clone(), number, pin), 0)
            }
            (TransferStep::Begin, _) => return self.count("uploads_refused"),
            (
                TransferStep::Read(upload, position),
                Reply::Dht(chinwag_dht::Reply {
                    result: Ok(Outcome::Found(Some(Record { content: Content::Blob(bytes), .. }))),
                    ..
                }),
            ) => TransferStep::Store(upload, position, bytes),
            (
                TransferStep::Store(upload, position, _),
                Reply::Dht(chinwag_dht::Reply { result: Ok(_), .. }),
            ) => transfer.step_for(upload, position + 1),
            (TransferStep::Finish(_), Reply::Gossip(Written(Ok(_)))) => {
                self.count(if transfer.is_undo { "file_undos" } else { "file_puts" });
                return self.report_named(host, transfer.key);
            }
            (
                TransferStep::Read(upload, _)
                | TransferStep::Store(upload, ..)
                | TransferStep::Finish(upload),
                _,
            ) => TransferStep::Abort(upload),
            (TransferStep::Abort(_), Reply::Gossip(Written(Ok(_) | Err(WriteError::Op(_))))) => {
                return self.count("uploads_aborted");
            }
            (TransferStep::Abort(upload), _) => {
                pause = RETRY_DELAY;
                TransferStep::Abort(upload)
            }
        };

        let machine = &mut self.machines[host.index()];
        machine.open.insert(number, OpenRequest::File(transfer));
        self.queue.put(self.now + pause, SimEvent::FileStep(host, machine.process, number));
    }

    /// Reports the versions that a client gives up with `ops`. A client of one name never gives up another
    /// name, nor a running upload, whatever the operations say.
    fn report_removals(&mut self, name: &FileName, ops: &[Op], is_purge: bool) {
        let may_lack_room = self.plan.files.is_some_and(|files| files.chunks_max.is_some());
        for op in ops {
            let key = op.key();
            // A put deletes the oldest of the versions that were replaced before.
            let is_surplus = matches!(op.bare(), Op::Delete { .. });
            if is_surplus && !is_purge {
                self.count("versions_pruned");
            }
            let after = Duration::from_millis(if is_purge || is_surplus || may_lack_room {
                0
            } else {
                REMOVED_FILE_TTL_MS
            });
            if self.files.get(key).is_some_and(|version| version.name == *name)
                && self.naming_write(key).is_some()
            {
                self.observe(Fact::FileEnds { version: key.clone(), after });
            }
        }
    }

    /// For each file that `host` names and doesn't have whole, whether its author is a member and has it.
    pub(super) fn incomplete_files(&self, host: Host, node: &chinwag_node::Node) -> Vec<bool> {
        let has = |host: Host, blob: &Blob| {
            self.machines[host.index()].disk.blobs.contains_key(&RecordKey::Blob(blob.hash()).id())
        };
        let mut incomplete = Vec::new();
        for file in files::list(node.gossip().replica()) {
            let author = self.host_of(&file.by).filter(|_| node.membership().is_member(&file.by));
            let chunks = chunks_of(file.size as u32, self.large_chunk_bytes().unwrap_or(CHUNK_BYTES));
            let all_at = |host| chunks.iter().all(|chunk| has(host, chunk));
            incomplete.extend((!all_at(host)).then(|| author.is_some_and(all_at)));
        }
        incomplete
    }

    fn large_chunk_bytes(&self) -> Option<usize> {
        self.plan.files?.chunk_bytes
    }

    /// Reports the large chunk that a frame to `host` has, if any.
    pub(super) fn report_chunk_in(&mut self, host: Host, lane: Lane, bytes: &[u8]) {
        if self.large_chunk_bytes().is_some_and(|len| bytes.len() > len)
            && let Ok(Frame::Dht(message)) = wire::decode(lane, bytes)
            && let Some(record) = message.record()
        {
            self.observe(Fact::ChunkArrived { host, chunk: record.key.id() });
        }
    }

    /// Reports the chunk that a frame from `host` has, if any.
    pub(super) fn report_chunk_out(&mut self, host: Host, lane: Lane, bytes: &[u8]) {
        if self.plan.files.is_some()
            && lane == Lane::Bulk
            && let Ok(frame) = wire::decode(lane, bytes)
            && let Some(blob) = frame.blob()
        {
            self.observe(Fact::ChunkSent { host, chunk: RecordKey::Blob(blob.hash()).id() });
        }
    }

    fn write_locally(&mut self, host: Host, number: u64, ops: Vec<Op>) {
        let request = RequestId(number);
        self.feed(
            host,
            chinwag_gossip::Input::Write {
                request,
                ops,
                wait: Wait::Local,
                wait_until: None,
                has_undo: false,
            },
        );
    }
}
