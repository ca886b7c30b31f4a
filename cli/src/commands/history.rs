use super::get::key_arguments;
use super::write::FieldArgs;
use crate::complete;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text::{self, Align, UNKNOWN};
use crate::render::time::timestamp;
use crate::render::value::{key_path, quoted_value};
use chinwag_api::{Cell, Content, Exit, Failure, Kind, Past, PastWrite, Sibling};
use chinwag_base::key::printable;

/// Show the earlier values of a key
///
/// Each member keeps the last 10 values that it has seen replaced or deleted, for 30 days. Counters, sets,
/// and values with a --ttl or --ephemeral leave none. `chinwag get KEY --back N` prints a value exactly.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag history notes
  chinwag history user --field city
  chinwag get notes --back 1 -o old && chinwag set notes - < old  # undoes the last write")]
pub(crate) struct HistoryArgs {
    /// The key
    #[arg(add = complete::keys())]
    key: String,
    #[command(flatten)]
    field: FieldArgs,
    /// Erase the earlier values on this member, also those of the key's fields
    #[arg(long)]
    clear: bool,
}

impl HistoryArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let out = &mut context.out;
        if self.clear {
            let cleared = client.clear_past(&self.key, &self.field.field).await?;
            if !out.json(&cleared)? {
                let values = text::count(cleared.values, "earlier value");
                out.done(&format!("erased {values} of {}", key_path(&self.key, &self.field.field)))?;
                out.note("Other members keep theirs, and so do snapshots and undo files.")?;
            }
            return Ok(Exit::Yes);
        }
        let past = client.past(&self.key, &self.field.field).await?;
        if !out.json(&past)? {
            let columns = [
                ("BACK", Align::Right),
                ("WRITTEN", Align::Left),
                ("ORIGIN", Align::Left),
                ("OP", Align::Left),
                ("VALUE", Align::Left),
            ];
            out.table(&columns, &past.writes.iter().map(row).collect::<Vec<_>>(), |_| None)?;
        }
        if !past.recording {
            out.note("This daemon keeps no earlier values, because its setting `past` is off.")?;
        }
        Ok(Exit::Yes)
    }
}

fn row(write: &PastWrite) -> Vec<String> {
    let note = match (write.current, write.concurrent) {
        (true, true) => "  (in conflict)",
        (false, true) => "  (was in conflict)",
        (_, false) => "",
    };
    vec![
        write.back.map_or_else(|| UNKNOWN.to_owned(), |back| back.to_string()),
        timestamp(write.at_unix_ms),
        printable(write.origin.as_deref().unwrap_or(UNKNOWN)).into_owned(),
        write.what.name().to_owned(),
        write.what.value().map(quoted_value).unwrap_or_default() + note,
    ]
}

/// The value with the number `back`, as the only value of a register.
pub(super) fn earlier_cell(past: &Past, back: u32) -> Result<Cell, Failure> {
    let Some((write, value)) = past.back(back).and_then(|write| Some((write, write.what.value()?))) else {
        let message = format!("{} has no value {back} back on this member", key_path(&past.key, &past.field));
        let hint = format!("chinwag history {}", key_arguments(&past.key, &past.field));
        return Err(Failure::new(Kind::NoSuchKey, message).hint(hint));
    };
    let origin = write.origin.clone().unwrap_or_default();
    let sibling = Sibling { value: value.clone(), origin, at_unix_ms: write.at_unix_ms, dot: String::new() };
    let content = Content::Register { value: value.clone(), siblings: vec![sibling] };
    Ok(Cell { field: past.field.clone(), ..Cell::new(past.key.as_str(), content) })
}
