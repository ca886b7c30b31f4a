//! `/v1/kv`: the replicated keys, without the reserved ones.
//!
//! A register is its bytes. Counters, flags, sets and maps read as JSON.

use super::answer::{Answer, first_index};
use super::error::ConsulError;
use crate::engine::State;
use crate::http::caller::Caller;
use crate::ops::keys::write::Batch;
use crate::ops::keys::{pages, read};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chinwag_api::{Cell, CellsQuery, Content, Failure, KeysQuery, Kind, Pattern, WriteOp, WriteRequest};
use chinwag_base::ReservedPrefix;
use chinwag_base::limits::{CONSUL_ANSWER_BYTES_MAX, CONSUL_LISTS_MAX};
use serde_json::{Map, Value, json};
use tokio::sync::Semaphore;

/// One write can wake hundreds of clients that watch a prefix. They build their lists in turn.
static LISTS: Semaphore = Semaphore::const_new(CONSUL_LISTS_MAX);
/// The delete of a prefix holds the list of its keys, so it takes a turn too.
static PREFIX_DELETES: Semaphore = Semaphore::const_new(CONSUL_LISTS_MAX);

/// A `GET` of keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KvRead {
    Key {
        key: String,
        is_raw: bool,
    },
    /// `?recurse`: keys with their values.
    Pairs {
        prefix: String,
    },
    /// `?keys`: keys alone, each up to the first `separator` after the prefix.
    Keys {
        prefix: String,
        separator: Option<String>,
    },
}

impl KvRead {
    /// Whether a change of the key `changed` can change the answer.
    pub(super) fn includes(&self, changed: &str) -> bool {
        match self {
            KvRead::Key { key, .. } => key == changed,
            KvRead::Pairs { prefix } | KvRead::Keys { prefix, .. } => is_listed(prefix, changed),
        }
    }
}

pub(super) async fn read(state: &State, read: &KvRead) -> Result<Answer, ConsulError> {
    read::check_no_transfer(state).await?;
    match read {
        KvRead::Key { key, is_raw } => read_key(state, key, *is_raw).await,
        KvRead::Pairs { prefix } => read_pairs(state, prefix).await,
        KvRead::Keys { prefix, separator } => read_keys(state, prefix, separator.as_deref()).await,
    }
}

async fn read_key(state: &State, key: &str, is_raw: bool) -> Result<Answer, ConsulError> {
    let Some(cell) = read::find(state, key).await?.filter(|_| ReservedPrefix::of(key).is_none()) else {
        return Ok(Answer::missing());
    };
    let value = value_of(&cell)?;
    let answer = if is_raw {
        check_size(value.len())?;
        Answer::raw(value)
    } else {
        let mut list = JsonList::default();
        list.push(&pair(&cell, &value))?;
        list.into_answer()
    };
    Ok(answer.with_hash_of(modify_index(&cell)))
}

async fn read_pairs(state: &State, prefix: &str) -> Result<Answer, ConsulError> {
    let _turn = LISTS.acquire().await;
    let mut list = JsonList::default();
    let mut cursor = None;
    loop {
        let query = CellsQuery { pattern: Some(pattern_of(prefix)), cursor, ..CellsQuery::default() };
        let page = read::cells(state, query).await?;
        for cell in page.cells.iter().filter(|cell| is_listed(prefix, &cell.key)) {
            list.push(&pair(cell, &value_of(cell)?))?;
        }
        cursor = page.next;
        if cursor.is_none() {
            return Ok(list.into_answer());
        }
    }
}

async fn read_keys(state: &State, prefix: &str, separator: Option<&str>) -> Result<Answer, ConsulError> {
    let _turn = LISTS.acquire().await;
    let mut list = JsonList::default();
    let mut cursor = None;
    let mut last = String::new();

    loop {
        let query = KeysQuery { pattern: Some(pattern_of(prefix)), cursor, ..KeysQuery::default() };
        let page = read::keys(state, query).await?;
        let mut is_in_folder = false;
        for row in page.keys.iter().filter(|row| is_listed(prefix, &row.key)) {
            let end = separator
                .and_then(|separator| Some(row.key[prefix.len()..].find(separator)? + separator.len()));
            is_in_folder = end.is_some();
            let name = end.map_or(row.key.as_str(), |end| &row.key[..prefix.len() + end]);
            if name != last {
                list.push(&name.into())?;
                name.clone_into(&mut last);
            }
        }

        cursor = page.next;
        if is_in_folder {
            // The other keys of this folder would add nothing to the list.
            cursor = cursor.map(|next| pages::skip_prefix(next, &last));
        }
        if cursor.is_none() {
            // Consul's root always exists.
            return Ok(if prefix.is_empty() && last.is_empty() {
                Answer::json("[]")
            } else {
                list.into_answer()
            });
        }
    }
}

pub(super) async fn put(
    state: &State,
    caller: &Caller,
    key: String,
    value: &[u8],
) -> Result<Response, ConsulError> {
    write(state, caller, WriteOp::Set { key, value: value.to_vec().into() }).await
}

pub(super) async fn delete(state: &State, caller: &Caller, key: String) -> Result<Response, ConsulError> {
    write(state, caller, WriteOp::Del { key, kind: None }).await
}

/// Deletes the keys with `prefix`, in several writes if there are many, and saves their values in one undo
/// file. After an error, the first keys may be deleted.
pub(super) async fn delete_prefix(
    state: &State,
    caller: &Caller,
    prefix: &str,
) -> Result<Response, ConsulError> {
    let _turn = PREFIX_DELETES.acquire().await;
    caller.delete_pattern(state, pattern_of(prefix), |key| is_listed(prefix, key)).await?;
    Ok(done())
}

