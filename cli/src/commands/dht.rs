//! Records of the DHT: cells that merge, and blobs.

mod buckets;
mod common;
mod del;
mod find;
mod get;
mod lookup;
mod ls;
mod put;
mod restore;
mod trace;

use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::Exit;

/// Store records on a few members each
///
/// Every member has every key. A record in the distributed hash table (DHT) is stored on only five members,
/// its owners. Its value has at most 64 KiB, like that of a key. The DHT is the layer below `chinwag file`,
/// which stores larger data.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag dht put motto hello
  chinwag dht find motto")]
pub(crate) struct DhtArgs {
    #[command(subcommand)]
    command: DhtCommand,
}

/// The commands, in the order of the help.
#[derive(Debug, clap::Subcommand)]
enum DhtCommand {
    Put(put::PutArgs),
    Get(get::GetArgs),
    Del(del::DelArgs),
    Restore(restore::RestoreArgs),
    Find(find::FindArgs),
    #[command(alias = "list")]
    Ls(ls::LsArgs),
    Buckets(buckets::BucketsArgs),
}

impl DhtArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        match self.command {
            DhtCommand::Put(args) => args.run(context).await,
            DhtCommand::Get(args) => args.run(context).await,
            DhtCommand::Del(args) => args.run(context).await,
            DhtCommand::Restore(args) => args.run(context).await,
            DhtCommand::Find(args) => args.run(context).await,
            DhtCommand::Ls(args) => args.run(context).await,
            DhtCommand::Buckets(args) => args.run(context).await,
        }
    }
}
