//! systemd. Notifications follow sd_notify(3): datagrams to the socket that `NOTIFY_SOCKET` names.

use super::Notification;
use sd_notify::NotifyState;
use std::time::Duration;

pub(super) const VARIABLES: &[&str] = &[NOTIFY_SOCKET_ENV, "WATCHDOG_USEC", "WATCHDOG_PID", MAIN_PID_ENV];

const NOTIFY_SOCKET_ENV: &str = "NOTIFY_SOCKET";
/// The id of the unit's main process. Its children inherit the variable.
const MAIN_PID_ENV: &str = "SYSTEMD_EXEC_PID";
const PACKAGED_UNIT: &str = "chinwag";

pub(super) fn is_managed() -> bool {
    std::env::var_os(NOTIFY_SOCKET_ENV).is_some()
}

pub(super) fn notify(notification: Notification<'_>) {
    let states = match notification {
        Notification::Starting(status) => vec![NotifyState::Status(status)],
        Notification::Ready => vec![NotifyState::Ready],
        Notification::Alive(status) => vec![NotifyState::Watchdog, NotifyState::Status(status)],
        // The timestamp lets systemd distinguish two reloads.
        Notification::Reloading => {
            [NotifyState::Reloading].into_iter().chain(NotifyState::monotonic_usec_now().ok()).collect()
        }
        Notification::Stopping(status) => vec![NotifyState::Stopping, NotifyState::Status(status)],
    };
    // The daemon keeps running if its manager has exited.
    let _ = sd_notify::notify(&states);
}

pub(super) fn watchdog_timeout() -> Option<Duration> {
    sd_notify::watchdog_enabled()
}

pub(super) fn control_command(verb: &str) -> Option<String> {
    let main_pid = std::env::var(MAIN_PID_ENV).ok()?;
    let cgroup = std::fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    (main_pid.parse() == Ok(std::process::id())).then(|| systemctl(verb, &cgroup))
}

/// Builds the `systemctl` command that applies `verb` to the unit named in `cgroup`, the text of
/// `/proc/PID/cgroup`.
fn systemctl(verb: &str, cgroup: &str) -> String {
    let path = cgroup.lines().find(|line| line.contains(".service")).unwrap_or_default();
    let unit = path.rsplit('/').find_map(|part| part.strip_suffix(".service")).unwrap_or(PACKAGED_UNIT);
    match path.contains("/user@") {
        true => format!("systemctl --user {verb} {unit}"),
        false => format!("sudo systemctl {verb} {unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_systemctl_command_uses_the_unit_and_scope_from_the_cgroup() {
        let command = |cgroup: &str| systemctl("restart", cgroup);
        assert_eq!(command("0::/system.slice/chinwag.service\n"), "sudo systemctl restart chinwag");
        let template = "1:name=systemd:/system.slice/system-chinwag.slice/chinwag@home.service\n";
        assert_eq!(command(template), "sudo systemctl restart chinwag@home");
        let user = "0::/user.slice/user-1000.slice/user@1000.service/app.slice/wag.service\n";
        assert_eq!(command(user), "systemctl --user restart wag");
        assert_eq!(command(""), "sudo systemctl restart chinwag");
        assert_eq!(control_command("stop"), None, "no unit runs this test");
    }
}
