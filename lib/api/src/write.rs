//! Requests and replies for writing to the replicated state.

use crate::bytes::{self, Base64, Bytes};
use crate::cell::{Count, Kind, Token};
use crate::failure::Failure;
use crate::json;
use chinwag_base::Digest;
use chinwag_base::key::printable;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::path::PathBuf;
use std::str::FromStr;

/// `POST /v1/write`: applies the operations atomically. The write is durable on the answering daemon before
/// the daemon replies.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WriteRequest {
    /// The operations, applied in this order.
    pub ops: Vec<Operation>,
    /// The members that must store the write durably before the reply; only the answering daemon if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// The timeout for `wait`, during which offline members are awaited too. If absent, the wait ends as soon
    /// as the online members can't satisfy it, and after ten seconds at the latest.
    /// It includes the time that a condition waits for missed writes, which is ten seconds at most if absent.
    /// A removal waits for them too, for three seconds at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Save the deleted values first, in [`WriteReply::undo_file`]. Other operations are not saved.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undo: bool,
    /// Like `undo`, but append to the `undo_file` of an earlier reply, so that several writes have one undo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo_file: Option<PathBuf>,
}

/// `POST /v1/delete`: deletes any number of keys, in several writes. The reply is a [`WriteReply`] with one result
/// for each key, sorted. After an error the first keys may be deleted, which the error says.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DeleteRequest {
    /// Keys by their exact names. They needn't exist.
    pub keys: Vec<String>,
    /// Each deletes the keys that `GET /v1/keys` lists for it, with all their types.
    pub patterns: Vec<String>,
    /// As in [`WriteRequest`]. It begins after the last write, and is for all writes that the daemon has then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// As in [`WriteRequest`]. The writes themselves don't count.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Save the deleted values first, in [`WriteReply::undo_file`].
    pub undo: bool,
}

impl DeleteRequest {
    /// Parses a request's body.
    ///
    /// # Errors
    /// A [`Kind::BadRequest`](crate::Kind::BadRequest) that names the invalid part.
    pub fn from_json(body: &[u8]) -> Result<Self, Failure> {
        json::parse(body)
    }
}

impl WriteRequest {
    /// Parses a request's body, and refuses unknown fields, so that a mistyped `kind` can't make a delete
    /// remove every type.
    ///
    /// # Errors
    /// A [`Kind::BadRequest`](crate::Kind::BadRequest) that names the invalid part.
    pub fn from_json(body: &[u8]) -> Result<Self, Failure> {
        const EXAMPLE: &str = r#"{"ops":[{"op":"set","key":"greeting","value":"hello"}]}"#;
        /// As a tree, JSON can take 70 times its size in memory.
        const TREE_BODY_BYTES_MAX: usize = 512 * 1024;
        let body = json::without_bom(body);
        serde_json::from_slice(body).or_else(|error| {
            if body.len() > TREE_BODY_BYTES_MAX {
                return Err(json::invalid_body(json::explain(&error)).hint(EXAMPLE));
            }
            // Only an invalid body is parsed again, as a tree, for a better message than serde's.
            let json: serde_json::Value = json::parse(body)?;
            for (index, op) in json["ops"].as_array().into_iter().flatten().enumerate() {
                Operation::has_known_fields(op).map_err(|why| json::invalid_body(why).at(index))?;
            }
            let error = serde_json::from_value::<Self>(json).err().unwrap_or(error);
            Err(json::invalid_body(json::explain(&error)).hint(EXAMPLE))
        })
    }
}

/// The query of `PUT /v1/keys/KEY` and `DELETE /v1/keys/KEY`, apart from `field`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyWriteQuery {
    /// As in [`WriteRequest`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait: Option<Wait>,
    /// As in [`WriteRequest`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// For `PUT`: the ttl of the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// For `PUT`: the value expires when the daemon that accepted the write stops.
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub ephemeral: bool,
    /// For `DELETE`: as in [`WriteRequest`].
    #[serde(default, deserialize_with = "crate::paths::flag", skip_serializing_if = "std::ops::Not::not")]
    pub undo: bool,
}

impl KeyWriteQuery {
    /// The request that applies `op` with these options to `field`, or to the key itself if that is empty.
    pub fn into_request(self, op: WriteOp, field: Vec<String>) -> WriteRequest {
        let operation = Operation { field, ttl_ms: self.ttl_ms, ephemeral: self.ephemeral, ..op.into() };
        let KeyWriteQuery { wait, timeout_ms, undo, .. } = self;
        WriteRequest { ops: vec![operation], wait, timeout_ms, undo, undo_file: None }
    }
}