async fn write(state: &State, caller: &Caller, op: WriteOp) -> Result<Response, ConsulError> {
    let request = WriteRequest { ops: vec![op.into()], ..WriteRequest::default() };
    caller.write(state, Batch::new(request)?).await?;
    Ok(done())
}

/// The answer to a write. It is never `false`, which would tell the client to try again.
fn done() -> Response {
    axum::Json(true).into_response()
}

/// A pattern that matches at least the keys with `prefix`. A final backslash would escape the star.
fn pattern_of(prefix: &str) -> String {
    format!("{}*", Pattern::escape(prefix.trim_end_matches('\\')))
}

fn is_listed(prefix: &str, key: &str) -> bool {
    key.starts_with(prefix) && ReservedPrefix::of(key).is_none()
}

fn pair(cell: &Cell, value: &[u8]) -> Value {
    json!({
        "LockIndex": 0,
        "Key": cell.key,
        "Flags": 0,
        "Value": (!value.is_empty()).then(|| STANDARD.encode(value)),
        "CreateIndex": 1,
        "ModifyIndex": modify_index(cell),
    })
}

/// Changes with every write to the key, also with one of the same value.
fn modify_index(cell: &Cell) -> u64 {
    first_index(&cell.version.map_or([0; 16], |version| version.to_bytes()))
}

/// The bytes that a client gets as the cell's value.
///
/// # Errors
/// A conflict of types has no value. It fails a list too, because a client would take a key that is left out
/// for deleted.
fn value_of(cell: &Cell) -> Result<Vec<u8>, ConsulError> {
    if let Some(value) = cell.content.value() {
        return Ok(value.as_bytes().to_vec());
    }
    check_size(cell.content.bytes())?;
    let Some(json) = plain_json(&cell.content) else {
        let message = format!("{} was written concurrently with several types", cell.key);
        return Err(Failure::new(Kind::Conflict, message).hint("chinwag keys --conflicts").into());
    };
    Ok(json.to_string().into_bytes())
}

#[warn(clippy::wildcard_enum_match_arm)]
fn plain_json(content: &Content) -> Option<Value> {
    Some(match content {
        Content::Register { value, .. } => json!(value),
        Content::Counter { count, .. } => json!(count),
        Content::Set { elements } => json!(elements),
        Content::Flag { on } => json!(on),
        Content::Map { fields } => {
            let fields = fields.iter().map(|(name, content)| Some((name.clone(), plain_json(content)?)));
            fields.collect::<Option<Map<String, Value>>>()?.into()
        }
        Content::Conflict { .. } => return None,
        other => json!(other),
    })
}

/// A JSON array under construction, without its closing bracket.
#[derive(Default)]
struct JsonList(String);

impl JsonList {
    fn push(&mut self, item: &Value) -> Result<(), ConsulError> {
        self.0.push(if self.0.is_empty() { '[' } else { ',' });
        self.0.push_str(&item.to_string());
        check_size(self.0.len() + 1)
    }

    fn into_answer(self) -> Answer {
        if self.0.is_empty() { Answer::missing() } else { Answer::json(self.0 + "]") }
    }
}

/// Refuses a large answer. A client would take the keys that a shortened one lacks for deleted.
fn check_size(bytes: usize) -> Result<(), ConsulError> {
    if bytes <= CONSUL_ANSWER_BYTES_MAX {
        return Ok(());
    }
    let message = format!("an answer has at most {CONSUL_ANSWER_BYTES_MAX} bytes, this one has more");
    Err(Failure::new(Kind::TooLarge, message).hint("read a longer prefix, or only the names: ?keys").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_types_than_registers_read_as_json_and_a_conflict_has_no_value() {
        let text =
            |content| value_of(&Cell::new("k", content)).ok().map(|json| String::from_utf8(json).unwrap());
        let map = |content| Content::Map { fields: [("name".to_owned(), content)].into() };
        assert_eq!(text(Content::counter(3)).unwrap(), "3");
        assert_eq!(text(Content::Flag { on: true }).unwrap(), "true");
        assert_eq!(text(Content::Set { elements: vec!["x".into()] }).unwrap(), r#"["x"]"#);
        let ada = Content::Register { value: "ada".into(), siblings: Vec::new() };
        assert_eq!(text(map(ada)).unwrap(), r#"{"name":"ada"}"#);
        assert_eq!(text(map(Content::Conflict { contents: Vec::new() })), None);
    }

    #[test]
    fn a_prefix_is_literal_even_with_wildcards_and_backslashes() {
        for prefix in ["", "a*", "a?/", r"a\", r"a\*"] {
            assert!(
                pattern_of(prefix).parse::<Pattern>().unwrap().matches(&format!("{prefix}b")),
                "{prefix}"
            );
        }
        assert!(!is_listed("a*", "ab") && !is_listed(r"a\", "ab") && !is_listed("_s", "_services/id/web"));
    }

    #[test]
    fn a_list_beyond_the_limit_is_an_error_and_never_shortened() {
        let mut list = JsonList(" ".repeat(CONSUL_ANSWER_BYTES_MAX - 3));
        list.push(&1.into()).unwrap();
        let result = list.push(&2.into());
        assert!(matches!(result, Err(ConsulError::Failed(failure)) if failure.kind == Kind::TooLarge));
    }
}
