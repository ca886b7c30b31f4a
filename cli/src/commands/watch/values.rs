//! The hashes of the watched values. They show whether anything has changed while the daemon was away.

use crate::commands::conflicts::{self, Conflict};
use chinwag_api::{Cell, CellQuery, CellsQuery, Client, Content, Failure, Kind};
use std::collections::{BTreeMap, BTreeSet};

/// With more outdated keys, one listing is quicker than a request for each.
const OUTDATED_KEYS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct ValueHashes {
    values: BTreeMap<String, HashedValue>,
    /// The keys that were written since the last refresh; `None` if that is unknown.
    outdated: Option<BTreeSet<String>>,
}

struct HashedValue {
    hash: blake3::Hash,
    conflicts: BTreeSet<Conflict>,
}

/// The result of [`ValueHashes::refresh`].
#[derive(Default)]
pub(super) struct Refreshed {
    /// Whether a value has changed while the watch may have missed that.
    pub(super) has_missed_change: bool,
    /// The conflicts that no earlier refresh has returned.
    pub(super) conflicts: Vec<Conflict>,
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

    /// Reads the outdated values.
    pub(super) async fn refresh(
        &mut self,
        client: &Client,
        pattern: &Option<String>,
    ) -> Result<Refreshed, Failure> {
        let mut refreshed = Refreshed::default();
        let Some(outdated) = self.outdated.replace(BTreeSet::new()) else {
            let values = read_all(client, pattern.clone()).await?;
            refreshed.has_missed_change = !hashes(&values).eq(hashes(&self.values));
            for (key, value) in &values {
                refreshed.conflicts.extend(value.conflicts_since(self.values.get(key)));
            }
            self.values = values;
            return Ok(refreshed);
        };

        // A failure must not leave a conflict stored, but unreported.
        let mut read = Vec::new();
        for key in outdated {
            match client.cell(&key, &CellQuery::default()).await {
                Err(why) if why.kind == Kind::NoSuchKey => _ = self.values.remove(&key),
                cell => read.push((key, HashedValue::of(&cell?))),
            }
        }
        for (key, value) in read {
            refreshed.conflicts.extend(value.conflicts_since(self.values.get(&key)));
            self.values.insert(key, value);
        }
        Ok(refreshed)
    }
}

impl HashedValue {
    fn of(cell: &Cell) -> Self {
        HashedValue { hash: hash(&cell.content), conflicts: conflicts::of(cell) }
    }

    fn conflicts_since(&self, earlier: Option<&HashedValue>) -> Vec<Conflict> {
        let is_known = |conflict| earlier.is_some_and(|earlier| earlier.conflicts.contains(conflict));
        self.conflicts.iter().filter(|conflict| !is_known(*conflict)).cloned().collect()
    }
}

fn hashes(values: &BTreeMap<String, HashedValue>) -> impl Iterator<Item = (&String, blake3::Hash)> {
    values.iter().map(|(key, value)| (key, value.hash))
}

async fn read_all(
    client: &Client,
    pattern: Option<String>,
) -> Result<BTreeMap<String, HashedValue>, Failure> {
    let mut query = CellsQuery { pattern, ..CellsQuery::default() };
    let mut values = BTreeMap::new();
    loop {
        let page = client.cells(&query).await?;
        values.extend(page.cells.iter().map(|cell| (cell.key.clone(), HashedValue::of(cell))));
        query.cursor = page.next;
        if query.cursor.is_none() {
            return Ok(values);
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
