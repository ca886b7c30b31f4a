//! Converts between the times of the standard library and the milliseconds of `ops`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The end of the year 9999. `SystemTime` reaches that far on every system.
const UNIX_MS_MAX: u64 = 253_402_300_799_999;

pub(super) fn to_ms(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

pub(super) fn from_fractional_ms(ms: f64) -> Duration {
    Duration::try_from_secs_f64(ms / 1_000.0).unwrap_or_default()
}

/// Other members choose some of these times, so a time that could overflow is clamped.
pub(super) fn from_unix_ms(unix_ms: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(unix_ms.min(UNIX_MS_MAX))
}
