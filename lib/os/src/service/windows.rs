//! On Windows the daemon is an ordinary process of its user, without a service manager.

use super::Notification;
use std::time::Duration;

pub(super) const VARIABLES: &[&str] = &[];

pub(super) fn is_managed() -> bool {
    false
}

pub(super) fn notify(_: Notification<'_>) {}

pub(super) fn watchdog_timeout() -> Option<Duration> {
    None
}

pub(super) fn control_command(_verb: &str) -> Option<String> {
    None
}
