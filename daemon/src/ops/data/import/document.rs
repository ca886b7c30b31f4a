//! Reads a document of another program, a JSON object or a `.env` file, as registers below a prefix.
//!
//! A person wrote such a file, and can correct it. So a name or a value that can't be stored refuses the
//! whole file, while an export skips it.

mod env;
mod json;
#[cfg(test)]
mod tests;

use super::Record;
use crate::ops::keys::key::parse_key;
use chinwag_api::lines::at_line;
use chinwag_api::{Cell, Content, Failure, ImportFormat, ImportQuery, Kind, text_file};
use chinwag_base::limits::VALUE_BYTES_MAX;
use chinwag_base::{Digest, ReservedPrefix};
use std::collections::HashMap;

/// How to read a document.
#[derive(Clone)]
pub(super) struct Document {
    format: ImportFormat,
    /// Empty, or ends with a slash.
    prefix: String,
}

/// A name in a document, with its value.
struct Entry<'a> {
    line: u64,
    name: &'a str,
    value: String,
}

/// Receives the entries of a document in their order. An error ends the reading.
type TakeEntry<'a> = dyn FnMut(Entry<'_>) -> Result<(), Failure> + 'a;

impl Document {
    /// `None` if `query` is for an export.
    ///
    /// # Errors
    /// `bad_request` for a prefix without a format, and for a format with a snapshot.
    pub(super) fn of(query: &ImportQuery) -> Result<Option<Self>, Failure> {
        let Some(format) = query.format else {
            return match query.prefix {
                Some(_) => Err(Failure::new(Kind::BadRequest, "`prefix` needs `format`")),
                None => Ok(None),
            };
        };
        if query.snapshot.is_some() {
            return Err(Failure::new(Kind::BadRequest, "an import has a format or a snapshot, not both"));
        }

        let mut prefix = query.prefix.clone().unwrap_or_default();
        if !prefix.is_empty() && !prefix.ends_with('/') {
            prefix.push('/');
        }
        Ok(Some(Document { format, prefix }))
    }

    /// Checks all of `bytes`, and passes each record to `take` until that returns false.
    ///
    /// # Errors
    /// `bad_request` for the first mistake, with its line; `too_large` for a key or a value beyond its limit,
    /// and for more than `values_max` values; `refused` for a reserved key.
    pub(super) fn read(
        &self,
        bytes: &[u8],
        values_max: usize,
        take: &mut dyn FnMut(Record) -> bool,
    ) -> Result<(), Failure> {
        // With a long prefix or deep nesting, the keys would take far more memory than the file.
        let mut lines_by_digest = HashMap::new();
        let mut is_taking = true;
        let mut take_entry = |entry: Entry<'_>| {
            let line = entry.line;
            let cell = self.to_cell(entry).map_err(|failure| at_line(line, failure))?;
            let digest = Digest::of("chinwag import", cell.key.as_bytes());
            if let Some(first) = lines_by_digest.insert(digest, line) {
                return Err(mistake(line, format!("{} is set twice, first in line {first}", cell.key)));
            }
            if lines_by_digest.len() > values_max {
                return Err(too_many_failure(values_max));
            }
            is_taking = is_taking && take(Record { line, cell, skipped: None });
            Ok(())
        };
        self.parse(bytes, values_max, &mut take_entry).map_err(|failure| failure.because(NOTHING_WRITTEN))
    }

    #[warn(clippy::wildcard_enum_match_arm)]
    fn parse(&self, bytes: &[u8], values_max: usize, take: &mut TakeEntry<'_>) -> Result<(), Failure> {
        let text = text_file::decode(bytes).map_err(|why| Failure::new(Kind::BadRequest, why))?;
        if text.contains('\0') {
            return Err(Failure::new(Kind::BadRequest, "the input is not UTF-8 text")
                .because("it has a NUL byte, as UTF-16 and binary files do"));
        }
        match self.format {
            ImportFormat::Json => json::parse(text, values_max, take),
            ImportFormat::Env => env::parse(text, take),
            _ => Err(Failure::new(Kind::BadRequest, "this daemon can't read that format")),
        }
    }

    fn to_cell(&self, entry: Entry<'_>) -> Result<Cell, Failure> {
        let key = format!("{}{}", self.prefix, entry.name);
        parse_key(&key)?;
        if let Some(prefix) = ReservedPrefix::of(&key) {
            return Err(Failure::new(Kind::Refused, format!("cannot write {key}"))
                .because(format!("keys that begin with {} are reserved", prefix.as_str())));
        }
        if entry.value.len() > VALUE_BYTES_MAX {
            let bytes = entry.value.len();
            let message = format!("a value has at most {VALUE_BYTES_MAX} bytes, that of {key} has {bytes}");
            return Err(Failure::new(Kind::TooLarge, message).hint("chinwag file put PATH"));
        }
        Ok(Cell::new(key, Content::Register { value: entry.value.into(), siblings: Vec::new() }))
    }
}

const NOTHING_WRITTEN: &str = "nothing was written";

/// The error for a file of more than `size`.
pub(super) fn too_large_failure(size: &str) -> Failure {
    limit_failure(size).because(NOTHING_WRITTEN)
}

fn too_many_failure(values_max: usize) -> Failure {
    limit_failure(&format!("{values_max} values"))
}

fn limit_failure(limit: &str) -> Failure {
    Failure::new(Kind::TooLarge, format!("a JSON object or a .env file has at most {limit}"))
        .hint("split the file, and import each part")
}

fn mistake(line: u64, message: impl Into<String>) -> Failure {
    at_line(line, Failure::new(Kind::BadRequest, message))
}

fn count_line_breaks(text: &str) -> u64 {
    text.bytes().filter(|byte| *byte == b'\n').count() as u64
}
