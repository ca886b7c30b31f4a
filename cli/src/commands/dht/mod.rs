//! Records of the DHT: cells that merge, blobs, and files made of blobs.

mod add;
mod cat;
mod del;
mod find;
mod get;
mod ls;
mod put;
mod trace;

use super::Context;
use super::write::or_try;
use crate::{End, text, time};
use chinwag_api::{DhtWritten, Exit, Failure, human};
use std::time::Duration;

/// Put, get and find large or many records, and files of any size
///
/// The replicated state is on every member. A record of the DHT is on five of them, its owners: the members whose ids
/// are nearest to the record's key.
#[derive(Debug, clap::Args)]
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
    Find(find::FindArgs),
    Add(add::AddArgs),
    Cat(cat::CatArgs),
    Ls(ls::LsArgs),
}

impl DhtArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, End> {
        match self.command {
            DhtCommand::Put(args) => args.run(context).await,
            DhtCommand::Get(args) => args.run(context).await,
            DhtCommand::Del(args) => args.run(context).await,
            DhtCommand::Find(args) => args.run(context).await,
            DhtCommand::Add(args) => args.run(context).await,
            DhtCommand::Cat(args) => args.run(context).await,
            DhtCommand::Ls(args) => args.run(context).await,
        }
    }
}

/// Prints the outcome of a write.
fn written(context: &mut Context, what: &str, reply: &DhtWritten) -> Result<Exit, End> {
    if context.out.json(reply)? {
        return Ok(Exit::Yes);
    }
    let until = reply.expires_unix_ms.map_or_else(String::new, |at| format!(" · until {}", time::moment(at)));
    let (owners, took) = (text::count(reply.owners, "owner"), human::duration_ms(reply.took_ms));
    context.out.line(&format!("{what} · on {} of {owners} after {took}{until}", reply.holders))?;
    for line in trace::lines(&reply.trace) {
        context.out.say(&line)?;
    }
    Ok(Exit::Yes)
}

/// Adds a search as a hint to a missing key.
fn or_find(failure: Failure, key: &str) -> Failure {
    or_try(failure, &format!("chinwag dht find {key} --trace"))
}

/// How long a record is kept; for ever without a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Expires(Option<Duration>);

impl Expires {
    fn ms(self) -> Option<u64> {
        self.0.map(time::to_ms)
    }
}

/// A duration up to a year, or `never`.
fn expires(text: &str) -> Result<Expires, String> {
    match text {
        "never" => Ok(Expires(None)),
        life => time::record_life(life).map(|life| Expires(Some(life))).map_err(|e| format!("{e}, or never")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_expires_after_a_time_or_never() {
        assert_eq!(expires("1d12h").map(Expires::ms), Ok(Some(129_600_000)));
        assert_eq!(expires("never").map(Expires::ms), Ok(None));
        for bad in ["", "soon", "0s", "366d", "-1d"] {
            assert!(expires(bad).unwrap_err().ends_with("or never"), "{bad}");
        }
    }
}
