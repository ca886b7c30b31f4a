use crate::commands::after::AfterArgs;
use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use chinwag_api::export::Encoder;
use chinwag_api::{Cell, Cells, CellsQuery, Client, Exit};

/// Write all keys to standard output, one JSON object a line
///
/// Each line is what `get --json` prints for the key: its type and value, with all versions of a register that has
/// several. `chinwag data import` reads the lines. Each line ends with a `checksum` and the last one has the number of `lines`,
/// so that a file that is damaged or cut short is refused.
///
/// The exit code is 1 if no key begins with the given text.
///
/// Keys come page by page, so memory use stays small. The export is not an atomic snapshot.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    /// Only keys that begin with this [default: all]
    #[arg(add = complete::keys())]
    prefix: Option<String>,
    #[command(flatten)]
    after: AfterArgs,
}

impl ExportArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let (after_write, timeout_ms) = self.after.query();
        // Accept a trailing `*`, which users know from the patterns of `keys` and `watch`.
        let prefix = self.prefix.map(|prefix| prefix.trim_end_matches('*').to_owned());
        let is_chosen = prefix.as_deref().is_some_and(|prefix| !prefix.is_empty());
        let query = CellsQuery { prefix, after_write, timeout_ms, ..CellsQuery::default() };
        let (mut encoder, mut count) = (Encoder::default(), 0);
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
pub(crate) async fn pages(
    client: &Client,
    mut query: CellsQuery,
    mut take: impl FnMut(Vec<Cell>) -> std::io::Result<()>,
) -> Result<(), Abort> {
    loop {
        let Cells { cells, next } = client.cells(&query).await?;
        query.after = next.filter(|_| !cells.is_empty());
        take(cells)?;
        if query.after.is_none() {
            return Ok(());
        }
    }
}
