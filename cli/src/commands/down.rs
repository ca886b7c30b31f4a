use super::status::REMOVAL_PROBLEM;
use crate::context::Context;
use crate::exit::Abort;
use crate::{daemon, start};
use chinwag_api::{Exit, Status, human};
use chinwag_base::key::printable;
use chinwag_os::fs::real_path;
use chinwag_os::hints::quote;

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
        let up = up_command(context, &status);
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

/// Builds the `chinwag up` command that starts this daemon again.
fn up_command(context: &Context, status: &Status) -> String {
    let mut command = "chinwag up".to_owned();
    let is_default =
        daemon::default_dir().is_ok_and(|default| real_path(&default).is_ok_and(|dir| dir == status.data));
    if !is_default {
        command += &format!(" --data {}", quote(status.data.as_os_str()));
    }
    context.out.localize_hint(&command)
}
