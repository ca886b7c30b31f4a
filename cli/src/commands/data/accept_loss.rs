use crate::context::Context;
use crate::exit::Abort;
use chinwag_api::{AcceptLossQuery, Exit};
use chinwag_base::key::printable;
use chinwag_os::hints::quote;

/// Continue without data that a damaged disk has lost
///
/// A member that has lost keys refuses to read them, with exit code 7, until another member has returned
/// them. If no other member will, this command ends the wait. It deletes nothing: a member that comes back
/// later still returns what it has.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag data accept-loss
  chinwag data accept-loss --disk  # the USB disk with the chunks is broken")]
pub(crate) struct AcceptLossArgs {
    /// Give up the absent disk of `blobs` instead; other members send their chunks again
    #[arg(long)]
    disk: bool,
}

impl AcceptLossArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let reply = context.client()?.accept_loss(&AcceptLossQuery { disk: self.disk }).await?;
        if context.out.json(&reply)? {
            return Ok(Exit::Yes);
        }
        context.out.done(match (self.disk, reply.accepted) {
            (true, true) => "the disk is given up; other members send the chunks that they have",
            (true, false) => "the disk of the chunks is not absent",
            (false, true) => "the loss is accepted; this member serves the keys that it has",
            (false, false) => "this member has lost no keys; to give up an absent disk, add --disk",
        })?;
        if let Some(awaited) = reply.awaited.filter(|_| !self.disk) {
            let hint = context.out.localize_hint(&awaited.hint.unwrap_or_default());
            context.out.note(&format!("! {}\n  try: {}", printable(&awaited.message), printable(&hint)))?;
        } else if reply.accepted && !self.disk {
            let imports = reply.unsent.iter().map(|file| {
                let file = quote(file);
                format!("To bring back the keys that were saved: chinwag data import {file} --existing skip")
            });
            for hint in
                imports.chain(["To list the daily copies of all keys: chinwag data snapshots".to_owned()])
            {
                let hint = context.out.localize_hint(&hint);
                context.out.note(&hint)?;
            }
        }
        Ok(Exit::Yes)
    }
}
