//! Follows the files whose chunks arrive from other members: announces the progress of one of them, and logs
//! each one that is complete.

mod incoming;

use crate::engine::{Command, Engine, State};
use crate::events::LogEvent;
use crate::ops::dht::room::room_of;
use crate::ops::files::{count_owned_chunks, named_files};
use chinwag_api::{Failure, Room};
use chinwag_dht::{Input, Reception};
use chinwag_node::Node;
use chinwag_os::clock;
use futures::{StreamExt as _, stream};
use incoming::IncomingFiles;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// The interval while a reception is announced, so that its end is known soon after a `wait` has returned.
const ANNOUNCING_INTERVAL: Duration = Duration::from_millis(250);
const CONCURRENT_COUNTS: usize = 4;

pub(super) async fn run(state: Arc<State>) {
    let mut incoming_files = IncomingFiles::default();
    let mut is_announcing = false;
    loop {
        clock::tick(if is_announcing { ANNOUNCING_INTERVAL } else { INTERVAL }).await;
        let Ok(engine) = state.engine().await else { return };
        let reception = update(&state, &engine, &mut incoming_files).await.unwrap_or_default();
        if std::mem::replace(&mut is_announcing, reception.is_some()) || is_announcing {
            let _ = engine.send(Command::input(Input::Receiving(reception)));
        }
    }
}

/// Logs the complete files. Returns the progress of the one that lacks the most.
async fn update(
    state: &State,
    engine: &Engine,
    incoming_files: &mut IncomingFiles,
) -> Result<Option<Reception>, Failure> {
    incoming_files.on_chunks(clock::now(), engine.take_received_chunks());
    if incoming_files.lacks_names() {
        incoming_files.learn_names(named_files(engine).await?);
    }
    let mut counts = stream::iter(incoming_files.due_for_count())
        .map(|file| async move { (count_owned_chunks(state, &file).await.ok(), file) })
        .buffer_unordered(CONCURRENT_COUNTS);
    while let Some((count, file)) = counts.next().await {
        if let Some(bytes) = incoming_files.on_count(clock::now(), &file, count) {
            state.events().emit(LogEvent::FileReceived { name: file.name.as_str().to_owned(), bytes });
        }
    }
    let Some(reception) = incoming_files.to_announce() else { return Ok(None) };
    // Nothing is on its way to a full member, or while the chunks wait for keys.
    let is_stopped = |node: &Node, _: &_, _| {
        room_of(node, &node.membership().me()) != Room::Available || node.dht().is_reception_paused()
    };
    let is_stopped = engine.query(is_stopped).await?;
    Ok((!is_stopped).then_some(reception))
}
