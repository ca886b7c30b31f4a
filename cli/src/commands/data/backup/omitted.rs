//! The values of an export that `import` or `restore` did not write, and how the command reports them.

use crate::render::output::Output;
use crate::render::text;
use crate::render::value::{brief, key_path};
use chinwag_api::{Cell, Content, Exit};
use chinwag_base::key::printable;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The reason why a value is skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OmissionReason {
    /// The value was ephemeral: it was bound to the lifetime of the daemon that wrote it.
    Ephemeral,
    /// The value is one of several concurrent values or types, and one daemon can write only one.
    Concurrent,
    /// Several daemons together exceeded a limit of a counter, a set or a map, or a value from Consul is too large.
    TooLarge,
    /// Another client wrote the key during the restore.
    Changed,
    /// A key from Consul is too long, or has control characters.
    InvalidKey,
    /// The key has a reserved prefix, so only the daemon writes it.
    Reserved,
    /// A pair from Consul has flags. Its value is written without them.
    ConsulFlags,
}

impl OmissionReason {
    const fn text(self) -> &'static str {
        match self {
            OmissionReason::Ephemeral => "values written with --ephemeral",
            OmissionReason::Concurrent => "all but the first of concurrent values or types",
            OmissionReason::TooLarge => "values beyond what one daemon can write to a key",
            OmissionReason::Changed => "keys that another client has changed meanwhile",
            OmissionReason::InvalidKey => "keys that are too long or have control characters",
            OmissionReason::Reserved => "keys that only the daemon writes",
            OmissionReason::ConsulFlags => "Consul's flags, but not the values",
        }
    }
}

/// The values of an export that an import or a restore did not write.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct OmittedValues {
    /// Number of values whose ttl has passed. Expired values don't count as skipped.
    expired: u64,
    /// The keys that were skipped entirely or in part, by reason.
    skipped: BTreeMap<OmissionReason, BTreeSet<String>>,
}

impl OmittedValues {
    pub(crate) fn expire(&mut self) {
        self.expired += 1;
    }

    pub(crate) fn skip(&mut self, key: &str, reason: OmissionReason) {
        self.skipped.entry(reason).or_default().insert(key.to_owned());
    }

    pub(crate) fn append(&mut self, other: OmittedValues) {
        self.expired += other.expired;
        for (reason, keys) in other.skipped {
            self.skipped.entry(reason).or_default().extend(keys);
        }
    }

    /// Whether values of this key were skipped for this reason.
    pub(crate) fn has(&self, key: &str, reason: OmissionReason) -> bool {
        self.skipped.get(&reason).is_some_and(|keys| keys.contains(key))
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == OmittedValues::default()
    }

    /// Formats the counts for the end of a summary line: ` · 2 values expired · 1 key incomplete`.
    pub(crate) fn summary(&self) -> String {
        let incomplete = self.skipped.values().flatten().collect::<BTreeSet<_>>().len() as u64;
        let counts = [(self.expired, "value", "expired"), (incomplete, "key", "incomplete")];
        let counts = counts.into_iter().filter(|(count, ..)| *count > 0);
        counts.map(|(count, noun, state)| format!(" · {} {state}", text::count(count, noun))).collect()
    }

    /// Prints the skipped keys to standard error. Returns the exit code, which is 1 if any key was skipped.
    pub(crate) fn report(&self, out: &mut Output) -> std::io::Result<Exit> {
        for (reason, keys) in &self.skipped {
            let keys: Vec<String> = keys.iter().cloned().collect();
            out.note(&format!("skipped {}: {}", reason.text(), text::names(&keys)))?;
        }
        Ok(if self.skipped.is_empty() { Exit::Yes } else { Exit::No })
    }
}

/// The concurrent values and types in an export. Only the first is written, so the user is shown all of them.
#[derive(Debug, Default)]
pub(crate) struct ConcurrentValues {
    /// Each key, with a line that describes it or one of its fields.
    lines: Vec<(String, String)>,
}

impl ConcurrentValues {
    /// The most keys and fields that are shown.
    const SHOWN_MAX: usize = 8;

    pub(crate) fn of(cells: &[(u64, Cell)]) -> Self {
        let mut all = ConcurrentValues::default();
        for (_, cell) in cells {
            all.add(&cell.key, &cell.field, &cell.content);
        }
        all
    }

    fn add(&mut self, key: &str, field: &[String], content: &Content) {
        let values = match content {
            Content::Register { siblings, .. } if siblings.len() > 1 => {
                text::values(&siblings.iter().map(|sibling| sibling.value.clone()).collect::<Vec<_>>())
            }
            Content::Conflict { contents } => {
                let describe = |one: &Content| format!("{} {}", one.kind(), brief(one));
                contents.iter().map(describe).collect::<Vec<_>>().join(", ")
            }
            Content::Map { fields } => {
                for (name, inner) in fields {
                    self.add(key, &[field, std::slice::from_ref(name)].concat(), inner);
                }
                return;
            }
            _ => return,
        };
        self.lines.push((key.to_owned(), format!("{} had {values}", key_path(key, field))));
    }

    /// Prints the values of the keys that were written in part, and the `file` that still has them.
    pub(crate) fn report(
        &self,
        omitted: &OmittedValues,
        file: Option<&Path>,
        out: &mut Output,
    ) -> std::io::Result<()> {
        let skipped = self.lines.iter().filter(|(key, _)| omitted.has(key, OmissionReason::Concurrent));
        for (_, line) in skipped.take(Self::SHOWN_MAX) {
            out.note(&format!("  {line}"))?;
        }
        match file.filter(|_| omitted.skipped.contains_key(&OmissionReason::Concurrent)) {
            Some(file) => {
                out.note(&format!("  all of them are still in {}", printable(&file.to_string_lossy())))
            }
            None => Ok(()),
        }
    }
}
