//! Follows the files that some owner may lack, and logs those that have reached all their owners.
//!
//! A census costs a read of each manifest, and a message to each member. So it runs when the members or the
//! files have changed, or a handoff has ended. Otherwise the time until the next one doubles.

use crate::engine::file_copies::Storers;
use crate::engine::{Engine, State};
use crate::events::{LogEvent, Subjects};
use crate::ops::files::{known_copies, recount};
use chinwag_api::Failure;
use chinwag_base::{Digest, Moment, NodeId};
use chinwag_node::{Node, files};
use chinwag_os::clock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a look at the files is this many times as long as that has taken, so that a put of many
/// files doesn't slow down.
const PAUSE_FACTOR: u32 = 10;

/// All that can make a census find something new.
#[derive(PartialEq)]
struct Situation {
    files: Digest,
    members: Storers,
    is_transferring: bool,
    /// The size of the chunks on this disk, which the mail can bring too.
    stored_bytes: usize,
    /// The number of files that absent members lack by their notes.
    notes: BTreeMap<NodeId, usize>,
}

impl Situation {
    /// `None` in an overlay without files, once the holders of the last ones are forgotten.
    fn of(node: &Node, now: Moment, has_holders: bool) -> Option<Self> {
        let replica =
            Some(node.gossip().replica()).filter(|replica| has_holders || files::has_any(replica))?;
        let members = Storers::of(node);
        let notes = members.absent().filter_map(|id| Some((id, node.mail().lacked_files(id)?.count())));
        Some(Situation {
            files: replica.files_digest(),
            notes: notes.collect(),
            members,
            stored_bytes: node.dht().store().usage().blob_bytes,
            is_transferring: node.dht().pending_handoffs() > 0 || node.dht().receptions(now).next().is_some(),
        })
    }
}

pub(super) async fn run(state: Arc<State>) {
    let mut seen = None;
    let mut backoff = INTERVAL;
    let mut due = Moment::ZERO;
    let mut paused_until = Moment::ZERO;
    loop {
        clock::tick(INTERVAL).await;
        let Ok(engine) = state.engine().await else { return };
        let now = clock::now();
        let (version, has_holders) = {
            let mut copies = engine.file_copies().lock().await;
            copies.save_if_due(now);
            (copies.version(), copies.has_holders())
        };
        if now < paused_until {
            continue;
        }
        let Ok(Some(situation)) =
            engine.query(move |node, _, now| Situation::of(node, now, has_holders)).await
        else {
            continue;
        };

        let has_changed = seen.as_ref().is_none_or(|(before, at)| *before != situation || *at != version);
        if has_changed || now >= due {
            // After a failure, the next census follows the back-off too.
            let version = update(&state, &engine).await.unwrap_or(version);
            backoff = if has_changed { INTERVAL } else { 2 * backoff };
            due = now + backoff;
            paused_until = now + clock::now().since(now) * PAUSE_FACTOR;
            seen = Some((situation, version));
        }
    }
}

/// Returns the version of the known copies afterwards.
async fn update(state: &State, engine: &Engine) -> Result<u64, Failure> {
    let (mut copies, members) = known_copies(engine).await?;
    let absent = Vec::from_iter(members.absent());
    let notes = engine.query(move |node, _, _| {
        let lacked = |id| Some((id, BTreeSet::from_iter(node.mail().lacked_files(id)?.cloned())));
        (node.gossip().replica().files_digest(), Vec::from_iter(absent.into_iter().filter_map(lacked)))
    });
    let (files, notes) = notes.await?;
    // A note says nothing about a file that was put after it was looked at.
    if copies.has_scanned(files) {
        notes.iter().for_each(|(member, lacked)| copies.on_note(*member, &members, lacked));
    }
    let unfinished = copies.unfinished(&members);
    drop(copies);
    if !unfinished.is_empty() {
        recount(state, engine, &unfinished).await;
    }

    let mut copies = engine.file_copies().lock().await;
    let finished = copies.take_finished(&members);
    if !finished.is_empty() {
        let mut files = Subjects::default();
        finished.iter().for_each(|name| files.add(name.as_str()));
        let files = files.into_list();
        state.events().emit(LogEvent::FileReplicated {
            files,
            count: finished.len(),
            owners: members.owners(),
        });
    }
    Ok(copies.version())
}
