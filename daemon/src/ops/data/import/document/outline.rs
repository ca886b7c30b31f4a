//! Compares a document with the keys that its prefix has already.

use super::{NOTHING_WRITTEN, unfit_failure};
use crate::engine::State;
use crate::ops::keys::read;
use chinwag_api::dotenv::{self, Case, Source, Unfit};
use chinwag_api::{Cell, CellsQuery, Failure, Imported, Pattern};
use chinwag_base::Digest;
use std::collections::HashMap;

/// What stays of a document after it was read.
pub(in crate::ops::data::import) struct Outline {
    prefix: String,
    /// With a long prefix or deep nesting, the keys themselves would take far more memory than the file.
    lines_by_digest: HashMap<Digest, u64>,
    /// For a `.env` file, the writer that has checked its variables.
    writer: Option<dotenv::Writer>,
    notes: Vec<String>,
}

impl Outline {
    pub(super) fn new(prefix: &str) -> Self {
        Outline {
            prefix: prefix.to_owned(),
            lines_by_digest: HashMap::new(),
            writer: None,
            notes: Vec::new(),
        }
    }

    /// Records that the document sets `key`. Returns the line that has set it before, if there is one.
    pub(super) fn add_key(&mut self, key: &str, line: u64) -> Option<u64> {
        self.lines_by_digest.insert(digest(key), line)
    }

    pub(super) fn with_findings(self, notes: Vec<String>, writer: Option<dotenv::Writer>) -> Self {
        Outline { notes, writer, ..self }
    }

    /// Adds the document's notes to `done`, and the keys of the prefix that the document lacks.
    ///
    /// # Errors
    /// `bad_request` if a `.env` file of the prefix could not have both a variable and one of those keys.
    pub(in crate::ops::data::import) async fn compare_with_prefix(
        mut self,
        state: &State,
        done: &mut Imported,
    ) -> Result<(), Failure> {
        done.notes = std::mem::take(&mut self.notes);
        // Without a prefix, the other keys of the overlay are not missing from the document.
        let has_prefix = !self.prefix.is_empty();
        if !has_prefix && self.writer.is_none() {
            return Ok(());
        }

        let pattern = Some(format!("{}*", Pattern::escape(&self.prefix)));
        let mut query = CellsQuery { pattern, ..CellsQuery::default() };
        loop {
            let page = read::cells(state, query.clone()).await?;
            for cell in &page.cells {
                if self.lines_by_digest.contains_key(&digest(&cell.key)) || dotenv::is_folder(cell) {
                    continue;
                }
                self.check_beside(cell).map_err(|failure| failure.because(NOTHING_WRITTEN))?;
                if has_prefix {
                    done.not_in_file.push(&cell.key);
                }
            }
            query.cursor = page.next;
            if query.cursor.is_none() {
                return Ok(());
            }
        }
    }

    /// A key that fits no `.env` file by itself is not the document's mistake.
    fn check_beside(&self, cell: &Cell) -> Result<(), Failure> {
        let Some(writer) = &self.writer else { return Ok(()) };
        for variable in dotenv::variables(cell, &self.prefix, Case::Kept).unwrap_or_default() {
            if let Err(unfit) = writer.check_beside(&variable)
                && let Some(Source::Line(line)) = unfit.other()
            {
                let Unfit { source, reason } = &unfit;
                return Err(
                    unfit_failure(*line, "this line").because(format!("the key {source} exists; {reason}"))
                );
            }
        }
        Ok(())
    }
}

fn digest(key: &str) -> Digest {
    Digest::of("chinwag import", key.as_bytes())
}
