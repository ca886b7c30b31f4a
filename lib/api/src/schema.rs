//! The name and version that each reply carries.

use chinwag_base::key::{has_unprintable, is_unprintable, printable};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// A reply type with a versioned schema name, such as `chinwag.members/1`.
pub trait Schema: Serialize {
    /// The name and the version.
    const SCHEMA: &'static str;
}

/// A reply with its schema written first.
#[derive(Serialize)]
struct Tagged<'a, T> {
    schema: &'static str,
    #[serde(flatten)]
    body: &'a T,
}

/// The reply as one JSON object on one line, its `"schema"` first.
pub fn to_json<T: Schema>(reply: &T) -> String {
    serde_json::to_string(&Tagged { schema: T::SCHEMA, body: reply })
        .expect("a reply encodes, because its maps have text for keys and its types never fail")
}

/// Like [`to_json`], but escapes every character that can control a terminal; JSON itself escapes only the
/// ASCII ones. Such characters occur only in strings, so the meaning is unchanged.
pub fn to_printable_json<T: Schema>(reply: &T) -> String {
    escape_unprintable(to_json(reply))
}

/// Escapes the characters that can control a terminal, in JSON that is on one line.
pub fn escape_unprintable(text: String) -> String {
    if !has_unprintable(&text) {
        return text;
    }
    let mut escaped = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if is_unprintable(c) {
            c.encode_utf16(&mut [0; 2]).iter().for_each(|unit| escaped += &format!("\\u{unit:04x}"));
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// Parses the output of [`to_json`]. The schema may be missing, as in hand-written input.
///
/// # Errors
/// The parser's message, or the mismatch of the schemas.
pub fn from_json<T: Schema + DeserializeOwned>(json: &[u8]) -> Result<T, String> {
    check_schema(json, T::SCHEMA)?;
    serde_json::from_slice(json).map_err(|e| e.to_string())
}

fn check_schema(json: &[u8], expected: &str) -> Result<(), String> {
    #[derive(serde::Deserialize)]
    struct Named {
        schema: Option<String>,
    }
    // `to_json` writes the schema first, so a reply needn't be parsed twice.
    if json.starts_with(format!("{{\"schema\":\"{expected}\"").as_bytes()) {
        return Ok(());
    }
    let named: Named = serde_json::from_slice(json).map_err(|e| e.to_string())?;
    if let Some(schema) = named.schema.filter(|schema| schema != expected) {
        return Err(format!("it is {}, and {expected} was expected", printable(&schema)));
    }
    Ok(())
}

/// Implements [`Schema`] for each listed type.
macro_rules! schemas {
    ($($type:ty => $schema:literal,)*) => {
        $(impl $crate::schema::Schema for $type { const SCHEMA: &'static str = $schema; })*

        #[cfg(test)]
        pub(crate) const SCHEMAS: &[&str] = &[$($schema),*];

        /// Parses `text` as the type of this schema, and encodes it again.
        #[cfg(test)]
        pub(crate) fn rewritten(schema: &str, text: &str) -> String {
            match schema {
                $($schema => to_json(&from_json::<$type>(text.as_bytes()).unwrap()),)*
                _ => panic!("no type has the schema {schema}"),
            }
        }
    };
}

schemas! {
    crate::Index => "chinwag.index/1",
    crate::Relays => "chinwag.relays/1",
    crate::Relay => "chinwag.relay/1",
    crate::Version => "chinwag.version/1",
    crate::Status => "chinwag.status/1",
    crate::Settings => "chinwag.config/1",
    crate::Doctor => "chinwag.doctor/1",
    crate::Convergence => "chinwag.convergence/1",
    crate::Diff => "chinwag.diff/1",
    crate::Evicted => "chinwag.evicted/1",
    crate::GrantRow => "chinwag.grant/1",
    crate::Grants => "chinwag.grants/1",
    crate::Answers => "chinwag.answers/1",
    crate::Trace => "chinwag.trace/1",
    crate::Past => "chinwag.past/1",
    crate::KeyChanges => "chinwag.key_changes/1",
    crate::PastCleared => "chinwag.past_cleared/1",
    crate::Check => "chinwag.check/1",
    crate::LossAccepted => "chinwag.loss_accepted/1",
    crate::Compacted => "chinwag.compacted/1",
    crate::SnapshotTaken => "chinwag.snapshot/1",
    crate::Health => "chinwag.health/1",
    crate::Members => "chinwag.members/1",
    crate::Explanation => "chinwag.explain/1",
    crate::Reach => "chinwag.reach/1",
    crate::History => "chinwag.timeline/1",
    crate::Writes => "chinwag.writes/1",
    crate::Cell => "chinwag.cell/1",
    crate::Cells => "chinwag.cells/1",
    crate::Keys => "chinwag.keys/1",
    crate::WriteReply => "chinwag.write/1",
    crate::Barrier => "chinwag.barrier/1",
    crate::Imported => "chinwag.import/1",
    crate::Ready => "chinwag.ready/1",
    crate::Change => "chinwag.change/1",
    crate::Reset => "chinwag.reset/1",
    crate::NodeEvent => "chinwag.event/1",
    crate::LogPage => "chinwag.log/1",
    crate::Catalog => "chinwag.services/1",
    crate::CatalogMember => "chinwag.ip/1",
    crate::Instance => "chinwag.service/1",
    crate::Deregistered => "chinwag.deregistered/1",
    crate::InitReply => "chinwag.init/1",
    crate::InviteReply => "chinwag.invite/1",
    crate::JoinReply => "chinwag.join/1",
    crate::ConnectReply => "chinwag.connect/1",
    crate::LabCut => "chinwag.lab_cut/1",
    crate::LeaveReply => "chinwag.leave/1",
    crate::PendingHandoff => "chinwag.handoff/1",
    crate::StopReply => "chinwag.stop/1",
    crate::DhtWritten => "chinwag.dht_write/1",
    crate::DhtCell => "chinwag.dht_cell/1",
    crate::DhtPositions => "chinwag.dht_positions/1",
    crate::DhtBuckets => "chinwag.dht_buckets/1",
    crate::DhtFound => "chinwag.dht_find/1",
    crate::DhtBlob => "chinwag.dht_blob/1",
    crate::Files => "chinwag.files/1",
    crate::FileStored => "chinwag.file_put/1",
    crate::FileFetched => "chinwag.file_get/1",
    crate::FileRemoved => "chinwag.file_rm/1",
    crate::DhtRecords => "chinwag.dht_records/1",
    crate::Failure => "chinwag.error/1",
    crate::runtime::Entry => "chinwag.runtime/1",
}
