//! The values of an export that `import` or `restore` did not write, and how the command reports them.

use crate::render::output::Output;
use crate::render::text;
use chinwag_api::Exit;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The reason why a value is skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OmissionReason {
    /// The value was ephemeral: it was bound to the lifetime of the daemon that wrote it.
    Ephemeral,
    /// Several daemons together exceeded a limit of a register, a counter, a set or a map, or a value from Consul is too large.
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
