//! Reads and writes the cells and blobs of the DHT.

mod lookup;
pub(super) mod owners;
mod records;
pub(super) mod request;
pub(crate) mod room;

pub(crate) use lookup::{buckets, positions};
pub(crate) use records::records;

use crate::engine::{Engine, State};
use crate::ops::data::undo::{self, UndoTarget};
use crate::ops::keys::key::{most_similar, parse_key};
use chinwag_api::convert::content;
use chinwag_api::{
    BlobHash, Cell, DhtBlob, DhtBlobQuery, DhtCell, DhtCellQuery, DhtFound, DhtOp, DhtTimeQuery, DhtWrite,
    DhtWritten, Failure, Kind,
};
use chinwag_base::hex::HexError;
use chinwag_base::limits::{BLOB_BYTES_MAX, SCAN_RECORDS_MAX};
use chinwag_base::{Key, WallTime};
use chinwag_crdt::Dot;
use chinwag_dht::{Content, DhtError, Edit, Outcome, Quorum, Record, RecordKey, RecordOp};
use chinwag_os::clock;
use chinwag_os::hints::quote;
use lookup::Routing;
use owners::Owners;
use request::{ask_routed, no_such_record};
use std::cmp::Reverse;
use std::path::PathBuf;

/// The longest time to live of a record: a hundred years. A longer value is assumed to be a typing error.
const TTL_MS_MAX: u64 = 100 * 366 * 24 * 3_600 * 1_000;

/// Puts or deletes a cell, and returns once a quorum of its owners has stored the change.
pub(crate) async fn write(state: &State, request: DhtWrite) -> Result<DhtWritten, Failure> {
    let engine = state.overlay_engine().await?;
    let key = parse_key(&request.key)?;
    let edit = match &request.op {
        DhtOp::Set { value } => {
            let value = value.to_value().map_err(|e| {
                Failure::new(Kind::TooLarge, e.to_string())
                    .hint("chinwag file put PATH    stores files of any size")
            })?;
            super::secrets::check_values(state, &[value.as_bytes()]).await?;
            Edit::Set(value)
        }
        DhtOp::Del {} => Edit::Delete,
    };
    let expires = expiry_after(request.ttl_ms)?;

    let routing =
        Routing::start(&engine, RecordKey::Cell(key.clone()), request.lookup, request.timeout_ms).await?;
    let owners = Owners::for_write(&engine, RecordKey::Cell(key.clone()), request.wait).await?;
    let quorum = owners.quorum(request.wait, request.timeout_ms)?;
    let undo_file = if request.undo { save_for_undo(state, &request).await? } else { None };
    let ask = RecordOp::Put { key, edit, expires, quorum };
    let replies = ask_routed(&engine, ask, routing).await?;

    // Members may have returned, or gone offline, during the wait.
    let owners = Owners::of(&engine, replies.key.clone()).await.map_err(Failure::after_write)?;
    let (changed, holders, met) = match replies.written() {
        Ok((holders, has_quorum)) => (true, holders, has_quorum),
        // The key to delete is absent, and all members that may hold it were asked.
        Err(failure) if failure.kind == Kind::NoSuchKey => (false, 0, true),
        Err(failure) => return Err(failure),
    };

    Ok(DhtWritten {
        key: request.key,
        changed,
        holders: owners.stored_count(holders),
        owners: owners.full_count(),
        met,
        offline: owners.into_offline(),
        silent: replies.silent,
        after_ms: replies.after_ms,
        expires_unix_ms: expires.map(WallTime::unix_ms),
        trace: if request.trace { replies.trace } else { Vec::new() },
        lookup: replies.lookup.filter(|_| request.lookup || request.trace),
        undo_file,
    })
}

/// Saves the cell that `request` deletes; `None` if it is absent. The DHT has no conditions, so a put between
/// this read and the delete is not saved.
async fn save_for_undo(state: &State, request: &DhtWrite) -> Result<Option<PathBuf>, Failure> {
    let query =
        DhtCellQuery { timeout_ms: request.timeout_ms, lookup: request.lookup, ..DhtCellQuery::default() };
    let found = match cell(state, &request.key, query).await {
        Ok(found) => found,
        // The delete reports these itself.
        Err(Failure { kind: Kind::NoSuchKey | Kind::Inconclusive, .. }) => return Ok(None),
        Err(failure) => return Err(failure.because("nothing was deleted")),
    };
    let cell = Cell { expires_unix_ms: found.expires_unix_ms, ..Cell::new(found.key, found.content) };
    let saved = undo::save(state, UndoTarget::Record, vec![cell]).await;
    let file = saved.map_err(|failure| failure.because("nothing was deleted"))?;
    Ok(Some(file.path().to_owned()))
}

