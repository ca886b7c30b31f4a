//! Reads a document of another program, a JSON object or a `.env` file, as registers below a prefix.
//!
//! A person wrote such a file, and can correct it. So a name or a value that can't be stored refuses the
//! whole file, while an export skips it.

mod json;
mod outline;
#[cfg(test)]
mod tests;

pub(super) use outline::Outline;

use super::record::Record;
use crate::ops::keys::key::parse_key;
use chinwag_api::dotenv::{self, Source, Variable, WHOLE_FILE_HINT};
use chinwag_api::lines::at_line;
use chinwag_api::{Cell, Content, Failure, ImportFormat, ImportQuery, Kind, text_file};
use chinwag_base::ReservedPrefix;
use chinwag_base::limits::VALUE_BYTES_MAX;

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
    ) -> Result<Outline, Failure> {
        let mut outline = Outline::new(&self.prefix);
        let mut is_taking = true;
        let mut take_entry = |entry: Entry<'_>| {
            let line = entry.line;
            let cell = self.to_cell(entry).map_err(|failure| at_line(line, failure))?;
            if let Some(first) = outline.add_key(&cell.key, line) {
                return Err(mistake(line, format!("{} is set twice, first in line {first}", cell.key)));
            }
            is_taking = is_taking && take(Record { line, cell, skipped: None });
            Ok(())
        };
        let parsed = self.parse(bytes, values_max, &mut take_entry);
        let (notes, writer) = parsed.map_err(|failure| failure.because(NOTHING_WRITTEN))?;
        Ok(outline.with_findings(notes, writer))
    }

    /// Returns the notes on the document, and for a `.env` file the writer that has checked its variables.
    #[warn(clippy::wildcard_enum_match_arm)]
    fn parse(
        &self,
        bytes: &[u8],
        values_max: usize,
        take: &mut TakeEntry<'_>,
    ) -> Result<(Vec<String>, Option<dotenv::Writer>), Failure> {
        let text = text_file::decode(bytes).map_err(|why| Failure::new(Kind::BadRequest, why))?;
        if text.contains('\0') {
            return Err(Failure::new(Kind::BadRequest, "the input is not UTF-8 text")
                .because("it has a NUL byte, as UTF-16 and binary files do"));
        }
        match self.format {
            ImportFormat::Json => Ok((json::parse(text, values_max, take)?, None)),
            ImportFormat::Env => {
                let mut writer = dotenv::Writer::default();
                let notes = parse_env(text, values_max, &mut writer, take)?;
                Ok((notes, Some(writer)))
            }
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

/// Accepts only the variables that `writer` can write again. Returns the notes of both directions.
fn parse_env(
    text: &str,
    values_max: usize,
    writer: &mut dotenv::Writer,
    take: &mut TakeEntry<'_>,
) -> Result<Vec<String>, Failure> {
    let mut notes = dotenv::parse(text, values_max, &mut |line, name, value| {
        let variable =
            Variable { name: name.to_owned(), value: value.as_bytes().into(), source: Source::Line(line) };
        writer
            .line(&variable)
            .map_err(|unfit| unfit_failure(line, name).because(unfit.reason.to_string()))?;
        take(Entry { line, name, value })
    })?;
    notes.extend(writer.notes());
    Ok(notes)
}

fn unfit_failure(line: u64, what: &str) -> Failure {
    mistake(line, format!("{what} does not fit a .env file of these keys")).hint(WHOLE_FILE_HINT)
}

const NOTHING_WRITTEN: &str = "nothing was written";

/// The error for a file of more than `size`.
pub(super) fn too_large_failure(size: &str) -> Failure {
    limit_failure(size).because(NOTHING_WRITTEN)
}

fn limit_failure(limit: &str) -> Failure {
    Failure::new(Kind::TooLarge, format!("a JSON object or a .env file has at most {limit}"))
        .hint("split the file, and import each part")
}

fn mistake(line: u64, message: impl Into<String>) -> Failure {
    at_line(line, Failure::new(Kind::BadRequest, message))
}
