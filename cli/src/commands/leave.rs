use super::autostart;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use crate::render::time::day_and_time;
use crate::{daemon, process, progress};
use chinwag_api::{
    BlobHash, Client, Exit, Failure, Kind, LeaveReply, LeaveRequest, PendingHandoff, SoleVersion, Status,
    StopReply, human,
};
use chinwag_base::Role;
use chinwag_base::key::printable;
use indicatif::ProgressBar;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The polling interval for the progress of handing this daemon's writes and DHT records over to other
/// members.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Leave the overlay permanently, and stop the daemon
///
/// The daemon first hands over the writes and DHT records that only this machine has, which needs another
/// member online. It then erases its identity and its copy of the overlay's data, with snapshots, undo files
/// and earlier values. The settings and the logs stay, and autostart is turned off.
///
/// Files that may be the only copy move to a directory named left-* in the data directory, and the command
/// names them. After --force, and on the only member of an overlay, that is all of the data.
///
/// If the overlay's root key is on this disk, take it out first: `chinwag config root-code`.
///
/// A member can't restore a version of a file that was removed or replaced before it joined. While only this
/// machine can restore such a version, the command names it and refuses.
///
/// Members that this machine invited stay in the overlay. Joining again needs a new invite.
/// To go offline and stay a member, use `chinwag down`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag leave
  chinwag leave --yes")]
pub(crate) struct LeaveArgs {
    /// Leave even if the handoff fails, no other member is online, or the root key is here; keeps the data
    #[arg(long)]
    force: bool,
    /// Give up the removed and replaced versions of files that no remaining member can restore
    #[arg(long)]
    discard_versions: bool,
    /// Don't ask for confirmation on a terminal
    #[arg(short, long)]
    yes: bool,
}

impl LeaveArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let status = client.status().await?;
        let handoff = client.pending_handoff().await?;
        // The daemon would refuse too, but only after the question.
        if handoff.has_root_key && !handoff.is_only_member && !self.force {
            return Err(daemon::root_key_refusal().into());
        }
        if !handoff.sole_versions.is_empty() && !self.force && !self.discard_versions {
            return Err(SoleVersion::refusal(&handoff.sole_versions).into());
        }
        if !self.confirm(context, &status, &handoff)? {
            return Ok(Exit::No);
        }

        let bar = progress::spinner_with_message(context);
        let request = LeaveRequest { force: self.force, discard_versions: self.discard_versions };
        let reply = tokio::select! {
            reply = client.leave(request) => reply?,
            never = show_progress(&client, &bar) => match never {},
        };
        bar.finish_and_clear();
        context.out.on_stored();

        wait_for_exit(&reply, &status.data).await?;
        if let Err(failure) = check_erased(&reply, &status.data) {
            autostart::remove_after_leave(context, &status.data)?;
            return Err(failure.into());
        }

        if !context.out.json(&reply)? {
            report(context, &reply, handoff.is_only_member)?;
        }
        if status.role == Some(Role::Admin) && !handoff.is_only_member {
            let id = status.id;
            context.out.note(&format!(
                "! A copy of this admin's key, as in a backup, can invite and evict until the key is evicted.\n  \
                 On a higher admin, or with --root: chinwag evict {id}"
            ))?;
        }

        autostart::remove_after_leave(context, &status.data)?;
        Ok(Exit::Yes)
    }

    /// Warns of a leave that the overlay may not survive, and asks on a terminal.
    /// Returns whether the leave goes ahead.
    fn confirm(
        &self,
        context: &mut Context,
        status: &Status,
        handoff: &PendingHandoff,
    ) -> Result<bool, Abort> {
        // The daemon refuses to leave without an overlay.
        let Some(overlay) = &status.overlay else { return Ok(true) };
        if handoff.is_last_admin {
            let id = status.id;
            context.out.message(
                &format!("! This is the last admin. After it has left, only the root code can make another member an admin.\n  \
                 On that member: chinwag evict {id} --root"),
            )?;
        }
        if let Some(joined) = handoff.sole_history_before_unix_ms.filter(|_| !self.force) {
            context.out.message(&format!(
                "! The remaining members joined {} or later. Only this machine has history and snapshots from before.",
                day_and_time(joined)
            ))?;
        }
        if self.yes || !context.is_interactive() {
            return Ok(true);
        }

        context.out.message(if handoff.is_only_member {
            "! This is the only member, so the overlay ends. A directory left-… will hold the only copy."
        } else if self.force {
            "This machine's identity will be erased. A directory left-… will hold its copy of the data."
        } else {
            "This machine's identity and its copy of the data will be erased, with snapshots and undo files."
        })?;
        Ok(context.confirm(&format!("Leave {} as {}?", overlay.name, printable(&status.name)))?)
    }
}

