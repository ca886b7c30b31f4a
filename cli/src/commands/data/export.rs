use crate::backlog::Backlog;
use crate::commands::after::AfterArgs;
use crate::commands::pattern::PatternArg;
use crate::context::Context;
use crate::destination::{Destination, Existing, write_failure};
use crate::exit::Abort;
use crate::render::text;
use chinwag_api::export::Encoder;
use chinwag_api::{Cells, CellsQuery, Client, DhtKind, DhtRecordsQuery, Exit, Failure, FilesQuery};
use chinwag_base::FileAttributes;
use std::path::PathBuf;

/// Export keys as JSON lines
///
/// Each line is what `get --json` prints for one key, with a checksum, so that `chinwag data import` can
/// refuse a damaged or truncated file. A line with a counter also names the increments that it includes. The
/// export shows this member's keys at one moment, also while they are being written. Exits with 1 if no key
/// matches.
///
/// An export has no files and no DHT records. Save those with `chinwag file get` and `chinwag dht get`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag data export -o backup.jsonl
  chinwag data export 'app/*' | jq .key")]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    pattern: PatternArg,
    #[command(flatten)]
    after: AfterArgs,
    /// Write to this file, which is replaced only by a complete export with keys; a new one gets the mode 600
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl ExportArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let (token, timeout_ms) = self.after.query();
        let is_chosen = self.pattern.pattern.as_deref().is_some_and(|pattern| pattern != "*");
        let pattern = self.pattern.pattern;
        let query = CellsQuery {
            pattern: pattern.clone(),
            token,
            timeout_ms,
            includes: true,
            ..CellsQuery::default()
        };
        let count = match &self.output {
            None => {
                context.out.run_ahead_of_reader();
                let count = export(&client, query, |bytes| Ok(context.out.raw(bytes)?)).await?;
                context.out.wait_for_reader()?;
                count
            }
            Some(path) => {
                let failed = |error| write_failure(path, &error);
                let file = Destination::open(path, Existing::Replace, FileAttributes::default());
                // The path may be a pipe.
                let mut backlog = Backlog::new(file.and_then(|file| file.truncate(0)).map_err(failed)?);
                backlog.defer();
                let write = |bytes: &[u8]| Ok(backlog.write(Destination::write, bytes).map_err(failed)?);
                let count = export(&client, query, write).await?;
                let file = backlog.finish().map_err(failed)?;
                match count {
                    0 => context.out.note(&format!("{} was not written", path.display()))?,
                    _ => file.finish().map(drop).map_err(failed)?,
                }
                count
            }
        };
        context.out.note(&format!("{} exported", text::count(count, "key")))?;
        note_files_and_records(context, &client, pattern).await?;
        // A script must not mistake an empty export for a backup.
        Ok(if count == 0 && (is_chosen || self.output.is_some()) { Exit::No } else { Exit::Yes })
    }
}

/// Says how to save the files and DHT records that match `pattern`, if there are any.
async fn note_files_and_records(
    context: &mut Context,
    client: &Client,
    pattern: Option<String>,
) -> Result<(), Abort> {
    let out = &mut context.out;
    let selected = text::argument(pattern.as_deref().unwrap_or("*"));
    // A former member exports its keys, but refuses these lists, and the commands that the notes name.
    let files = client.files(&FilesQuery { pattern: pattern.clone(), ..FilesQuery::default() }).await;
    if files.is_ok_and(|list| !list.files.is_empty()) {
        let get = out.localize_hint(&format!("chinwag file get {selected} -o DIR"));
        out.note(&format!("files are not in the export; to save them: mkdir -p DIR && {get}"))?;
    }
    if has_records(client, pattern).await.unwrap_or(false) {
        let list = out.localize_hint(&format!("chinwag dht ls {selected}"));
        let get = out.localize_hint("chinwag dht get KEY > FILE");
        out.note(&format!("DHT records are not in the export; to list those on this member: {list}"))?;
        out.note(&format!("  to save one: {get}"))?;
    }
    Ok(())
}

/// Whether this member stores a DHT record with a value. Blobs don't count, because files consist of them.
async fn has_records(client: &Client, pattern: Option<String>) -> Result<bool, Failure> {
    let mut query = DhtRecordsQuery { pattern, ..DhtRecordsQuery::default() };
    loop {
        let page = client.dht_records(&query).await?;
        if page.records.iter().any(|record| record.kind == DhtKind::Register) {
            return Ok(true);
        }
        if page.next.is_none() || page.next == query.cursor {
            return Ok(false);
        }
        query.cursor = page.next;
    }
}

/// Reads a daemon's cells page by page, and passes their lines to `write`. Returns the number of keys.
async fn export(
    client: &Client,
    mut query: CellsQuery,
    mut write: impl FnMut(&[u8]) -> Result<(), Abort>,
) -> Result<u64, Abort> {
    let mut encoder = Encoder::default();
    let mut count = 0;
    loop {
        let Cells { cells, next } = client.cells(&query).await?;
        count += cells.len() as u64;
        write(encoder.push(&cells).as_bytes())?;
        query.cursor = next.filter(|_| !cells.is_empty());
        if query.cursor.is_none() {
            write(encoder.finish().as_bytes())?;
            return Ok(count);
        }
    }
}
