mod table;

use super::write::FieldArgs;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Output;
use crate::render::text;
use crate::render::time::day_and_time;
use crate::render::value::{key_arguments, key_path};
use crate::{complete, duration};
use chinwag_api::past::CHANGES_MAX;
use chinwag_api::{
    AppliedOp, Cell, Client, Content, Exit, Failure, KeyChange, KeyChanges, KeyChangesQuery, Kind, Past,
    Pattern, Sibling,
};
use chinwag_base::key::printable;

const CHANGES_DEFAULT: u32 = 100;

/// Show what has changed, when, and by which member
///
/// With one key, lists its values or changes. With a pattern or nothing, lists the latest writes to all those keys
/// and files.
/// That list is sorted by the writers' clocks, so a wrong clock puts a write in the wrong place.
/// On a terminal, a value is cut at the end of its row. A pipe gets all of it.
///
/// Each member keeps the last 10 values that it has seen replaced or deleted, for 30 days. `chinwag get KEY
/// --back N` prints one exactly. Of a set, a flag or a counter it keeps the last 100 changes, and a member's
/// increments within one hour count as one. Values with a --ttl or --ephemeral leave no history.
///
/// A row `gap` stands where values may be missing, as after a --ttl, a bulk write, a state transfer or a
/// crash. The values below it have no number, so --back fails for them; --json has their exact bytes.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag history --since yesterday
  chinwag history cfg/ --member bob
  chinwag history notes
  chinwag history user --field city
  chinwag get notes --back 1 -o old && chinwag set notes - < old  # undoes the last write")]
#[command(mut_arg("field", |field| field.requires("key")))]
pub(crate) struct HistoryArgs {
    /// A key, a file, or a pattern such as 'cfg/*' [default: all]
    #[arg(add = complete::keys())]
    key: Option<String>,
    /// Show only writes newer than this, such as 10m, 09:00, yesterday, friday or 2026-12-24
    ///
    /// Older writes that have reached this member since then are listed too, with a time under ARRIVED.
    #[arg(long, value_name = "TIME", value_parser = duration::since, conflicts_with_all = ["field", "clear"])]
    since: Option<u64>,
    /// Show only the writes of this member
    #[arg(long, value_name = "NAME", add = complete::members(), conflicts_with_all = ["field", "clear"])]
    member: Option<String>,
    /// Show only the last N writes [default: 100]
    #[arg(long, value_name = "N", conflicts_with_all = ["field", "clear"])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(CHANGES_MAX)))]
    limit: Option<u32>,
    #[command(flatten)]
    field: FieldArgs,
    /// Erase the earlier values on this member, also those of the key's fields
    #[arg(long, requires = "key")]
    clear: bool,
}

impl HistoryArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let out = &mut context.out;
        let is_narrowed = self.since.is_some() || self.member.is_some() || self.limit.is_some();
        let key = match self.key.as_deref() {
            Some(key) if !is_narrowed => key,
            _ => return self.list_changes(&client, out).await,
        };

        // The name of a key may look like a pattern, so the argument is tried as a key first.
        let is_pattern = self.field.field.is_empty() && looks_like_pattern(key);
        if self.clear {
            return self.clear_past(&client, out, key, is_pattern).await;
        }

        let past = match client.past(key, &self.field.field).await {
            Err(failure)
                if failure.kind == Kind::NoSuchKey && (is_pattern || is_file(&client, key).await) =>
            {
                return self.list_changes(&client, out).await;
            }
            past => past?,
        };
        if !out.json(&past)? {
            table::print_values(out, &past.writes)?;
        }

        // The totals of several members' sums don't follow from each other.
        let sums =
            Vec::from_iter(past.writes.iter().filter(|write| matches!(write.what, AppliedOp::Incr { .. })));
        if sums.array_windows().any(|[one, next]| one.origin != next.origin) {
            out.note("A member's increments within one hour share a row, with the time and the total of the last one.")?;
        }
        if past.writes.iter().any(|write| write.transferred) {
            out.note(
                "A state transfer skips the writes that this member has missed, so they aren't listed.",
            )?;
        }
        if !past.recording {
            out.note("This daemon keeps no earlier values, because its setting `past` is off.")?;
        }
        Ok(Exit::Yes)
    }

    async fn clear_past(
        &self,
        client: &Client,
        out: &mut Output,
        key: &str,
        is_pattern: bool,
    ) -> Result<Exit, Abort> {
        let cleared = client.clear_past(key, &self.field.field).await?;
        out.on_stored();
        if is_pattern && cleared.values == 0 && client.past(key, &[]).await.is_err() {
            return Err(Failure::new(Kind::BadRequest, "--clear needs one key, not a pattern").into());
        }

        if !out.json(&cleared)? {
            let values = text::count(cleared.values, "earlier value");
            out.done(&format!("erased {values} of {}", key_path(key, &self.field.field)))?;
            out.note("Other members keep theirs, and so do snapshots and undo files.")?;
        }
        Ok(Exit::Yes)
    }

    async fn list_changes(&self, client: &Client, out: &mut Output) -> Result<Exit, Abort> {
        let query = KeyChangesQuery {
            pattern: self.key.clone(),
            since_unix_ms: self.since,
            member: self.member.clone(),
            limit: self.limit.or(Some(CHANGES_DEFAULT)),
        };
        let found = client.key_changes(&query).await?;
        if out.json(&found)? {
            return Ok(Exit::Yes);
        }
        if found.changes.is_empty() && found.files.is_empty() {
            out.note("This member knows of no such write.")?;
        } else {
            table::print_changes(out, &found)?;
        }
        out.note(&omissions(&found, &query))?;
        Ok(Exit::Yes)
    }
}

