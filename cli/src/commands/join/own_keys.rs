//! Saves and merges the keys that a daemon stored before it joins an overlay.
//!
//! Whether the overlay has other values for these keys is known only after the join. So the keys are saved to a file, the daemon
//! joins with an empty store, and the keys are then compared and imported as ordinary writes. A key that has another value in the
//! overlay stays in the file, because overwriting it for all members needs an explicit import.

use crate::commands::data::export;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use chinwag_api::export::encode;
use chinwag_api::{Cell, CellsQuery, Client, Existing, Failure, ImportQuery, Kind, SkipReason, Status};
use chinwag_base::OverlayName;
use chinwag_os::fs::private_options;
use serde::Serialize;
use std::fs;
use std::io::{BufRead as _, IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

/// The keys that the daemon stored before the join, and the file to which they were saved.
pub(super) struct OwnKeys {
    file: PathBuf,
    cells: Vec<Cell>,
    is_merged: bool,
}

/// The result of merging the daemon's own keys into the overlay.
#[derive(Debug, Default, Serialize)]
pub(super) struct MergeOutcome {
    /// The number of keys that the overlay now has with the same value.
    brought: u64,
    /// The keys that stay in the file.
    left_behind: Vec<String>,
    /// The path of the file, if any keys stay in it.
    #[serde(skip_serializing_if = "Option::is_none")]
    saved_to: Option<PathBuf>,
    #[serde(skip)]
    why: LeftReason,
}

/// The reason why keys stay in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum LeftReason {
    #[default]
    Requested,
    OtherValues,
    NotInSync,
}

impl OwnKeys {
    /// Saves the daemon's keys to a file in the data directory. If `is_merged` is `None`, asks the user whether to merge them.
    pub(super) async fn save(
        context: &mut Context,
        client: &Client,
        status: &Status,
        is_merged: Option<bool>,
        overlay: &str,
    ) -> Result<Self, Abort> {
        let is_merged = match is_merged {
            Some(is_merged) => is_merged,
            None => confirm_merge(context, &key_names(&read_all_cells(client).await?), overlay)?,
        };
        // Read the cells after the user has answered, because other clients may write during the prompt.
        let cells = read_all_cells(client).await?;
        let stamp = jiff::Zoned::now().strftime("%Y-%m-%d-%H%M%S").to_string();
        let file = status.data.join(format!("before-join-{stamp}.jsonl"));
        write(&file, &cells)?;
        Ok(OwnKeys { file, cells, is_merged })
    }

    /// Adds the path of the saved keys to `failure`.
    pub(super) fn add_file_to_error(&self, failure: Failure) -> Failure {
        failure.because(format!("a copy of this daemon's own keys is in {}", self.file.display()))
    }

    /// Imports the saved keys if the user chose to merge. Keys that are not imported stay in the file.
    pub(super) async fn merge_or_leave(
        self,
        client: &Client,
        is_in_sync: bool,
    ) -> Result<MergeOutcome, Failure> {
        if !self.is_merged || !is_in_sync {
            let why = if self.is_merged { LeftReason::NotInSync } else { LeftReason::Requested };
            let left_behind = key_names(&self.cells);
            return Ok(MergeOutcome { brought: 0, left_behind, saved_to: Some(self.file), why });
        }
        let saved = |failure: Failure| self.add_file_to_error(failure);
        let query = ImportQuery { existing: Existing::Skip, ..ImportQuery::default() };
        let done = client.import(std::io::Cursor::new(encode(&self.cells)), &query).await.map_err(saved)?;
        let lists = || std::iter::once(&done.kept).chain(done.skipped.get(&SkipReason::TooLarge));
        let is_left = |cell: &&Cell| {
            lists().any(|list| list.keys.contains(&cell.key) || list.count > list.keys.len() as u64)
        };
        let differ: Vec<Cell> = self.cells.iter().filter(is_left).cloned().collect();
        let brought = done.imported + done.unchanged;
        if differ.is_empty() {
            // All keys are merged, so a failure to delete the file is harmless.
            let _ = fs::remove_file(&self.file);
            return Ok(MergeOutcome { brought, ..MergeOutcome::default() });
        }
        write(&self.file, &differ)?;
        Ok(MergeOutcome {
            brought,
            left_behind: key_names(&differ),
            saved_to: Some(self.file),
            why: LeftReason::OtherValues,
        })
    }
}

impl MergeOutcome {
    pub(super) fn summary(&self, overlay: &OverlayName) -> String {
        let brought = match self.brought {
            0 => String::new(),
            count => format!("{} of this daemon's own brought along. ", text::count(count, "key")),
        };
        let Some(file) = &self.saved_to else { return brought.trim_end().to_owned() };
        let (keys, file) = (text::names(&self.left_behind), text::argument(file));
        match self.why {
            LeftReason::Requested => {
                format!("{brought}Left behind: {keys}\n  to bring them later: chinwag data import {file}")
            }
            LeftReason::OtherValues => format!(
                "{brought}Left behind, because {overlay} has other values: {keys}\n  to replace those of all members: chinwag data import --existing overwrite {file}"
            ),
            LeftReason::NotInSync => format!(
                "{brought}Left behind, because the state of {overlay} has not arrived yet: {keys}\n  once `chinwag status` shows it in sync: chinwag data import --existing skip {file}"
            ),
        }
    }
}

/// Asks the user whether to merge the keys. Fails if there is no terminal.
fn confirm_merge(context: &mut Context, keys: &[String], overlay: &str) -> Result<bool, Abort> {
    let count = text::count(keys.len() as u64, "key");
    if context.out.is_json() || !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
        return Err(Failure::new(
            Kind::HasKeys,
            format!("this daemon holds {count} of its own: {}", text::names(keys)),
        )
        .because("neither --merge nor --leave-keys says what to do with them")
        .hint("--merge, to bring them along; keys with another value in the overlay stay behind")
        .hint("--leave-keys, to join without them")
        .into());
    }
    context.out.message(&format!("This daemon holds {count} of its own: {}", text::names(keys)))?;
    context.out.message(&format!("Bring them into {overlay}? Otherwise they stay in a file. [y/N]"))?;
    let mut answer = String::new();
    std::io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

/// Reads all cells of a daemon into memory, so it is only suitable for a small store.
async fn read_all_cells(client: &Client) -> Result<Vec<Cell>, Abort> {
    let mut all = Vec::new();
    let take = |cells| {
        all.extend(cells);
        Ok(())
    };
    export::pages(client, CellsQuery::default(), take).await?;
    Ok(all)
}

fn key_names(cells: &[Cell]) -> Vec<String> {
    cells.iter().map(|cell| cell.key.clone()).collect()
}

/// Writes the cells as an export, readable by this user only, and replaces the file in one step.
fn write(file: &Path, cells: &[Cell]) -> Result<(), Failure> {
    let write = || -> std::io::Result<()> {
        let beside = file.with_extension("new");
        let mut new = private_options().write(true).create(true).truncate(true).open(&beside)?;
        new.write_all(encode(cells).as_bytes())?;
        new.sync_all()?;
        chinwag_os::fs::rename(&beside, file)
    };
    write().map_err(|e| {
        Failure::new(Kind::Storage, format!("cannot save this daemon's own keys to {}", file.display()))
            .because(e.to_string())
    })
}
