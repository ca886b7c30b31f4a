//! The values that a client's deletes remove, so that the caller can save them for an undo.

use super::Replica;
use crate::{KeyContent, KeyRead, Kind, Op};
use chinwag_base::{Key, ReservedPrefix};
use std::collections::BTreeMap;

/// The result of [`Replica::deleted_by`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Deleted {
    /// The keys and fields, sorted, each with the kinds that it loses. A map has all its fields.
    pub values: Vec<(Key, KeyRead)>,
    /// Whether a key with several kinds in conflict keeps some of them.
    pub keeps_other_kinds: bool,
}

impl Replica {
    /// The committed values that the deletes among `ops` remove. Reserved keys are left out, because an import
    /// can't write them.
    pub fn deleted_by(&self, ops: &[Op]) -> Deleted {
        // `None` is any kind.
        let mut kinds_by_key: BTreeMap<&Key, Vec<Option<Kind>>> = BTreeMap::new();
        for op in ops {
            if let Op::Delete { key, kind } = op.bare()
                && ReservedPrefix::of(key.as_str()).is_none()
            {
                kinds_by_key.entry(key).or_default().push(*kind);
            }
        }
        let includes = |kinds: &[Option<Kind>], kind| kinds.contains(&None) || kinds.contains(&kind);
        let is_deleted_map =
            |key: Key| kinds_by_key.get(&key).is_some_and(|kinds| includes(kinds, Some(Kind::Map)));

        let mut deleted = Deleted::default();
        for (key, kinds) in kinds_by_key.iter().filter(|(key, _)| !key.parents().any(is_deleted_map)) {
            let Some(read) = self.read(key) else { continue };
            let content = match read.content {
                KeyContent::Conflict(mut contents) => {
                    let all = contents.len();
                    contents.retain(|content| includes(kinds, content.kind()));
                    deleted.keeps_other_kinds |= (1..all).contains(&contents.len());
                    if contents.len() > 1 { Some(KeyContent::Conflict(contents)) } else { contents.pop() }
                }
                content => Some(content).filter(|content| includes(kinds, content.kind())),
            };
            deleted.values.extend(content.map(|content| (Key::clone(key), KeyRead { content, ..read })));
        }
        deleted
    }
}
