//! The letters of one mailbox, as far as this node has listed and read them.

use super::letter::{Head, Note};
use super::walk::Parcel;
use chinwag_base::limits::MAILBOX_PARCEL_BYTES_MAX;
use chinwag_base::mail::seal::OpenError;
use chinwag_base::mail::{LetterName, Serial};
use chinwag_base::{Generation, WallTime};
use chinwag_crdt::Clock;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Chunks sort after all other letters.
const FIRST_CHUNK: LetterName = LetterName::Chunk([0; 16]);
/// The size of the parcels whose heads are kept in memory. A folder keeps the replaced ones for a while.
const READ_PARCEL_BYTES_MAX: u64 = 2 * MAILBOX_PARCEL_BYTES_MAX;

/// Each letter with its size in bytes.
#[derive(Debug, Default)]
pub(super) struct Letters(BTreeMap<LetterName, (u32, Content)>);

#[derive(Debug, Clone)]
pub(super) enum Content {
    /// A chunk stays so, because its blob goes to the DHT.
    Unread,
    /// Reading or applying it has failed, which may be temporary.
    Postponed,
    Refused(OpenError),
    Note(Arc<Note>),
    Parcel(Arc<Head>),
}

/// What the letters of one process say about it.
pub(super) struct Word {
    pub(super) generation: Generation,
    pub(super) clock: Clock,
    pub(super) at: WallTime,
}

impl Letters {
    pub(super) const NONE: &Letters = &Letters(BTreeMap::new());

    /// Takes a listing. A letter with another size is read again, because it was still being copied. Returns whether
    /// anything has changed.
    pub(super) fn update(&mut self, listed: Vec<(LetterName, u32)>) -> bool {
        let mut before = std::mem::take(&mut self.0);
        let mut has_new = false;
        for (name, bytes) in listed {
            let known = before.remove(&name).filter(|(known_bytes, _)| *known_bytes == bytes);
            has_new |= known.is_none();
            self.0.insert(name, known.unwrap_or((bytes, Content::Unread)));
        }
        has_new || !before.is_empty()
    }

    pub(super) fn insert(&mut self, name: LetterName, bytes: u32, content: Content) {
        self.0.insert(name, (bytes, content));
    }

    pub(super) fn set(&mut self, name: LetterName, content: Content) {
        self.0.entry(name).and_modify(|(_, known)| *known = content);
    }

    pub(super) fn remove(&mut self, name: &LetterName) {
        self.0.remove(name);
    }

    /// Makes these letters unread again.
    pub(super) fn reread(&mut self, is_due: impl Fn(LetterName, &Content) -> bool) {
        for (name, (_, content)) in &mut self.0 {
            if is_due(*name, content) {
                *content = Content::Unread;
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a note or a parcel couldn't be read yet.
    pub(super) fn has_postponed(&self) -> bool {
        self.notes_and_parcels().any(|(_, _, content)| matches!(content, Content::Postponed))
    }

    pub(super) fn contains(&self, name: &LetterName) -> bool {
        self.0.contains_key(name)
    }

    /// The size of a letter that is still to be read.
    pub(super) fn unread_bytes(&self, name: &LetterName) -> Option<u32> {
        self.0.get(name).filter(|(_, content)| matches!(content, Content::Unread)).map(|(bytes, _)| *bytes)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = LetterName> {
        self.0.keys().copied()
    }

    pub(super) fn chunks(&self) -> impl Iterator<Item = LetterName> {
        self.0.range(FIRST_CHUNK..).map(|(name, _)| *name)
    }

    /// The parcels and then the notes, each with the newest first.
    pub(super) fn notes_and_parcels(&self) -> impl Iterator<Item = (LetterName, u32, &Content)> {
        self.0.range(..FIRST_CHUNK).rev().map(|(name, (bytes, content))| (*name, *bytes, content))
    }

    /// The newest note that has opened. It says all that the earlier ones do.
    pub(super) fn note(&self) -> Option<(Serial, &Arc<Note>)> {
        let notes = self.0.iter().take_while(|(name, _)| matches!(name, LetterName::Note(_)));
        let opened = notes.filter_map(|letter| match letter {
            (LetterName::Note(serial), (_, Content::Note(note))) => Some((*serial, note)),
            _ => None,
        });
        opened.last()
    }

    /// The parcels whose heads have opened, the newest first.
    pub(super) fn parcels(&self) -> impl Iterator<Item = Parcel<'_>> {
        self.notes_and_parcels().filter_map(|(name, bytes, content)| match content {
            Content::Parcel(head) => Some(Parcel { name, bytes, head }),
            _ => None,
        })
    }

    /// The newest unread note, unless a newer one has opened.
    pub(super) fn note_to_read(&self) -> Option<LetterName> {
        let is_candidate = |(name, _, content): &(LetterName, u32, &Content)| {
            matches!((name, content), (LetterName::Note(_), Content::Unread | Content::Note(_)))
        };
        let (name, _, content) = self.notes_and_parcels().find(is_candidate)?;
        matches!(content, Content::Unread).then_some(name)
    }

    pub(super) fn parcels_to_read(&self) -> Vec<LetterName> {
        let mut unread = Vec::new();
        let mut total_bytes = 0;
        for (name, bytes, content) in self.notes_and_parcels() {
            total_bytes += u64::from(bytes);
            if total_bytes <= READ_PARCEL_BYTES_MAX
                && matches!((name, content), (LetterName::Parcel(_), Content::Unread))
            {
                unread.push(name);
            }
        }
        unread
    }

    pub(super) fn refused(&self) -> impl Iterator<Item = (LetterName, OpenError)> {
        self.0.iter().filter_map(|(name, (_, content))| match content {
            Content::Refused(why) => Some((*name, *why)),
            _ => None,
        })
    }

    /// The clock of the newest note, with what the parcels of the same process bring.
    pub(super) fn word(&self) -> Option<Word> {
        let (Serial { generation, .. }, note) = self.note()?;
        let mut word = Word { generation, clock: note.clock.clone(), at: note.at };
        for parcel in self.parcels().filter(|parcel| is_of(parcel.name, generation)) {
            word.clock.merge(&parcel.head.brings);
            word.at = word.at.max(parcel.head.at);
        }
        Some(word)
    }
}

/// Whether the process `generation` has written the parcel `name`.
pub(super) fn is_of(name: LetterName, generation: Generation) -> bool {
    matches!(name, LetterName::Parcel(serial) if serial.generation == generation)
}
