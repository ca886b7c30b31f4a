use crate::commands::pattern::RULE;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text::{self, Align};
use crate::render::time;
use chinwag_api::{DhtKind, DhtRecords, DhtRecordsQuery, DhtRow, Exit, human};
use chinwag_base::key::printable;

/// List the records that this member stores
///
/// RANK is the number of members that are nearer to the record. A stray is a record that this member no
/// longer owns; it is dropped once all owners have it.
/// Exits with 7 if the list is empty and members are offline.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht ls")]
pub(super) struct LsArgs {
    #[arg(help = format!("Only records whose key or hash matches, such as 'app/*' [default: all]. {RULE}"))]
    pattern: Option<String>,
    /// Show at most this many
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

const COLUMNS: [(&str, Align); 6] = [
    ("KIND", Align::Left),
    ("SIZE", Align::Right),
    ("RANK", Align::Right),
    ("UNTIL", Align::Left),
    ("PUT BY", Align::Left),
    ("RECORD", Align::Left),
];

impl LsArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let mut query = DhtRecordsQuery { pattern: self.pattern, ..DhtRecordsQuery::default() };
        let mut all = DhtRecords { records: Vec::new(), next: None, unasked: Vec::new() };
        loop {
            let left = (self.limit as usize).saturating_sub(all.records.len());
            query.limit = u32::try_from(left).ok();
            let page = client.dht_records(&query).await?;
            all.records.extend(page.records.into_iter().take(left));

            // A daemon that returns the same `next` cursor again would make this loop endless.
            let is_stuck = page.next == query.cursor;
            all.next = page.next;
            all.unasked = page.unasked;
            if all.next.is_none() || is_stuck || all.records.len() >= self.limit as usize {
                break;
            }
            query.cursor = all.next.clone();
        }

        all.records.sort_by(|a, b| (&a.key, a.hash).cmp(&(&b.key, b.hash)));
        let exit =
            if all.records.is_empty() && !all.unasked.is_empty() { Exit::Inconclusive } else { Exit::Yes };
        if context.out.json(&all)? {
            return Ok(exit);
        }

        let rows: Vec<Vec<String>> = all.records.iter().map(row).collect();
        context.out.table(&COLUMNS, &rows, |_| None)?;
        if all.next.is_some() {
            context.out.note(&format!(
                "There are more than {} records; --limit N shows more.",
                text::thousands(self.limit.into())
            ))?;
        }
        if !all.unasked.is_empty() {
            let names = text::list(&all.unasked);
            context
                .out
                .note(&format!("{} could not be asked, and may hold other records.", printable(&names)))?;
        }
        Ok(exit)
    }
}

fn row(row: &DhtRow) -> Vec<String> {
    let name = row.key.as_deref().map(|key| printable(key).into_owned());
    vec![
        row.kind.to_string(),
        human::size(row.bytes),
        row.rank.map_or_else(|| "stray".into(), |rank| rank.to_string()),
        match row.expires_unix_ms {
            Some(expires) => time::timestamp(expires),
            None if row.kind == DhtKind::Tombstone => "-".into(),
            None => "forever".into(),
        },
        printable(&row.publisher).into_owned(),
        name.or_else(|| row.hash.map(|hash| hash.to_string())).unwrap_or_default(),
    ]
}
