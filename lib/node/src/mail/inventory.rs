//! The versions of files that this node knows, and which of their blobs it has.
//!
//! The keys under `_files/` name each version's top manifest (see [`crate::files`]). The inventory reads the manifests
//! from the local disk, once in a process, and looks up each listed blob in the DHT's index. It does so in small
//! steps, and is *settled* when none is left.

use super::Note;
use super::context::Context;
use super::lacks::{Lacks, Missing};
use crate::files::{self, Children, FileVersion, ManifestDecoder};
use chinwag_base::limits::LISTED_BLOBS_MAX;
use chinwag_base::{Blob, BlobHash, Digest, Moment};
use chinwag_crdt::{Dot, Replica};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The blobs after which a step ends. Each takes about a microsecond.
const STEP_BLOBS: usize = 8_192;
/// The pause before the next scan or check, for each version and blob of the last one.
const PAUSE_PER_ITEM: Duration = Duration::from_micros(20);
const READS_MAX: usize = 16;

#[derive(Debug)]
pub(super) struct Inventory {
    decode: ManifestDecoder,
    /// The digest of the files' keys at the last scan.
    scanned: Option<Digest>,
    /// The named and the removed versions, by pin.
    files: BTreeMap<Dot, File>,
    /// The pins of the unfinished puts.
    uploads: Vec<Dot>,
    /// `None` for a manifest that is unreadable, or doesn't fit.
    manifests: BTreeMap<BlobHash, Option<Children>>,
    listed_blobs: usize,
    /// The open reads of manifests by number, each with the version that waits for it.
    reads: BTreeMap<u64, (BlobHash, Dot)>,
    unchecked: BTreeSet<Dot>,
    /// The number of stored blobs when the last check began.
    checked_blobs: usize,
    next_check: Moment,
    is_settled: bool,
    /// Rises each time that the inventory settles.
    version: u64,
}

#[derive(Debug)]
pub(super) struct File {
    pub(super) version: FileVersion,
    pub(super) is_named: bool,
    missing: Missing,
}

impl File {
    pub(super) fn is_whole(&self) -> bool {
        self.missing.is_empty()
    }

    /// What the sender of `note` lacks of this version.
    pub(super) fn missing_at<'a>(&self, note: &'a Note) -> Option<&'a Missing> {
        let FileVersion { pin, by, .. } = self.version;
        let knows_it = note.clock.covers(pin) || by == note.record.id();
        match &note.lacks {
            Some(lacks) if knows_it => lacks.of(pin),
            _ => Some(const { &Missing::ALL }),
        }
    }
}

/// The blobs of a version, in the order of [`Missing`].
pub(super) struct BlobList {
    pub(super) blobs: Vec<BlobHash>,
    /// The first manifest whose children aren't known, so that the list ends early.
    pub(super) unread: Option<BlobHash>,
}

impl Inventory {
    pub(super) fn new(decode: ManifestDecoder) -> Self {
        Inventory {
            decode,
            scanned: None,
            files: BTreeMap::new(),
            uploads: Vec::new(),
            manifests: BTreeMap::new(),
            listed_blobs: 0,
            reads: BTreeMap::new(),
            unchecked: BTreeSet::new(),
            checked_blobs: 0,
            next_check: Moment::ZERO,
            is_settled: false,
            version: 0,
        }
    }

    /// Does the next step. While the mail `is_fetching` blobs, they are counted only at the end.
    pub(super) fn advance(&mut self, cx: &mut Context<'_>, is_fetching: bool) {
        let digest = cx.gossip.replica().files_digest();
        let blobs = cx.dht.store().usage().blobs;
        let mut is_current = self.scanned == Some(digest) && (blobs == self.checked_blobs || is_fetching);
        let has_work = !is_current || !self.is_settled;
        if !is_current
            && self.unchecked.is_empty()
            && self.reads.is_empty()
            && cx.has_reached(self.next_check)
        {
            self.begin_check(cx, blobs);
            is_current = true;
        }
        self.check(cx);
        self.is_settled = is_current && self.unchecked.is_empty() && self.reads.is_empty();
        self.version += u64::from(has_work && self.is_settled);
    }

    fn begin_check(&mut self, cx: &Context<'_>, blobs: usize) {
        let replica = cx.gossip.replica();
        if self.scanned.replace(replica.files_digest()) != Some(replica.files_digest()) {
            let mut before = std::mem::take(&mut self.files);
            for is_named in [false, true] {
                for version in files::list_stored(replica, !is_named) {
                    let known = before.remove(&version.pin).filter(|file| file.version.hash == version.hash);
                    let missing = known.map_or(Missing::ALL, |file| file.missing);
                    self.files.insert(version.pin, File { version, is_named, missing });
                }
            }
            self.uploads = files::unfinished_pins(replica);
            if !before.is_empty() {
                self.forget_unused_manifests();
            }
        }

        // Damage or a collection may have taken a blob of any version.
        let has_lost_blobs = blobs < std::mem::replace(&mut self.checked_blobs, blobs);
        let doubtful = self.files.iter().filter(|(_, file)| has_lost_blobs || !file.is_whole());
        self.unchecked = doubtful.map(|(pin, _)| *pin).collect();
        self.manifests.retain(|_, children| children.is_some());
        self.next_check = cx.now + PAUSE_PER_ITEM * self.files.len() as u32;
    }

