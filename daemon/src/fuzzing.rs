//! The daemon's private decoders, accessible to the fuzz targets in `verify/fuzz/` only.
//!
//! Each function passes its input to the decoder that a running daemon uses. Most encode the result again, so
//! that a target can check the round trip without private types. This is not a stable interface.

use crate::dns::Transport;
use chinwag_api::{Catalog, Failure, Token};
use chinwag_base::{Address, NodeId, OverlayId};
use chinwag_net::mdns::packet::{self, Announcement, Message, Service};
use chinwag_store::fuzzing::{RowKind, reencode};
use std::path::Path;

pub use crate::dns::sample::{catalog as dns_catalog, query as dns_query};
pub use crate::doctor::quic::is_version_negotiation as quic_answer;
pub use chinwag_net::transport::admission::exchange::reread as admission;
pub use chinwag_net::transport::lanes::frame::frames as lane;
pub use chinwag_store::Credentials;

/// The DNS server's reply to a datagram; `None` if it sends none.
pub fn dns(bytes: &[u8], catalog: Option<&Catalog>) -> Option<Vec<u8>> {
    crate::dns::reply(bytes, Transport::Udp, catalog)
}

/// Decodes an mDNS packet for `overlay`. Returns `Some(None)` for a query,
/// and `None` for a packet that is ignored.
pub fn mdns(overlay: OverlayId, bytes: &[u8]) -> Option<Option<(NodeId, Vec<Address>)>> {
    packet::read(bytes, &Service::of(overlay)).map(|message| match message {
        Message::Question => None,
        Message::Announcement(Announcement { peer, addresses }) => Some((peer, addresses)),
    })
}

/// Encodes the mDNS packet that announces a member.
pub fn mdns_announcement(overlay: OverlayId, peer: NodeId, addresses: Vec<Address>) -> Vec<u8> {
    packet::announcement(&Service::of(overlay), "word", &Announcement { peer, addresses })
}

/// Encodes the mDNS query for members.
pub fn mdns_question(overlay: OverlayId) -> Vec<u8> {
    packet::question(&Service::of(overlay))
}

/// Decodes a row of the store's log of writes, and encodes it again.
pub fn log_row(row: &[u8]) -> Option<Vec<u8>> {
    reencode(RowKind::Log, row)
}

/// Decodes a store row that holds a chunk of an encoded cell, and encodes it again.
pub fn cell_row(row: &[u8]) -> Option<Vec<u8>> {
    reencode(RowKind::Cell, row)
}

/// Decodes the file `members`, given without its first line, and encodes it again.
pub fn members_file(bytes: &[u8]) -> Option<Vec<u8>> {
    reencode(RowKind::Members, bytes)
}

/// Decodes the row of an open invite, and encodes it again.
pub fn invite_row(row: &[u8]) -> Option<Vec<u8>> {
    reencode(RowKind::Invite, row)
}

/// Decodes a row of the file `past`, and encodes it again.
pub fn past_row(row: &[u8]) -> Option<Vec<u8>> {
    reencode(RowKind::Past, row)
}

/// Decodes a row of the DHT's index that is stored under `id`, and encodes it again.
pub fn record_row(id: &[u8], row: &[u8]) -> Option<Vec<u8>> {
    reencode(RowKind::Record { id }, row)
}

/// The lines that `chinwag logs --all` prints for the events in a member's page.
pub fn log_page(events: &str, ahead_ms: i64) -> Vec<String> {
    use chinwag_api::log::{Layout, Reporters, Style};
    let page = chinwag_node::queries::EventPage { events: events.to_owned(), ..Default::default() };
    let page =
        crate::ops::monitoring::logs::shift(page, ahead_ms, chinwag_base::WallTime::from_unix_ms(1 << 40));
    let layout = Layout { style: Style::default(), columns: None, has_all_keys: false };
    page.events.iter().map(|event| layout.line("", event, &Reporters::of_log(Some("bob")))).collect()
}

/// Parses `overlay.toml`.
pub fn credentials(text: &str) -> Result<Credentials, String> {
    text.parse()
}

/// Formats `overlay.toml`.
pub fn credentials_text(credentials: &Credentials) -> String {
    credentials.to_string()
}