/// One write operation, tagged by `"op"` in JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum WriteOp {
    /// Sets a register.
    Set {
        /// The key.
        key: String,
        /// The new value.
        #[serde(flatten, with = "bytes::field")]
        value: Bytes,
    },
    /// Deletes the key or field, if it exists.
    Del {
        /// The key.
        key: String,
        /// Delete only the content of this type, if several types were written concurrently.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        kind: Option<Kind>,
    },
    /// Adds to a counter.
    Incr {
        /// The key.
        key: String,
        /// The increment; negative for a decrement.
        by: i64,
    },
    /// Gives a counter a value, as an import does. Concurrent increments add to it, and concurrent bases count
    /// once.
    Base {
        /// The key.
        key: String,
        /// The value, whose size is below 2^64.
        count: Count,
        /// Lose to each concurrent base that is no default.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        default: bool,
    },
    /// Adds elements to a set.
    #[serde(rename = "sadd")]
    Add {
        /// The key.
        key: String,
        /// The elements.
        elements: Vec<Bytes>,
    },
    /// Removes elements from a set, and ignores absent ones.
    #[serde(rename = "srem")]
    Rm {
        /// The key.
        key: String,
        /// The elements.
        elements: Vec<Bytes>,
    },
    /// Switches a flag on.
    Enable {
        /// The key.
        key: String,
    },
    /// Switches a flag off, which deletes it.
    Disable {
        /// The key.
        key: String,
    },
}

impl WriteOp {
    /// The JSON field names that the operation `op` accepts; `None` for an unknown operation.
    fn fields(op: &str) -> Option<&'static [&'static str]> {
        match op {
            "set" => Some(&["key", "value", "value_base64"]),
            "del" => Some(&["key", "kind"]),
            "incr" => Some(&["key", "by"]),
            "base" => Some(&["key", "count", "default"]),
            "sadd" | "srem" => Some(&["key", "elements"]),
            "enable" | "disable" => Some(&["key"]),
            _ => None,
        }
    }

    /// The key that the operation writes.
    pub fn key(&self) -> &str {
        match self {
            WriteOp::Set { key, .. }
            | WriteOp::Del { key, .. }
            | WriteOp::Incr { key, .. }
            | WriteOp::Base { key, .. }
            | WriteOp::Add { key, .. }
            | WriteOp::Rm { key, .. }
            | WriteOp::Enable { key }
            | WriteOp::Disable { key } => key,
        }
    }
}

/// An operation with its field path, expiry and condition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "OperationForm")]
pub struct Operation {
    /// The operation.
    #[serde(flatten)]
    pub op: WriteOp,
    /// The path of the field to write; empty for the key itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub field: Vec<String>,
    /// For `set`, `sadd` and `enable`: the ttl of the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// For `set`, `sadd` and `enable`: the value expires when the daemon that accepted the write stops.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ephemeral: bool,
    /// Write beside the key's present values and its other types, as a concurrent writer would.
    /// An import restores a conflict in this way.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub concurrent: bool,
    /// The precondition, if any.
    #[serde(default, rename = "if", skip_serializing_if = "Option::is_none")]
    pub condition: Option<Condition>,
}

