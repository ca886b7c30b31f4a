//! Starts the daemon of a data directory, for `up`, `init` and `join`.

use crate::context::Context;
use crate::daemon::{self, Background, DaemonArgs};
use chinwag_api::runtime::Entry;
use chinwag_api::{Client, ConvergenceQuery, Failure};
use std::path::PathBuf;
use std::time::Duration;

/// The longest wait for the first sync. The other members may all be offline.
const FIRST_SYNC_TIMEOUT: Duration = Duration::from_secs(2);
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
pub(crate) fn start(args: &DaemonArgs) -> Result<Started, Failure> {
    let background = Background::new(args.clone())?;
    let running = background.find_running()?;
    let was_running = running.is_some();
    let entry = running.map_or_else(|| background.spawn(), Ok)?;
    let log = daemon::log_file(&background.config().data);
    Ok(Started { entry, was_running, exclusion: background.exclusion(), log })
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

/// Waits for up to [`FIRST_SYNC_TIMEOUT`] until a daemon has the state of the online members, so that the next command doesn't
/// read old values. Returns whether it has; the only member of an overlay always has.
pub(crate) async fn wait_for_first_sync(client: &Client) -> bool {
    let query = || ConvergenceQuery { online: true, timeout_ms: Some(FIRST_SYNC_TIMEOUT.as_millis() as u64) };
    let synced = async {
        while let Ok(reply) = client.convergence(query()).await {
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
