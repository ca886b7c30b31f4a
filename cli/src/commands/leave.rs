use super::autostart;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use crate::{process, progress};
use chinwag_api::{Client, Exit, Failure, Kind, LeaveReply, LeaveRequest, PendingHandoff, Status, human};
use chinwag_base::Role;
use chinwag_base::key::printable;
use indicatif::ProgressBar;
use std::convert::Infallible;
use std::time::Duration;

/// The polling interval for the progress of handing this daemon's writes and DHT records over to other
/// members.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Leave the overlay permanently, and stop the daemon
///
/// The daemon first hands over the writes and DHT records that only this machine has, which needs another
/// member online. It then erases its identity, and moves its data to a directory named left-* in
/// the data directory. Autostart is turned off. The only member of an overlay can leave at any time, and that
/// directory then holds the only copy.
///
/// Members that this machine invited stay in the overlay. Joining again needs a new invite.
/// To go offline and stay a member, use `chinwag down`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  chinwag leave")]
pub(crate) struct LeaveArgs {
    /// Leave even if the handoff fails, or no other member is online
    #[arg(long)]
    force: bool,
}

impl LeaveArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let status = client.status().await?;
        let handoff = client.pending_handoff().await?;
        if !self.confirm(context, &status, &handoff)? {
            return Ok(Exit::No);
        }

        let bar = progress::spinner_with_message(context);
        let reply = tokio::select! {
            reply = client.leave(LeaveRequest { force: self.force }) => reply?,
            never = show_progress(&client, &bar) => match never {},
        };
        bar.finish_and_clear();
        context.out.on_stored();

        process::wait_for_exit(&chinwag_api::StopReply { name: reply.name.clone(), pid: reply.pid }).await?;
        if reply.archive.with_file_name("identity.key").exists() {
            let message = format!("{} has left, but could not erase its key", printable(&reply.name));
            return Err(Failure::new(Kind::Storage, message)
                .hint("read its log, start it, and leave again")
                .into());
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

    /// Warns of a leave that the overlay may not survive. Returns whether the leave goes ahead.
    fn confirm(
        &self,
        context: &mut Context,
        status: &Status,
        handoff: &PendingHandoff,
    ) -> Result<bool, Abort> {
        let may_ask = !self.force && context.is_interactive();
        if handoff.is_only_member && status.overlay.is_some() && may_ask {
            context.out.message(
                "! This is the only member, so the overlay ends. A directory left-… will hold the only copy.",
            )?;
            if !context.confirm("Leave?")? {
                return Ok(false);
            }
        }

        if handoff.is_last_admin {
            let id = status.id;
            context.out.message(
                &format!("! This is the last admin. After it has left, only the root code can make another member an admin.\n  \
                 On that member: chinwag evict {id} --root"),
            )?;
            if may_ask && !context.confirm("Leave?")? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

async fn show_progress(client: &Client, bar: &ProgressBar) -> Infallible {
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

    for path in ["blobs", "store.redb", "records.redb", "snapshots", "root.key"]
        .map(|name| reply.archive.with_file_name(name))
    {
        if path.exists() {
            context.out.note(&format!("! {} was not moved, and still has its data.", path.display()))?;
        }
    }
    if reply.archive.join("root.key").exists() && !was_only_member {
        context.out.note(
            "! The copy below includes the overlay's root key, which can evict every member. Keep it safe.",
        )?;
    }

    let copy = if was_only_member { "It was the only member, so the only copy" } else { "Its copy" };
    context.out.note(&format!("Its identity is erased. {copy} of the data is in {}", reply.archive.display()))
}