/// Reads a cell from a quorum of its owners.
pub(crate) async fn cell(state: &State, key: &str, query: DhtCellQuery) -> Result<DhtCell, Failure> {
    let engine = state.read_engine().await?;
    let key = parse_key(key)?;
    let record_key = RecordKey::Cell(key.clone());

    let quorum = query.quorum.map(|n| Quorum::of(n as usize).awaiting_offline(query.timeout_ms.is_some()));
    let ask = RecordOp::Get { key: record_key.clone(), quorum };
    let routing = Routing::start(&engine, record_key, query.lookup, query.timeout_ms).await?;
    let replies = ask_routed(&engine, ask, routing).await?;

    let found = match replies.outcome()? {
        Outcome::Found(Some(Record { content: Content::Cell(cell), expires, .. })) => {
            cell.read_at(clock::wall()).map(|read| (read, expires))
        }
        _ => None,
    };
    let Some((read, expires)) = found else {
        replies.check_conclusive()?;
        return Err(no_such_cell(&engine, &key).await?);
    };

    let content = engine
        .query(move |_, names, _| {
            let author = |dot: &Dot| names.label(&dot.replica.node);
            content(&read, query.siblings, &author)
        })
        .await?;
    Ok(DhtCell {
        key: key.to_string(),
        content,
        silent: replies.silent,
        expires_unix_ms: expires.map(WallTime::unix_ms),
        after_ms: replies.after_ms,
        trace: if query.trace { replies.trace } else { Vec::new() },
        lookup: replies.lookup.filter(|_| query.lookup || query.trace),
    })
}

/// The error for a missing DHT cell. It suggests a similar key among the local records.
async fn no_such_cell(engine: &Engine, key: &Key) -> Result<Failure, Failure> {
    let mut candidates: Vec<Key> = engine
        .query(|node, _, _| {
            let entries = node.dht().store().after(None).take(SCAN_RECORDS_MAX);
            let live = entries.filter(|(_, entry, _)| !entry.is_tombstone());
            live.filter_map(|(_, entry, _)| match &entry.key {
                RecordKey::Cell(key) => Some(key.clone()),
                RecordKey::Blob(_) => None,
            })
            .collect()
        })
        .await?;
    // Records are in the order of their hashes, and only the first candidates are compared.
    let common_prefix =
        |other: &Key| other.as_str().bytes().zip(key.as_str().bytes()).take_while(|(a, b)| a == b).count();
    candidates.sort_by_cached_key(|other| Reverse(common_prefix(other)));
    let failure = no_such_record(&RecordKey::Cell(key.clone()));
    Ok(match most_similar(key.as_str(), candidates.into_iter()) {
        Some(similar) => failure.hint(format!("chinwag dht get {}", quote(similar))),
        None => failure,
    })
}

/// Asks each owner whether it holds the cell `key`.
pub(crate) async fn find_cell(state: &State, key: &str, query: DhtTimeQuery) -> Result<DhtFound, Failure> {
    find(state, RecordKey::Cell(parse_key(key)?), query).await
}

/// Asks each owner whether it holds the blob `hash`.
pub(crate) async fn find_blob(
    state: &State,
    hash: BlobHash,
    query: DhtTimeQuery,
) -> Result<DhtFound, Failure> {
    find(state, RecordKey::Blob(hash), query).await
}

