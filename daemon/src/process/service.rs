//! Notifications for a service manager: ready, status, reloading, stopping, and the watchdog's keep-alive.
//!
//! The protocol is sd_notify(3): a datagram of `NAME=value` lines to the socket that `NOTIFY_SOCKET` names. Without that
//! variable nothing is sent. The keep-alive is an answer of the task that owns the node, not a timer's tick, so that a
//! daemon whose node hangs is restarted even if the rest of the process works.

use crate::handle::Handle;
use chinwag_api::Counts;
use sd_notify::NotifyState;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The socket of the service manager.
const NOTIFY_SOCKET_ENV: &str = "NOTIFY_SOCKET";
/// The main process of a systemd unit; a process that it starts inherits the variable, with another id than its own.
const MAIN_PID_ENV: &str = "SYSTEMD_EXEC_PID";
/// The packaged unit.
const UNIT: &str = "chinwagd";
/// How often the status is read, and the longest interval between two keep-alives.
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// Keep-alives within a watchdog's limit: one may be late, and the next is still in time.
const SIGNS_PER_LIMIT: u32 = 3;
/// The shortest interval between two keep-alives, whatever the unit's limit is.
const LOOK_EVERY_MIN: Duration = Duration::from_millis(20);
/// How soon a daemon that was too busy to answer is asked again.
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// The command that stops or restarts this process, if it is the main process of a systemd unit. systemd would take an
/// end that it did not order for a failure, or start the daemon again.
pub(crate) fn systemctl(verb: &str) -> Option<String> {
    let main = std::env::var(MAIN_PID_ENV).ok()?;
    let cgroup = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    (main.parse() == Ok(std::process::id())).then(|| systemctl_for(verb, &cgroup))
}

/// `cgroup` is the text of `/proc/PID/cgroup`, whose last folder is the unit.
fn systemctl_for(verb: &str, cgroup: &str) -> String {
    let path = cgroup.lines().find(|line| line.contains(".service")).unwrap_or_default();
    let unit = path.rsplit('/').find_map(|folder| folder.strip_suffix(".service")).unwrap_or(UNIT);
    match path.contains("/user@") {
        true => format!("systemctl --user {verb} {unit}"),
        false => format!("sudo systemctl {verb} {unit}"),
    }
}

/// The daemon is about to start. `what` it does first may take long.
pub(crate) fn starting(what: &str) {
    tell(&[NotifyState::Status(what)]);
}

/// Clients are answered and members are let in.
pub(crate) fn ready() {
    tell(&[NotifyState::Ready]);
}

/// The configuration is read again, or the process starts anew. [`ready`] ends this state.
pub(crate) fn reloading() {
    // With the time, the manager can tell two reloads apart. It is left out where there is no monotonic clock.
    match NotifyState::monotonic_usec_now() {
        Ok(now) => tell(&[NotifyState::Reloading, now]),
        Err(_) => tell(&[NotifyState::Reloading]),
    }
}

/// The daemon leaves.
pub(crate) fn stopping() {
    tell(&[NotifyState::Stopping, NotifyState::Status("leaving the overlay")]);
}

/// Sends the status with a keep-alive, for as long as it is polled. Without a watchdog, the manager ignores the latter.
pub(crate) async fn attend(daemon: &Handle) {
    if std::env::var_os(NOTIFY_SOCKET_ENV).is_none() {
        return std::future::pending().await;
    }
    let how_it_is = async || {
        // The answer comes from the driver's task.
        let counts = daemon.members().await.ok()?;
        let overlay = daemon.overlay().await.ok()?.map(|papers| papers.name.to_string());
        Some(status(overlay.as_deref(), &counts, &daemon.problems().await))
    };
    let every = between_signs(sd_notify::watchdog_enabled());
    observe(every, how_it_is, |status| tell(&[NotifyState::Watchdog, NotifyState::Status(status)])).await;
}

