use super::storing::{StoreArgs, print_stored};
use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::Exit;

/// Bring back a removed or replaced file
///
/// This works for a week, unless the file was purged or its space was needed.
/// A member can't restore what was removed before it joined. A current file of the same name is replaced.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag file restore film.mkv")]
pub(super) struct RestoreArgs {
    /// The name, for the file that was removed last, or a hash from `chinwag file ls --removed`
    #[arg(value_name = "NAME|HASH")]
    file: String,
    #[command(flatten)]
    store: StoreArgs,
}

impl RestoreArgs {
    pub(super) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let stored = context.client()?.restore_file(&self.file, &self.store.query()).await?;
        context.out.on_stored();
        print_stored(context, &stored)
    }
}
