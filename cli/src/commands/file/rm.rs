use crate::context::Context;
use crate::exit::Abort;
use crate::render::{text, time};
use chinwag_api::{Exit, FileRemoveQuery};
use chinwag_base::key::printable;

/// Remove a file on all members
///
/// It can be restored for a week. Its space returns after that week, or as soon as another file needs it.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag file rm film.mkv
  chinwag file rm film.mkv --purge")]
pub(super) struct RmArgs {
    /// The file's name
    #[arg(value_name = "NAME")]
    file: String,
    /// Free the space now, also that of removed files of this name; this cannot be undone
    #[arg(long)]
    purge: bool,
}

impl RmArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let removed =
            context.client()?.remove_file(&self.file, FileRemoveQuery { purge: self.purge }).await?;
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
        if !removed.offline.is_empty() {
            out.note(&format!("{} will follow when back online.", text::names(&removed.offline)))?;
        }
        Ok(Exit::Yes)
    }
}