impl Operation {
    /// The JSON field names that every operation accepts.
    const COMMON_FIELDS: [&'static str; 6] = ["op", "field", "if", "ttl_ms", "ephemeral", "concurrent"];

    /// Parses a single operation, such as one line of a batch file.
    ///
    /// # Errors
    /// A message that names the invalid part.
    pub fn from_json(json: &[u8]) -> Result<Self, String> {
        let json: serde_json::Value = serde_json::from_slice(json).map_err(|error| json::explain(&error))?;
        Operation::has_known_fields(&json)?;
        serde_json::from_value(json).map_err(|error| json::explain(&error))
    }

    fn has_known_fields(op: &serde_json::Value) -> Result<(), String> {
        let Some(op) = op.as_object() else { return Err("an operation is an object".into()) };
        let name = op.get("op").and_then(|name| name.as_str()).unwrap_or_default();
        if let Some(why) = op.get("value").and_then(|value| json::value_type_error("value", value)) {
            return Err(why);
        }
        // An unknown operation name is refused later, by serde.
        let Some(fields) = WriteOp::fields(name) else { return Ok(()) };
        match op.keys().find(|field| {
            !Operation::COMMON_FIELDS.contains(&field.as_str()) && !fields.contains(&field.as_str())
        }) {
            Some(unknown) => {
                let unknown = printable(unknown);
                Err(format!(
                    "`{name}` has no field `{unknown}`; it has {}, {}",
                    fields.join(", "),
                    Operation::COMMON_FIELDS[1..].join(", ")
                ))
            }
            None => Ok(()),
        }
    }
}

/// The fields of all operations. serde would buffer the fields of a tagged, flattened enum, which takes three
/// times as long, and couldn't refuse unknown ones.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OperationForm {
    op: OpName,
    key: String,
    value: Option<String>,
    value_base64: Option<Base64>,
    kind: Option<Kind>,
    by: Option<i64>,
    count: Option<Count>,
    default: Option<bool>,
    elements: Option<Vec<Bytes>>,
    #[serde(default)]
    field: Vec<String>,
    ttl_ms: Option<u64>,
    #[serde(default)]
    ephemeral: bool,
    #[serde(default)]
    concurrent: bool,
    #[serde(rename = "if")]
    condition: Option<Condition>,
}

#[derive(Deserialize)]
#[serde(variant_identifier, rename_all = "snake_case", expecting = "a string")]
enum OpName {
    Set,
    Del,
    Incr,
    Base,
    Sadd,
    Srem,
    Enable,
    Disable,
}

impl TryFrom<OperationForm> for Operation {
    type Error = &'static str;
    fn try_from(form: OperationForm) -> Result<Self, Self::Error> {
        let OperationForm { key, field, ttl_ms, ephemeral, concurrent, condition, .. } = form;
        let OperationForm { mut kind, mut by, mut count, mut default, mut elements, .. } = form;
        let mut value = match (form.value, form.value_base64) {
            (Some(_), Some(_)) => return Err("`value` and `value_base64` exclude each other"),
            (text, base64) => text.map(String::into_bytes).or(base64.map(|base64| base64.0)),
        };
        let op = match form.op {
            OpName::Set => WriteOp::Set { key, value: value.take().ok_or("missing field `value`")?.into() },
            OpName::Del => WriteOp::Del { key, kind: kind.take() },
            OpName::Incr => WriteOp::Incr { key, by: by.take().ok_or("missing field `by`")? },
            OpName::Base => {
                let count = count.take().ok_or("missing field `count`")?;
                WriteOp::Base { key, count, default: default.take().unwrap_or(false) }
            }
            OpName::Sadd => {
                WriteOp::Add { key, elements: elements.take().ok_or("missing field `elements`")? }
            }
            OpName::Srem => WriteOp::Rm { key, elements: elements.take().ok_or("missing field `elements`")? },
            OpName::Enable => WriteOp::Enable { key },
            OpName::Disable => WriteOp::Disable { key },
        };
        let has_counter_field = by.is_some() || count.is_some() || default.is_some();
        if value.is_some() || kind.is_some() || has_counter_field || elements.is_some() {
            return Err("an operation has a field of another operation");
        }
        Ok(Operation { op, field, ttl_ms, ephemeral, concurrent, condition })
    }
}

impl From<WriteOp> for Operation {
    fn from(op: WriteOp) -> Self {
        Operation {
            op,
            field: Vec::new(),
            ttl_ms: None,
            ephemeral: false,
            concurrent: false,
            condition: None,
        }
    }
}

