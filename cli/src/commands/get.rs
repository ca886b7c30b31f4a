mod all;

use super::after::AfterArgs;
use super::document::{self, CaseArg, Format, Layout};
use super::history::{earlier_cell, with_deletion};
use super::write::{FieldArgs, with_key_hint};
use crate::complete;
use crate::context::Context;
use crate::destination::ValueFile;
use crate::exit::Abort;
use crate::render::text::{self, Align};
use crate::render::time;
use crate::render::value::{key_arguments, key_path, quoted_value, summary};
use chinwag_api::{
    Cell, CellQuery, Content, Exit, Failure, Kind, Operation, Pattern, Sibling, WriteOp, human,
};
use chinwag_base::key::printable;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Print the value of a key
///
/// On a terminal, the value is printed as text with a newline. In a pipe or a file it is the exact bytes,
/// without a newline. Counters, sets, flags and maps are always printed as lines.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag get greeting
  chinwag get greeting --all
  chinwag get user --field city
  chinwag get logo -o logo.png
  chinwag get notes --back 1
  chinwag get db/host db/port --format env")]
pub(crate) struct GetArgs {
    /// The key; with --format, one or more
    #[arg(required = true, value_name = "KEY", add = complete::keys())]
    keys: Vec<String>,
    /// Print the keys as one document, which shows one moment
    ///
    /// If a key is missing, or the format can't hold it, nothing is printed and the exit code is 1.
    #[arg(long, value_enum, ignore_case = true)]
    #[arg(conflicts_with_all = ["all", "siblings", "back", "field", "raw", "json"])]
    format: Option<Format>,
    #[command(flatten)]
    case: CaseArg,
    /// Ask each member for its value, and compare the answers
    ///
    /// Exits with 0 if all members have answered and agree, with 1 if answers differ, and otherwise with 7.
    /// If this daemon remembers the last write, each row says when and how it arrived, by the member's clock.
    #[arg(long, short, conflicts_with_all = ["siblings", "back", "after", "raw", "output"])]
    all: bool,
    /// Show all values of a conflict with their writers and times, the winner first
    #[arg(long)]
    siblings: bool,
    /// Print an earlier or a conflicting value instead, by its number in `chinwag history`
    #[arg(long, value_name = "N", conflicts_with_all = ["siblings", "after"])]
    back: Option<u32>,
    #[command(flatten)]
    field: FieldArgs,
    #[command(flatten)]
    after: AfterArgs,
    /// Print the exact bytes on a terminal too; fails for a counter, set, flag or map
    #[arg(long, conflicts_with_all = ["siblings", "json"])]
    raw: bool,
    /// Write the exact bytes to this file, atomically; it keeps its owner and permissions,
    /// and is left alone if it has these bytes
    ///
    /// A new file gets the mode 600, so only you can read it. An existing file keeps its mode.
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["siblings", "json"])]
    output: Option<PathBuf>,
}

impl GetArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let output = self.output.as_deref().filter(|path| *path != Path::new("-"));
        match (Layout::of(self.format, self.case)?, self.keys.as_slice()) {
            (Some(layout), _) => self.get_document(context, layout, output).await,
            (None, [key]) => self.get_one(context, key, output).await,
            (None, keys) => {
                let typed = Vec::from_iter(keys.iter().map(text::argument)).join(" ");
                let failure =
                    Failure::new(Kind::BadRequest, "several keys need --format json or --format env");
                Err(failure.hint(format!("chinwag get --format json {typed}")).into())
            }
        }
    }

    async fn get_document(
        &self,
        context: &mut Context,
        layout: Layout,
        output: Option<&Path>,
    ) -> Result<Exit, Abort> {
        let client = context.client()?;
        let (token, timeout_ms) = self.after.query();
        let query = CellQuery { siblings: false, token, timeout_ms };
        let cells = document::read_named(&client, &self.keys, query).await;
        let cells = cells.map_err(|failure| with_key_hint(failure, "chinwag keys"))?;
        let rendered = layout.render(&cells, "")?;
        document::note_conflicts(context, &cells)?;
        document::note_readers(context, &rendered.notes)?;
        output_document(context, output, &rendered.text, &cells)?;
        Ok(Exit::Yes)
    }

    async fn get_one(&self, context: &mut Context, key: &str, output: Option<&Path>) -> Result<Exit, Abort> {
        let client = context.client()?;
        if self.all {
            let answers = client.answers(key, &self.field.field).await?;
            return Ok(all::print(&mut context.out, &answers)?);
        }

        let (token, timeout_ms) = self.after.query();
        let query = CellQuery { siblings: self.siblings || output.is_some(), token, timeout_ms };
        let cell = match self.back {
            Some(back) => earlier_cell(&client.past(key, &self.field.field).await?, back),
            None => match client.field(key, &self.field.field, &query).await {
                Err(failure) if failure.kind == Kind::NoSuchKey => {
                    Err(with_deletion(&client, key, &self.field.field, failure).await)
                }
                found => found,
            },
        };
        let cell = cell.map_err(|e| with_key_hint(e, "chinwag keys"))?;

        if let Some(path) = output {
            write_to(context, &cell, path)?;
        } else if !context.out.json(&cell)? {
            // Print the expiry before the value, because the value may not end with a newline.
            if let Some(note) = format_expiry(&cell) {
                context.out.note(&note)?;
            }
            print(context, "get", key, &self.field.field, &cell.content, self.siblings, self.raw)?;
        }
        Ok(if matches!(cell.content, Content::Conflict { .. }) { Exit::No } else { Exit::Yes })
    }
}

