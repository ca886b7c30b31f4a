//! Lists and erases the earlier values of a key.

use super::key::parse_field;
use super::reader::{self, Scope};
use crate::engine::State;
use crate::roster::Names;
use crate::roster::names::key_as_arguments;
use chinwag_api::{AppliedOp, Failure, Kind, Past, PastCleared, PastWrite};
use chinwag_base::Key;
use chinwag_crdt::{KeyContent, RegisterStamp, Sibling};
use chinwag_node::Node;
use chinwag_os::clock;
use chinwag_os::task::spawn_blocking;
use chinwag_store::DataFile;
use std::ops::Bound;

/// The fields that the error for a map suggests.
const SUGGESTED_FIELDS_MAX: usize = 5;
const NOT_RECORDING: &str = "this member keeps no earlier values, because its setting `past` is off";

/// Lists the current and the earlier values of a key or field, and its edits.
///
/// # Errors
/// `no_such_key` or `wrong_kind` if it has none of these.
pub(crate) async fn list(state: &State, key: &str, field: &[String]) -> Result<Past, Failure> {
    let engine = state.read_engine().await?;
    let key = parse_field(key, field)?;
    let past = engine.past().clone();
    let recording = state.config().past;

    // The driver records the earlier values, so in its task a value is either current or earlier.
    let list = move |node: &Node, names: &Names, _| {
        let replica = reader::read(node, names, Scope::Key(&key))?;
        let content = replica.get(&key);
        let current = content.as_ref().map_or(&[][..], siblings);
        let stamp = RegisterStamp::of(current);
        let current = Vec::from_iter(Sibling::distinct(current).into_iter().cloned());
        let mut writes = current_writes(&current, names);
        let mut earlier = past.timed_writes(&key, clock::wall(), |id| names.label(id));
        // A value whose lease is over is hidden before any write removes it.
        if let Some(newest) = earlier.first_mut() {
            newest.write.gap_after |= !past.is_followed_by(&key, stamp);
        }
        writes.extend(earlier.into_iter().map(|timed| timed.write));

        let edits = past.edits(&key, clock::wall(), |id| names.label(id));
        if writes.is_empty() && edits.is_empty() {
            // The fields of a key sort directly after it.
            let mut fields = past.keys(Bound::Excluded(&key), SUGGESTED_FIELDS_MAX);
            fields.retain(|field| field.is_beneath(&key));
            return Err(no_values_failure(&key, content.as_ref(), &fields, recording));
        }

        let before_gap = writes.iter_mut().take_while(|write| !write.gap_after);
        let values = before_gap.filter(|write| write.what.value().is_some());
        for (write, back) in values.zip(u32::from(current.is_empty())..) {
            write.back = Some(back);
        }
        // A key that has changed its type has both. Values and edits each keep their own order.
        let mut position = current.len();
        for edit in edits {
            let newer =
                writes[position..].iter().take_while(|write| write.at_unix_ms > edit.write.at_unix_ms);
            position += newer.count();
            writes.insert(position, edit.write);
            position += 1;
        }
        let field = key.fields().map(str::to_owned).collect();
        Ok(Past { key: key.root_str().to_owned(), field, writes, recording })
    };
    engine.query(list).await?
}

pub(super) fn current_writes(current: &[Sibling], names: &Names) -> Vec<PastWrite> {
    let is_conflict = Sibling::distinct(current).len() > 1;
    let describe = |sibling: &Sibling| PastWrite {
        back: None,
        what: AppliedOp::Set { value: (&sibling.value).into() },
        origin: Some(names.label(&sibling.dot.replica.node)),
        at_unix_ms: sibling.hlc.millis(),
        current: true,
        concurrent: is_conflict,
        transferred: false,
        gap_after: false,
    };
    current.iter().map(describe).collect()
}

/// The values of a register, the winner first. Empty for other types.
fn siblings(content: &KeyContent) -> &[Sibling] {
    match content {
        KeyContent::Register { siblings, .. } => siblings,
        KeyContent::Conflict(contents) => {
            contents.iter().map(siblings).find(|all| !all.is_empty()).unwrap_or(&[])
        }
        _ => &[],
    }
}

fn no_values_failure(key: &Key, content: Option<&KeyContent>, fields: &[Key], is_recording: bool) -> Failure {
    let failure = match content.and_then(KeyContent::kind) {
        Some(kind) => {
            Failure::new(Kind::WrongKind, format!("the {} {key} has no history here", kind.as_str())).because(
                match (is_recording, kind) {
                    (false, _) => NOT_RECORDING,
                    (true, chinwag_crdt::Kind::Map) => "a map has a history for each field",
                    (true, _) => "this member has recorded no change of it; another member may have",
                },
            )
        }
        None => Failure::new(Kind::NoSuchKey, format!("no such key: {key}")).because(
            match (is_recording, fields) {
                (false, _) => NOT_RECORDING,
                (true, []) => "this member has no earlier value of it either; another member may have one",
                (true, _) => "its fields have earlier values",
            },
        ),
    };
    let hint = |failure: Failure, field| failure.hint(format!("chinwag history {}", key_as_arguments(field)));
    fields.iter().fold(failure, hint)
}

/// Durably erases the earlier values of a key and of its fields on this member, which may be a former one.
pub(crate) async fn clear(state: &State, key: &str, field: &[String]) -> Result<PastCleared, Failure> {
    let past = state.engine().await?.past().clone();
    let key = parse_field(key, field)?;
    let cleared = spawn_blocking(move || past.clear(&key)).await;
    match cleared.map_err(|panic| Failure::new(Kind::Internal, panic.to_string()))? {
        Ok(values) => Ok(PastCleared { values }),
        Err(error) => Err(Failure::new(Kind::Storage, "the earlier values may still be on the disk")
            .because(format!("{}: {error}", state.data_dir().file(DataFile::Past).display()))),
    }
}
