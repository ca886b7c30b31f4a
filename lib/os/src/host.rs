//! The name of this machine.

#[cfg_attr(unix, path = "host/unix.rs")]
#[cfg_attr(windows, path = "host/windows.rs")]
mod imp;

/// The host name, which may include a domain.
pub fn host_name() -> String {
    imp::host_name()
}
