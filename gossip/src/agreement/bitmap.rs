//! A set of members that have the same state, with one bit for each member.
//!
//! If ada, bob and cleo are online and their ids have this order, the bits 0 and 2 stand for ada and cleo. A
//! node with another list of members would misread these bits, so each bitmap carries a digest of that list
//! and of the state, its *subject*. `agreement/echo` exchanges the bitmaps.

use crate::state::State;
use crate::{Member, Summary};
use chinwag_base::limits::MEMBERS_MAX;
use chinwag_base::{Digest, NodeId};
use serde::{Deserialize, Serialize};

/// The online members that are known to have one state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgreementBitmap {
    /// A digest of the state, and of the ids and generations of the online members.
    /// Bitmaps with different subjects say nothing about each other.
    subject: Digest,
    /// One bit for each online member, in id order.
    bits: Vec<u8>,
}

impl AgreementBitmap {
    /// A bitmap without bits, for the state of `summary` and the `online` members, in id order.
    pub(crate) fn empty_for<'a>(summary: &Summary, online: impl Iterator<Item = &'a Member>) -> Self {
        let mut subject = summary.both().to_bytes().to_vec();
        let mut count: usize = 0;
        for member in online {
            subject.extend_from_slice(member.node.as_bytes());
            subject.extend_from_slice(&member.generation.get().to_le_bytes());
            count += 1;
        }
        AgreementBitmap {
            subject: Digest::of("chinwag agreement", &subject),
            bits: vec![0; count.div_ceil(8)],
        }
    }

    /// A bitmap without bits for the local state, and the member of each bit.
    pub(crate) fn of_online(state: &State) -> (Self, Vec<NodeId>) {
        let online = || state.members().iter().filter(|member| member.state.is_online());
        let bitmap = AgreementBitmap::empty_for(&state.summary(), online());
        (bitmap, online().map(|member| member.node).collect())
    }

    pub(crate) fn subject(&self) -> Digest {
        self.subject
    }

    /// Whether the bitmap is longer than the largest overlay needs.
    pub(crate) fn is_too_long(&self) -> bool {
        self.bits.len() > MEMBERS_MAX.div_ceil(8)
    }

    pub(crate) fn insert(&mut self, index: usize) {
        self.bits[index / 8] |= 1 << (index % 8);
    }

    pub(crate) fn contains(&self, index: usize) -> bool {
        self.bits.get(index / 8).is_some_and(|byte| byte & (1 << (index % 8)) != 0)
    }

    /// Adds the members of `other`, unless it has another subject.
    pub(crate) fn merge(&mut self, other: &AgreementBitmap) {
        if self.subject != other.subject {
            return;
        }
        for (ours, theirs) in self.bits.iter_mut().zip(&other.bits) {
            *ours |= theirs;
        }
    }

    pub(crate) fn contains_all(&self, other: &AgreementBitmap) -> bool {
        self.subject == other.subject
            && self.bits.len() == other.bits.len()
            && self.bits.iter().zip(&other.bits).all(|(ours, theirs)| theirs & !ours == 0)
    }

    #[cfg(test)]
    pub(crate) fn into_parts(self) -> (Digest, Vec<u8>) {
        (self.subject, self.bits)
    }
}
