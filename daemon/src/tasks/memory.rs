//! Returns freed memory to the system.

use chinwag_os::clock;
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
