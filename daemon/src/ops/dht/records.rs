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
use tokio::task::yield_now;

/// Returns one page of the local records, in the order of their ids.
pub(crate) async fn records(state: &State, query: DhtRecordsQuery) -> Result<DhtRecords, Failure> {
    let engine = state.read_engine().await?;
    let mut search = Search {
        pattern: parse_pattern(query.pattern.as_deref())?,
        contains: query.contains.unwrap_or_default(),
        kind: query.kind,
        limit: query.limit.unwrap_or(DHT_PAGE_MAX).clamp(1, DHT_PAGE_MAX) as usize,
        after: query.cursor.as_deref().map(parse_id).transpose()?,
        found: Vec::new(),
    };

    // Few of many records may match, so the scan takes several queries, and the driver does other work in
    // between.
    loop {
        let step = move |node: &Node, names: &Names, _| {
            let page = search.step(node, names);
            (search, page)
        };
        let (continued, page) = engine.query(step).await?;
        if let Some(page) = page {
            return Ok(page);
        }
        search = continued;
        yield_now().await;
    }
}

/// The conditions of a page of records, and the progress of its scan.
struct Search {
    pattern: Pattern,
    contains: String,
    kind: Option<DhtKind>,
    limit: usize,
    /// The last record that was scanned.
    after: Option<Id>,
    found: Vec<DhtRow>,
}

impl Search {
    /// Scans at most [`SCAN_RECORDS_MAX`] records. Returns the page once it is full, or no record is left.
    fn step(&mut self, node: &Node, names: &Names) -> Option<DhtRecords> {
        let me = node.membership().me();
        let mut next = None;
        for (scanned, (id, entry, _)) in node.dht().store().after(self.after).enumerate() {
            if self.found.len() == self.limit {
                next = self.after.map(|last| last.to_string());
                break;
            }
            if scanned == SCAN_RECORDS_MAX {
                return None;
            }
            self.after = Some(*id);
            if self.matches(entry) {
                let rank = node.dht().owners_of(&entry.key).iter().position(|owner| *owner == me);
                self.found.push(to_row(entry, rank, names));
            }
        }
        let unasked = unasked_names(node, names, node.dht().unavailable_members());
        Some(DhtRecords { records: std::mem::take(&mut self.found), next, unasked })
    }

    fn matches(&self, entry: &IndexEntry) -> bool {
        if self.kind.is_some_and(|kind| kind != kind_of(entry)) {
            return false;
        }
        let name = record_name(&entry.key);
        name.contains(&self.contains) && self.pattern.matches(&name)
    }
}

fn kind_of(entry: &IndexEntry) -> DhtKind {
    match &entry.body {
        IndexedContent::Blob { .. } => DhtKind::Blob,
        IndexedContent::Cell(cell) if cell.is_deleted() => DhtKind::Tombstone,
        IndexedContent::Cell(_) => DhtKind::Register,
    }
}

fn to_row(entry: &IndexEntry, rank: Option<usize>, names: &Names) -> DhtRow {
    let bytes = match &entry.body {
        IndexedContent::Blob { len } => *len as usize,
        IndexedContent::Cell(cell) => cell.weight(),
    };
    let (key, hash) = match &entry.key {
        RecordKey::Cell(key) => (Some(key.to_string()), None),
        RecordKey::Blob(hash) => (None, Some(*hash)),
    };
    DhtRow {
        key,
        hash,
        kind: kind_of(entry),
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
