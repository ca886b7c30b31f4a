use crate::context::Context;
use crate::exit::Abort;
use crate::render::output::Output;
use crate::render::text;
use chinwag_api::{AcceptLossQuery, Exit, LossAccepted, Unsent};
use chinwag_base::key::printable;
use chinwag_os::hints::quote;

/// Continue after a damaged disk, and list what it still had
///
/// A member that has lost keys refuses to read them, with exit code 7, until another member has returned
/// them. If no other member will, this command ends the wait. A member that comes back later still returns
/// what it has. The same holds for a new member that has not received the overlay's keys.
///
/// What only this machine had was exported as far as it could be read, and may be incomplete or outdated.
/// The command names that export, the newest snapshot and the hashes of the files that have lost their names.
/// It writes no key, so you can run it again at any time.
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
        match (self.disk, reply.accepted) {
            (true, true) => {
                context.out.done("the disk is given up; other members send the chunks that they have")?
            }
            (true, false) => context.out.done("the disk of the chunks is not absent")?,
            (false, _) => print_keys(context, &reply)?,
        }
        Ok(Exit::Yes)
    }
}

fn print_keys(context: &mut Context, reply: &LossAccepted) -> Result<(), Abort> {
    let out = &mut context.out;
    if reply.accepted && !reply.keys_damaged {
        out.done("this member no longer waits, and serves the keys that it has")?;
    } else if reply.accepted {
        out.done("the loss is accepted; this member serves the keys that it has")?;
    } else {
        out.done("no loss waits to be accepted; to give up an absent disk, add --disk")?;
    }

    if reply.records_damaged {
        out.note("! records.redb was damaged: DHT records that no other member had may be lost")?;
    }
    if !reply.keys_damaged {
        return Ok(());
    }

    out.note("! the store was damaged: writes may be lost, and deleted keys may be back")?;
    if let Some(awaited) = &reply.awaited {
        let hint = out.localize_hint(awaited.hint.as_deref().unwrap_or_default());
        out.note(&format!("! {}\n  try: {}", printable(&awaited.message), printable(&hint)))?;
    }

    for export in &reply.exports {
        let file = printable(&export.file);
        let keys = text::count(export.keys, "key");
        out.note(&format!("{file} has {keys} from the damaged store, and may be incomplete or outdated."))?;
        let (advice, command) = next_step(reply, export);
        out.note(&format!("{advice}:\n  {}", out.localize_hint(&printable(&command))))?;
    }

    print_unnamed_files(out, reply)?;

    let snapshots = out.localize_hint("chinwag data snapshots");
    match &reply.snapshot {
        Some(name) => {
            out.note(&format!("The newest snapshot is {name}. If keys are missing: {snapshots}"))?
        }
        None => out.note("This member has no snapshot.")?,
    }
    Ok(())
}

/// Explains how to get back each file that has lost its name.
fn print_unnamed_files(out: &mut Output, reply: &LossAccepted) -> Result<(), Abort> {
    for file in &reply.files {
        let name = printable(&file.name);
        let (kind, form) = if file.folder { ("folder", ", unpack it with tar") } else { ("file", "") };
        let get = out.localize_hint(&format!("chinwag file get {}", file.hash));
        out.note(&format!(
            "The {kind} {name} has lost its name. Unless you have put a newer one, get it by its hash{form}, \
             and put it again with --as {name}:\n  {get}"
        ))?;
    }
    Ok(())
}

/// The advice for an export, and its command. That command writes only if no other member can have the same
/// writes, because a counter would count them twice.
fn next_step(reply: &LossAccepted, export: &Unsent) -> (&'static str, String) {
    if reply.awaited.is_some() {
        let advice = "Don't import it yet, because a counter could count twice. When all members are in sync";
        return (advice, "chinwag data accept-loss".to_owned());
    }
    if reply.alone {
        let advice =
            "Import it now, because the import replaces what was written to these keys since the damage";
        return (advice, format!("chinwag data import {} --existing overwrite", quote(&export.file)));
    }
    let advice = "An import replaces later writes to these keys. It doubles a counter that another member \
        brings back later. See first what it would change";
    (advice, export.command())
}
