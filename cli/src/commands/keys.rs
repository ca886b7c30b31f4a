use super::after::AfterArgs;
use super::document::{self, CaseArg, Format, Layout};
use super::get::output_document;
use super::pattern::PatternArg;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text::UNKNOWN;
use crate::render::time::day_and_time;
use crate::render::value::{fit_row, summary};
use chinwag_api::client::UnparsedPage;
use chinwag_api::columns;
use chinwag_api::schema::Schema;
use chinwag_api::{
    Cell, Cells, CellsQuery, Client, Content, Exit, Failure, KeyRow, Keys, KeysQuery, Sibling,
};
use chinwag_base::key::printable;
use chinwag_os::task::spawn_blocking;
use serde::de::DeserializeOwned;
use std::io;
use std::path::{Path, PathBuf};

/// The widest that the column of keys gets. A longer key overflows it.
const KEY_WIDTH_MAX: usize = 40;

/// List keys, sorted
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag keys
  chinwag keys -l cfg/  # all keys below cfg/, with their values
  chinwag keys '*/port'
  chinwag keys cfg/ --format json | jq .port
  chinwag keys cfg/ --format env -o app.env")]
pub(crate) struct KeysArgs {
    #[command(flatten)]
    pattern: PatternArg,
    /// Also show each key's type, writer, time and value
    ///
    /// On a terminal, a value is cut at the end of its row. A pipe gets all of it.
    #[arg(long, short)]
    long: bool,
    /// List only keys in conflict: concurrent writes have left different values or types
    #[arg(long)]
    conflicts: bool,
    /// Show at most this many keys
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
    /// Print the keys and their values as one document, which shows one moment
    ///
    /// The names lack the pattern's prefix, up to its last slash before a wildcard. If the format can't hold
    /// a key, such as one with binary data, nothing is printed and the exit code is 1. It is also 1 if the
    /// pattern matches no key.
    #[arg(long, value_enum, ignore_case = true, conflicts_with_all = ["long", "conflicts", "limit", "json"])]
    format: Option<Format>,
    #[command(flatten)]
    case: CaseArg,
    /// Write the document to this file, atomically; after a refusal, or without a key, it is unchanged
    ///
    /// A new file gets the mode 600, so only you can read it. An existing file keeps its mode.
    #[arg(short, long, value_name = "FILE", requires = "format")]
    output: Option<PathBuf>,
    #[command(flatten)]
    after: AfterArgs,
}

impl KeysArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let layout = Layout::of(self.format, self.case)?;
        let client = context.client()?;
        let (token, timeout_ms) = self.after.query();
        let pattern = self.pattern.pattern.clone();
        let conflicts = self.conflicts;

        if let Some(layout) = layout {
            let query = CellsQuery { pattern, token, timeout_ms, ..CellsQuery::default() };
            return print_document(context, &client, query, layout, self.output.as_deref()).await;
        }
        if self.long {
            let query =
                CellsQuery { pattern, conflicts, siblings: true, token, timeout_ms, ..CellsQuery::default() };
            let fetch = async |cursor, limit| {
                client.unparsed_cells(&CellsQuery { cursor, limit, ..query.clone() }).await
            };
            let row_width = context.out.row_width();
            let lines = move |cells: &[Cell]| long_lines(cells, row_width);
            let (cells, next) = self.list(context, fetch, |page| page.cells, lines).await?;
            context.out.json(&Cells { cells, next })?;
        } else {
            let query = KeysQuery { pattern, conflicts, token, timeout_ms, ..KeysQuery::default() };
            let fetch = async |cursor, limit| {
                client.unparsed_keys(&KeysQuery { cursor, limit, ..query.clone() }).await
            };
            let lines = |rows: &[KeyRow]| rows.iter().map(|row| printable(&row.key).into_owned()).collect();
            let (keys, next) = self.list(context, fetch, |page| page.keys, lines).await?;
            context.out.json(&Keys { keys, next })?;
        }

        Ok(Exit::Yes)
    }

    /// Prints page after page up to `--limit`. With `--json` it returns the rows and the last cursor instead.
    async fn list<Page: Schema + DeserializeOwned + 'static, Row: Send + 'static>(
        &self,
        context: &mut Context,
        fetch: impl AsyncFn(Option<String>, Option<u32>) -> Result<UnparsedPage<Page>, Failure>,
        into_rows: fn(Page) -> Vec<Row>,
        lines: impl Fn(&[Row]) -> Vec<String> + Copy + Send + 'static,
    ) -> Result<(Vec<Row>, Option<String>), Abort> {
        let mut all = Vec::new();
        let mut left = self.limit;
        let mut page = fetch(None, left).await?;
        loop {
            let outline = page.outline()?;
            let count = outline.rows().min(left.map_or(usize::MAX, |left| left as usize));
            left = left.map(|left| left - count as u32);

            if outline.next.is_some() {
                context.out.run_ahead_of_reader();
            }
            let is_json = context.out.is_json();
            let format = move || {
                let mut rows = into_rows(page.parse()?);
                rows.truncate(count);
                let text = (!is_json && count > 0).then(|| lines(&std::mem::take(&mut rows)).join("\n"));
                Ok::<_, Failure>((rows, text))
            };
            let print = async {
                let (mut rows, text) = spawn_blocking(format).await.map_err(io::Error::from)??;
                all.append(&mut rows);
                if let Some(text) = text {
                    context.out.line(&text)?;
                }
                Ok::<_, Abort>(())
            };
            if outline.next.is_none() || left == Some(0) || count == 0 {
                print.await?;
                return Ok((all, outline.next));
            }

            // The daemon reads the next page while another thread parses and formats this one.
            let (printed, fetched) = tokio::join!(print, fetch(outline.next, left));
            printed?;
            page = fetched?;
        }
    }
}