/// The precondition of an operation, checked against the daemon's local state.
/// As JSON it is `"absent"`, `{"value":"…"}`, `{"value_base64":"…"}` or `{"version":"…"}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "ConditionForm", into = "ConditionForm")]
#[non_exhaustive]
pub enum Condition {
    /// The key or field doesn't exist.
    Absent,
    /// The key is a register with this value and no concurrent values.
    Value(Bytes),
    /// The key is unchanged since a read returned this version.
    Version(Digest),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ConditionForm {
    Absent,
    Value(String),
    ValueBase64(String),
    Version(Digest),
}

impl From<Condition> for ConditionForm {
    fn from(condition: Condition) -> Self {
        match condition {
            Condition::Absent => ConditionForm::Absent,
            Condition::Value(bytes) => match bytes.as_text() {
                Some(text) => ConditionForm::Value(text.to_owned()),
                None => ConditionForm::ValueBase64(bytes.to_base64()),
            },
            Condition::Version(version) => ConditionForm::Version(version),
        }
    }
}

impl TryFrom<ConditionForm> for Condition {
    type Error = String;
    fn try_from(form: ConditionForm) -> Result<Self, String> {
        Ok(match form {
            ConditionForm::Absent => Condition::Absent,
            ConditionForm::Value(text) => Condition::Value(text.as_str().into()),
            ConditionForm::ValueBase64(text) => Condition::Value(Bytes::from_base64(&text)?),
            ConditionForm::Version(version) => Condition::Version(version),
        })
    }
}

/// Parses the command-line form: `absent`, `value=TEXT` or `version=VERSION`.
impl FromStr for Condition {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once('=') {
            None if text.eq_ignore_ascii_case("absent") => Ok(Condition::Absent),
            Some((name, value)) if name.eq_ignore_ascii_case("value") => Ok(Condition::Value(value.into())),
            Some((name, version)) if name.eq_ignore_ascii_case("version") => {
                version.parse().map(Condition::Version).map_err(|_| {
                    "a version has 32 hexadecimal digits: it is the field `version` of `chinwag get --json`"
                        .into()
                })
            }
            _ => Err("expected absent, value=TEXT or version=VERSION".into()),
        }
    }
}

/// The members that must store a write. As JSON it is `"all"`, `"majority"`, `"online"`, `"sent"` or a
/// number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, derive_more::Display)]
#[display(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Wait {
    /// More than half of all members, online or not.
    Majority,
    /// All members, online or not.
    All,
    /// The members that are online at the time of the write, which may be the writer alone.
    Online,
    /// Each other member has the write, or gets it by mail. Without mail this is [`Wait::All`].
    Sent,
    /// This number of members, including the writer.
    Members(u32),
}

/// The error for text that doesn't parse as a [`Wait`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected all, majority, online, sent or a number of members")]
pub struct WaitError;

impl FromStr for Wait {
    type Err = WaitError;
    fn from_str(s: &str) -> Result<Self, WaitError> {
        match s.to_ascii_lowercase().as_str() {
            "majority" => Ok(Wait::Majority),
            "all" => Ok(Wait::All),
            "online" => Ok(Wait::Online),
            "sent" => Ok(Wait::Sent),
            number => number.parse().map(Wait::Members).map_err(|_| WaitError),
        }
    }
}

impl Serialize for Wait {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self {
            Wait::Members(n) => s.serialize_u32(*n),
            word => s.collect_str(word),
        }
    }
}

impl<'de> Deserialize<'de> for Wait {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(
            untagged,
            expecting = "expected \"all\", \"majority\", \"online\", \"sent\" or a number of members"
        )]
        enum Form {
            Members(u32),
            Word(String),
        }
        match Form::deserialize(d)? {
            Form::Members(n) => Ok(Wait::Members(n)),
            Form::Word(word) => word.parse().map_err(serde::de::Error::custom),
        }
    }
}

/// The reply to `POST /v1/write`. The write is durable on the answering daemon and must not be repeated,
/// whether enough members confirmed it (status 200) or not (202).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WriteReply {
    /// The write's token, for `?token=`.
    pub token: Token,
    /// The number of members known to store the write durably.
    pub holders: u64,
    /// The number of members, online or not.
    pub of: u64,
    /// Whether as many members confirmed the write as `wait` required; true if the request had no `wait`.
    /// No `wait` is met while this member is [`behind`](Self::behind).
    pub met: bool,
    /// If too few members confirmed the write, the members that have not. Otherwise those that `online` has
    /// stopped waiting for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacking: Vec<crate::ReachMember>,
    /// After a wait for the mail, where the write is on its way to each other member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sent: Vec<crate::Delivery>,
    /// The duration of the request, including the wait.
    pub after_ms: f64,
    /// The outcome of each operation, in order.
    pub results: Vec<Outcome>,
    /// Whether the daemon may have lost earlier writes to a counter or a set in `results`, so that its
    /// `count`, `added` or `size` may be wrong. The write itself is applied.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inconclusive: bool,
    /// For a write with a removal, as in [`Barrier`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub behind: Vec<String>,
    /// The export in the daemon's data directory that has the deleted values,
    /// if the request had `undo` and there are any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo_file: Option<PathBuf>,
}

/// The reply to `POST /v1/barrier`, for a client that lists keys or files in order to remove them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Barrier {
    /// The names of the members whose writes this member has waited for in vain. A removal leaves what only they
    /// have.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub behind: Vec<String>,
}

