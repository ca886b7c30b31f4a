//! The API's paths, and percent-encoding for their segments and queries.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::borrow::Cow;

/// `GET`: [`Index`](crate::Index).
pub const ROOT: &str = "/";
/// `GET`: [`Index`](crate::Index).
pub const V1: &str = "/v1";
/// `GET`: [`Version`](crate::Version).
pub const VERSION: &str = "/v1/version";
/// `GET`: [`Status`](crate::Status).
pub const STATUS: &str = "/v1/status";
/// `GET`: [`Convergence`](crate::Convergence), sent once the members have converged or the request times out.
pub const CONVERGENCE: &str = "/v1/convergence";
/// `GET`: [`Members`](crate::Members).
pub const MEMBERS: &str = "/v1/members";
/// `GET`, followed by a slash and the escaped name or id of a member: [`Explanation`](crate::Explanation).
pub const EXPLAIN: &str = "/v1/explain";
/// `GET`: [`Reach`](crate::Reach).
pub const REACH: &str = "/v1/reach";
/// `GET`: [`History`](crate::History).
pub const HISTORY: &str = "/v1/history";
/// `GET`: [`Writes`](crate::Writes).
pub const WRITES: &str = "/v1/writes";
/// `GET`: [`Cells`](crate::Cells). Followed by a slash and the escaped key: [`Cell`](crate::Cell).
pub const CELLS: &str = "/v1/cells";
/// `GET`: [`Keys`](crate::Keys). Followed by a slash and the key: the plain value for `GET`, and
/// [`WriteReply`](crate::WriteReply) for `PUT` and `DELETE`.
pub const KEYS: &str = "/v1/keys";
/// `POST`: [`WriteReply`](crate::WriteReply).
pub const WRITE: &str = "/v1/write";
/// `POST` an export: [`Imported`](crate::Imported).
pub const IMPORT: &str = "/v1/import";
/// `GET`: server-sent [`WatchItem`](crate::WatchItem).
pub const WATCH: &str = "/v1/watch";
/// `GET`: server-sent [`NodeEvent`](crate::NodeEvent).
pub const EVENTS: &str = "/v1/events";
/// `GET`, followed by a slash and the escaped name or id of a member: [`LogPage`](crate::LogPage).
pub const LOGS: &str = "/v1/logs";
/// `GET`: [`Catalog`](crate::Catalog). Followed by a slash and the escaped id: [`Instance`](crate::Instance)
/// for `PUT`, and [`Deregistered`](crate::Deregistered) for `DELETE`.
pub const SERVICES: &str = "/v1/services";
/// `POST`: [`InitReply`](crate::InitReply).
pub const INIT: &str = "/v1/init";
/// `POST`: [`InviteReply`](crate::InviteReply).
pub const INVITE: &str = "/v1/invite";
/// `POST`: [`JoinReply`](crate::JoinReply).
pub const JOIN: &str = "/v1/join";
/// `GET`: [`PendingHandoff`](crate::PendingHandoff). `POST`: [`LeaveReply`](crate::LeaveReply).
pub const LEAVE: &str = "/v1/leave";
/// `POST`: [`StopReply`](crate::StopReply).
pub const STOP: &str = "/v1/stop";
/// `GET`: [`Settings`](crate::Settings).
pub const CONFIG: &str = "/v1/config";
/// `POST`: [`Settings`](crate::Settings).
pub const CONFIG_RELOAD: &str = "/v1/config/reload";
/// `GET`: [`Doctor`](crate::Doctor).
pub const DOCTOR: &str = "/v1/doctor";
/// `GET`: [`Check`](crate::Check).
pub const CHECK: &str = "/v1/check";
/// `GET`: [`Grants`](crate::Grants). `POST`: [`GrantRow`](crate::GrantRow).
pub const GRANTS: &str = "/v1/grants";
/// `POST`: [`Evicted`](crate::Evicted).
pub const EVICT: &str = "/v1/evict";
/// `GET`, followed by a slash and the escaped name or id of a member: [`Diff`](crate::Diff).
pub const DIFF: &str = "/v1/diff";
/// `GET`, followed by the escaped key and each escaped field name as path segments: [`Trace`](crate::Trace).
pub const TRACE: &str = "/v1/trace";
/// Followed by the escaped key and each escaped field name as path segments: [`Past`](crate::Past) for `GET`,
/// and [`PastCleared`](crate::PastCleared) for `DELETE`.
pub const PAST: &str = "/v1/past";
/// `POST`: [`LossAccepted`](crate::LossAccepted).
pub const ACCEPT_LOSS: &str = "/v1/accept-loss";
/// `POST`: [`Compacted`](crate::Compacted).
pub const COMPACT: &str = "/v1/compact";
/// `POST`: [`SnapshotTaken`](crate::SnapshotTaken).
pub const SNAPSHOT: &str = "/v1/snapshot";
/// `GET`: [`Files`](crate::Files). Followed by a slash and the escaped name: the bytes for `GET`,
/// [`FileStored`](crate::FileStored) for `PUT`, and [`FileRemoved`](crate::FileRemoved) for `DELETE`.
pub const FILES: &str = "/v1/files";
/// `POST`: [`DhtWritten`](crate::DhtWritten).
pub const DHT_WRITE: &str = "/v1/dht/write";
/// `GET`, followed by a slash and the escaped key: [`DhtCell`](crate::DhtCell).
pub const DHT_CELLS: &str = "/v1/dht/cells";
/// `GET`, followed by a slash and the escaped key: [`DhtFound`](crate::DhtFound).
pub const DHT_FIND_CELL: &str = "/v1/dht/find/cell";
/// `GET`, followed by a slash and the hash: [`DhtFound`](crate::DhtFound).
pub const DHT_FIND_BLOB: &str = "/v1/dht/find/blob";
/// `POST` raw bytes: [`DhtBlob`](crate::DhtBlob). `GET`, followed by a slash and the hash: raw bytes.
pub const DHT_BLOBS: &str = "/v1/dht/blobs";
/// `GET`: [`DhtPositions`](crate::DhtPositions).
pub const DHT_POSITIONS: &str = "/v1/dht/positions";
/// `GET`: [`DhtBuckets`](crate::DhtBuckets).
pub const DHT_BUCKETS: &str = "/v1/dht/buckets";
/// `GET`: [`DhtRecords`](crate::DhtRecords).
pub const DHT_RECORDS: &str = "/v1/dht/records";
/// `POST`: [`LabCut`](crate::LabCut). Only daemons started by `chinwag lab` serve this path.
pub const LAB_CUT: &str = "/v1/lab/cut";
/// `GET`: [`Health`](crate::Health).
pub const HEALTHZ: &str = "/healthz";
/// `GET`: [`Health`](crate::Health).
pub const READYZ: &str = "/readyz";