    /// Makes the next check look at all versions, because a blob is lost.
    pub(super) fn on_blob_lost(&mut self) {
        self.checked_blobs = usize::MAX;
    }

    fn forget_unused_manifests(&mut self) {
        let mut before = std::mem::take(&mut self.manifests);
        let mut used = Vec::from_iter(self.files.values().map(|file| file.version.hash));
        self.listed_blobs = 0;
        while let Some(hash) = used.pop() {
            if let Some(children) = before.remove(&hash).flatten() {
                if let Children::Manifests(lower) = &children {
                    used.extend(lower);
                }
                self.remember(hash, Some(children));
            }
        }
    }

    fn check(&mut self, cx: &mut Context<'_>) {
        let mut looked_up = 0;
        while self.reads.len() < READS_MAX
            && let Some(pin) = self.unchecked.pop_first()
        {
            looked_up += self.check_file(cx, pin);
            if looked_up >= STEP_BLOBS {
                cx.continue_at(cx.now + Duration::from_millis(1));
                break;
            }
        }
        self.next_check += PAUSE_PER_ITEM * looked_up as u32;
    }

    /// Returns the number of blobs that it has looked up.
    fn check_file(&mut self, cx: &mut Context<'_>, pin: Dot) -> usize {
        let Some(file) = self.files.get(&pin) else { return 0 };
        let BlobList { blobs, unread } = self.blobs_of(file);
        let is_stored = |hash: &BlobHash| cx.dht.store().has_blob(*hash);
        if let Some(manifest) = unread.filter(|hash| is_stored(hash) && !self.manifests.contains_key(hash)) {
            let number = cx.next_number();
            self.reads.insert(number, (manifest, pin));
            cx.read_blob(number, manifest);
            return 0;
        }

        let positions = (0..).zip(&blobs).filter(|(_, hash)| !is_stored(hash)).map(|(position, _)| position);
        let missing = Missing::new(positions, unread.map(|_| blobs.len() as u32));
        self.files.entry(pin).and_modify(|file| file.missing = missing);
        blobs.len()
    }

    /// Returns false if the inventory hasn't asked for this blob.
    pub(super) fn on_blob_read(&mut self, number: u64, blob: Option<&Blob>) -> bool {
        let Some((hash, pin)) = self.reads.remove(&number) else { return false };
        if !self.manifests.contains_key(&hash) {
            let children = blob.and_then(|blob| (self.decode)(blob));
            self.remember(hash, children);
        }
        self.unchecked.insert(pin);
        true
    }

    fn remember(&mut self, hash: BlobHash, mut children: Option<Children>) {
        children.take_if(|it| self.listed_blobs + it.hashes().len() > LISTED_BLOBS_MAX);
        self.listed_blobs += children.as_ref().map_or(0, |it| it.hashes().len());
        self.manifests.insert(hash, children);
    }
}

/// Queries.
impl Inventory {
    /// `None` while the inventory isn't settled.
    pub(super) fn version(&self) -> Option<u64> {
        self.is_settled.then_some(self.version)
    }

    pub(super) fn has_scanned(&self, replica: &Replica) -> bool {
        self.scanned == Some(replica.files_digest())
    }

    pub(super) fn files(&self) -> impl Iterator<Item = &File> {
        self.files.values()
    }

    pub(super) fn blobs_of(&self, file: &File) -> BlobList {
        let mut blobs = vec![file.version.hash];
        let mut manifests = 1;
        let mut next = 0;
        // A few forged manifests could list each other any number of times.
        while next < manifests {
            let children = self.manifests.get(&blobs[next]).and_then(Option::as_ref);
            let Some(children) = children.filter(|_| blobs.len() < LISTED_BLOBS_MAX) else {
                return BlobList { unread: Some(blobs[next]), blobs };
            };
            blobs.extend(children.hashes());
            if let Children::Manifests(_) = children {
                manifests = blobs.len();
            }
            next += 1;
        }
        BlobList { blobs, unread: None }
    }

    /// No member sends the blobs of a removed version, so the details of those would only cause notes.
    pub(super) fn lacks(&self) -> Lacks {
        let mut lacks = BTreeMap::from_iter(self.uploads.iter().map(|pin| (*pin, Missing::ALL)));
        for (pin, file) in self.files.iter().filter(|(_, file)| !file.is_whole()) {
            lacks.insert(*pin, if file.is_named { file.missing.clone() } else { Missing::ALL });
        }
        Lacks::new(lacks)
    }
}
