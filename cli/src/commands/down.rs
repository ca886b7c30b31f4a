use super::status::REMOVAL_PROBLEM;
use crate::context::Context;
use crate::exit::Abort;
use crate::{start, stopped};
use chinwag_api::{Exit, human};
use chinwag_base::key::printable;

/// Stop the daemon; it stays a member of its overlay
///
/// Connected members see it as stopped at once, and keep the writes that it misses.
/// `chinwag up` starts it again, and with autostart on so does the next login.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag down\n  chinwag -n atwork down  # one of several daemons")]
pub(crate) struct DownArgs {}

impl DownArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let status = client.status().await?;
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
        context.out.note(&format!("To start it again: {up}"))?;
        Ok(Exit::Yes)
    }
}
