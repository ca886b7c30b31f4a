//! The hashes of the watched values. They show whether anything has changed while the daemon was away.

use chinwag_api::{CellQuery, CellsQuery, Client, Content, Failure, Kind};
use std::collections::{BTreeMap, BTreeSet};

/// With more outdated keys, one listing is quicker than a request for each.
const OUTDATED_KEYS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct ValueHashes {
    hashes: BTreeMap<String, blake3::Hash>,
    /// The keys that were written since the last refresh; `None` if that is unknown.
    outdated: Option<BTreeSet<String>>,
}

impl ValueHashes {
    pub(super) fn outdate(&mut self, key: &str) {
        match self.outdated.as_mut().filter(|keys| keys.len() < OUTDATED_KEYS_MAX) {
            Some(keys) => _ = keys.insert(key.to_owned()),
            None => self.outdate_all(),
        }
    }

    pub(super) fn outdate_all(&mut self) {
        self.outdated = None;
    }

    /// Reads the outdated values. Returns whether it has found a change that the watch may have missed.
    pub(super) async fn refresh(
        &mut self,
        client: &Client,
        pattern: &Option<String>,
    ) -> Result<bool, Failure> {
        let Some(outdated) = self.outdated.replace(BTreeSet::new()) else {
            let hashes = read_all(client, pattern.clone()).await?;
            return Ok(std::mem::replace(&mut self.hashes, hashes) != self.hashes);
        };
        for key in outdated {
            match client.cell(&key, &CellQuery::default()).await {
                Err(why) if why.kind == Kind::NoSuchKey => self.hashes.remove(&key),
                cell => self.hashes.insert(key, hash(&cell?.content)),
            };
        }
        Ok(false)
    }
}

async fn read_all(
    client: &Client,
    pattern: Option<String>,
) -> Result<BTreeMap<String, blake3::Hash>, Failure> {
    let mut query = CellsQuery { pattern, ..CellsQuery::default() };
    let mut hashes = BTreeMap::new();
    loop {
        let page = client.cells(&query).await?;
        hashes.extend(page.cells.into_iter().map(|cell| (cell.key, hash(&cell.content))));
        query.cursor = page.next;
        if query.cursor.is_none() {
            return Ok(hashes);
        }
    }
}

/// Of a register only the shown value counts, because equal writes add siblings.
fn hash(content: &Content) -> blake3::Hash {
    match content {
        Content::Register { value, .. } => blake3::hash(value.as_bytes()),
        other => blake3::hash(&serde_json::to_vec(other).unwrap_or_default()),
    }
}
