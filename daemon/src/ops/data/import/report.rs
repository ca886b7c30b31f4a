//! What an import tells its client: the counts and lists of its reply, and its errors.

use super::plan::Omitted;
use crate::ops::keys::read::RegisterWrite;
use chinwag_api::lines::at_line;
use chinwag_api::{Cell, Failure, ImportQuery, Imported, Kind, Pattern, PlannedChange, ReplacedKey};
use chinwag_base::limits::{IMPORT_CHANGES_BYTES_MAX, IMPORT_NAMED_KEYS_MAX, KEY_BYTES_MAX};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The reply of an import in progress.
pub(super) struct Report {
    done: Imported,
    /// The size of a dry run's changes as JSON.
    changes_bytes: usize,
    /// By rank, and then by their order in the file.
    replaced: BTreeMap<(Rank, u64), ReplacedKey>,
}

/// A stale file does harm by replacing what another member has written lately. So other members' writes come
/// first, and among them the newest.
type Rank = Reverse<Option<(bool, u64)>>;

impl Report {
    pub(super) fn new(done: Imported) -> Self {
        Report { done, changes_bytes: 0, replaced: BTreeMap::new() }
    }

    pub(super) fn count_unchanged(&mut self) {
        self.done.unchanged += 1;
    }

    pub(super) fn count_kept(&mut self, name: &str) {
        self.done.kept.push(name);
    }

    pub(super) fn count_omitted(&mut self, name: &str, omitted: Omitted) {
        self.done.expired += omitted.expired;
        self.done.incomplete += u64::from(!omitted.skipped.is_empty());
        for reason in omitted.skipped {
            self.done.skipped.entry(reason).or_default().push(name);
        }
    }

    pub(super) fn count_written(&mut self) {
        self.done.imported += 1;
    }

    /// `lost` has the writes whose values the import has replaced.
    pub(super) fn count_overwritten(&mut self, key: String, lost: Vec<RegisterWrite>) {
        let relevance = |write: &RegisterWrite| (!write.is_own, write.written.at_unix_ms);
        let write = lost.into_iter().max_by_key(relevance);
        let rank = Reverse(write.as_ref().map(relevance));
        self.replaced
            .insert((rank, self.done.overwritten), ReplacedKey { key, written: write.map(|it| it.written) });
        if self.replaced.len() > IMPORT_NAMED_KEYS_MAX {
            self.replaced.pop_last();
        }
        self.done.overwritten += 1;
    }

    /// Lists a write that a dry run leaves out, if there is room.
    pub(super) fn list_change(&mut self, change: PlannedChange) {
        self.changes_bytes += serde_json::to_vec(&change).map_or(0, |json| json.len());
        if self.changes_bytes <= IMPORT_CHANGES_BYTES_MAX {
            self.done.changes.push(change);
        }
    }

    pub(super) fn undo_file(&self) -> Option<&PathBuf> {
        self.done.undo_file.as_ref()
    }

    pub(super) fn set_undo_file(&mut self, file: &Path) {
        self.done.undo_file = Some(file.to_owned());
    }

    pub(super) fn finish(self) -> Imported {
        Imported { replaced: self.replaced.into_values().collect(), ..self.done }
    }
}

/// Formats a key or field for the reply: `key[field]`. An invalid key may be of any length, and is cut.
pub(super) fn name_of(cell: &Cell) -> String {
    let name = cell.field.iter().fold(cell.key.clone(), |name, field| format!("{name}[{field}]"));
    name.chars().take(2 * KEY_BYTES_MAX).collect()
}

pub(super) fn exists_failure(line: u64, name: &str) -> Failure {
    let failure = Failure::new(Kind::ConditionFailed, format!("{name} already exists"))
        .hint("chinwag data import --existing skip")
        .hint("chinwag data import --existing overwrite");
    at_line(line, failure)
}

pub(super) fn no_keys_failure(query: &ImportQuery, done: &Imported, unmatched: &[Pattern]) -> Failure {
    let snapshot = done.snapshot.as_ref().map(|name| format!("the snapshot {name}"));
    let file = snapshot.as_deref().unwrap_or("the input");
    let unmatched: Vec<&str> = unmatched.iter().map(Pattern::as_str).collect();
    let message = match &query.pattern {
        Some(_) => format!("no key in {file} matches {}", unmatched.join(" or ")),
        // Empty input usually comes from an export that failed at once, or from a truncated file.
        None => format!("{file} has no keys"),
    };
    let mut failure = Failure::new(Kind::NoSuchKey, message);
    failure.tries.extend(snapshot.map(|_| "chinwag data snapshots".into()));
    failure
}

/// Adds to `failure` what the import has done before it.
pub(super) fn with_progress(failure: Failure, query: &ImportQuery, done: &Imported) -> Failure {
    let failure = match done.imported {
        _ if failure.kind == Kind::CheckFailed && done.snapshot.is_some() => {
            failure.hint("chinwag data snapshots    lists others; each member has its own")
        }
        count if count == 0 || query.dry_run => failure,
        1 => failure.because("1 key before this line was written"),
        count => failure.because(format!("{count} keys before this line were written")),
    };
    match &done.undo_file {
        Some(file) => failure.because(format!("the overwritten values are in {}", file.display())),
        None => failure,
    }
}