impl WriteReply {
    /// Whether any operation wrote anything. Only the removal of something absent doesn't.
    pub fn changed(&self) -> bool {
        self.results.iter().any(Outcome::is_written)
    }

    /// The counter's sum after the last increment of this write; `None` if the write has no increment,
    /// or is [`inconclusive`](Self::inconclusive).
    pub fn count(&self) -> Option<i128> {
        if self.inconclusive {
            return None;
        }
        let count =
            |result: &Outcome| if let Outcome::Incr { count, .. } = result { Some(count.0) } else { None };
        self.results.iter().rev().find_map(count)
    }
}

/// The outcome of one operation: the state of the cell directly after that operation,
/// before any later operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outcome {
    /// A register was set.
    Set {
        /// The key.
        key: String,
        /// The value.
        #[serde(flatten, with = "bytes::field")]
        value: Bytes,
        /// If the write has ended a conflict, the values of that conflict other than `value`, the winner
        /// first.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        replaced: Vec<ReplacedValue>,
    },
    /// A cell was deleted, or was absent.
    Del {
        /// The key.
        key: String,
        /// False if the cell was absent.
        changed: bool,
    },
    /// A counter was incremented.
    Incr {
        /// The key.
        key: String,
        /// The increment; negative for a decrement.
        by: i64,
        /// The new sum.
        count: Count,
    },
    /// A counter was given a base.
    Base {
        /// The key.
        key: String,
        /// The base.
        count: Count,
    },
    /// Elements were added to a set.
    #[serde(rename = "sadd")]
    Add {
        /// The key.
        key: String,
        /// The number of elements that were new.
        added: u64,
        /// The set's new size.
        size: u64,
    },
    /// Elements were removed from a set.
    #[serde(rename = "srem")]
    Rm {
        /// The key.
        key: String,
        /// The number of elements that were removed.
        removed: u64,
        /// The set's new size.
        size: u64,
    },
    /// A flag is on.
    Enable {
        /// The key.
        key: String,
    },
    /// A flag is off, unless it was enabled concurrently.
    Disable {
        /// The key.
        key: String,
        /// False if the flag was off already.
        changed: bool,
    },
}

/// A value of a conflict that a `set` has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplacedValue {
    /// The beginning of the value, quoted and escaped. Whole values could be too large for a reply.
    pub preview: String,
    /// The name of the member that wrote the value.
    pub origin: String,
    /// The time of that write, by the writer's clock.
    pub at_unix_ms: u64,
    /// Whether this member keeps the value among the key's earlier ones.
    pub in_history: bool,
}

