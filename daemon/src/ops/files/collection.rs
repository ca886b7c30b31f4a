//! Reports the released chunks that stay because a named file's manifest can't be reached.

use crate::engine::{Command, Engine};
use chinwag_api::Failure;
use chinwag_dht::IndexEntry;
use chinwag_node::{Input, Node};
use std::time::{Duration, Instant};

/// Time for the node to read the manifests. It is below the timeouts of the clients.
const TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Returns the size of those chunks, and the names of those files; `None` if no chunk waits.
pub(crate) async fn delayed_collection(engine: &Engine) -> Result<Option<(u64, Vec<String>)>, Failure> {
    engine.send(Command::input(Input::ReviewPins))?;
    let began = Instant::now();
    while engine.query(|node, _, _| node.dht().store().is_collecting()).await? && began.elapsed() < TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let read = |node: &Node, _: &_, _| {
        let bytes = node.dht().store().deferred().map(IndexEntry::blob_bytes).sum::<usize>() as u64;
        let delaying: Vec<String> =
            node.files_delaying_collection().into_iter().map(|file| file.name.into()).collect();
        (bytes > 0 && !delaying.is_empty()).then_some((bytes, delaying))
    };
    Ok(engine.query(read).await?)
}