/// Writes a register, which was read with its siblings, to a file.
fn write_to(context: &mut Context, cell: &Cell, path: &Path) -> Result<(), Abort> {
    let (value, siblings) = register(cell)?;
    if siblings.len() > 1 {
        note_versions(context, "get", &key_arguments(&cell.key, &cell.field), siblings.len())?;
    }
    update_file(context, path, value, &describe_write(path, cell))
}

/// Writes the `rendered` document of `cells` to the file `output`, or prints it.
pub(super) fn output_document(
    context: &mut Context,
    output: Option<&Path>,
    rendered: &str,
    cells: &[Cell],
) -> Result<(), Abort> {
    match output.filter(|path| *path != Path::new("-")) {
        Some(path) => {
            let wrote = document::describe_write(path, rendered.as_bytes(), cells);
            update_file(context, path, rendered.as_bytes(), &wrote)
        }
        None => Ok(document::print(context, rendered)?),
    }
}

/// Prints `wrote` as a note, unless the file had these bytes.
fn update_file(context: &mut Context, path: &Path, bytes: &[u8], wrote: &str) -> Result<(), Abort> {
    match ValueFile::resolve(path)?.update(bytes)? {
        true => context.out.note(wrote)?,
        false => context.out.note(&format!("{} is up to date", path.display()))?,
    }
    Ok(())
}

/// The line for a register that was read with its siblings, and written to `path`.
pub(super) fn describe_write(path: &Path, cell: &Cell) -> String {
    let (value, siblings) = register(cell).unwrap_or_default();
    let size = human::size(value.len() as u64);
    let origin = siblings.first().map_or(text::UNKNOWN, |winner| &winner.origin);
    format!("wrote {}  {size}  from {}", path.display(), printable(origin))
}

pub(super) fn register(cell: &Cell) -> Result<(&[u8], &[Sibling]), Failure> {
    match &cell.content {
        Content::Register { value, siblings } => Ok((value.as_bytes(), siblings)),
        other => Err(no_bytes_failure("get", &cell.key, &cell.field, other)),
    }
}

pub(super) fn note_versions(
    context: &mut Context,
    verb: &str,
    typed: &str,
    count: usize,
) -> std::io::Result<()> {
    let all = context.out.localize_hint(&format!("chinwag {verb} {typed} --siblings"));
    context.out.note(&format!("{count} values are in conflict: {all}"))
}

fn no_bytes_failure(verb: &str, key: &str, field: &[String], content: &Content) -> Failure {
    Failure::new(
        Kind::WrongKind,
        format!("{} is a {}, which has no raw bytes", key_path(key, field), content.kind()),
    )
    .hint(format!("chinwag {verb} {}", key_arguments(key, field)))
}

/// Formats a cell's expiry as `expires 21 Dec 02:37 (in 3d00h)`; `None` if nothing in the cell expires.
fn format_expiry(cell: &Cell) -> Option<String> {
    let is_whole = matches!(cell.content, Content::Register { .. } | Content::Flag { .. });
    let subject = if is_whole { "" } else { "part of it " };
    match (cell.expires_unix_ms, cell.ephemeral) {
        (Some(unix_ms), _) => Some(format!("{subject}expires {}", time::timestamp_with_countdown(unix_ms))),
        (None, true) => Some(format!("{subject}expires with the daemon that wrote it")),
        (None, false) => None,
    }
}

