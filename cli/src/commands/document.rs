//! Many keys as one document: a JSON object, or the lines of a `.env` file.
//!
//! A program reads the document as its whole configuration. So it is built in memory, and one key that it
//! can't hold refuses all of it.

mod env;
mod json;
mod read;
#[cfg(test)]
mod tests;

pub(super) use env::refusal as variable_refusal;
pub(super) use read::{read_matching, read_named};

use super::conflicts;
use crate::context::Context;
use crate::render::text;
use crate::render::value::{key_arguments, key_path};
use chinwag_api::dotenv::{Case, Reason};
use chinwag_api::{Bytes, Cell, Failure, Kind, Pattern, human};
use chinwag_base::key::printable;
use std::io;
use std::path::Path;

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum, derive_more::Display)]
pub(super) enum Format {
    /// One JSON object
    #[display("json")]
    Json,
    /// Lines such as DB_HOST="db.home", for a shell, Docker Compose, Node and dotenv
    #[display("env")]
    Env,
}

/// The flag `--upper`.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(super) struct CaseArg {
    /// Give each variable a name in capitals, so that `port` becomes PORT
    ///
    /// By default a name that is a variable already stays as it is, and only one such as db/host becomes DB_HOST.
    #[arg(long)]
    upper: bool,
}

impl CaseArg {
    pub(super) fn case(self) -> Case {
        if self.upper { Case::Upper } else { Case::Kept }
    }
}

/// A format with its options.
#[derive(Debug, Clone, Copy)]
pub(super) enum Layout {
    Json,
    Env(Case),
}

pub(super) struct RenderedDocument {
    pub(super) text: String,
    /// Sentences on the keys that some readers won't get exactly.
    pub(super) notes: Vec<String>,
}

impl Layout {
    /// The layout that the flags select; `None` without `--format`.
    pub(super) fn of(format: Option<Format>, case: CaseArg) -> Result<Option<Self>, Failure> {
        match format {
            Some(Format::Env) => Ok(Some(Layout::Env(case.case()))),
            _ if case.upper => Err(Failure::new(Kind::BadRequest, "--upper needs --format env")),
            Some(Format::Json) => Ok(Some(Layout::Json)),
            None => Ok(None),
        }
    }

    /// Formats `cells` as a document, whose names are their keys without `prefix`. Of concurrent values it
    /// has the winner.
    ///
    /// # Errors
    /// `check_failed` for the first key that this format can't hold.
    pub(super) fn render(self, cells: &[Cell], prefix: &str) -> Result<RenderedDocument, Failure> {
        match self {
            Layout::Json => Ok(RenderedDocument { text: json::render(cells, prefix)?, notes: Vec::new() }),
            Layout::Env(case) => env::render(cells, prefix, case),
        }
    }
}

/// The part of the keys that a document of `pattern` omits: up to the last slash before a wildcard.
pub(super) fn prefix_of(pattern: Option<&str>) -> String {
    let pattern = pattern.and_then(|pattern| pattern.parse::<Pattern>().ok());
    let literal = pattern.as_ref().map_or("", Pattern::prefix);
    literal.rfind('/').map_or("", |slash| &literal[..=slash]).to_owned()
}

pub(super) fn no_match_message(pattern: Option<&str>) -> String {
    format!("no key matches {}", printable(pattern.unwrap_or("*")))
}

/// The line for a document of `cells` that was written to `path`.
pub(super) fn describe_write(path: &Path, document: &[u8], cells: &[Cell]) -> String {
    let size = human::size(document.len() as u64);
    format!("wrote {}  {size}  {}", path.display(), text::count(cells.len() as u64, "key"))
}

/// Names the conflicts of which a document has only the winner.
pub(super) fn note_conflicts(context: &mut Context, cells: &[Cell]) -> io::Result<()> {
    conflicts::note(context, &Vec::from_iter(cells.iter().flat_map(conflicts::of)))
}

/// Prints the notes of a document.
pub(super) fn note_readers(context: &mut Context, notes: &[String]) -> io::Result<()> {
    notes.iter().try_for_each(|note| context.out.note(&format!("! {note}")))
}

pub(super) fn print(context: &mut Context, document: &str) -> io::Result<()> {
    // Any member can write a value, so its control characters must not reach the terminal.
    if context.out.is_terminal() {
        context.out.raw(text::lines(document).as_bytes())
    } else {
        context.out.raw(document.as_bytes())
    }
}

/// The key or field that is being formatted, for errors.
#[derive(Clone)]
struct Place<'a> {
    /// What the key must fit, such as `--format json`.
    target: &'static str,
    key: &'a str,
    field: Vec<String>,
}

impl Place<'_> {
    fn below(&self, name: &str) -> Self {
        let mut place = self.clone();
        place.field.push(name.to_owned());
        place
    }

    fn refusal(&self, why: impl Into<String>) -> Failure {
        let message = format!("{} does not fit {}", key_path(self.key, &self.field), self.target);
        Failure::new(Kind::CheckFailed, message).because(why)
    }

    fn text<'b>(&self, value: &'b Bytes) -> Result<&'b str, Failure> {
        value.as_text().ok_or_else(|| self.binary())
    }

    fn binary(&self) -> Failure {
        self.refusal(Reason::Binary.to_string()).hint("chinwag data export    keeps any bytes")
    }

    /// A conflict of types has no winner.
    fn type_conflict(&self) -> Failure {
        self.refusal(Reason::TypeConflict.to_string())
            .hint(format!("chinwag get {}", key_arguments(self.key, &self.field)))
    }
}