/// `GET`: OpenMetrics text.
pub const METRICS: &str = "/metrics";

/// The URL path of a key's cell, or of one of its fields.
/// Slashes in names are escaped too, so that each name is one segment.
pub fn cell(key: &str, field: &[String]) -> String {
    key_path(CELLS, key, field)
}

/// The URL path of a file.
pub fn file(name: &str) -> String {
    key_path(FILES, name, &[])
}

/// The URL path of the trace of a key, or of one of its fields.
pub fn trace(key: &str, field: &[String]) -> String {
    key_path(TRACE, key, field)
}

/// The URL path of the past of a key, or of one of its fields.
pub fn past(key: &str, field: &[String]) -> String {
    key_path(PAST, key, field)
}

fn key_path(base: &str, key: &str, field: &[String]) -> String {
    let fields: String = field.iter().map(|name| format!("/{}", escape(name))).collect();
    format!("{base}/{}{fields}", escape(key))
}

/// Parses the key and the field path from a cell's path; `None` if there is no key,
/// or an escape is malformed.
pub fn parse_cell_path(path: &str) -> Option<(String, Vec<String>)> {
    parse_key_path(CELLS, path)
}

/// Like [`parse_cell_path`], for a trace's path.
pub fn parse_trace_path(path: &str) -> Option<(String, Vec<String>)> {
    parse_key_path(TRACE, path)
}

