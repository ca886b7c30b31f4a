//! Decides whether a carrier takes a further letter.
//!
//! Suppose that a film waits for a laptop that lies in a drawer. That must delay neither the keys for that laptop,
//! nor the mail of other members. So:
//!
//! 1. Chunks never take the last tenth of the room.
//! 2. The chunks of a mailbox may grow only while they are smaller than the room that is left for chunks. So one
//!    mailbox gets half of it, the next one a quarter, and so on. The same holds for notes and parcels.

use super::{LetterName, Mailbox};
use crate::limits::{CARRIER_MAILBOXES_MAX, LETTER_BYTES_MAX, MAILBOX_CHUNKS_MAX, MAILBOX_KEY_LETTERS_MAX};
use std::collections::BTreeMap;

#[derive(Debug, Clone)]
pub struct Quota {
    bytes_max: u64,
    mailboxes: BTreeMap<Mailbox, Usage>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Usage {
    keys: Letters,
    chunks: Letters,
}

#[derive(Debug, Clone, Copy, Default)]
struct Letters {
    count: usize,
    bytes: u64,
}

impl Usage {
    fn of_kind(&mut self, name: LetterName) -> &mut Letters {
        if name.is_chunk() { &mut self.chunks } else { &mut self.keys }
    }
}

impl Quota {
    pub fn new(bytes_max: u64) -> Self {
        Quota { bytes_max, mailboxes: BTreeMap::new() }
    }

    pub fn set_bytes_max(&mut self, bytes_max: u64) {
        self.bytes_max = bytes_max;
    }

    pub fn used_bytes(&self) -> u64 {
        self.mailboxes.values().map(|usage| usage.keys.bytes + usage.chunks.bytes).sum()
    }

    /// The size of the chunks that one mailbox can have while the others have none.
    pub fn instalment_bytes(&self) -> u64 {
        let by_count = (MAILBOX_CHUNKS_MAX * crate::limits::BLOB_BYTES_MAX) as u64;
        (self.chunk_bytes_max() / 2).min(by_count)
    }

    fn chunk_bytes_max(&self) -> u64 {
        self.bytes_max - self.bytes_max / 10
    }

    pub fn has_room(&self, mailbox: Mailbox, name: LetterName, bytes: usize) -> bool {
        let usage = self.mailboxes.get(&mailbox).copied();
        if bytes > LETTER_BYTES_MAX || usage.is_none() && self.mailboxes.len() >= CARRIER_MAILBOXES_MAX {
            return false;
        }
        let (count_max, bytes_max) = if name.is_chunk() {
            (MAILBOX_CHUNKS_MAX, self.chunk_bytes_max())
        } else {
            (MAILBOX_KEY_LETTERS_MAX, self.bytes_max)
        };
        let free = bytes_max.saturating_sub(self.used_bytes());
        let letters = *usage.unwrap_or_default().of_kind(name);
        letters.count < count_max && letters.bytes < free && bytes as u64 <= free
    }

    pub fn add(&mut self, mailbox: Mailbox, name: LetterName, bytes: u64) {
        let letters = self.mailboxes.entry(mailbox).or_default().of_kind(name);
        letters.count += 1;
        letters.bytes += bytes;
    }

    pub fn remove(&mut self, mailbox: Mailbox, name: LetterName, bytes: u64) {
        let Some(usage) = self.mailboxes.get_mut(&mailbox) else { return };
        let letters = usage.of_kind(name);
        letters.count = letters.count.saturating_sub(1);
        letters.bytes = letters.bytes.saturating_sub(bytes);
        if usage.keys.count + usage.chunks.count == 0 {
            self.mailboxes.remove(&mailbox);
        }
    }

    /// Forgets the letters of some mailboxes, before they are counted again.
    pub fn forget(&mut self, is_forgotten: impl Fn(&Mailbox) -> bool) {
        self.mailboxes.retain(|mailbox, _| !is_forgotten(mailbox));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mail::Serial;
    use crate::{Generation, NodeId};

    const CHUNK: LetterName = LetterName::Chunk([0; 16]);
    const PARCEL: LetterName = LetterName::Parcel(Serial { generation: Generation::new(1), number: 1 });

    fn mailbox(to: u8) -> Mailbox {
        Mailbox { from: NodeId::from_bytes([0; 32]), to: NodeId::from_bytes([to; 32]) }
    }

    /// Adds letters of ten bytes while there is room, and returns their size.
    fn fill(quota: &mut Quota, to: u8, name: LetterName) -> u64 {
        let before = quota.used_bytes();
        while quota.has_room(mailbox(to), name, 10) {
            quota.add(mailbox(to), name, 10);
        }
        quota.used_bytes() - before
    }

    #[test]
    fn a_full_mailbox_leaves_room_for_its_own_keys_and_for_other_mailboxes() {
        let mut quota = Quota::new(10_000);
        assert_eq!(fill(&mut quota, 1, CHUNK), quota.instalment_bytes());
        assert_eq!(fill(&mut quota, 2, CHUNK), 2_250);
        for to in 3..30 {
            fill(&mut quota, to, CHUNK);
        }
        assert_eq!(quota.used_bytes(), 9_000);
        assert_eq!(fill(&mut quota, 1, PARCEL), 500);
    }

    #[test]
    fn small_letters_are_bounded_by_their_number_and_a_deletion_makes_room() {
        let mut quota = Quota::new(u64::MAX);
        assert_eq!(fill(&mut quota, 1, PARCEL), 10 * MAILBOX_KEY_LETTERS_MAX as u64);
        quota.remove(mailbox(1), PARCEL, 10);
        assert_eq!(fill(&mut quota, 1, PARCEL), 10);
        assert!(!quota.has_room(mailbox(1), CHUNK, LETTER_BYTES_MAX + 1));
    }
}
