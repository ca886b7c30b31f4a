//! Chooses the blobs that belong in a mailbox.
//!
//! The recipient's note says which versions of files it knows, and what it [lacks](super::lacks) of them. The sender
//! keeps exactly the missing blobs in the mailbox, the small files and the manifests first. So a lost chunk returns,
//! and a file that doesn't fit moves in instalments.
//!
//! 1. A member sends the files that it has put. It sends another's file if the recipient knows that file, and has
//!    waited for a week, or if its author is no member any more.
//! 2. Where the recipient lacks the manifest, the sender leaves out the blobs of the versions with the same name or
//!    content that the recipient has. So a changed folder sends only its new chunks.

use super::Note;
use super::context::Context;
use super::inventory::{File, Inventory};
use super::lacks::Missing;
use super::letters::Letters;
use chinwag_base::limits::MAILBOX_CHUNKS_MAX;
use chinwag_base::mail::LetterName;
use chinwag_base::mail::seal::MailboxKey;
use chinwag_base::{BlobHash, FileName};
use std::collections::{BTreeMap, BTreeSet};

const AUTHOR_WAIT_MS: u64 = 7 * 24 * 3_600 * 1_000;

#[derive(Debug, Default)]
pub(super) struct Shipment {
    /// In the order in which they are posted.
    chunks: Vec<(LetterName, BlobHash)>,
    files: Vec<ShippedFile>,
}

#[derive(Debug)]
struct ShippedFile {
    name: FileName,
    /// The number of chunks up to its last one; `None` if they don't all fit.
    end: Option<usize>,
    /// Whether the sender has all that the recipient lacks.
    is_available: bool,
}

/// How far the files of a shipment have come.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FileProgress {
    pub(super) left: Vec<FileName>,
    pub(super) unsent: Vec<FileName>,
    pub(super) has_unavailable: bool,
}

impl Shipment {
    pub(super) fn new(cx: &Context<'_>, inventory: &Inventory, key: &MailboxKey, note: &Note) -> Self {
        let mut wanted = Vec::new();
        let mut had_contents = BTreeSet::new();
        let mut had_by_name: BTreeMap<&FileName, Vec<&File>> = BTreeMap::new();
        for file in inventory.files() {
            match file.missing_at(note) {
                Some(missing) if file.is_named && is_sent_by_us(cx, file, note) => {
                    wanted.push((file, missing))
                }
                Some(_) => {}
                None => {
                    had_contents.insert(file.version.hash);
                    had_by_name.entry(&file.version.name).or_default().push(file);
                }
            }
        }
        wanted.sort_by_key(|(file, _)| file.version.size);

        let mut shipment = Shipment::default();
        let mut chosen = BTreeSet::new();
        for (file, missing) in wanted {
            let name = file.version.name.clone();
            if shipment.chunks.len() == MAILBOX_CHUNKS_MAX {
                shipment.files.push(ShippedFile { name, end: None, is_available: true });
                continue;
            }
            let same = had_contents.contains(&file.version.hash).then_some(file);
            let similar = had_by_name.get(&name).into_iter().flatten().copied().chain(same);
            let (blobs, is_listed) = needed_blobs(inventory, file, missing, similar);
            let is_available = is_listed && blobs.iter().all(|hash| cx.dht.store().has_blob(*hash));

            let mut new =
                blobs.into_iter().filter(|hash| cx.dht.store().has_blob(*hash) && chosen.insert(*hash));
            let room = MAILBOX_CHUNKS_MAX - shipment.chunks.len();
            shipment.chunks.extend(new.by_ref().take(room).map(|hash| (key.name_of(hash), hash)));
            let end = new.next().is_none().then_some(shipment.chunks.len());
            shipment.files.push(ShippedFile { name, end, is_available });
        }
        shipment
    }

    pub(super) fn chunks(&self) -> &[(LetterName, BlobHash)] {
        &self.chunks
    }

    pub(super) fn progress(&self, posted: &Letters) -> FileProgress {
        let count = self.chunks.iter().take_while(|(name, _)| posted.contains(name)).count();
        let mut progress = FileProgress::default();
        for file in &self.files {
            let is_left = file.is_available && file.end.is_some_and(|end| end <= count);
            let names = if is_left { &mut progress.left } else { &mut progress.unsent };
            names.push(file.name.clone());
            progress.has_unavailable |= !file.is_available;
        }
        progress
    }
}

/// Applies rule 1.
fn is_sent_by_us(cx: &Context<'_>, file: &File, note: &Note) -> bool {
    let author = file.version.by;
    let has_waited =
        note.clock.covers(file.version.pin) && file.version.added.plus_ms(AUTHOR_WAIT_MS) <= cx.wall();
    let is_without_author = author == note.record.id() || !cx.membership.is_member(&author);
    author == cx.me() || file.is_whole() && (has_waited || is_without_author)
}

/// Applies rule 2. Also returns whether the sender knows all blobs of the file.
fn needed_blobs<'a>(
    inventory: &Inventory,
    file: &File,
    missing: &Missing,
    similar: impl Iterator<Item = &'a File>,
) -> (Vec<BlobHash>, bool) {
    let had = BTreeSet::from_iter(similar.flat_map(|other| inventory.blobs_of(other).blobs));
    let list = inventory.blobs_of(file);
    let mut needed = Vec::new();
    for (position, hash) in (0..).zip(list.blobs) {
        if missing.is_certain_at(position) || missing.is_unknown_at(position) && !had.contains(&hash) {
            needed.push(hash);
        }
    }
    (needed, list.unread.is_none())
}