/// Like [`parse_cell_path`], for the path of a key's past.
pub fn parse_past_path(path: &str) -> Option<(String, Vec<String>)> {
    parse_key_path(PAST, path)
}

fn parse_key_path(base: &str, path: &str) -> Option<(String, Vec<String>)> {
    let mut names = path.strip_prefix(base)?.strip_prefix('/')?.split('/').map(unescape);
    let key = names.next()??.into_owned();
    let field = names.map(|name| name.map(Cow::into_owned)).collect::<Option<_>>()?;
    Some((key, field))
}

/// Percent-encodes all but RFC 3986's unreserved characters.
pub fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Reverses [`escape`]. `None` for a malformed escape, or if the result is not UTF-8.
pub fn unescape(text: &str) -> Option<Cow<'_, str>> {
    // `percent_encoding` passes a malformed escape through unchanged, which would give a key two spellings.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return None;
    }
    percent_decode_str(text).decode_utf8().ok()
}

/// Encodes the fields as a query string with its `?`; empty if no field has a value.
/// A true flag is encoded as its bare name.
pub fn query(fields: &impl Serialize) -> String {
    let fields = serde_json::to_value(fields).expect("a query encodes, because its fields are plain values");
    let mut text = String::new();
    for (name, value) in fields.as_object().into_iter().flatten() {
        let value = match value {
            Value::Null | Value::Bool(false) => continue,
            Value::Bool(true) => String::new(),
            Value::String(value) => format!("={}", escape(value)),
            value => format!("={value}"),
        };
        text += &format!("{}{name}{value}", if text.is_empty() { '?' } else { '&' });
    }
    text
}

/// Parses a query flag. A bare name means true.
pub(crate) fn flag<'de, D: Deserializer<'de>>(d: D) -> Result<bool, D::Error> {
    match String::deserialize(d)?.as_str() {
        "" | "1" | "true" | "yes" => Ok(true),
        "0" | "false" | "no" => Ok(false),
        _ => Err(serde::de::Error::custom("expected a flag: nothing, true or false")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CellQuery, Token};
    use proptest::prelude::*;

    #[test]
    fn an_escaped_key_is_one_path_segment() {
        assert_eq!(cell("app/größe ?", &[]), "/v1/cells/app%2Fgr%C3%B6%C3%9Fe%20%3F");
        let field = ["a/b".to_owned(), "c".to_owned()];
        assert_eq!(cell("k", &field), "/v1/cells/k/a%2Fb/c");
        assert_eq!(parse_cell_path("/v1/cells/k/a%2Fb/c"), Some(("k".into(), field.clone().into())));
        assert_eq!(parse_trace_path(&trace("k", &field)), Some(("k".into(), field.into())));
        for bad in ["/v1/cells", "/v1/cells/%", "/v1/cells/k/%f"] {
            assert_eq!(parse_cell_path(bad), None, "{bad}");
        }
        assert_eq!(unescape("app%2fa").as_deref(), Some("app/a"));
        for bad in ["%", "%2", "%zz", "%ff"] {
            assert_eq!(unescape(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_query_omits_absent_fields() {
        let mut fields = CellQuery::default();
        assert_eq!(query(&fields), "");
        fields.siblings = true;
        fields.token = Some(Token("a&b".into()));
        assert_eq!(query(&fields), "?siblings&token=a%26b");
    }

    proptest! {
        #[test]
        fn percent_encoding_round_trips(text in "\\PC{0,40}") {
            let escaped = escape(&text);
            prop_assert_eq!(unescape(&escaped), Some(text.into()));
        }

        #[test]
        fn unescape_never_panics(text in ".{0,40}") {
            let _ = unescape(&text);
        }
    }
}
