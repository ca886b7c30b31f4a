//! Makes mimalloc, the allocator of the program `chinwag`, return freed memory to the system.

use chinwag_os::clock;
use mimalloc::sys::mi_option_purge_delay;
use std::time::Duration;

/// The interval of other periodic tasks, so that an idle daemon doesn't wake for this.
const RELEASE_INTERVAL: Duration = Duration::from_secs(5);

/// mimalloc returns freed pages only during later allocations, so a daemon that is mostly idle would keep
/// more than it uses. This has no effect in a program with another allocator.
pub(super) async fn release() {
    loop {
        clock::tick(RELEASE_INTERVAL).await;
        mimalloc::collect(true);
    }
}

/// Runs the daemon's `start`, and meanwhile returns freed pages at once.
///
/// A start reads files into large buffers, and builds the values that live longest. mimalloc would place a
/// few of those in each freed page, which then stays resident as a whole. Afterwards the delay is needed:
/// without it a file transfer takes half as much processor time again.
pub(crate) async fn release_at_once_during<T>(start: impl Future<Output = T>) -> T {
    let delay_ms = mimalloc::option_get(mi_option_purge_delay);
    mimalloc::option_set(mi_option_purge_delay, 0);
    let started = start.await;
    mimalloc::option_set(mi_option_purge_delay, delay_ms);
    started
}
