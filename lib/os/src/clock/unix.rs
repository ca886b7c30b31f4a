use rustix::time::{ClockId, clock_gettime};

/// Linux's `CLOCK_MONOTONIC` stops during suspend; Darwin's doesn't.
#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

pub(super) fn nanos_since_boot() -> u64 {
    let time = clock_gettime(CLOCK);
    time.tv_sec.max(0) as u64 * 1_000_000_000 + time.tv_nsec.max(0) as u64
}
