#![allow(unsafe_code, reason = "calls of the Windows API")]

use std::sync::LazyLock;
use std::time::{Duration, Instant};
use windows_sys::Win32::System::SystemInformation::GetTickCount64;

/// Both clocks count sleep. The tick count starts at boot but advances in steps of 16 ms,
/// so it only gives the origin.
pub(super) fn nanos_since_boot() -> u64 {
    static ORIGIN: LazyLock<(Duration, Instant)> = LazyLock::new(|| {
        // SAFETY: The call has no preconditions.
        (Duration::from_millis(unsafe { GetTickCount64() }), Instant::now())
    });
    let (uptime, instant) = *ORIGIN;
    (uptime + instant.elapsed()).as_nanos() as u64
}
