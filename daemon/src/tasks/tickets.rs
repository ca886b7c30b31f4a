//! Takes the tickets of old invites back from the relay servers.

use crate::engine::State;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// An invite keeps its ticket for a day after its expiry.
const INTERVAL: Duration = Duration::from_hours(1);

pub(super) async fn refresh(state: Arc<State>) {
    loop {
        sleep(INTERVAL).await;
        if let Some(engine) = state.try_engine() {
            engine.publish_tickets().await;
        }
    }
}
