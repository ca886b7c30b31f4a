//! What a member and a carrier of mail have in common: the names of letters, and the requests for them.
//!
//! A *carrier* is a relay server's disk, or a folder that another program brings to each laptop. It keeps *letters*,
//! which it can neither read nor forge ([`seal`]). The letters from one member to another are in a [`Mailbox`], to
//! which only the sender writes. A letter never changes, but it may arrive late, damaged, twice or never.
//! `lib/node/src/mail.rs` has the rules of the members.

pub mod quota;
pub mod seal;

use crate::{Generation, NodeId, OverlayId, codec, hex};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

/// The letters from one member to another. As the name of a directory, `FROM-TO`.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[display("{from}-{to}")]
pub struct Mailbox {
    pub from: NodeId,
    pub to: NodeId,
}

impl Mailbox {
    /// Whether `member` is the sender or the recipient.
    pub fn is_of(&self, member: NodeId) -> bool {
        self.from == member || self.to == member
    }
}

/// The name of an overlay's directory on a carrier. It doesn't show the id, from which a relay's key follows.
pub fn dir_name(overlay: OverlayId) -> String {
    let hash = blake3::derive_key("chinwag 2027 directory for mail", overlay.as_bytes());
    format!("chinwag-{}", hex::encode(&hash[..8]))
}

/// Tells the notes and parcels of one sender apart. A later letter has a higher one.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[display("{generation}-{number}")]
pub struct Serial {
    pub generation: Generation,
    pub number: u64,
}

/// The name of a letter in its mailbox, such as `parcel-1a2f3e9c0d4b5a67-12`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LetterName {
    /// It describes its sender.
    Note(Serial),
    /// It has writes.
    Parcel(Serial),
    /// It has one blob of a file. See [`MailboxKey::name_of`](seal::MailboxKey::name_of).
    Chunk([u8; 16]),
}

impl LetterName {
    pub fn is_chunk(&self) -> bool {
        matches!(self, LetterName::Chunk(_))
    }
}

/// The text is not exactly the name of a mailbox or of a letter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotMail;

impl FromStr for Mailbox {
    type Err = NotMail;
    fn from_str(text: &str) -> Result<Self, NotMail> {
        let (from, to) = text.split_once('-').ok_or(NotMail)?;
        Ok(Mailbox { from: from.parse().or(Err(NotMail))?, to: to.parse().or(Err(NotMail))? })
    }
}

impl Serial {
    fn parse(text: &str) -> Option<Self> {
        let (generation, number) = text.split_once('-')?;
        let generation = Generation::new(u64::from_str_radix(generation, 16).ok()?);
        Some(Serial { generation, number: number.parse().ok()? })
    }
}

impl fmt::Display for LetterName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LetterName::Note(serial) => write!(f, "note-{serial}"),
            LetterName::Parcel(serial) => write!(f, "parcel-{serial}"),
            LetterName::Chunk(hash) => write!(f, "chunk-{}", hex::encode(hash)),
        }
    }
}

impl FromStr for LetterName {
    type Err = NotMail;
    fn from_str(text: &str) -> Result<Self, NotMail> {
        let name = match text.split_once('-') {
            Some(("note", serial)) => Serial::parse(serial).map(LetterName::Note),
            Some(("parcel", serial)) => Serial::parse(serial).map(LetterName::Parcel),
            Some(("chunk", hash)) => hex::parse(hash).ok().map(LetterName::Chunk),
            _ => None,
        };
        // Numbers have several spellings, such as `07`, and a file with another one isn't ours.
        name.filter(|name| name.to_string() == text).ok_or(NotMail)
    }
}

/// A member's request to a carrier, which answers them in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Lists the mailboxes from and to the member.
    List,
    /// Stores a letter durably, in place of one with the same name.
    Put {
        mailbox: Mailbox,
        name: LetterName,
        letter: Sealed,
    },
    Get {
        mailbox: Mailbox,
        name: LetterName,
        part: Part,
    },
    /// Deletes those of these letters that exist.
    Delete {
        mailbox: Mailbox,
        names: Vec<LetterName>,
    },
}

