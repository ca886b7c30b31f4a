use crate::commands::pattern::RULE;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Tone;
use crate::render::text::{self, Align};
use crate::render::time;
use chinwag_api::english::by_number;
use chinwag_api::{Exit, FileInfo, FilesQuery, human};
use chinwag_base::key::printable;
use std::collections::BTreeMap;

/// List the files
///
/// COPIES is the fewest copies on online members of any chunk; ? if the members didn't answer in
/// time. A file with fewer than two is named below the list: as only here, or with the offline members that
/// are known to have it. A name that was put concurrently has several rows.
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
        let mut warnings: BTreeMap<(u64, String), Vec<String>> = BTreeMap::new();
        for file in files.iter().filter(|_| !self.removed) {
            if let Some(copies @ ..=1) = file.copies {
                warnings.entry((copies, whereabouts(file))).or_default().push(file.name.clone());
            }
        }
        for ((_, whereabouts), mut names) in warnings {
            names.dedup();
            out.note(&format!("{sign} {whereabouts}: {}", text::names(&names)))?;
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

/// Where a file is that has at most one copy online.
fn whereabouts(file: &FileInfo) -> String {
    if file.only_here {
        return "only here".to_owned();
    }
    let online = if file.copies == Some(0) { "no complete copy online" } else { "a single copy online" };
    if file.held_offline_by.is_empty() {
        return online.to_owned();
    }
    let also = if file.copies == Some(0) { "but" } else { "and also" };
    let are = by_number(file.held_offline_by.len(), "is", "are");
    format!("{online}, {also} on {}, who {are} off", text::names(&file.held_offline_by))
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
