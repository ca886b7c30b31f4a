//! The frames between a member and a relay server.
//!
//! A frame is [`TAG`] and a message in bincode. A frame of members begins with the protocol's version instead,
//! so neither kind decodes as the other.

use chinwag_base::limits::BULK_FRAME_BYTES_MAX;
use chinwag_base::mail::{Answer, Request};
use chinwag_base::relay::Ticket;
use chinwag_base::{AccessChange, Lane, codec};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

const TAG: u8 = 0xf0;

/// A member's message to a relay server.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ToRelay {
    Ping {
        sequence: u64,
    },
    /// Changes of the access list: all of them on a new connection, and then each new one.
    AccessChanges(Vec<Arc<AccessChange>>),
    /// The tickets of the member's invites, in place of the earlier ones.
    Tickets(Vec<Ticket>),
    /// A request for the server's mailboxes. Its answer has the same number.
    Mail {
        number: u64,
        request: Request,
    },
}

/// A relay server's message to a member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum FromRelay {
    Pong {
        sequence: u64,
    },
    /// Changes of the access list: all that count on a new connection, and then each new one. A machine whose
    /// grant is void gets only the eviction or the leave that voids it.
    AccessChanges(Vec<Arc<AccessChange>>),
    Mail {
        number: u64,
        answer: Answer,
    },
    /// A mailbox to this member has changed.
    MailChanged,
    /// A part of a long frame has arrived. On a slow link the member's ping may be far behind it.
    Progress,
}

impl ToRelay {
    pub fn lane(&self) -> Lane {
        match self {
            ToRelay::Ping { .. } => Lane::Probe,
            ToRelay::AccessChanges(_) | ToRelay::Tickets(_) | ToRelay::Mail { .. } => Lane::Bulk,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        codec::encode(&(TAG, self))
    }

    /// `None` for any other frame.
    pub fn decode(frame: &[u8]) -> Option<Self> {
        decode(frame)
    }
}

impl FromRelay {
    pub fn lane(&self) -> Lane {
        match self {
            FromRelay::Pong { .. } => Lane::Probe,
            FromRelay::AccessChanges(_)
            | FromRelay::Mail { .. }
            | FromRelay::MailChanged
            | FromRelay::Progress => Lane::Bulk,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        codec::encode(&(TAG, self))
    }

    /// `None` for any other frame.
    pub fn decode(frame: &[u8]) -> Option<Self> {
        decode(frame)
    }
}

fn decode<T: DeserializeOwned>(frame: &[u8]) -> Option<T> {
    codec::decode::<BULK_FRAME_BYTES_MAX, T>(frame.strip_prefix(&[TAG])?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::{Keypair, Removal, WallTime};

    /// These frames have no version byte, because admission has compared the versions. So a change of these
    /// bytes needs a new version of the protocol.
    #[test]
    fn the_encoding_of_the_frames_is_that_of_this_protocol_version() {
        assert_eq!(ToRelay::Ping { sequence: 7 }.encode(), [0xf0, 0, 7]);
        assert_eq!(ToRelay::AccessChanges(Vec::new()).encode(), [0xf0, 1, 0]);
        assert_eq!(ToRelay::Tickets(Vec::new()).encode(), [0xf0, 2, 0]);
        assert_eq!(ToRelay::Mail { number: 7, request: Request::List }.encode(), [0xf0, 3, 7, 0]);
        assert_eq!(FromRelay::Pong { sequence: 7 }.encode(), [0xf0, 0, 7]);
        assert_eq!(FromRelay::Mail { number: 7, answer: Answer::Done }.encode(), [0xf0, 2, 7, 1]);
        assert_eq!(
            [FromRelay::MailChanged, FromRelay::Progress].map(|it| it.encode()),
            [[0xf0, 3], [0xf0, 4]]
        );

        let root = Keypair::from_secret([1; 32]);
        let removal = Removal::by_root(&root, root.id(), "bob".parse().unwrap(), WallTime::from_unix_ms(1));
        let expected = [&[0xf0, 1, 1, 0][..], &codec::encode(&removal)].concat();
        let changes = vec![Arc::new(AccessChange::Removal(removal))];
        assert_eq!(FromRelay::AccessChanges(changes).encode(), expected);
    }

    #[test]
    fn only_a_whole_frame_with_the_tag_is_decoded() {
        assert_eq!(ToRelay::decode(&[0xf0, 0, 7]), Some(ToRelay::Ping { sequence: 7 }));
        for frame in [&[][..], &[0xf0], &[0xf0, 0], &[0xf0, 0, 7, 0], &[0xf0, 9, 7], &[15, 0, 7]] {
            assert_eq!((ToRelay::decode(frame), FromRelay::decode(frame)), (None, None), "{frame:?}");
        }
    }
}
