//! The content of letters, and the [`Job`]s that seal and open them on another thread.
//!
//! | letter | head | body |
//! |---|---|---|
//! | note | a [`Note`] | empty, and never read |
//! | parcel | a [`Head`] | a [`Body`] |
//! | chunk | empty | the bytes of a blob |

use super::lacks::Lacks;
use super::needs::Needs;
use chinwag_base::limits::LETTER_BYTES_MAX;
use chinwag_base::mail::seal::{MailboxKey, OpenError};
use chinwag_base::mail::{LetterName, Part, Sealed};
use chinwag_base::{AccessChange, Blob, NodeId, OverlayId, WallTime, codec};
use chinwag_crdt::{Bundle, Clock, Verifier};
use chinwag_membership::Record;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A member's description of itself.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Note {
    pub at: WallTime,
    /// The sender's record, which has its grant and its generation.
    pub record: Arc<Record>,
    /// The records of the other members, beginning with the recipient.
    pub others: Vec<Arc<Record>>,
    /// The whole access list.
    pub access: Vec<Arc<AccessChange>>,
    /// All writes on the sender's disk.
    pub clock: Clock,
    /// The recipient's letters that the sender can't open.
    pub refused: Vec<LetterName>,
    /// Whether the recipient lacks a write that is in neither the sender's log nor its parcels.
    pub must_meet: bool,
    /// `None` among so many members that not each one owns all chunks.
    pub lacks: Option<Lacks>,
}

/// The part of a parcel that decides whether it is applied.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Head {
    pub at: WallTime,
    pub needs: Needs,
    /// The writes in the body.
    pub brings: Clock,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Body {
    /// The whole access list, so that a changed password never arrives without the eviction before it.
    pub access: Vec<Arc<AccessChange>>,
    /// In the order of the sender's log.
    pub bundles: Vec<Arc<Bundle>>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Letter {
    Note(Arc<Note>),
    /// The body is `None` if only the head was read.
    Parcel(Arc<Head>, Option<Body>),
    Chunk(Blob),
}

/// Work that takes too long for the node's thread. Pass its result back as [`Input::Done`](super::Input::Done).
#[derive(Debug, Clone, PartialEq)]
pub struct Job {
    pub key: Arc<MailboxKey>,
    pub name: LetterName,
    pub work: Work,
}

#[derive(Debug, Clone, PartialEq)]
pub enum Work {
    Seal(Letter),
    /// Also checks the signatures in the letter.
    Open {
        letter: Sealed,
        part: Part,
        sender: NodeId,
        overlay: OverlayId,
        verifier: Verifier,
    },
}

#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    Sealed(Sealed),
    Opened(Result<Letter, OpenError>),
}

impl Job {
    pub fn run(&self) -> Outcome {
        match &self.work {
            Work::Seal(letter) => Outcome::Sealed(self.seal(letter)),
            Work::Open { letter, part, sender, overlay, verifier } => {
                let is_valid = |letter: &Letter| self.is_valid(letter, *sender, *overlay, verifier);
                let opened = self.open(letter, *part);
                Outcome::Opened(opened.and_then(|it| Some(it).filter(is_valid).ok_or(OpenError::Damaged)))
            }
        }
    }

    fn seal(&self, letter: &Letter) -> Sealed {
        match letter {
            Letter::Note(note) => self.key.seal(self.name, &codec::encode(note), &[]),
            Letter::Parcel(head, body) => {
                let body = body.as_ref().map(codec::encode).unwrap_or_default();
                self.key.seal(self.name, &codec::encode(head), &body)
            }
            Letter::Chunk(blob) => self.key.seal(self.name, &[], blob),
        }
    }

    fn open(&self, letter: &Sealed, part: Part) -> Result<Letter, OpenError> {
        let Job { key, name, .. } = self;
        Ok(match (name, part) {
            (LetterName::Note(_), _) => Letter::Note(decode(&key.open_head(*name, letter)?)?),
            (LetterName::Parcel(_), Part::Head) => {
                Letter::Parcel(decode(&key.open_head(*name, letter)?)?, None)
            }
            (LetterName::Parcel(_), Part::Whole) => {
                let (head, body) = key.open(*name, letter)?;
                Letter::Parcel(decode(&head)?, Some(decode(&body)?))
            }
            (LetterName::Chunk(_), _) => {
                let (_, body) = key.open(*name, letter)?;
                Letter::Chunk(Blob::new(body))
            }
        })
    }

    /// Whether the letter is what its name and its head say. Any node can seal a letter that opens.
    fn is_valid(&self, letter: &Letter, sender: NodeId, overlay: OverlayId, verifier: &Verifier) -> bool {
        match letter {
            Letter::Note(note) => {
                let generation = note.record.statement().generation;
                matches!(self.name, LetterName::Note(serial) if serial.generation == generation)
                    && note.record.id() == sender
                    && note.record.verify(overlay).is_ok()
            }
            Letter::Parcel(_, None) => true,
            Letter::Parcel(head, Some(body)) => {
                head.brings == dots_of(&body.bundles) && verifier.verify_all(&body.bundles, overlay)
            }
            Letter::Chunk(blob) => self.key.name_of(blob.hash()) == self.name,
        }
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, OpenError> {
    codec::decode::<LETTER_BYTES_MAX, T>(bytes).or(Err(OpenError::Damaged))
}

pub(super) fn dots_of(bundles: &[Arc<Bundle>]) -> Clock {
    let mut dots = Clock::new();
    for bundle in bundles {
        let first = bundle.first();
        let further = bundle.entries().len() as u64 - 1;
        dots.insert_run(first.replica, first.counter, first.counter + further);
    }
    dots
}
