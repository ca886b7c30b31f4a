use super::up::UpArgs;
use crate::context::Context;
use crate::exit::Abort;
use crate::select::Found;
use crate::start::Service;
use crate::{daemon, stopped};
use chinwag_api::{Client, Exit, Failure, Kind, Status, StopReply, StopRequest, human};
use chinwag_base::key::printable;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The timeout for a daemon's start. It is long because a daemon may have to load a million keys first.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between two checks of whether the daemon has restarted.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Restart the daemon
///
/// The daemon reads config.toml again, and runs the program that is installed now.
/// It stays a member of its overlay.
///
/// If that program can't use config.toml or the data directory, the daemon keeps running.
/// A stopped member is started.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag restart  # after an upgrade")]
pub(crate) struct RestartArgs {}

impl RestartArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = match context.client() {
            Ok(client) => client,
            // A restart of a stopped daemon is a start, if it is clear which daemon is meant.
            Err(failure) if failure.kind == Kind::Unreachable => {
                let data = member_to_start(context).ok_or(failure)?;
                return UpArgs::start_at(context, data).await;
            }
            Err(failure) => return Err(failure.into()),
        };

        let before = client.status().await?;
        let (reply, status) = match Service::of_process(&before.data, before.pid) {
            Some(service) => {
                let status = restart_by_manager(context, &client, &service, &before).await?;
                (StopReply { name: before.name.clone(), pid: before.pid }, status)
            }
            None => {
                // If the new start fails, its reason is in the log after this point.
                let log = daemon::log_len(&before.data);
                let reply = client.stop(StopRequest { restart: true, dry_run: false }).await?;
                let status = wait_until_restarted(context, &before, &reply, log).await?;
                (reply, status)
            }
        };

        if context.out.json(&reply)? {
            return Ok(Exit::Yes);
        }
        let took = human::duration(context.started.elapsed());
        let release = match status.release == before.release {
            true => String::new(),
            false => {
                format!("; chinwag {} is now {}", printable(&before.release), printable(&status.release))
            }
        };
        context.out.done(&format!("{} has restarted after {took}{release}", printable(&status.name)))?;
        Ok(Exit::Yes)
    }
}

/// Has a service manager restart its own daemon, and returns the status of the new process.
async fn restart_by_manager(
    context: &Context,
    client: &Client,
    service: &Service,
    before: &Status,
) -> Result<Status, Failure> {
    // The manager stops the old process without asking whether the new one would start, so that is checked
    // first.
    service.check()?;
    // A daemon that can't answer this may need the restart most.
    if let Err(why) = client.stop(StopRequest { restart: true, dry_run: true }).await
        && !matches!(why.exit(), Exit::Unreachable | Exit::Timeout)
    {
        return Err(why);
    }

    match service.start(&context.runtime, Some(before.pid)).await {
        Ok(entry) => Client::new(entry.socket).status().await,
        Err(why) => {
            // The error must say so if no daemon is left running. After a timeout it may still be starting.
            let is_gone = daemon::lock_holder(&before.data).is_none();
            Err(match is_gone && why.kind != Kind::Timeout {
                true => not_started_again(context, before, &why),
                false => why,
            })
        }
    }
}

/// The data directory of the stopped member that the command means, if this user can start it.
fn member_to_start(context: &Context) -> Option<PathBuf> {
    let data = match context.selection.find().ok()? {
        Found::Directory(data) => data,
        Found::Running(_) => return None,
        Found::Nothing => {
            let mut members = stopped::members(context.default_data.as_deref(), &context.runtime);
            members.retain(|member| context.selection.selector().allows_member(member));
            let [only] = &members[..] else { return None };
            only.data().to_owned()
        }
    };
    (stopped::check(&data).is_ok() && !stopped::is_of_another_user(&data)).then_some(data)
}

/// The error for a daemon that has stopped, and whose next start has failed with `why`.
fn not_started_again(context: &Context, before: &Status, why: &Failure) -> Failure {
    let what = format!("{} has stopped, and did not start again", printable(&before.name));
    let mut failure = Failure::new(why.kind, what).because(why.message.clone());
    failure.because.extend(why.because.iter().cloned());
    failure.tries.clone_from(&why.tries);
    // Only its directory selects a stopped daemon.
    let up = stopped::up_command(context.default_data.as_deref(), &before.data);
    if failure.tries.is_empty() {
        return failure.hint(up);
    }
    failure.because(context.out.localize_hint(&format!("once that is mended, start it: {up}")))
}

async fn status_after_restart(context: &Context, before: &Status) -> Result<Status, Failure> {
    // The daemon may have another name now, and so another socket than that of `--socket`.
    let client = match context.runtime.find(&before.data) {
        Some(running) => Client::new(running.entry.socket),
        None => context.client()?,
    };
    client.status().await
}

/// Waits until the daemon answers with a new generation number, which shows that it has restarted.
async fn wait_until_restarted(
    context: &Context,
    before: &Status,
    reply: &StopReply,
    log: u64,
) -> Result<Status, Failure> {
    let begun = Instant::now();
    while begun.elapsed() < START_TIMEOUT {
        if !chinwag_os::process::is_running(reply.pid) {
            let why = daemon::failure_in_log(&before.data, log, None);
            return Err(not_started_again(context, before, &why));
        }

        if let Ok(status) = status_after_restart(context, before).await
            && status.generation != before.generation
        {
            return Ok(status);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    Err(Failure::new(
        Kind::Timeout,
        format!("{} has not started within {} s", reply.name, START_TIMEOUT.as_secs()),
    )
    .because("it may still be reading its data")
    .hint("chinwag status"))
}
