use super::selection;
use crate::commands::write::warn_if_behind;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::{text, time};
use chinwag_api::{Exit, Failure, FileRemoveQuery, FileRemoved, Kind, Pattern};
use chinwag_base::key::printable;

/// Remove files on all members
///
/// A file can be restored for a week. Its space returns after that week, or as soon as another file needs it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag file rm film.mkv
  chinwag file rm '*.iso' --purge  # lists the files, and asks")]
pub(super) struct RmArgs {
    /// Names, or patterns with * or ? in quotes; the name of a file means only that file
    #[arg(required = true, value_name = "NAME")]
    files: Vec<Pattern>,
    /// Free the space now, also that of removed files of this name; this cannot be undone
    #[arg(long)]
    purge: bool,
    /// Don't ask before a purge by pattern
    #[arg(short, long)]
    yes: bool,
}

impl RmArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        // The daemon's own wait before a removal comes too late for the listing of files.
        let has_pattern = self.files.iter().any(|file| file.literal().is_none());
        let behind = if has_pattern { client.barrier().await?.behind } else { Vec::new() };
        let selection = match selection::select(&client, &self.files, self.purge).await {
            Err(miss) if miss.kind == Kind::NoSuchKey && !behind.is_empty() => {
                return Err(Failure::behind(&miss.message, &behind).into());
            }
            selection => selection?,
        };
        if self.purge && selection.is_by_pattern && !self.yes && !confirm_purge(context, &selection.names)? {
            return Ok(Exit::No);
        }
        let remove = async |name: &String| {
            let mut removed = client.remove_file(name, FileRemoveQuery { purge: self.purge }).await?;
            if removed.behind.is_empty() {
                removed.behind.clone_from(&behind);
            }
            Ok(removed)
        };
        let bytes_to_move = |_: &String| Some(0);
        selection::for_each(context, &selection.names, "removed", bytes_to_move, remove, Self::print).await
    }

    fn print(context: &mut Context, removed: FileRemoved) -> Result<Exit, Abort> {
        context.out.on_stored();
        let out = &mut context.out;
        if out.json(&removed)? {
            return Ok(Exit::Yes);
        }

        let name = printable(&removed.name);
        match removed.restorable_until_unix_ms {
            None => out.line(&format!("{name} purged"))?,
            Some(until) => {
                out.line(&format!("{name} removed"))?;
                let undo =
                    out.localize_hint(&format!("chinwag file restore {}", text::argument(&removed.name)));
                out.note(&format!("To undo, until {}: {undo}", time::timestamp(until)))?;
            }
        }

        if !removed.delayed_by.is_empty() {
            let files = text::names(&removed.delayed_by);
            out.note(&format!(
                "! Its space is not free yet: {files} can't be reached, and may have the same chunks."
            ))?;
        }
        if !removed.offline.is_empty() {
            out.note(&format!("{} will follow when back online.", text::names(&removed.offline)))?;
        }
        warn_if_behind(out, &removed.behind)?;
        Ok(Exit::Yes)
    }
}

/// Asks the user to confirm the purge. Fails if there is no terminal.
fn confirm_purge(context: &mut Context, names: &[String]) -> Result<bool, Abort> {
    if !context.is_interactive() {
        let failure = Failure::new(Kind::Refused, "nothing was done: a purge by pattern cannot be undone")
            .because(format!("it would purge {}", text::names(names)));
        return Err(failure.hint("repeat the command with --yes").into());
    }
    context.out.message(&text::all_names(names))?;
    let files = text::count(names.len() as u64, "file");
    Ok(context.confirm(&format!("Purge {files} and all earlier versions, on all members?"))?)
}
