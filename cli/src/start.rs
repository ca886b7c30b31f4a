//! Starts and stops the daemon of a data directory: through the service manager if autostart is on,
//! else directly.

mod service;

pub(crate) use service::{Service, ignored_variables_warning};

use crate::context::Context;
use crate::daemon::{self, Background, DaemonArgs};
use crate::{process, stopped};
use chinwag_api::runtime::Entry;
use chinwag_api::{Client, ConvergenceQuery, Failure, Kind, StopReply, StopRequest};
use chinwag_os::User;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The longest wait for the first sync. The other members may all be offline.
const FIRST_SYNC_TIMEOUT: Duration = Duration::from_secs(2);
/// The time in which a killed daemon closes its socket.
const KILL_TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A daemon that serves requests.
pub(crate) struct Started {
    pub(crate) entry: Entry,
    pub(crate) was_running: bool,
    /// Why the node is no longer a member.
    pub(crate) exclusion: Option<Failure>,
    log: PathBuf,
}

/// Starts a daemon in the background, unless one already runs on its data directory.
pub(crate) async fn start(context: &mut Context, args: &DaemonArgs) -> Result<Started, Failure> {
    let background = Background::new(args.clone())?;
    let mut running = background.find_running()?;
    // A killed daemon accepts connections until the system has freed its memory, and then resets them.
    if let Some(entry) = &running
        && Client::new(&entry.socket).with_timeout(KILL_TIMEOUT).status().await.is_err()
    {
        running = background.find_running()?;
    }
    let was_running = running.is_some();
    let entry = match running {
        Some(entry) => entry,
        None => launch(context, &background, args).await?,
    };
    stopped::remember(context.default_data.as_deref(), &entry.data);
    let log = daemon::log_file(&background.config().data);
    Ok(Started { entry, was_running, exclusion: background.exclusion(), log })
}

async fn launch(context: &mut Context, background: &Background, args: &DaemonArgs) -> Result<Entry, Failure> {
    let data = daemon::canonical(&background.config().data);
    let Some(service) = Service::of(&data) else { return background.spawn() };
    if let Err(mut failure) = service.check() {
        failure.tries.iter_mut().for_each(|hint| *hint = context.out.localize_hint(hint));
        let _ = context.out.note(&format!("! Starting the daemon without the service manager: {failure}"));
        return background.spawn();
    }
    if args.config.is_some() {
        let message = "autostart is on, so the daemon reads only config.toml in its data directory";
        return Err(Failure::new(Kind::BadRequest, message)
            .hint("start it without --config and CHINWAG_CONFIG")
            .hint("chinwag autostart off"));
    }
    if args.join.is_some() || background.config().init.is_some() {
        // The service's command has neither flag, and only one start needs them.
        stop(&Client::new(background.spawn()?.socket)).await?;
    }
    if let Some(warning) = ignored_variables_warning() {
        let _ = context.out.note(&context.out.localize_hint(&warning));
    }
    service.start(&context.runtime, None).await
}

/// Stops a daemon, and waits until its process has exited.
pub(crate) async fn stop(client: &Client) -> Result<StopReply, Failure> {
    let status = client.status().await?;
    let reply = match Service::of_process(&status.data, status.pid) {
        Some(service) => service.stop().map(|()| StopReply { name: status.name, pid: status.pid })?,
        None => client.stop(StopRequest::default()).await?,
    };
    process::wait_for_exit(&reply).await?;
    Ok(reply)
}

/// Whether the directory `data` belongs to the user of this process.
pub(crate) fn is_own(data: &Path) -> bool {
    User::owner_of(data) == Some(User::current())
}

impl Started {
    pub(crate) fn client(&self) -> Client {
        Client::new(&self.entry.socket)
    }

    /// For example `ada is running (pid 7833)`.
    pub(crate) fn summary(&self) -> String {
        let already = if self.was_running { "already " } else { "" };
        format!("{} is {already}running (pid {})", self.entry.name, self.entry.pid)
    }

    /// Prints the summary and the path of the log.
    pub(crate) fn print(&self, context: &mut Context) -> std::io::Result<()> {
        // A daemon that has only run in the foreground has no log file.
        let log = self.log.exists().then(|| format!("; its log is {}", self.log.display()));
        context.out.done(&(self.summary() + &log.unwrap_or_default()))
    }
}

/// Waits for up to [`FIRST_SYNC_TIMEOUT`] until a daemon has the keys of the online members, so that the next
/// command doesn't read old values. Returns whether it has; the only member of an overlay always has.
pub(crate) async fn wait_for_first_sync(client: &Client) -> bool {
    let timeout_ms = Some(FIRST_SYNC_TIMEOUT.as_millis() as u64);
    let query = ConvergenceQuery { online: true, keys: true, began: None, timeout_ms };
    let synced = async {
        while let Ok(reply) = client.convergence(query).await {
            // Until its first connection, a daemon agrees with all online members, because it knows of none.
            if reply.met && (reply.members > 1 || reply.of <= 1) {
                return true;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        false
    };
    tokio::time::timeout(FIRST_SYNC_TIMEOUT, synced).await.unwrap_or(false)
}
