//! Everything that depends on the operating system, behind an interface without platform types.
//!
//! Each module covers one concern. Its `mod.rs` has the interface and the portable code, and its `unix.rs`, imported as
//! `imp`, has the system calls. A port adds a file beside each `unix.rs`. Only Unix is implemented.

pub mod clock;
pub mod dirs;
pub mod fs;
mod host;
pub mod net;
pub mod process;
mod progress;
#[cfg(feature = "tokio")]
pub mod reaper;
pub mod service;
#[cfg(feature = "tokio")]
pub mod signal;
pub mod socket;
pub mod stdio;
mod user;

pub use host::host_name;
pub use progress::Progress;
pub use user::User;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks `mutex` and ignores poisoning. Use it only for data that is valid between any two statements.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