/// Reads the daemon's status for ever. Only an answer in time is a sign of life.
async fn observe(
    every: Duration,
    mut how_it_is: impl AsyncFnMut() -> Option<String>,
    mut sign: impl FnMut(&str),
) {
    loop {
        match timeout(every, how_it_is()).await {
            Ok(Some(status)) => {
                sign(&status);
                sleep(every).await;
            }
            _ => sleep(AGAIN_AFTER.min(every)).await,
        }
    }
}

fn between_signs(watchdog: Option<Duration>) -> Duration {
    watchdog.map_or(LOOK_EVERY, |limit| (limit / SIGNS_PER_LIMIT).clamp(LOOK_EVERY_MIN, LOOK_EVERY))
}

fn status(overlay: Option<&str>, counts: &Counts, problems: &[String]) -> String {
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

fn tell(what: &[NotifyState<'_>]) {
    // No manager, or one that has gone, is no error.
    let _ = sd_notify::notify(what);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemctl_names_the_unit_and_its_manager() {
        let command = |cgroup: &str| systemctl_for("restart", cgroup);
        assert_eq!(command("0::/system.slice/chinwagd.service\n"), "sudo systemctl restart chinwagd");
        let template = "1:name=systemd:/system.slice/system-chinwagd.slice/chinwagd@home.service\n";
        assert_eq!(command(template), "sudo systemctl restart chinwagd@home");
        let user = "0::/user.slice/user-1000.slice/user@1000.service/app.slice/wag.service\n";
        assert_eq!(command(user), "systemctl --user restart wag");
        assert_eq!(command(""), "sudo systemctl restart chinwagd");
        assert_eq!(systemctl("stop"), None, "no unit runs this test");
    }

    #[test]
    fn signs_of_life_come_several_times_within_the_limit() {
        assert_eq!(between_signs(None), LOOK_EVERY);
        assert_eq!(between_signs(Some(Duration::from_secs(3))), Duration::from_secs(1));
        assert_eq!(between_signs(Some(Duration::from_secs(600))), LOOK_EVERY);
        assert_eq!(between_signs(Some(Duration::ZERO)), LOOK_EVERY_MIN);
    }

    /// The signs within ten seconds of a daemon that answers so.
    async fn signs(how_it_is: impl AsyncFnMut() -> Option<String>) -> Vec<String> {
        let mut signs = Vec::new();
        let observed = observe(Duration::from_secs(1), how_it_is, |sign| signs.push(sign.to_owned()));
        assert!(timeout(Duration::from_millis(9_500), observed).await.is_err(), "it goes on for ever");
        signs
    }

    #[tokio::test(start_paused = true)]
    async fn a_daemon_that_does_not_answer_gives_no_sign_of_life() {
        assert_eq!(signs(async || std::future::pending().await).await, [""; 0], "its node hangs");
        assert_eq!(signs(async || None).await, [""; 0], "its node is gone");
        let late = async || {
            sleep(Duration::from_secs(2)).await;
            Some(String::from("late"))
        };
        assert_eq!(signs(late).await, [""; 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_daemon_that_answers_gives_signs_of_life_with_its_present_status() {
        let mut asked = 0;
        let answers = async || {
            asked += 1;
            Some(if asked < 4 { "early" } else { "late" }.to_owned())
        };
        let signs = signs(answers).await;
        assert_eq!(signs, [["early"; 3].as_slice(), &["late"; 7]].concat());
    }

    #[test]
    fn the_status_counts_members() {
        let counts = Counts { alive: 3, suspect: 1, down: 2, stopped: 9 };
        assert_eq!(status(Some("home"), &counts, &[]), "overlay home: 3 alive, 1 suspect, 2 down, 9 stopped");
        assert!(status(None, &counts, &[]).contains("chinwag init"));
        let problems = ["the disk is full".to_owned()];
        assert_eq!(status(Some("home"), &counts, &problems), "not healthy: the disk is full");
    }
}
