//! The daemon's private decoders, accessible to the fuzz targets in `verify/fuzz/` only.
//!
//! Each function hands bytes to the very code that reads them in a running daemon, and gives back what was read in a
//! form that needs no type of this crate: mostly written again, so that a target can compare. Nothing here is stable.

use crate::net::mdns::packet::{self, Announcement, Message, Service};
use crate::store::members;
use crate::store::state::OpenInvite;
use crate::store::state::rows::Row;
use chinwag_api::{Failure, Token};
use chinwag_base::{Address, NodeId, OverlayId};
use std::path::Path;

pub use crate::doctor::quic::is_version_negotiation as quic_answer;
pub use crate::net::transport::exchange::reread as admission;
pub use crate::net::transport::frame::frames as lane;
pub use crate::store::data_dir::Credentials;

/// What a multicast packet says to the members of an overlay. The inner `None` is a question.
pub fn mdns(overlay: OverlayId, bytes: &[u8]) -> Option<Option<(NodeId, Vec<Address>)>> {
    packet::read(bytes, &Service::of(overlay)).map(|message| match message {
        Message::Question => None,
        Message::Announcement(Announcement { peer, addresses }) => Some((peer, addresses)),
    })
}

/// The packet that announces a member.
pub fn mdns_announcement(overlay: OverlayId, peer: NodeId, addresses: Vec<Address>) -> Vec<u8> {
    packet::announcement(&Service::of(overlay), "word", &Announcement { peer, addresses })
}

/// The packet that asks for members.
pub fn mdns_question(overlay: OverlayId) -> Vec<u8> {
    packet::question(&Service::of(overlay))
}

/// A row of the log, written again.
pub fn log_row(row: &[u8]) -> Option<Vec<u8>> {
    <(u64, chinwag_crdt::Row)>::from_row(row).ok().map(|row| row.to_row())
}

/// A piece of a cell, written again.
pub fn cell_row(row: &[u8]) -> Option<Vec<u8>> {
    <(chinwag_base::Key, u32, Vec<chinwag_crdt::Part>)>::from_row(row).ok().map(|piece| piece.to_row())
}

/// Decodes the file `members`, given without its first line, and encodes it again.
pub fn members_file(bytes: &[u8]) -> Option<Vec<u8>> {
    // After its first line, the file has the format of a row.
    members::decode(&[members::HEADER, bytes].concat()).ok().map(|contents| contents.to_row())
}

/// A row of the book of invites, written again.
pub fn invite_row(row: &[u8]) -> Option<Vec<u8>> {
    OpenInvite::from_row(row).ok().map(|invite| invite.to_row())
}

/// A row of the index of records under its place, written again.
pub fn record_row(place: &[u8], row: &[u8]) -> Option<Vec<u8>> {
    crate::store::dht::read_row(place, row).ok().map(|held| held.to_row())
}

/// The text of `overlay.toml`.
pub fn credentials(text: &str) -> Result<Credentials, String> {
    Credentials::parse(text)
}

/// The text of `overlay.toml`, from what it says.
pub fn papers_text(credentials: &Credentials) -> String {
    credentials.to_text()
}

/// The text of `config.toml`: whether it is one, or what is told to whoever wrote it.
pub fn config(text: &str) -> Result<(), Failure> {
    crate::config::File::parse(text, Path::new("config.toml")).map(|_| ())
}

/// Whether a text is a log filter.
pub fn log_filter(text: &str) -> bool {
    crate::events::log::parse(text).is_ok()
}

/// How many writes a token names, and the token of them.
pub fn token(text: &str) -> Option<(usize, String)> {
    // Several have no token that is theirs.
    if text.contains(',') {
        return None;
    }
    let dots = crate::ops::token::decode(&Token(text.to_owned())).ok()?;
    Some((dots.len(), crate::ops::token::encode(&dots).0))
}

/// The query of a request's path and query.
pub fn query<T: serde::de::DeserializeOwned>(path: &str) -> Option<T> {
    crate::http::parse_query(&path.parse().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Lane;
    use proptest::collection::vec;
    use proptest::prelude::*;

    /// The row of this body, with a checksum that is right.
    fn row(body: &[u8]) -> Vec<u8> {
        [&crc32fast::hash(body).to_le_bytes(), body].concat()
    }

    proptest! {
        /// What a short run of the fuzz targets looks for at length: bytes from outside are read or refused.
        #[test]
        fn any_bytes_are_read_or_refused(
            bytes in vec(prop_oneof![any::<u8>(), 0..4_u8], 0..300),
            text in "(.{0,60}|[0-9a-f+-]{0,90}|[a-z_]{1,9} = .{0,20})",
            step in 1_usize..9,
        ) {
            for of in Lane::ALL {
                let (frames, goodbye) = lane(of, &bytes, step);
                prop_assert!(frames.iter().all(|frame| (1..=of.frame_bytes_max()).contains(&frame.len())));
                prop_assert_eq!(lane(of, &bytes, usize::MAX), (frames, goodbye));
            }
            for read in [log_row, members_file, invite_row] {
                prop_assert_eq!(read(&bytes), None, "a checksum is not right by chance");
                if let Some(written) = read(&row(&bytes)) {
                    prop_assert_eq!(read(&written), Some(written));
                }
            }
            let _ = (record_row(&[0; 32], &row(&bytes)), admission(&bytes));
            let _ = (credentials(&text), config(&text), log_filter(&text), query::<chinwag_api::KeysQuery>(&text));
            if let Some((writes, token_again)) = token(&text) {
                prop_assert_eq!(token(&token_again), Some((writes, token_again)));
            }
        }
    }
}
