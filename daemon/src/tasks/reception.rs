//! Follows the files whose chunks arrive from other members: announces the progress of one of them, and logs
//! each one that is complete.
//!
//! Only a file's manifests show what is missing, and reading them may take round trips. So a file is counted
//! once, the arriving bytes are added to that count, and a second count confirms the end.

use crate::engine::{Command, Engine, State};
use crate::events::LogEvent;
use crate::ops::files::count_owned_chunks;
use crate::ops::room::room_of;
use chinwag_api::event::Level;
use chinwag_api::{Failure, Room};
use chinwag_base::Moment;
use chinwag_base::limits::LOG_PENDING_MAX;
use chinwag_crdt::Dot;
use chinwag_dht::{Input, Reception};
use chinwag_node::Node;
use chinwag_node::files::{self, FileVersion};
use chinwag_os::clock;
use futures::{StreamExt as _, stream};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// The interval while a reception is announced, so that its end is known soon after a `wait` has returned.
const ANNOUNCING_INTERVAL: Duration = Duration::from_millis(250);
/// A file without a new chunk for this time is no longer on its way. It is the timeout of one chunk.
const IDLE_TIMEOUT: Duration = Duration::from_millis(chinwag_api::file::CHUNK_TIMEOUT_MS);
/// The interval of further counts, because the owners may change.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(30);
const CONCURRENT_COUNTS: usize = 4;

/// A file of which chunks have arrived.
struct IncomingFile {
    last_chunk: Moment,
    /// `None` until the file has a name.
    file: Option<FileVersion>,
    /// The last count with the bytes that have arrived since, and the time of that count.
    counted: Option<(Reception, Moment)>,
    /// A complete file stays for a while, because a count may have included chunks that are reported later.
    is_complete: bool,
}

impl IncomingFile {
    fn needs_count(&self) -> bool {
        let is_outdated = |(reception, at): (Reception, Moment)| {
            reception.bytes >= reception.of_bytes || self.last_chunk > at + RECOUNT_INTERVAL
        };
        !self.is_complete && self.counted.is_none_or(is_outdated)
    }

    /// Counts the file's chunks, and logs the file if they are complete.
    async fn count(&mut self, state: &State) {
        let Some(file) = &self.file else { return };
        // Without a manifest, only the file's size is known.
        let unknown = Reception { pin: file.pin, bytes: 0, of_bytes: file.size.max(1) };
        let reception = count_owned_chunks(state, file).await.unwrap_or(unknown);
        self.counted = Some((reception, clock::now()));
        self.is_complete = reception.bytes == reception.of_bytes;
        // A member that has only stood in for an owner has nothing to report.
        if self.is_complete && reception.bytes > 0 {
            let event = LogEvent::new(Level::Info, "file.received").with("name", file.name.as_str());
            // The count includes the manifests, which the file's size doesn't.
            state.events().emit(event.with("bytes", reception.bytes.min(file.size)));
        }
    }
}

pub(super) async fn run(state: Arc<State>) {
    let mut incoming_files = BTreeMap::new();
    let mut is_announcing = false;
    loop {
        clock::tick(if is_announcing { ANNOUNCING_INTERVAL } else { INTERVAL }).await;
        let Ok(engine) = state.engine().await else { return };
        let reception = update(&state, &engine, &mut incoming_files).await.unwrap_or_default();
        if std::mem::replace(&mut is_announcing, reception.is_some()) || is_announcing {
            let _ = engine.send(Command::Input(Input::Receiving(reception).into()));
        }
    }
}

/// Logs the complete files. Returns the progress of the one that lacks the most.
async fn update(
    state: &State,
    engine: &Engine,
    incoming_files: &mut BTreeMap<Dot, IncomingFile>,
) -> Result<Option<Reception>, Failure> {
    let now = clock::now();
    incoming_files.retain(|_, incoming| now.since(incoming.last_chunk) < IDLE_TIMEOUT);
    for (pin, bytes) in engine.take_received_chunks() {
        let incoming = incoming_files.entry(pin).or_insert(IncomingFile {
            last_chunk: now,
            file: None,
            counted: None,
            is_complete: false,
        });
        incoming.last_chunk = now;
        incoming.counted.iter_mut().for_each(|(reception, _)| reception.bytes += bytes);
    }
    // The chunks of an abandoned upload never get a name.
    if incoming_files.len() > LOG_PENDING_MAX {
        incoming_files.retain(|_, incoming| !incoming.is_complete);
    }
    while incoming_files.len() > LOG_PENDING_MAX {
        incoming_files.pop_first();
    }
    if incoming_files.values().all(|incoming| incoming.is_complete) {
        return Ok(None);
    }
    if incoming_files.values().any(|incoming| incoming.file.is_none()) {
        for file in engine.query(|node, _, _| files::list(node.gossip().replica())).await? {
            incoming_files.entry(file.pin).and_modify(|incoming| incoming.file = Some(file));
        }
    }
    let due = incoming_files.values_mut().filter(|incoming| incoming.needs_count());
    let counts: Vec<_> = due.map(|incoming| incoming.count(state)).collect();
    stream::iter(counts).buffer_unordered(CONCURRENT_COUNTS).count().await;
    // Nothing is on its way to a full member.
    let is_full = |node: &Node, _: &_, _| room_of(node, &node.membership().me()) != Room::Available;
    let is_full = engine.query(is_full).await?;
    let receptions = incoming_files.values().filter(|incoming| !incoming.is_complete && !is_full);
    let receptions = receptions.filter_map(|incoming| Some(incoming.counted?.0));
    Ok(receptions.max_by_key(|reception| reception.of_bytes - reception.bytes))
}
