//! The service manager that runs this process, if there is one: systemd on Linux.

#[cfg_attr(unix, path = "service/unix.rs")]
#[cfg_attr(windows, path = "service/windows.rs")]
mod imp;

use std::time::Duration;

/// The environment variables of the service manager.
/// A child that inherits them would report its state as the service's.
pub const VARIABLES: &[&str] = imp::VARIABLES;

/// A message to the service manager.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notification<'a> {
    /// The service is starting, with this status line.
    Starting(&'a str),
    /// The service has started or reloaded.
    Ready,
    /// The service is responsive, with this status line. Resets the watchdog.
    Alive(&'a str),
    /// The service is reloading its configuration or restarting, until [`Notification::Ready`].
    Reloading,
    /// The service is stopping, with this status line.
    Stopping(&'a str),
}

/// Whether a service manager listens for notifications.
pub fn is_managed() -> bool {
    imp::is_managed()
}

/// Sends a notification. Does nothing without a service manager.
pub fn notify(notification: Notification<'_>) {
    imp::notify(notification);
}

/// The time without [`Notification::Alive`] after which the manager kills this process;
/// `None` without a watchdog.
pub fn watchdog_timeout() -> Option<Duration> {
    imp::watchdog_timeout()
}

/// The shell command that applies `verb` (`stop` or `restart`) to this process,
/// if it is the main process of a service.
///
/// Such a process must not exit by itself: the manager would report a failure, or start it again.
pub fn control_command(verb: &str) -> Option<String> {
    imp::control_command(verb)
}
