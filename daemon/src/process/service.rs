//! The status line and the watchdog keep-alive for a service manager.
//!
//! A keep-alive needs a reply from the driver task. So the manager restarts a daemon whose driver hangs, even
//! if the rest of the process works.

use crate::handle::Handle;
use chinwag_api::Counts;
use chinwag_os::service::{self, Notification};
use std::future::pending;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The interval of status updates, and the longest interval of keep-alives.
const INTERVAL_MAX: Duration = Duration::from_secs(5);
/// The shortest interval of keep-alives, whatever the watchdog's timeout is.
const INTERVAL_MIN: Duration = Duration::from_millis(20);
/// Keep-alives per watchdog timeout, so that one late keep-alive doesn't trigger the watchdog.
const KEEP_ALIVES_PER_TIMEOUT: u32 = 3;
/// The delay before a status query that timed out is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Reports readiness once the store is open, then sends the status as a keep-alive. Never returns.
pub(super) async fn report_status(daemon: &Handle) {
    // If the store fails to open, the daemon stops and `Handle::stopped` returns the error.
    if !service::is_managed() || daemon.opened().await.is_err() {
        return pending().await;
    }
    service::notify(Notification::Ready);
    let query = async || {
        let (counts, problems) = daemon.service_status().await.ok()?;
        let overlay = daemon.overlay().await.ok()?.map(|credentials| credentials.name.to_string());
        Some(status_line(overlay.as_deref(), &counts, &problems))
    };
    let interval = keep_alive_interval(service::watchdog_timeout());
    keep_alive(interval, query, |status| service::notify(Notification::Alive(status))).await;
}

/// Queries the status in a loop, and sends each status that arrives within `interval`.
async fn keep_alive(
    interval: Duration,
    mut query: impl AsyncFnMut() -> Option<String>,
    mut send: impl FnMut(&str),
) {
    loop {
        match timeout(interval, query()).await {
            Ok(Some(status)) => {
                send(&status);
                sleep(interval).await;
            }
            _ => sleep(RETRY_DELAY.min(interval)).await,
        }
    }
}

fn keep_alive_interval(watchdog: Option<Duration>) -> Duration {
    watchdog.map_or(INTERVAL_MAX, |limit| (limit / KEEP_ALIVES_PER_TIMEOUT).clamp(INTERVAL_MIN, INTERVAL_MAX))
}

fn status_line(overlay: Option<&str>, counts: &Counts, problems: &[String]) -> String {
    if !problems.is_empty() {
        return format!("not healthy: {}", problems.join("; "));
    }
    match overlay {
        Some(name) => format!(
            "overlay {name}: {} alive, {} suspect, {} down, {} stopped",
            counts.alive, counts.suspect, counts.down, counts.stopped
        ),
        None => "no overlay yet: chinwag init NAME, or chinwag join TOKEN".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keep_alive_interval_is_a_bounded_fraction_of_the_watchdog_timeout() {
        assert_eq!(keep_alive_interval(None), INTERVAL_MAX);
        assert_eq!(keep_alive_interval(Some(Duration::from_secs(3))), Duration::from_secs(1));
        assert_eq!(keep_alive_interval(Some(Duration::from_secs(600))), INTERVAL_MAX);
        assert_eq!(keep_alive_interval(Some(Duration::ZERO)), INTERVAL_MIN);
    }

    /// Runs the keep-alive loop for almost ten seconds, and returns the status lines that it sent.
    async fn keep_alives(query: impl AsyncFnMut() -> Option<String>) -> Vec<String> {
        let mut sent = Vec::new();
        let task = keep_alive(Duration::from_secs(1), query, |status| sent.push(status.to_owned()));
        assert!(timeout(Duration::from_millis(9_500), task).await.is_err(), "the loop never ends");
        sent
    }

    #[tokio::test(start_paused = true)]
    async fn an_unresponsive_daemon_sends_no_keep_alive() {
        assert_eq!(keep_alives(async || pending().await).await, [""; 0], "the driver hangs");
        assert_eq!(keep_alives(async || None).await, [""; 0], "the driver has stopped");
        let late = async || {
            sleep(Duration::from_secs(2)).await;
            Some(String::from("late"))
        };
        assert_eq!(keep_alives(late).await, [""; 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn each_keep_alive_carries_the_current_status() {
        let mut queries = 0;
        let query = async || {
            queries += 1;
            Some(if queries < 4 { "early" } else { "late" }.to_owned())
        };
        assert_eq!(keep_alives(query).await, [["early"; 3].as_slice(), &["late"; 7]].concat());
    }

    #[test]
    fn the_status_line_shows_member_counts_or_problems() {
        let counts = Counts { connecting: 0, alive: 3, suspect: 1, down: 2, stopped: 9 };
        assert_eq!(
            status_line(Some("home"), &counts, &[]),
            "overlay home: 3 alive, 1 suspect, 2 down, 9 stopped"
        );
        assert!(status_line(None, &counts, &[]).contains("chinwag init"));
        let problems = ["the disk is full".to_owned()];
        assert_eq!(status_line(Some("home"), &counts, &problems), "not healthy: the disk is full");
    }
}
