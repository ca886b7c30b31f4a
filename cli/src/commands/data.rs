//! Commands that work on many keys at once, or on the store as a whole.

mod accept_loss;
mod batch;
mod compact;
pub(super) mod export;
mod import;
mod restore;
mod snapshots;

use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::Exit;

/// Export, import, restore and compact the stored keys
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag data export -o backup.jsonl
  chinwag data restore yesterday 'app/*'")]
pub(crate) struct DataArgs {
    #[command(subcommand)]
    command: DataCommand,
}

/// The commands, in the order of the help.
#[derive(Debug, clap::Subcommand)]
enum DataCommand {
    Export(export::ExportArgs),
    Import(import::ImportArgs),
    Batch(batch::BatchArgs),
    Snapshots(snapshots::SnapshotsArgs),
    Restore(restore::RestoreArgs),
    Compact(compact::CompactArgs),
    AcceptLoss(accept_loss::AcceptLossArgs),
}

impl DataArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        match self.command {
            DataCommand::Export(args) => args.run(context).await,
            DataCommand::Import(args) => args.run(context).await,
            DataCommand::Batch(args) => args.run(context).await,
            DataCommand::Snapshots(args) => args.run(context).await,
            DataCommand::Restore(args) => args.run(context).await,
            DataCommand::Compact(args) => args.run(context).await,
            DataCommand::AcceptLoss(args) => args.run(context).await,
        }
    }
}
