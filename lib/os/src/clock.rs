//! Reads the machine's clocks, as the time values that the protocol state machines take.

#[cfg_attr(unix, path = "clock/unix.rs")]
#[cfg_attr(windows, path = "clock/windows.rs")]
mod imp;
#[cfg(feature = "tokio")]
mod timer;

#[cfg(feature = "tokio")]
pub use timer::{Timer, next_tick, tick};

use chinwag_base::{Moment, WallTime};
use std::time::SystemTime;

/// The monotonic time. It includes time spent suspended, so a laptop notices that it slept.
pub fn now() -> Moment {
    Moment::from_nanos(imp::nanos_since_boot())
}

pub fn wall() -> WallTime {
    // Through the C library, so that libfaketime works in tests.
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    WallTime::from_unix_ms(since_1970.as_millis() as u64)
}

/// Returns 32 cryptographically secure random bytes.
pub fn entropy() -> [u8; 32] {
    rand::random()
}
