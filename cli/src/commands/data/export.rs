use crate::commands::after::AfterArgs;
use crate::commands::pattern::PatternArg;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use chinwag_api::export::Encoder;
use chinwag_api::{Cell, Cells, CellsQuery, Client, Exit};

/// Export keys as JSON lines
///
/// Each line is what `get --json` prints for one key, with a checksum, so that `chinwag data import` can
/// refuse a damaged or truncated file. Keys are read page by page, so the export is not an atomic snapshot.
/// Exits with 1 if no key matches.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag data export > backup.jsonl
  chinwag data export 'app/*' | gzip > app.jsonl.gz")]
pub(crate) struct ExportArgs {
    #[command(flatten)]
    pattern: PatternArg,
    #[command(flatten)]
    after: AfterArgs,
}

impl ExportArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let (token, timeout_ms) = self.after.query();
        let is_chosen = self.pattern.pattern.as_deref().is_some_and(|pattern| pattern != "*");
        let query = CellsQuery { pattern: self.pattern.pattern, token, timeout_ms, ..CellsQuery::default() };
        let mut encoder = Encoder::default();
        let mut count = 0;
        pages(&client, query, |cells| {
            count += cells.len() as u64;
            context.out.raw(encoder.push(&cells).as_bytes())
        })
        .await?;
        context.out.raw(encoder.finish().as_bytes())?;
        context.out.note(&format!("{} exported", text::count(count, "key")))?;
        // A script must not mistake an empty export for a backup.
        Ok(if is_chosen && count == 0 { Exit::No } else { Exit::Yes })
    }
}

/// Reads a daemon's cells, and passes each page to a callback.
async fn pages(
    client: &Client,
    mut query: CellsQuery,
    mut take: impl FnMut(Vec<Cell>) -> std::io::Result<()>,
) -> Result<(), Abort> {
    loop {
        let Cells { cells, next } = client.cells(&query).await?;
        query.cursor = next.filter(|_| !cells.is_empty());
        take(cells)?;
        if query.cursor.is_none() {
            return Ok(());
        }
    }
}