async fn print_document(
    context: &mut Context,
    client: &Client,
    query: CellsQuery,
    layout: Layout,
    output: Option<&Path>,
) -> Result<Exit, Abort> {
    let pattern = query.pattern.clone();
    let cells = document::read_matching(client, query).await?;
    let rendered = layout.render(&cells, &document::prefix_of(pattern.as_deref()))?;
    document::note_conflicts(context, &cells)?;
    document::note_readers(context, &rendered.notes)?;

    // A program must not start without its settings because of a mistyped pattern.
    let is_unmatched = cells.is_empty() && pattern.is_some();
    if !is_unmatched || output.is_none() {
        output_document(context, output, &rendered.text, &cells)?;
    }
    if is_unmatched {
        context.out.note(&document::no_match_message(pattern.as_deref()))?;
        return Ok(Exit::No);
    }
    Ok(Exit::Yes)
}

/// One line for each cell: its type, key, writer, time and value.
fn long_lines(cells: &[Cell], row_width: Option<usize>) -> Vec<String> {
    let width =
        cells.iter().map(|cell| columns::width(&printable(&cell.key))).max().unwrap_or(0).min(KEY_WIDTH_MAX);
    let writes = Vec::from_iter(cells.iter().map(|cell| last_write(&cell.content)));
    let writers = column(&writes, |write| printable(&write.origin).into_owned());
    let times = column(&writes, |write| day_and_time(write.at_unix_ms));
    let line = |((cell, writer), time): ((&Cell, _), _)| {
        let key = columns::pad(&printable(&cell.key), width);
        let start = format!("{:<8}  {key}  {writer}  {time}  ", cell.content.kind());
        fit_row(&start, &whole_value(&cell.content), &conflict_note(&cell.content), row_width)
    };
    cells.iter().zip(writers).zip(times).map(line).collect()
}

fn whole_value(content: &Content) -> String {
    match content {
        Content::Register { value, .. } => value.to_string(),
        Content::Conflict { contents } => Vec::from_iter(contents.iter().map(whole_value)).join(" or "),
        other => summary(other),
    }
}

fn conflict_note(content: &Content) -> String {
    match content {
        Content::Register { siblings, .. } if siblings.len() > 1 => {
            format!(" ({} in conflict)", siblings.len())
        }
        Content::Conflict { contents } => contents.iter().map(conflict_note).collect(),
        _ => String::new(),
    }
}

/// The newest write to a register in `content`. Other types have no writer.
fn last_write(content: &Content) -> Option<&Sibling> {
    match content {
        Content::Register { siblings, .. } => siblings.first(),
        Content::Map { fields } => fields.values().filter_map(last_write).max_by_key(|it| it.at_unix_ms),
        _ => None,
    }
}

/// A text for each write, padded to the longest.
fn column(writes: &[Option<&Sibling>], format: fn(&Sibling) -> String) -> Vec<String> {
    let texts = Vec::from_iter(writes.iter().map(|write| write.map_or(UNKNOWN.to_owned(), format)));
    let width = texts.iter().map(|text| columns::width(text)).max().unwrap_or(0);
    texts.iter().map(|text| columns::pad(text, width)).collect()
}
