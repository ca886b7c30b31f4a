//! Reduces and logs the files of unsent keys at the start: after `--init` or `--join`, or after an interrupted join.

use crate::engine::State;
use crate::ops::join::{review_unsent, wait_for_sync};
use crate::store::unsent;
use std::sync::Arc;

pub(super) async fn review(state: Arc<State>) {
    // Both calls fail only if this node is no member, or is stopping. A later join repeats them.
    if !unsent::list(state.data_dir().path()).is_empty() && wait_for_sync(&state, None).await.is_ok() {
        let _ = review_unsent(&state).await;
    }
}