/// Waits until the daemon of the directory `data` has exited. It may take long to erase many files.
async fn wait_for_exit(reply: &LeaveReply, data: &Path) -> Result<(), Failure> {
    let process = StopReply { name: reply.name.clone(), pid: reply.pid };
    loop {
        match process::wait_for_exit(&process).await {
            Err(_) if daemon::is_erasing(data) => {}
            ended => return ended,
        }
    }
}

/// Fails if the daemon of the directory `data` has exited without erasing what its reply has announced.
fn check_erased(reply: &LeaveReply, data: &Path) -> Result<(), Failure> {
    let failure = |what: &str| {
        Failure::new(
            Kind::Storage,
            format!("{} has left, but could not erase {what}", printable(&reply.name)),
        )
    };
    if data.join("identity.key").exists() {
        return Err(failure("its key").hint("read its log, start it, and leave again"));
    }
    if !reply.erased {
        return Ok(());
    }

    let remaining = [data, &reply.archive].map(daemon::erasable_files).concat();
    if remaining.is_empty() {
        return Ok(());
    }
    let failure = failure("all of its data").hint("read its log, and delete these files and the blobs");
    Err(remaining.iter().fold(failure, |failure, path| failure.because(path.display().to_string())))
}

/// The directory that still has blobs, if one does. A mount or a link isn't moved, and may have other files.
fn blob_dir(reply: &LeaveReply) -> Option<PathBuf> {
    let is_blob = |entry: std::fs::DirEntry| entry.file_name().to_string_lossy().parse::<BlobHash>().is_ok();
    let dirs = [reply.archive.join("blobs"), reply.archive.with_file_name("blobs")];
    dirs.into_iter().find(|dir| dir.read_dir().into_iter().flatten().flatten().any(is_blob))
}

async fn show_progress(client: &Client, bar: &ProgressBar) -> ! {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        if let Ok(PendingHandoff { writes, records, .. }) = client.pending_handoff().await {
            bar.set_message(format!("handing over {}", format_handoff_counts(writes, records)));
            bar.tick();
        }
    }
}

fn format_handoff_counts(writes: u64, records: u64) -> String {
    format!("{} and {}", text::count(writes, "write"), text::count(records, "DHT record"))
}

fn report(context: &mut Context, reply: &LeaveReply, was_only_member: bool) -> std::io::Result<()> {
    let name = printable(&reply.name);
    let took = human::duration(context.started.elapsed());
    context.out.done(&format!("{name} has left and stopped after {took}"))?;

    if reply.lost_writes + reply.lost_records > 0 && !was_only_member {
        context.out.note(&format!(
            "! Not handed over: {}.",
            format_handoff_counts(reply.lost_writes, reply.lost_records)
        ))?;
    }
    if !reply.confirmed && !was_only_member {
        context.out.note(&format!("! No other member knows of the leave. An admin has to evict {name}."))?;
    }

    if !reply.sole_versions.is_empty() && !was_only_member {
        let versions = SoleVersion::lines(&reply.sole_versions).join("\n  ");
        context.out.note(&format!("! No remaining member can restore these versions:\n  {versions}"))?;
    }

    if reply.erased {
        report_erasure(context, reply)?
    } else {
        report_archive(context, reply, was_only_member)?
    }
    if reply.kept.iter().any(|name| name == "root.key") && !was_only_member {
        context.out.note("! root.key there is a root key, which can evict every member. Keep it safe.")?;
    }
    Ok(())
}

fn report_erasure(context: &mut Context, reply: &LeaveReply) -> std::io::Result<()> {
    context.out.note("Its identity and its copy of the data are erased.")?;
    if !reply.kept.is_empty() {
        let archive = reply.archive.display();
        let names = text::all_names(&reply.kept);
        context.out.note(&format!("! These may be the only copy, and are kept in {archive}: {names}"))?;
    }
    if let Some(dir) = blob_dir(reply) {
        context
            .out
            .note(&format!("! Chunks that belong to no file of the overlay are kept in {}", dir.display()))?;
    }
    Ok(())
}

fn report_archive(context: &mut Context, reply: &LeaveReply, was_only_member: bool) -> std::io::Result<()> {
    for path in reply.archive.parent().map(daemon::archivable_files).unwrap_or_default() {
        context.out.note(&format!("! {} was not moved, and still has its data.", path.display()))?;
    }

    let copy = if was_only_member { "It was the only member, so the only copy" } else { "Its copy" };
    context.out.note(&format!("Its identity is erased. {copy} of the data is in {}", reply.archive.display()))
}