async fn find(state: &State, key: RecordKey, query: DhtTimeQuery) -> Result<DhtFound, Failure> {
    let engine = state.read_engine().await?;
    let routing = Routing::start(&engine, key.clone(), query.lookup, query.timeout_ms).await?;
    let offline = Owners::of(&engine, key.clone()).await?.into_offline();
    let mut replies = ask_routed(&engine, RecordOp::Find { key }, routing).await?;
    // A timeout is not an error here, because the trace shows which members didn't reply.
    if !matches!(replies.result, Err(DhtError::Timeout { .. })) {
        replies.outcome()?;
    }
    replies.trace.sort_by_key(|asked| asked.rank);
    Ok(DhtFound {
        record: String::from_utf8_lossy_owned(replies.key.to_bytes()),
        position: replies.key.id().to_string(),
        owners: replies.owners as u64,
        offline,
        holders: replies.trace.iter().filter(|asked| asked.response.holds()).count() as u64,
        after_ms: replies.after_ms,
        asked: replies.trace,
        unasked: replies.unasked,
        lookup: replies.lookup,
    })
}

/// Stores a blob under its hash, and returns once a quorum of its owners has it.
pub(crate) async fn put_blob(state: &State, bytes: &[u8], query: DhtBlobQuery) -> Result<DhtBlob, Failure> {
    let engine = state.overlay_engine().await?;
    if bytes.len() > BLOB_BYTES_MAX {
        return Err(Failure::new(Kind::TooLarge, format!("a blob of {} bytes is too large", bytes.len()))
            .because(format!("a blob has at most {BLOB_BYTES_MAX} bytes"))
            .hint("chinwag file put PATH    splits a large file into blobs"));
    }
    super::secrets::check_values(state, &[bytes]).await?;

    let expires = expiry_after(query.ttl_ms)?;
    let blob = chinwag_dht::Blob::from(bytes);
    let hash = blob.hash();
    let routing = Routing::start(&engine, RecordKey::Blob(hash), query.lookup, query.timeout_ms).await?;
    let owners = Owners::for_write(&engine, RecordKey::Blob(hash), query.wait).await?;
    let quorum = owners.quorum_for_blob(query.wait, query.timeout_ms)?;
    let ask = RecordOp::PutBlob { bytes: blob, expires, quorum };
    let replies = ask_routed(&engine, ask, routing).await?;

    let (holders, has_quorum) = replies.written()?;
    if !has_quorum {
        let holders = owners.stored_count(holders);
        let message = format!("the blob {hash} is saved, but on {holders} of {} owners", owners.full_count());
        return Err(
            Failure::new(Kind::WaitNotMet, message).because("it keeps replicating, so don't repeat the put")
        );
    }

    Ok(DhtBlob {
        hash,
        holders: owners.stored_count(holders),
        owners: owners.full_count(),
        silent: replies.silent,
        after_ms: replies.after_ms,
        expires_unix_ms: expires.map(WallTime::unix_ms),
    })
}

/// Fetches a blob from any member that holds it.
pub(crate) async fn blob(state: &State, hash: BlobHash, query: DhtTimeQuery) -> Result<Vec<u8>, Failure> {
    let engine = state.read_engine().await?;
    crate::ops::files::check_not_hidden(&engine, hash).await?;
    let routing = Routing::start(&engine, RecordKey::Blob(hash), query.lookup, query.timeout_ms).await?;
    let replies = ask_routed(&engine, RecordOp::GetChunk { hash }, routing).await?;
    if let Outcome::Found(Some(Record { content: Content::Blob(bytes), .. })) = replies.outcome()? {
        return Ok(bytes.to_vec());
    }
    replies.check_conclusive()?;
    Err(Failure::new(Kind::NoSuchKey, format!("no such blob: {hash}"))
        .hint(format!("chinwag dht find {hash} --trace")))
}

/// Converts a time to live to an expiry time. `None` means that the record never expires.
fn expiry_after(ttl_ms: Option<u64>) -> Result<Option<WallTime>, Failure> {
    match ttl_ms {
        None => Ok(None),
        Some(ms @ 1..=TTL_MS_MAX) => Ok(Some(clock::wall().plus_ms(ms))),
        Some(_) => {
            Err(Failure::new(Kind::BadRequest, "`ttl_ms` is between a millisecond and a hundred years")
                .hint("omit it for a record that never expires"))
        }
    }
}

pub(crate) fn parse_hash(text: &str) -> Result<BlobHash, Failure> {
    text.parse()
        .map_err(|e: HexError| Failure::new(Kind::BadRequest, "the hash of a blob is not valid").caused_by(e))
}