/// Parses `config.toml`, and returns the error that the user would see.
pub fn config(text: &str) -> Result<(), Failure> {
    crate::config::file::parse(text, Path::new("config.toml")).map(|_| ())
}

/// Whether `text` is a valid log filter.
pub fn log_filter(text: &str) -> bool {
    crate::config::log_filter::parse(text).is_ok()
}

/// Decodes a write token. Returns the number of its dots, and the token encoded again.
pub fn token(text: &str) -> Option<(usize, String)> {
    // A list of tokens can't be encoded as one token.
    if text.contains(',') {
        return None;
    }
    let dots = crate::ops::keys::token::decode(&Token::from(text.to_owned())).ok()?;
    Some((dots.len(), chinwag_api::convert::write_token(&dots).to_string()))
}

/// Parses the query string of a request target.
pub fn query<T: serde::de::DeserializeOwned>(path: &str) -> Option<T> {
    crate::http::parse_query(&path.parse().ok()?).ok()
}

/// Parses a request to Consul's API, and returns the error that the client would see.
pub fn consul_request(method: &str, target: &str, body: &[u8]) -> Result<(), String> {
    crate::http::parse_consul_request(method, target, body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_base::Lane;
    use proptest::collection::vec;
    use proptest::prelude::*;

    /// Prefixes `body` with its checksum.
    fn row(body: &[u8]) -> Vec<u8> {
        [&crc32fast::hash(body).to_le_bytes(), body].concat()
    }

    proptest! {
        #[test]
        fn a_consul_request_is_parsed_or_gets_an_error_of_one_line(
            method in "GET|PUT|DELETE|[A-Z]{1,4}",
            path in "(kv|agent|health|catalog|session)?(/(service|check|register|update|%0a|%ff|[a-z%]{0,3})){0,3}",
            query in "((index|wait|keys|recurse|tag|cas|%0a)(=[0-9]{0,21}[a-z.%-]{0,3})?&){0,3}",
            field in "Port|Tags|Meta|Weights|Address|Check|checks|[a-z_]{0,4}",
            value in r#"null|-?[0-9]{1,21}|"[ -~]{0,8}"|\[?\{"(ttl|http|passing|\\n)":("[0-9]{1,21}[a-z]{0,2}"|[0-9]{1,21})\}\]?"#,
        ) {
            let body = format!(r#"{{"Name":"web","{field}":{value}}}"#);
            for (method, path) in [(method.as_str(), path.as_str()), ("PUT", "agent/service/register")] {
                if let Err(text) = consul_request(method, &format!("/v1/{path}?{query}"), body.as_bytes()) {
                    prop_assert!(!text.is_empty() && !text.contains(char::is_control), "{:?}", text);
                }
            }
        }

        /// A quick version of the fuzz targets, for `cargo test`.
        #[test]
        fn decoders_never_panic_on_arbitrary_input(
            bytes in vec(prop_oneof![any::<u8>(), 0..4_u8], 0..300),
            text in "(.{0,60}|[0-9a-f+-]{0,90}|[a-z_]{1,9} = .{0,20})",
            step in 1_usize..9,
        ) {
            for kind in Lane::ALL {
                let (frames, goodbye) = lane(kind, &bytes, step);
                prop_assert!(frames.iter().all(|frame| (1..=kind.frame_bytes_max()).contains(&frame.len())));
                prop_assert_eq!(lane(kind, &bytes, usize::MAX), (frames, goodbye));
            }
            for read in [log_row, members_file, invite_row, past_row] {
                prop_assert_eq!(read(&bytes), None, "random bytes fail the checksum");
                if let Some(encoded) = read(&row(&bytes)) {
                    prop_assert_eq!(read(&encoded), Some(encoded));
                }
            }
            let _ = (record_row(&[0; 32], &row(&bytes)), admission(&bytes));
            let _ = (credentials(&text), config(&text), log_filter(&text), query::<chinwag_api::KeysQuery>(&text));
            if let Some((writes, encoded)) = token(&text) {
                prop_assert_eq!(token(&encoded), Some((writes, encoded)));
            }
        }
    }
}