impl Request {
    /// Whether a relay server takes this request from `member`. A recipient deletes the letters of a former member.
    pub fn is_allowed_for(&self, member: NodeId) -> bool {
        match self {
            Request::List => true,
            Request::Put { mailbox, .. } => mailbox.from == member,
            Request::Get { mailbox, .. } | Request::Delete { mailbox, .. } => mailbox.is_of(member),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// See [`Sealed::without_body`].
    Head,
    Whole,
}

/// The bytes of a letter. [`seal`] has their format.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Debug)]
#[debug("Sealed({} bytes)", _0.len())]
pub struct Sealed(#[serde(with = "codec::bytes")] pub Arc<[u8]>);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    Listed(Listing),
    /// A put or a delete is done.
    Done,
    /// `None` if there is no such letter.
    Read(Option<Sealed>),
    Refused(Refusal),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// The letters of each mailbox, with their sizes in bytes.
    pub mailboxes: Vec<(Mailbox, Vec<(LetterName, u32)>)>,
    /// See [`Quota::instalment_bytes`](quota::Quota::instalment_bytes).
    pub instalment_bytes: u64,
}

/// Why a carrier has not done what was asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
pub enum Refusal {
    /// The directory doesn't exist, as when a stick is unplugged.
    #[display("is not there")]
    Absent,
    #[display("is full")]
    Full,
    #[display("is busy")]
    Busy,
    #[display("is read-only, or belongs to another user")]
    Denied,
    #[display("has a failing disk")]
    Failed,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{BULK_FRAME_BYTES_MAX, LETTER_BYTES_MAX, LISTED_LETTERS_MAX, LISTED_MAILBOXES_MAX};

    const ADA: NodeId = NodeId::from_bytes([1; 32]);
    const BOB: NodeId = NodeId::from_bytes([2; 32]);
    const TO_BOB: Mailbox = Mailbox { from: ADA, to: BOB };

    #[test]
    fn only_the_exact_name_of_a_letter_is_one() {
        for name in ["note-1a2f-7", "parcel-0-0", "chunk-000102030405060708090a0b0c0d0e0f"] {
            assert_eq!(name.parse::<LetterName>().unwrap().to_string(), name);
        }
        let others = [
            "note-1a2f-7 (conflicted copy)",
            "note-1A2F-7",
            "note-1a2f-07",
            "note-1a2f-+7",
            "note-1a2f",
            "chunk-00",
            "",
        ];
        for name in others {
            assert_eq!(name.parse::<LetterName>(), Err(NotMail), "{name}");
        }
        assert_eq!(TO_BOB.to_string().parse(), Ok(TO_BOB));
        assert_eq!(format!("{TO_BOB} 2").parse::<Mailbox>(), Err(NotMail));
    }

    #[test]
    fn only_the_sender_puts_and_no_third_member_reads_or_deletes() {
        let name = LetterName::Chunk([0; 16]);
        let requests = [
            Request::Put { mailbox: TO_BOB, name, letter: Sealed(Arc::default()) },
            Request::Get { mailbox: TO_BOB, name, part: Part::Whole },
            Request::Delete { mailbox: TO_BOB, names: vec![name] },
        ];
        let allowed = |member| requests.each_ref().map(|request| request.is_allowed_for(member));
        assert_eq!(allowed(ADA), [true, true, true]);
        assert_eq!(allowed(BOB), [false, true, true]);
        assert_eq!(allowed(NodeId::from_bytes([3; 32])), [false, false, false]);
    }

    #[test]
    fn the_longest_listing_fits_a_frame() {
        let name = LetterName::Parcel(Serial { generation: Generation::new(u64::MAX), number: u64::MAX });
        let letters = vec![(name, LETTER_BYTES_MAX as u32); LISTED_LETTERS_MAX / LISTED_MAILBOXES_MAX];
        let listing =
            Listing { mailboxes: vec![(TO_BOB, letters); LISTED_MAILBOXES_MAX], instalment_bytes: u64::MAX };
        assert!(codec::encode(&Answer::Listed(listing)).len() + 100 < BULK_FRAME_BYTES_MAX);
    }
}
