//! Files by name.

mod exclude;
mod get;
mod ls;
mod put;
mod restore;
mod rm;
mod selection;
mod storing;

use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::Exit;

/// Share files and folders of any size
///
/// Every member sees every file's name. The content is stored on up to five members,
/// and fetched when it is needed.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag file put film.mkv photos/
  chinwag file get film.mkv   # on any member")]
pub(crate) struct FileArgs {
    #[command(subcommand)]
    command: FileCommand,
}

/// The commands, in the order of the help.
#[derive(Debug, clap::Subcommand)]
enum FileCommand {
    Put(put::PutArgs),
    Get(get::GetArgs),
    #[command(alias = "list")]
    Ls(ls::LsArgs),
    Rm(rm::RmArgs),
    Restore(restore::RestoreArgs),
}

impl FileArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        match self.command {
            FileCommand::Put(args) => args.run(context).await,
            FileCommand::Get(args) => args.run(context).await,
            FileCommand::Ls(args) => args.run(context).await,
            FileCommand::Rm(args) => args.run(context).await,
            FileCommand::Restore(args) => args.run(context).await,
        }
    }
}