/// Whether `text` has a wildcard, or ends with a slash.
fn looks_like_pattern(text: &str) -> bool {
    let Ok(pattern) = text.parse::<Pattern>() else { return false };
    match pattern.literal() {
        Some(key) => key.ends_with('/'),
        None => true,
    }
}

async fn is_file(client: &Client, name: &str) -> bool {
    let query = KeyChangesQuery { pattern: Some(Pattern::escape(name)), ..KeyChangesQuery::default() };
    client.key_changes(&query).await.is_ok_and(|found| !found.files.is_empty())
}

fn omissions(found: &KeyChanges, query: &KeyChangesQuery) -> String {
    let mut omitted = Vec::new();
    if found.more > 0 {
        omitted.push(format!("{} (see --limit)", text::count(found.more, "older write")));
    }
    if !found.recording {
        omitted.push("deleted and replaced values (the setting `past` is off)".to_owned());
    } else if found.cut {
        omitted.push("earlier values that this member no longer keeps".to_owned());
    }
    if found.changes.iter().any(|change| change.write.transferred) {
        omitted.push("writes that a state transfer has skipped".to_owned());
    }
    if query.member.is_some() {
        omitted.push("deletions by an unknown writer".to_owned());
    }
    if !found.files.is_empty() {
        omitted.push("removals of files that were put again".to_owned());
    }
    omitted.push("purged files, and earlier values that expire".to_owned());
    format!("Not listed: {}.", omitted.join("; "))
}

/// Adds the key's deletion to the error that it doesn't exist, if the daemon remembers one.
pub(super) async fn with_deletion(client: &Client, key: &str, field: &[String], failure: Failure) -> Failure {
    let query = KeyChangesQuery { pattern: Some(Pattern::escape(key)), ..KeyChangesQuery::default() };
    let changes = client.key_changes(&query).await.unwrap_or_default().changes;
    let last = changes.iter().rfind(|it| it.key == key && it.field.starts_with(field));
    let deletion = last.filter(|it| {
        matches!(it.write.what, AppliedOp::Del {} | AppliedOp::Rm { .. } | AppliedOp::Disable {})
    });
    let Some(KeyChange { write, field, .. }) = deletion else { return failure };
    let writer = printable(write.origin.as_deref().unwrap_or("another member"));
    // The value itself is left out, because errors end up in journals and mails.
    let value = if field.is_empty() { "its value".to_owned() } else { key_path(key, field) };
    let reason = if write.transferred {
        format!("a state transfer removed {value} {}", day_and_time(write.at_unix_ms))
    } else {
        format!("{writer} deleted {value} {}", table::written(write, day_and_time))
    };
    Failure::new(failure.kind, failure.message)
        .because(reason)
        .hint(format!("chinwag history {}", key_arguments(key, field)))
}

/// The value with the number `back`, as the only value of a register.
pub(super) fn earlier_cell(past: &Past, back: u32) -> Result<Cell, Failure> {
    let Some((write, value)) = past.back(back).and_then(|write| Some((write, write.what.value()?))) else {
        let message = format!("{} has no value {back} back on this member", key_path(&past.key, &past.field));
        let hint = format!("chinwag history {}", key_arguments(&past.key, &past.field));
        let mut failure = Failure::new(Kind::NoSuchKey, message).hint(hint);
        if back > 0 && past.writes.iter().any(|write| write.gap_after) {
            failure =
                failure.because("its history has a gap: the older values that it lists may be further back");
        }
        return Err(failure);
    };
    let origin = write.origin.clone().unwrap_or_default();
    let sibling = Sibling { value: value.clone(), origin, at_unix_ms: write.at_unix_ms, dot: String::new() };
    let content = Content::Register { value: value.clone(), siblings: vec![sibling] };
    Ok(Cell { field: past.field.clone(), ..Cell::new(past.key.as_str(), content) })
}
