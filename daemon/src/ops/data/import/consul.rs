//! Reads the output of `consul kv export`, or of Consul's `GET /v1/kv/?recurse`: a JSON array of pairs, each
//! with a key and its value in base64. The HTTP API writes the fields' names with capitals.

use super::record::Record;
use chinwag_api::{Base64, Cell, Content, Failure, Kind, SkipReason, json};
use chinwag_base::Key;
use chinwag_base::limits::VALUE_BYTES_MAX;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Pair {
    #[serde(alias = "Key")]
    key: String,
    #[serde(default, alias = "Flags")]
    flags: u64,
    /// A value that is null or missing is empty, as for Consul.
    #[serde(default, alias = "Value")]
    value: Option<Base64>,
    /// Only Consul Enterprise has namespaces and partitions.
    /// An export has one of each, so they don't tell keys apart.
    #[serde(default, rename = "namespace", alias = "Namespace")]
    _namespace: String,
    #[serde(default, rename = "partition", alias = "Partition")]
    _partition: String,
    /// The indexes and the session have a meaning only in their own cluster, so Consul's export omits them.
    #[serde(default, rename = "CreateIndex")]
    _create_index: IgnoredAny,
    #[serde(default, rename = "ModifyIndex")]
    _modify_index: IgnoredAny,
    #[serde(default, rename = "LockIndex")]
    _lock_index: IgnoredAny,
    #[serde(default, rename = "Session")]
    _session: IgnoredAny,
}

/// Turns each pair of an export into a register, at the line where the pair begins.
///
/// # Errors
/// `bad_request` if `text` is not such an export; `too_large` if it has more than `values_max` JSON values.
pub(super) fn read(text: &[u8], values_max: usize) -> Result<Vec<Record>, Failure> {
    if json::count_values(text) > values_max {
        return Err(too_large_failure(&format!("{values_max} JSON values")));
    }

    parse(text).map_err(|error| {
        Failure::new(Kind::BadRequest, "the input is a JSON array, but not the output of `consul kv export`")
            .because(json::explain(&error))
            .because("nothing was written")
            .hint("jq -c '.[]' FILE    if it is an array of chinwag's own lines")
    })
}

/// The error for an array that exceeds `limit`.
pub(super) fn too_large_failure(limit: &str) -> Failure {
    Failure::new(Kind::TooLarge, format!("an export of Consul has at most {limit}"))
        .because("nothing was written")
        .hint("export and import one prefix at a time: consul kv export PREFIX")
}

fn parse(text: &[u8]) -> serde_json::Result<Vec<Record>> {
    let pairs: Vec<Pair> = serde_json::from_slice(text)?;
    // The parser reports no positions, but a raw value borrows from the text.
    let sources: Vec<&RawValue> = serde_json::from_slice(text)?;

    let mut records = Vec::new();
    let mut line = 1;
    let mut counted = 0;
    for (Pair { key, flags, value, .. }, source) in pairs.into_iter().zip(sources) {
        let place = text.subslice_range(source.get().as_bytes());
        let offset = place.expect("a place, because a raw value borrows from the text").start;
        line += text[counted..offset].iter().filter(|byte| **byte == b'\n').count() as u64;
        counted = offset;

        let Base64(value) = value.unwrap_or_default();
        let skipped = match key.parse::<Key>() {
            Err(_) => Some(SkipReason::InvalidKey),
            Ok(_) if value.len() > VALUE_BYTES_MAX => Some(SkipReason::TooLarge),
            Ok(_) => (flags != 0).then_some(SkipReason::ConsulFlags),
        };
        let content = match skipped {
            None | Some(SkipReason::ConsulFlags) => {
                Content::Register { value: value.into(), siblings: Vec::new() }
            }
            // An empty set has no values to write.
            Some(_) => Content::Set { elements: Vec::new() },
        };
        records.push(Record { line, cell: Cell::new(key, content), skipped });
    }
    Ok(records)
}
