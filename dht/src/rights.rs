//! What members may write: decided for the author of each part of a record, whichever peer sends it.

use crate::Dht;
use crate::record::{Content, Record};
use chinwag_base::{NodeId, Role};

impl Dht {
    /// Whether a node is known as a reader.
    pub(crate) fn is_reader(&self, node: &NodeId) -> bool {
        self.role_of(node) == Some(Role::Reader)
    }

    /// A node's role, if it is known. A connected peer that is not known as a member yet has the role that admission verified.
    pub(crate) fn role_of(&self, node: &NodeId) -> Option<Role> {
        let member = self.members.get(node).map(|member| member.role);
        member.or_else(|| self.peers.get(node).map(|peer| peer.role))
    }

    /// Whether what `author` has signed is accepted from `peer`. All decisions about an author's rights are made here.
    ///
    /// Most unknown authors are former members, whose values stay valid, or new ones, whose record hasn't arrived. Their values
    /// are accepted from peers that may write themselves, and so are those of a reader that once could write.
    fn may_write(&self, author: &NodeId, peer: &NodeId) -> bool {
        match self.role_of(author) {
            Some(role) if role.may_write() => true,
            Some(_) if !self.writers.contains(author) => false,
            _ => self.role_of(peer).is_some_and(Role::may_write),
        }
    }

    /// A record from a peer, without what its authors may not write; `None` if nothing is left. A blob has no author.
    pub(crate) fn permitted(&self, mut record: Record, from: &NodeId) -> Option<Record> {
        if let Content::Cell(cell) = &mut record.content {
            cell.retain(|author| self.may_write(author, from));
            if cell.is_empty() {
                return None;
            }
        }
        Some(record)
    }
}
