//! The clocks of this machine, as the values that the cores take.

use chinwag_base::{Moment, WallTime};
use rustix::time::{ClockId, clock_gettime};
use std::pin::Pin;
use std::time::{Duration, SystemTime};
use tokio::time::{Instant, Sleep, sleep};

/// Now, by the clock that counts time asleep too (`CLOCK_BOOTTIME`): a laptop that slept must know that it did.
pub(crate) fn now() -> Moment {
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    let t = clock_gettime(clock);
    Moment::from_nanos(t.tv_sec.max(0) as u64 * 1_000_000_000 + t.tv_nsec.max(0) as u64)
}

/// Now, by the wall clock.
pub(crate) fn wall() -> WallTime {
    // Through the C library, so that libfaketime can show another time to a daemon under test.
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    WallTime::from_unix_ms(since_1970.as_millis() as u64)
}

/// A timer for a loop whose deadline rarely changes. Setting a new one in each turn would wake another thread of the runtime.
pub(crate) struct Timer {
    deadline: Moment,
    sleep: Pin<Box<Sleep>>,
}

impl Timer {
    pub(crate) fn new() -> Self {
        Timer { deadline: now(), sleep: Box::pin(sleep(Duration::ZERO)) }
    }

    /// Waits until `deadline`. Cancel safe.
    pub(crate) async fn until(&mut self, deadline: Moment) {
        if std::mem::replace(&mut self.deadline, deadline) != deadline {
            // In this order, a pause between the two readings cannot make it fire early.
            let nap = deadline.since(now());
            self.sleep.as_mut().reset(Instant::now() + nap);
        }
        self.sleep.as_mut().await;
    }
}

/// Thirty-two strong random bytes.
pub(crate) fn entropy() -> [u8; 32] {
    rand::random()
}
