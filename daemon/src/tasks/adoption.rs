//! Repeats the adoption of unindexed chunks, because names and manifests keep arriving.

use crate::engine::State;
use crate::ops::files::adopt;
use std::sync::Arc;
use std::time::{Duration, Instant};

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

pub(super) async fn run(state: Arc<State>) {
    while state.engine().await.is_ok() {
        let began = Instant::now();
        // The doctor reports the chunks that remain.
        if let Err(error) = adopt(&state).await {
            tracing::debug!(target: "chinwag::dht", %error, "cannot adopt the chunks without an index");
        }
        // Each round lists all files, which must take a small part of the driver's time.
        tokio::time::sleep((20 * began.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}
