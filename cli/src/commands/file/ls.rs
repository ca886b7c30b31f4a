use crate::commands::pattern::RULE;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text::{self, Align};
use crate::render::time;
use chinwag_api::{Exit, FileInfo, FilesQuery, human};
use chinwag_base::key::printable;

/// List the files
///
/// COPIES is the fewest copies on online members of any chunk; ? if the members didn't answer in
/// time. A name that was put concurrently has several rows.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag file ls
  chinwag file ls '*.jpg' --removed")]
pub(super) struct LsArgs {
    #[arg(help = format!("Only files whose name matches [default: all]. {RULE}"))]
    pattern: Option<String>,
    /// List the removed files that can be restored
    #[arg(long)]
    removed: bool,
}

const COLUMNS: [(&str, Align); 5] = [
    ("NAME", Align::Left),
    ("SIZE", Align::Right),
    ("COPIES", Align::Right),
    ("BY", Align::Left),
    ("ADDED", Align::Left),
];

impl LsArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let query = FilesQuery { pattern: self.pattern, removed: self.removed, copies: true };
        let listed = context.client()?.files(&query).await?;
        let out = &mut context.out;
        let files = &listed.files;
        if out.json(&listed)? {
            return Ok(Exit::Yes);
        }

        let has_expiry = files.iter().any(|file| file.expires_unix_ms.is_some());
        // Only the hash distinguishes two versions of one name.
        let needs_hash = self.removed || files.array_windows().any(|[one, next]| one.name == next.name);
        let mut columns = COLUMNS.to_vec();
        if has_expiry {
            columns.push(("UNTIL", Align::Left));
        }
        if needs_hash {
            columns.push(("HASH", Align::Left));
        }

        let rows: Vec<Vec<String>> = files.iter().map(|file| row(file, has_expiry, needs_hash)).collect();
        out.table(&columns, &rows, |at| match files[at].copies {
            Some(0) => Some(Tone::Bad),
            Some(1) => Some(Tone::Warning),
            _ => None,
        })?;

        let sign = out.paint_message(Tone::Warning, "!");
        for (copies, state) in [(0, "no complete copy online"), (1, "a single copy online")] {
            let few = files.iter().filter(|file| file.copies == Some(copies));
            let names: Vec<String> = few.map(|file| file.name.clone()).collect();
            if !names.is_empty() && !self.removed {
                out.note(&format!("{sign} {state}: {}", text::names(&names)))?;
            }
        }
        if !listed.offline.is_empty() {
            out.note(&format!(
                "Offline, perhaps with further files and copies: {}",
                text::names(&listed.offline)
            ))?;
        }
        Ok(Exit::Yes)
    }
}

fn row(file: &FileInfo, has_expiry: bool, needs_hash: bool) -> Vec<String> {
    let mut row = vec![
        printable(&file.name).into_owned() + if file.attributes.folder { "/" } else { "" },
        human::size(file.bytes),
        file.copies.map_or_else(|| "?".into(), |copies| copies.to_string()),
        printable(&file.by).into_owned(),
        time::timestamp(file.added_unix_ms),
    ];
    if has_expiry {
        row.push(file.expires_unix_ms.map_or_else(|| "-".into(), time::timestamp));
    }
    if needs_hash {
        row.push(file.hash.to_string());
    }
    row
}
