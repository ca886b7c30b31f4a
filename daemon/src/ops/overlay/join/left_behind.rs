//! The files and DHT records of an earlier membership that the overlay lacks.
//! Like its keys, they may be a thief's, so they stay out.

use super::overlay_clock;
use crate::data_dir::store_failure;
use crate::engine::{Engine, State};
use crate::events::LogEvent;
use crate::ops::dht::request::{ask_owners, record_name};
use chinwag_api::{BlobHash, Failure};
use chinwag_dht::{IndexEntry, Outcome, RecordOp};
use chinwag_os::clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Time for asking the owners. The records that remain count as left behind.
const TIMEOUT: Duration = Duration::from_secs(3);
const LOGGED_RECORDS_MAX: usize = 100;

/// Logs and returns the hashes of these files by name, and the names of these records.
pub(crate) async fn find_left_behind(
    state: &Arc<State>,
) -> Result<(BTreeMap<String, BlobHash>, Vec<String>), Failure> {
    let engine = state.engine().await?;
    let events = state.events();

    let known = engine.query(overlay_clock).await?;
    let (files, mut entries) = state
        .with_data_dir(move |dir| dir.read_old(&known).map_err(store_failure))
        .await
        .unwrap_or_else(|why| {
            events.emit(LogEvent::StorageFailed { entries: None, why: why.to_string() });
            Default::default()
        });

    for file in &files {
        events
            .emit(LogEvent::FileUnsent { name: file.name.as_str().to_owned(), hash: file.hash.to_string() });
    }

    entries.retain(|entry| {
        entry.pins.is_empty() && !entry.is_tombstone() && entry.expiry().is_none_or(|end| end > clock::wall())
    });
    let deadline = Instant::now() + TIMEOUT;
    let mut records = Vec::new();
    for entry in entries {
        if Instant::now() >= deadline || timeout_at(deadline, owners_have(&engine, &entry)).await != Ok(true)
        {
            records.push(record_name(&entry.key));
        }
    }

    for key in records.iter().take(LOGGED_RECORDS_MAX) {
        events.emit(LogEvent::RecordUnsent { key: key.to_string() });
    }
    Ok((files.into_iter().map(|file| (file.name.into(), file.hash)).collect(), records))
}

async fn owners_have(engine: &Engine, entry: &IndexEntry) -> bool {
    let get = RecordOp::Get { key: entry.key.clone(), quorum: None };
    let replies = ask_owners(engine, get, entry.key.clone(), None).await;
    let Ok(Ok(Outcome::Found(Some(found)))) = replies.map(|replies| replies.result) else { return false };
    found.content.cell().zip(entry.cell()).is_none_or(|(theirs, ours)| theirs.includes(ours))
}