impl Outcome {
    /// Whether the operation wrote anything. Only the removal of something absent doesn't.
    pub const fn is_written(&self) -> bool {
        match self {
            Outcome::Del { changed, .. } | Outcome::Disable { changed, .. } => *changed,
            Outcome::Rm { removed, .. } => *removed > 0,
            Outcome::Set { .. }
            | Outcome::Incr { .. }
            | Outcome::Base { .. }
            | Outcome::Add { .. }
            | Outcome::Enable { .. } => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_with_an_unknown_field_is_refused() {
        let parse = |ops: &str| WriteRequest::from_json(format!(r#"{{"ops":[{ops}]}}"#).as_bytes());
        let good =
            parse(r#"{"op":"set","key":"k","value":"v"},{"op":"del","key":"k","kind":"set"}"#).unwrap();
        assert_eq!(good.ops.len(), 2);
        let error = |ops: &str| parse(ops).unwrap_err().because.join(" ");
        assert!(error(r#"{"op":"del","key":"k","knid":"set"}"#).contains("`del` has no field `knid`"));
        assert!(
            error(r#"{"op":"sadd","key":"k","elements":["a"],"value":"b"}"#)
                .contains("it has key, elements, field, if, ttl_ms, ephemeral")
        );
        assert!(error(r#"{"op":"steal","key":"k"}"#).contains("there is no value `steal`"));
        assert!(WriteRequest::from_json(b"{").is_err());
        assert!(WriteRequest::from_json(br#"{"ops":[],"wiat":"all"}"#).is_err());
        assert!(WriteRequest::from_json(br#"{"ops":7}"#).is_err());
        assert!(error("7").contains("an operation is an object"));
        assert!(error(r#"{"op":"del","key":"k","key":"l"}"#).contains("duplicate field `key`"));
        assert!(error(r#"{"op":"del","key":"k","if":true}"#).contains("is expected, not `true`"));
    }

    #[test]
    fn each_operation_requires_its_own_field_and_refuses_those_of_others() {
        let parse = |op: &str, fields: &str| {
            WriteRequest::from_json(format!(r#"{{"ops":[{{"op":"{op}","key":"k"{fields}}}]}}"#).as_bytes())
        };
        let fields = [
            r#","value":"v""#,
            r#","value_base64":"/wA=""#,
            r#","kind":"set""#,
            r#","by":-1"#,
            r#","elements":["a"]"#,
            "",
        ];
        let valid: [(_, &[_]); 7] = [
            ("set", &[0, 1]),
            ("del", &[2, 5]),
            ("incr", &[3]),
            ("sadd", &[4]),
            ("srem", &[4]),
            ("enable", &[5]),
            ("disable", &[5]),
        ];

        for (op, own) in valid {
            for (index, field) in fields.iter().enumerate() {
                let text =
                    parse(op, field).ok().map(|request| serde_json::to_string(&request.ops[0]).unwrap());
                assert_eq!(
                    text,
                    own.contains(&index).then(|| format!(r#"{{"op":"{op}","key":"k"{field}}}"#))
                );
                let both = parse(op, &format!("{}{field}", fields[own[0]]));
                assert!(both.is_err() || field.is_empty(), "{op} with {field}");
            }
        }
    }

    #[test]
    fn a_large_invalid_body_is_not_parsed_as_a_tree() {
        let body = format!(r#"{{"ops":[{}0]}}"#, r#"{"op":"del","key":"k"},"#.repeat(30_000));
        let error = WriteRequest::from_json(body.as_bytes()).unwrap_err();
        // Only the tree has the index of the operation.
        assert_eq!((error.kind, error.op), (crate::Kind::BadRequest, None));
    }

    #[test]
    fn a_parse_error_has_the_index_of_the_operation() {
        let ops = r#"{"ops":[{"op":"incr","key":"n","by":1},{"op":"incr","key":"n","value":1}]}"#;
        assert_eq!(WriteRequest::from_json(ops.as_bytes()).unwrap_err().op, Some(1));
        let error = |line: &str| Operation::from_json(line.as_bytes()).unwrap_err();
        assert_eq!(Operation::from_json(br#"{"op":"del","key":"k"}"#).unwrap().op.key(), "k");
        assert!(error(r#"{"op":"del","key":"k","knid":"set"}"#).contains("no field `knid`"));
        assert!(error("{").contains("too early"));
        assert!(error("[]").contains("an object"));
    }

    #[test]
    fn conditions_parse_from_json_and_from_the_command_line() {
        let op = |condition: &str| {
            let line = format!(r#"{{"op":"set","key":"k","value":"v","if":{condition}}}"#);
            Operation::from_json(line.as_bytes())
        };

        let version = "9c1fa07e000000000000000000000000";
        for (json, condition) in [
            (r#""absent""#, Condition::Absent),
            (r#"{"value":"old"}"#, Condition::Value("old".into())),
            (r#"{"value_base64":"/wA="}"#, Condition::Value(vec![0xff, 0].into())),
            (&format!(r#"{{"version":"{version}"}}"#), Condition::Version(version.parse().unwrap())),
        ] {
            let op = op(json).unwrap();
            assert_eq!(op.condition, Some(condition), "{json}");
            let text = format!(r#"{{"op":"set","key":"k","value":"v","if":{json}}}"#);
            assert_eq!(serde_json::to_string(&op).unwrap(), text);
        }

        assert_eq!(op("null").unwrap().condition, None);
        for bad in [r#""present""#, "{}", r#"{"value":"a","version":"b"}"#, r#"{"version":"9c"}"#, "7"] {
            assert!(op(bad).is_err(), "{bad}");
        }

        let typed = |text: &str| text.parse::<Condition>();
        assert_eq!(typed("absent"), Ok(Condition::Absent));
        assert_eq!(typed("VALUE=V"), Ok(Condition::Value("V".into())));
        assert_eq!(typed("value="), Ok(Condition::Value("".into())));
        assert_eq!(typed("value=a=b"), Ok(Condition::Value("a=b".into())));
        assert_eq!(typed(&format!("version={version}")), Ok(Condition::Version(version.parse().unwrap())));
        assert!(typed("version=9c").unwrap_err().contains("32 hexadecimal digits"));
        assert!(typed("old").unwrap_err().contains("expected absent"));
    }
}
