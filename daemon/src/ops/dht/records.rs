//! Lists the DHT records that this node stores.

use super::request::{record_name, unasked_names};
use crate::engine::State;
use crate::ops::keys::key::parse_pattern;
use crate::roster::Names;
use chinwag_api::dht::DHT_PAGE_MAX;
use chinwag_api::{BlobHash, DhtKind, DhtRecords, DhtRecordsQuery, DhtRow, Failure, Kind, Pattern};
use chinwag_base::WallTime;
use chinwag_base::limits::SCAN_RECORDS_MAX;
use chinwag_dht::{Id, IndexEntry, IndexedContent, RecordKey};
use chinwag_node::Node;

/// Returns one page of the local records, in the order of their ids.
pub(crate) async fn records(state: &State, query: DhtRecordsQuery) -> Result<DhtRecords, Failure> {
    let engine = state.read_engine().await?;
    let limit = query.limit.unwrap_or(DHT_PAGE_MAX).clamp(1, DHT_PAGE_MAX) as usize;
    let after = query.cursor.as_deref().map(parse_id).transpose()?;
    let pattern = parse_pattern(query.pattern.as_deref())?;
    Ok(engine.query(move |node, names, _| page(node, names, after, &pattern, limit)).await?)
}

/// Builds one page of records. It scans at most [`SCAN_RECORDS_MAX`] records,
/// because it runs on the driver's task.
fn page(node: &Node, names: &Names, after: Option<Id>, pattern: &Pattern, limit: usize) -> DhtRecords {
    let me = node.membership().me();
    let unasked = unasked_names(node, names, node.dht().unavailable_members());
    let mut page = DhtRecords { records: Vec::new(), next: None, unasked };
    for (scanned, (id, entry, _)) in node.dht().store().after(after).enumerate() {
        if scanned == SCAN_RECORDS_MAX || page.records.len() == limit {
            return page;
        }
        page.next = Some(id.to_string());
        if pattern.matches(&record_name(&entry.key)) {
            let rank = node.dht().owners_of(&entry.key).iter().position(|owner| *owner == me);
            page.records.push(to_row(entry, rank, names));
        }
    }
    page.next = None;
    page
}

fn to_row(entry: &IndexEntry, rank: Option<usize>, names: &Names) -> DhtRow {
    let (kind, bytes) = match &entry.body {
        IndexedContent::Blob { len } => (DhtKind::Blob, *len as usize),
        IndexedContent::Cell(cell) if cell.is_deleted() => (DhtKind::Tombstone, cell.weight()),
        IndexedContent::Cell(cell) => (DhtKind::Register, cell.weight()),
    };
    let (key, hash) = match &entry.key {
        RecordKey::Cell(key) => (Some(key.to_string()), None),
        RecordKey::Blob(hash) => (None, Some(*hash)),
    };
    DhtRow {
        key,
        hash,
        kind,
        bytes: bytes as u64,
        rank: rank.map(|rank| rank as u64),
        expires_unix_ms: entry.expiry().map(WallTime::unix_ms),
        publisher: names.label(&entry.publisher),
    }
}

fn parse_id(text: &str) -> Result<Id, Failure> {
    // A record id has the same text form as a blob hash.
    let id: Result<BlobHash, _> = text.parse();
    id.map(|id| Id::from_bytes(*id.as_bytes())).map_err(|_| {
        Failure::new(Kind::BadRequest, "`cursor` is not valid").hint("pass the `next` of the previous page")
    })
}
