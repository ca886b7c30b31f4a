use super::status::REMOVAL_PROBLEM;
use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use crate::{start, stopped};
use chinwag_api::{Client, Exit, Failure, Place, Status, human, mail};
use chinwag_base::key::printable;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The time for the chunks that are on their way to a relay or a folder.
const FILES_WAIT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Stop the daemon; it stays a member of its overlay
///
/// Connected members see it as stopped at once, and keep the writes that it misses. The daemon first leaves its
/// last letters, for a few seconds at most.
/// `chinwag up` starts it again, and with autostart on so does the next login.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag down\n  chinwag -n atwork down  # one of several daemons")]
pub(crate) struct DownArgs {}

impl DownArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let status = status_once_files_are_left(&client).await?;
        let up =
            context.out.localize_hint(&stopped::up_command(context.default_data.as_deref(), &status.data));
        let reply = start::stop(&client).await?;
        if context.out.json(&reply)? {
            return Ok(Exit::Yes);
        }
        let took = human::duration(context.started.elapsed());
        let is_member = status.problems.iter().all(|problem| problem.kind != REMOVAL_PROBLEM);
        let stays = status
            .overlay
            .filter(|_| is_member)
            .map(|o| format!("; it stays a member of {}", o.name))
            .unwrap_or_default();
        context.out.done(&format!("{} has stopped after {took}{stays}", printable(&reply.name)))?;
        if let Some(mail) = &status.mail {
            // The daemon has posted its last writes while it stopped.
            let writes = mail.writes.iter().filter(|it| matches!(it.place, Place::OnlyHere { .. }));
            for place in mail::describe(writes) {
                context.out.note(&format!("! Writes are {}.", printable(&place)))?;
            }
            let unsent = mail.files.iter().filter(|it| !it.place.is_sent() && !it.files.is_empty());
            let members = Vec::from_iter(unsent.map(|it| it.member.clone()));
            if !members.is_empty() {
                context.out.note(&format!(
                    "! Files for {} may be sent only after the next start.",
                    text::names(&members)
                ))?;
            }
        }
        context.out.note(&format!("To start it again: {up}"))?;
        Ok(Exit::Yes)
    }
}

async fn status_once_files_are_left(client: &Client) -> Result<Status, Failure> {
    let deadline = Instant::now() + FILES_WAIT;
    loop {
        let status = client.status().await?;
        let is_sending = status.mail.iter().flat_map(|mail| &mail.files).any(|it| it.place == Place::Sending);
        if !is_sending || Instant::now() >= deadline {
            return Ok(status);
        }
        sleep(POLL_INTERVAL).await;
    }
}
