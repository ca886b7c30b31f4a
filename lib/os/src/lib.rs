//! Everything that depends on the operating system, behind an interface without platform types.
//!
//! Each module covers one concern. `NAME.rs` has the interface and the portable code, and `NAME/unix.rs` or
//! `NAME/windows.rs`, imported as `imp`, has the system calls. `unix.rs` serves Linux and macOS.
//!
//! The files named `windows.rs` have the workspace's only `unsafe` code: `std` has no calls for access
//! control lists, job objects and the inheritance of handles.

pub mod autostart;
pub mod clock;
pub mod dirs;
pub mod fs;
pub mod hints;
mod host;
pub mod net;
pub mod process;
#[doc(hidden)]
pub mod program;
mod progress;
#[cfg(feature = "tokio")]
pub mod reaper;
pub mod service;
#[cfg(feature = "tokio")]
pub mod signal;
pub mod socket;
pub mod stdio;
#[cfg(feature = "tokio")]
pub mod task;
mod user;
#[cfg(windows)]
mod windows;

pub use host::host_name;
pub use progress::Progress;
pub use user::User;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks `mutex` and ignores poisoning. Use it only for data that is valid between any two statements.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
