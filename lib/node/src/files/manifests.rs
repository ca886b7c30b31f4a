//! Reads the manifests of all files before this node deletes (*collects*) a chunk.
//!
//! A *manifest* lists the chunks of one version of a file, and each chunk carries a *pin* of each version
//! that needs it (see [`crate::files`]). Suppose that bob stores some chunks and is away, while ada puts a
//! second version with mostly the same chunks, and the first one expires. When he returns, the keys reach him
//! quickly and release the old pin. The new pins reach him only later, from the other members that store
//! these chunks. In between, he would delete chunks that the second version needs.
//!
//! So as soon as this node has a blob that no pin holds, it fetches the manifests of each version, one at a
//! time and once in a process. It passes their lists to the DHT, which pins the listed chunks.
//! [`CollectionMode`] says what the DHT may delete meanwhile.
//!
//! A removed version can be restored for a week, so its manifests are read too. But their lost copies aren't
//! replaced, so they may be unreachable for the whole week. They therefore delay a collection only by one
//! attempt.

use chinwag_base::{BlobHash, Core, FileName, Moment, RequestId};
use chinwag_crdt::Dot;
use chinwag_dht::{
    AttemptStatus, CollectionMode, Content, Dht, Input, Outcome, Pins, Record, RecordKey, RecordOp, Reply,
    Store,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before unreachable manifests are requested again. It doubles while no member returns.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// The blobs that a manifest lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Children {
    Chunks(Vec<BlobHash>),
    Manifests(Vec<BlobHash>),
}

impl Children {
    pub(crate) fn hashes(&self) -> &[BlobHash] {
        let (Children::Chunks(hashes) | Children::Manifests(hashes)) = self;
        hashes
    }
}

/// Decodes a manifest; `None` if it is invalid. The format belongs to the API.
pub type ManifestDecoder = fn(&[u8]) -> Option<Children>;

/// A version that has its name, or can be restored.
#[derive(Debug)]
pub(super) struct Version {
    /// `None` if the key has no valid name.
    pub(super) name: Option<FileName>,
    /// The top manifest.
    pub(super) hash: BlobHash,
    pub(super) is_named: bool,
}

/// The pin of a version, and the hash of one of its manifests.
type ManifestId = (Dot, BlobHash);

#[derive(Debug)]
pub(crate) struct Manifests {
    decode: ManifestDecoder,
    /// The versions, by pin.
    versions: BTreeMap<Dot, Version>,
    /// The manifests of the versions, as far as they are known.
    known: BTreeSet<ManifestId>,
    /// Those to request next.
    queued: BTreeSet<ManifestId>,
    requested: Option<ManifestId>,
    /// Those whose last request has failed. They may be queued again.
    unreachable: BTreeSet<ManifestId>,
    /// Whether the last manifest that no owner had is among them, because the members weren't in sync.
    is_loss_unconfirmed: bool,
    failed_at: Moment,
    retry_delay: Duration,
    /// The number of members that couldn't be asked at the last retry.
    unavailable_members: usize,
}

impl Manifests {
    /// The request id of the gets. No client waits for their replies.
    pub(crate) const REQUEST: RequestId = RequestId(u64::MAX);

    pub(super) fn new(decode: ManifestDecoder) -> Self {
        Manifests {
            decode,
            versions: BTreeMap::new(),
            known: BTreeSet::new(),
            queued: BTreeSet::new(),
            requested: None,
            unreachable: BTreeSet::new(),
            is_loss_unconfirmed: false,
            failed_at: Moment::ZERO,
            retry_delay: RETRY_DELAY_MIN,
            unavailable_members: 0,
        }
    }

    pub(super) fn set_versions(&mut self, versions: BTreeMap<Dot, Version>) {
        for manifests in [&mut self.known, &mut self.queued, &mut self.unreachable] {
            manifests.retain(|(pin, _)| versions.contains_key(pin));
        }
        // The end of a version starts a collection. The member that has reported it may have just returned
        // with the unreachable manifests.
        if self.versions.keys().any(|pin| !versions.contains_key(pin)) {
            self.queued.extend(&self.unreachable);
        }
        for (pin, version) in &versions {
            self.add((*pin, version.hash));
        }
        self.versions = versions;
    }

    fn is_named(&self, pin: Dot) -> bool {
        self.versions.get(&pin).is_some_and(|version| version.is_named)
    }

    fn add(&mut self, manifest: ManifestId) {
        let is_new = self.known.insert(manifest);
        if is_new {
            self.queued.insert(manifest);
        }
    }