/// Prints the content of a key or field. `verb` is the command, for hints.
#[warn(clippy::wildcard_enum_match_arm)]
pub(crate) fn print(
    context: &mut Context,
    verb: &str,
    key: &str,
    field: &[String],
    content: &Content,
    with_siblings: bool,
    raw: bool,
) -> Result<(), Abort> {
    let typed = key_arguments(key, field);
    let siblings = content.siblings();
    let write = if verb == "get" { "set" } else { "dht put" };
    let replace_hint = if let Content::Counter { count, .. } = content {
        let op = WriteOp::Base { key: key.to_owned(), count: *count, default: false };
        let json = serde_json::json!(Operation { field: field.to_vec(), ..op.into() }).to_string();
        let batch = context.out.localize_hint("chinwag data batch");
        format!("To replace them with one value: printf %s {} | {batch}", text::argument(json))
    } else {
        let one = context.out.localize_hint(&format!("chinwag {write} {typed} VALUE"));
        format!("To replace them with one value: {one}")
    };

    // These notes precede a single value, because a raw one may lack a final newline.
    if siblings.len() > 1 && !with_siblings {
        note_versions(context, verb, &typed, siblings.len())?;
        context.out.note(&replace_hint)?;
    }

    match content {
        _ if with_siblings && !siblings.is_empty() => {
            let columns = [("VALUE", Align::Left), ("ORIGIN", Align::Left), ("WRITTEN", Align::Left)];
            context.out.table(&columns, &siblings.iter().map(sibling_row).collect::<Vec<_>>(), |_| None)?;
            if siblings.len() > 1 {
                context.out.note(&replace_hint)?;
            }
        }
        // A pipe or a file gets the exact bytes, without escapes or an added newline.
        Content::Register { value, .. } if raw || !context.out.is_terminal() => {
            context.out.raw(value.as_bytes())?;
        }
        // Any member can write a value, so its control characters must not reach the terminal.
        Content::Register { value, .. } => match value.as_text() {
            Some(text) => context.out.line(&text::lines(text.trim_suffix('\n')))?,
            None => return Err(binary_value_failure(verb, &typed, value.as_bytes().len()).into()),
        },
        // Of all types, only a register has bytes of its own.
        _ if raw => return Err(no_bytes_failure(verb, key, field, content).into()),
        Content::Counter { count, .. } => context.out.line(&count.to_string())?,
        Content::Set { elements } => {
            for element in elements {
                match element.as_text() {
                    Some(text) => context.out.line(&printable(text))?,
                    None => context.out.line(&element.to_string())?,
                }
            }
        }
        // A flag that is off is deleted, and has no content.
        Content::Flag { .. } => context.out.line("on")?,
        Content::Map { fields } => {
            let mut rows = Vec::new();
            append_field_rows(fields, "", &mut rows);
            let columns = [("FIELD", Align::Left), ("TYPE", Align::Left), ("VALUE", Align::Left)];
            context.out.table(&columns, &rows, |_| None)?;
        }
        Content::Conflict { contents } => print_conflict(context, verb, key, field, contents)?,
        other => context.out.line(&summary(other))?,
    }
    Ok(())
}

/// Prints each type of a key that members have written with different types, and how to end that conflict.
fn print_conflict(
    context: &mut Context,
    verb: &str,
    key: &str,
    field: &[String],
    contents: &[Content],
) -> Result<(), Abort> {
    let named = key_path(key, field);
    let typed = key_arguments(key, field);
    for content in contents {
        context.out.line(&format!("{:<8}  {}", content.kind(), summary(content)))?;
    }

    let kind = contents.first().map_or("TYPE".into(), |c| c.kind().to_string());
    let cure = match verb {
        "get" => {
            // `del` takes a pattern, so a wildcard in the key would select other keys too.
            let escaped = key_arguments(&Pattern::escape(key), field);
            format!("delete all but one: chinwag del {escaped} --kind {kind}")
        }
        // `dht del` has no --kind.
        _ => format!("delete it and put it again: chinwag dht del {typed}"),
    };
    let cure = context.out.localize_hint(&cure);
    context.out.note(&format!("{named} has several types in conflict; {cure}"))?;
    Ok(())
}

/// Appends a table row for each leaf field of a map, named by the field's path.
fn append_field_rows(fields: &BTreeMap<String, Content>, above: &str, rows: &mut Vec<Vec<String>>) {
    for (name, content) in fields {
        let name = format!("{above}{}", printable(name));
        match content {
            Content::Map { fields } => append_field_rows(fields, &format!("{name} / "), rows),
            content => rows.push(vec![name, content.kind().to_string(), summary(content)]),
        }
    }
}

fn binary_value_failure(verb: &str, typed: &str, bytes: usize) -> Failure {
    Failure::new(Kind::BadRequest, format!("the value is not text ({})", text::count(bytes as u64, "byte")))
        .hint(format!("chinwag {verb} {typed} > FILE"))
        .hint(format!("chinwag {verb} {typed} --json"))
}

fn sibling_row(sibling: &Sibling) -> Vec<String> {
    vec![
        quoted_value(&sibling.value),
        printable(&sibling.origin).into_owned(),
        time::timestamp_ms(sibling.at_unix_ms),
    ]
}
