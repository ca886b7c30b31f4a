use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use chinwag_api::{AcceptLossQuery, Exit, KeyList, LossAccepted, Restored};
use chinwag_base::key::printable;

/// Continue after a damaged disk, and restore what it still had
///
/// A member that has lost keys refuses to read them, with exit code 7, until another member has returned
/// them. If no other member will, this command ends the wait. A member that comes back later still returns
/// what it has.
///
/// It then writes the keys and names the files that could be read in the damaged store, and that no member
/// has. A key that has changed since is left as it is. For this step all other members must be online and in
/// sync. Otherwise the command names them and exits with 1, and you can run it again later.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag data accept-loss
  chinwag data accept-loss --disk  # the USB disk with the chunks is broken")]
pub(crate) struct AcceptLossArgs {
    /// Give up the absent disk of `blobs` instead; other members send their chunks again
    #[arg(long)]
    disk: bool,
    /// Restore although the damaged store had writes of a member that this one doesn't know
    #[arg(long, conflicts_with = "disk")]
    force: bool,
}

impl AcceptLossArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let reply =
            context.client()?.accept_loss(&AcceptLossQuery { disk: self.disk, force: self.force }).await?;
        let exit = if reply.is_complete() { Exit::Yes } else { Exit::No };
        if context.out.json(&reply)? {
            return Ok(exit);
        }
        match (self.disk, reply.accepted) {
            (true, true) => {
                context.out.done("the disk is given up; other members send the chunks that they have")?
            }
            (true, false) => context.out.done("the disk of the chunks is not absent")?,
            (false, _) => print_keys(context, &reply)?,
        }
        Ok(exit)
    }
}

fn print_keys(context: &mut Context, reply: &LossAccepted) -> Result<(), Abort> {
    if reply.accepted {
        context.out.done("the loss is accepted; this member serves the keys that it has")?;
    }
    if let Some(restored) = &reply.restored {
        print_restored(context, restored)?;
    } else if !reply.accepted && !reply.pending {
        context.out.done(
            "no loss waits to be accepted, and nothing to be restored; to give up an absent disk, add --disk",
        )?;
    }
    if let Some(awaited) = &reply.awaited {
        let hint = context.out.localize_hint(awaited.hint.as_deref().unwrap_or_default());
        context.out.note(&format!("! {}\n  try: {}", printable(&awaited.message), printable(&hint)))?;
    } else if reply.accepted || reply.restored.is_some() {
        let snapshots = context.out.localize_hint("chinwag data snapshots");
        context.out.note(&format!("If keys are missing, list their daily copies: {snapshots}"))?;
    }
    Ok(())
}

fn print_restored(context: &mut Context, restored: &Restored) -> Result<(), Abort> {
    let out = &mut context.out;
    let keys = text::count(restored.keys, "key");
    match restored.files.len() as u64 {
        0 => out.done(&format!("{keys} restored from the damaged store"))?,
        count => {
            let files = text::count(count, "file");
            let names = text::first_names(&restored.files, count);
            out.done(&format!("{keys} and {files} ({names}) restored from the damaged store"))?;
        }
    }
    let import = out.localize_hint("chinwag data import");
    if let Some(file) = &restored.undo_file {
        out.note(&format!("The earlier content of the keys that existed is in {}", text::argument(file)))?;
    }
    let lists: [(&KeyList, &str); 5] = [
        (&restored.unreadable, "lost, because of a damaged row"),
        (&restored.partial, "possibly outdated or partial, because of a damaged row"),
        (&restored.superseded, "not restored, because of a write since the damage"),
        (&restored.expired, "not restored, because the ttl is over by this machine's clock"),
        (&restored.refused, "not restored, because the present value has another type or is full"),
    ];
    for (list, what) in lists.into_iter().filter(|(list, _)| list.count > 0) {
        out.note(&format!("! {what}: {}", text::first_names(&list.keys, list.count)))?;
    }
    for file in &restored.unsent {
        let file = text::argument(file);
        out.note(&format!("  to compare the saved values: {import} {file} --existing overwrite --dry-run"))?;
    }
    if restored.pages_failed {
        out.note("! whole pages of the store were damaged, so further keys may be lost or outdated")?;
    }
    let get = out.localize_hint("chinwag file get");
    for file in &restored.superseded_files {
        let name = printable(&file.name);
        out.note(&format!(
            "! not restored, because of a later put: the file {name}\n  try: {get} {}",
            file.hash
        ))?;
    }
    for file in &restored.unavailable_files {
        let name = printable(&file.name);
        out.note(&format!(
            "! lost, because no member has all chunks: the file {name}\n  try: put it again from the original"
        ))?;
    }
    Ok(())
}
