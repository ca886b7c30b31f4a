//! The API's paths, and percent-encoding for their segments and queries.
//!
//! All that follows a route for keys, such as [`KEYS`], is the key, with its slashes. A field of a map
//! is in the query, with one `field` for each level: `/v1/keys/user/7?field=address&field=city`.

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
pub const TIMELINE: &str = "/v1/timeline";
/// `GET`: [`Writes`](crate::Writes).
pub const WRITES: &str = "/v1/writes";
/// `GET`: [`Keys`](crate::Keys), or with `?values` [`Cells`](crate::Cells).
///
/// Followed by a slash and the key: for `GET` the plain value, or with `?json` a [`Cell`](crate::Cell);
/// for `PUT` and `DELETE` a [`WriteReply`](crate::WriteReply).
pub const KEYS: &str = "/v1/keys";
/// `POST`: [`WriteReply`](crate::WriteReply).
pub const WRITE: &str = "/v1/write";
/// `POST` a [`DeleteRequest`](crate::DeleteRequest): [`WriteReply`](crate::WriteReply).
pub const DELETE: &str = "/v1/delete";
/// `POST`: [`Barrier`](crate::Barrier).
pub const BARRIER: &str = "/v1/barrier";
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
/// `POST`: [`ConnectReply`](crate::ConnectReply).
pub const CONNECT: &str = "/v1/connect";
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
/// `GET`: [`Relays`](crate::Relays). `PUT` and `DELETE` with `/ADDRESS`: [`Relay`](crate::Relay).
pub const RELAYS: &str = "/v1/relays";
/// `GET`, followed by a slash and the escaped name or id of a member: [`Diff`](crate::Diff).
pub const DIFF: &str = "/v1/diff";
/// `GET`, followed by a slash and the key: [`Trace`](crate::Trace).
pub const TRACE: &str = "/v1/trace";
/// `GET`, followed by a slash and the key: [`Answers`](crate::Answers).
pub const ANSWERS: &str = "/v1/answers";
/// Followed by a slash and the key: [`Past`](crate::Past) for `GET`,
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

/// The path and query that read a key, or one of its fields, as JSON.
/// `options` is a [`CellQuery`](crate::CellQuery).
pub fn cell(key: &str, field: &[String], options: &impl Serialize) -> String {
    let mut all = vec!["json".to_owned()];
    all.extend(field_parameters(field));
    all.extend(parameters(options));
    format!("{KEYS}/{}{}", escape(key), join(&all))
}

/// The path and query of a page of keys with their values. `options` is a [`CellsQuery`](crate::CellsQuery).
pub fn cells(options: &impl Serialize) -> String {
    let mut all = vec!["values".to_owned()];
    all.extend(parameters(options));
    format!("{KEYS}{}", join(&all))
}

/// The URL path of a file.
pub fn file(name: &str) -> String {
    format!("{FILES}/{}", escape(name))
}

/// The path and query of the trace of a key, or of one of its fields.
pub fn trace(key: &str, field: &[String]) -> String {
    format!("{TRACE}/{}{}", escape(key), join(&field_parameters(field)))
}

/// The path and query of the members' answers about a key, or about one of its fields.
pub fn answers(key: &str, field: &[String]) -> String {
    format!("{ANSWERS}/{}{}", escape(key), join(&field_parameters(field)))
}

/// The path and query of the past of a key, or of one of its fields.
pub fn past(key: &str, field: &[String]) -> String {
    format!("{PAST}/{}{}", escape(key), join(&field_parameters(field)))
}

fn field_parameters(field: &[String]) -> Vec<String> {
    field.iter().map(|name| format!("field={}", escape(name))).collect()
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
    join(&parameters(fields))
}

fn parameters(fields: &impl Serialize) -> Vec<String> {
    let fields = serde_json::to_value(fields).expect("a query encodes, because its fields are plain values");
    let mut parameters = Vec::new();
    for (name, value) in fields.as_object().into_iter().flatten() {
        match value {
            Value::Null | Value::Bool(false) => {}
            Value::Bool(true) => parameters.push(name.clone()),
            Value::String(value) => parameters.push(format!("{name}={}", escape(value))),
            value => parameters.push(format!("{name}={value}")),
        }
    }
    parameters
}

fn join(parameters: &[String]) -> String {
    if parameters.is_empty() { String::new() } else { format!("?{}", parameters.join("&")) }
}

/// Parses the value of a query flag. A bare name has an empty value, which means true.
///
/// # Errors
/// A description of the valid values.
pub fn parse_flag(value: &str) -> Result<bool, &'static str> {
    match value {
        "" => Ok(true),
        _ => crate::human::parse_switch(value).map_err(|_| "expected a flag: nothing, true or false"),
    }
}

/// [`parse_flag`] for serde's `deserialize_with`.
pub(crate) fn flag<'de, D: Deserializer<'de>>(d: D) -> Result<bool, D::Error> {
    parse_flag(&String::deserialize(d)?).map_err(serde::de::Error::custom)
}

/// For serde's `deserialize_with`: a parameter that names a variant of `T`, in any letter case.
pub(crate) fn word<'de, D: Deserializer<'de>, T: Deserialize<'de>>(d: D) -> Result<T, D::Error> {
    variant_named(&String::deserialize(d)?)
}

/// Like [`word`], for an optional parameter.
pub(crate) fn optional_word<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    d: D,
) -> Result<Option<T>, D::Error> {
    Option::<String>::deserialize(d)?.as_deref().map(variant_named).transpose()
}

fn variant_named<'de, T: Deserialize<'de>, E: serde::de::Error>(word: &str) -> Result<T, E> {
    T::deserialize(serde::de::value::StringDeserializer::new(word.to_ascii_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CellQuery, Token};
    use proptest::prelude::*;

    #[test]
    fn an_escaped_key_is_one_path_segment() {
        let options = CellQuery::default();
        assert_eq!(cell("app/größe ?", &[], &options), "/v1/keys/app%2Fgr%C3%B6%C3%9Fe%20%3F?json");
        let field = ["a&b".to_owned(), "c".to_owned()];
        assert_eq!(cell("k", &field, &options), "/v1/keys/k?json&field=a%26b&field=c");
        assert_eq!(trace("k", &field), "/v1/trace/k?field=a%26b&field=c");
        assert_eq!(past("k", &[]), "/v1/past/k");
        assert_eq!(unescape("app%2fa").as_deref(), Some("app/a"));
        for bad in ["%", "%2", "%zz", "%ff"] {
            assert_eq!(unescape(bad), None, "{bad}");
        }
    }

    #[test]
    fn the_words_of_a_query_may_have_any_letter_case() {
        let import: crate::ImportQuery =
            serde_json::from_str(r#"{"existing":"SKIP","format":"Env"}"#).unwrap();
        assert_eq!((import.existing, import.format), (crate::Existing::Skip, Some(crate::ImportFormat::Env)));
        let records: crate::DhtRecordsQuery = serde_json::from_str(r#"{"kind":"BLOB"}"#).unwrap();
        assert_eq!(records.kind, Some(crate::DhtKind::Blob));
    }

    #[test]
    fn a_query_omits_absent_fields() {
        let mut fields = CellQuery::default();
        assert_eq!(query(&fields), "");
        fields.siblings = true;
        fields.token = Some(Token::from("a&b"));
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