    /// What the DHT may delete: nothing until each manifest was tried once, and only as much as it needs room
    /// for while a manifest that matters is unreachable.
    pub(super) fn mode(&self, store: &Store) -> CollectionMode {
        let mut outstanding = self.queued.iter().chain(&self.requested);
        let has_untried = outstanding.any(|manifest| !self.unreachable.contains(manifest));
        if has_untried {
            return CollectionMode::Paused;
        }
        let is_retrying = !self.queued.is_empty() || self.requested.is_some();
        // If this node has the manifest itself, the attempt has failed only because its disk was away.
        let is_awaited = |(pin, hash): &ManifestId| self.is_named(*pin) || store.has_blob(*hash);
        if is_retrying || self.unreachable.iter().any(is_awaited) {
            CollectionMode::ForRoom { replaced: self.replaced_by_unreachable() }
        } else {
            CollectionMode::All
        }
    }

    /// The pins of the removed versions that have the name of a file with an unreachable manifest.
    fn replaced_by_unreachable(&self) -> Pins {
        let mut names = BTreeSet::new();
        for (pin, _) in &self.unreachable {
            if let Some(version) = self.versions.get(pin)
                && version.is_named
            {
                names.insert(&version.name);
            }
        }
        let replaced = self.versions.iter().filter(|(_, old)| !old.is_named && names.contains(&old.name));
        replaced.map(|(pin, _)| *pin).collect()
    }

    /// The pins of the versions whose manifests are not all read.
    pub(super) fn unread(&self) -> BTreeSet<Dot> {
        self.unreachable.iter().chain(&self.queued).chain(&self.requested).map(|(pin, _)| *pin).collect()
    }

    /// Requests the next manifest if one is needed. Returns whether a request is open.
    pub(super) fn fetch_next(&mut self, now: Moment, dht: &mut Dht) -> bool {
        if self.requested.is_some() {
            return true;
        }
        if !dht.store().has_unheld_blobs() {
            return false;
        }
        if self.queued.is_empty() && !self.unreachable.is_empty() {
            self.retry_if_due(now, dht.unavailable_members().count());
        }
        let Some((pin, hash)) = self.queued.pop_first() else { return false };
        self.requested = Some((pin, hash));
        // The manifest is itself a blob of its version, so it needs the pin too.
        dht.handle(now, Input::Listed { pin, blobs: vec![hash] });
        let op = RecordOp::Get { key: RecordKey::Blob(hash), quorum: None };
        dht.handle(now, Input::Request { request: Self::REQUEST, op, until: now + FETCH_TIMEOUT });
        true
    }

    fn retry_if_due(&mut self, now: Moment, unavailable_members: usize) {
        if self.unavailable_members != unavailable_members {
            self.unavailable_members = unavailable_members;
            self.retry_delay = RETRY_DELAY_MIN;
        }
        if self.failed_at + self.retry_delay <= now {
            self.queued.clone_from(&self.unreachable);
            self.retry_delay = (2 * self.retry_delay).min(RETRY_DELAY_MAX);
        }
    }

    /// Whether a manifest can be given up as lost once the online members are in sync.
    pub(super) fn awaits_sync(&self) -> bool {
        self.is_loss_unconfirmed && !self.unreachable.is_empty()
    }

    /// Handles the answer to the open request. `is_in_sync` says whether the online members have the local
    /// keys.
    pub(super) fn on_reply(&mut self, now: Moment, reply: Reply, is_in_sync: bool, dht: &mut Dht) {
        let Some(manifest) = self.requested.take() else { return };
        if !self.known.contains(&manifest) {
            // Its version was deleted while the request was open.
            return;
        }

        let (pin, _) = manifest;
        self.unreachable.remove(&manifest);

        let is_absent =
            reply.unasked.is_empty() && reply.trace.iter().all(|asked| asked.status == AttemptStatus::Absent);
        if is_absent {
            self.is_loss_unconfirmed = !is_in_sync;
        }
        match reply.result {
            Ok(Outcome::Found(Some(Record { content: Content::Blob(bytes), .. }))) => {
                match (self.decode)(&bytes) {
                    Some(Children::Chunks(blobs)) => dht.handle(now, Input::Listed { pin, blobs }),
                    Some(Children::Manifests(lower)) => {
                        for hash in lower {
                            self.add((pin, hash));
                        }
                    }
                    None => {}
                }
            }
            // No owner has the manifest, so the file is lost and a retry is useless. That holds only while
            // this node is in sync. Otherwise a version that it doesn't know yet may have replaced the file.
            Ok(_) if is_absent && is_in_sync => {}
            _ => {
                self.unreachable.insert(manifest);
                self.failed_at = now;
            }
        }
    }
}
