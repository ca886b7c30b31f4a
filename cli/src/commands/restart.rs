use crate::context::Context;
use crate::exit::Abort;
use crate::start::Service;
use crate::{daemon, select};
use chinwag_api::{Client, Exit, Failure, Kind, Status, StopReply, StopRequest, human};
use chinwag_base::key::printable;
use chinwag_os::hints::quote;
use std::time::{Duration, Instant};

/// The timeout for a daemon's start. It is long because a daemon may have to load a million keys first.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between two checks of whether the daemon has restarted.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Restart the daemon
///
/// The daemon reads config.toml again, and runs the program that is installed now. It stays a member of its overlay.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  chinwag restart  # after an upgrade")]
pub(crate) struct RestartArgs {}

impl RestartArgs {
    pub(crate) async fn run(self, context: &mut Context) -> Result<Exit, Abort> {
        let client = context.client()?;
        let before = client.status().await?;
        let (reply, status) = match Service::of_process(&before.data, before.pid) {
            Some(service) => {
                service.check()?;
                let entry = service.start(&context.runtime, Some(before.pid)).await?;
                (
                    StopReply { name: before.name.clone(), pid: before.pid },
                    Client::new(entry.socket).status().await?,
                )
            }
            None => {
                let log = daemon::log_len(&before.data);
                let reply = client.stop(StopRequest { restart: true }).await?;
                let status = wait_until_restarted(context, &client, &before, &reply, log).await?;
                (reply, status)
            }
        };
        if context.out.json(&reply)? {
            return Ok(Exit::Yes);
        }
        let took = human::duration(context.started.elapsed());
        let version = match status.version == before.version {
            true => String::new(),
            false => {
                format!("; chinwagd {} is now {}", printable(&before.version), printable(&status.version))
            }
        };
        context.out.done(&format!("{} has restarted after {took}{version}", printable(&status.name)))?;
        Ok(Exit::Yes)
    }
}

/// Waits until the daemon answers with a new generation number, which shows that it has restarted.
async fn wait_until_restarted(
    context: &Context,
    client: &Client,
    before: &Status,
    reply: &StopReply,
    log: u64,
) -> Result<Status, Failure> {
    let begun = Instant::now();
    while begun.elapsed() < START_TIMEOUT {
        if !chinwag_os::process::is_running(reply.pid) {
            let why = daemon::failure_in_log(&before.data, log, None);
            let what = format!("{} has stopped, and did not start again", printable(&reply.name));
            let mut failure = Failure::new(why.kind, what).because(why.message);
            failure.because.extend(why.because);
            // Only its directory selects a stopped daemon.
            let default = context.default_data.as_deref().map(daemon::canonical);
            let data = match default == Some(daemon::canonical(&before.data)) {
                true => String::new(),
                false => format!(" --data {}", quote(before.data.as_os_str())),
            };
            let config = format!("chinwag config{data} ");
            failure.tries = why.tries.iter().map(|hint| hint.replace("chinwag config ", &config)).collect();
            let up = format!("chinwag up{data}");
            if failure.tries.is_empty() {
                return Err(failure.hint(up));
            }
            return Err(
                failure.because(context.out.localize_hint(&format!("once that is mended, start it: {up}")))
            );
        }
        // The daemon may have another name now, and so another socket.
        let renamed = select::find_at(&before.data, &context.runtime)?;
        for client in std::iter::once(client).chain(renamed.as_ref()) {
            if let Ok(status) = client.status().await
                && status.generation != before.generation
            {
                return Ok(status);
            }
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
