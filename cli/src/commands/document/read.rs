//! Reads the keys of a document, as they were at one moment.

use chinwag_api::{Cell, CellQuery, CellsQuery, Client, Failure, Pattern};
use std::collections::{BTreeMap, BTreeSet};

/// Reads all pages of `query`, which the daemon takes from one moment.
pub(crate) async fn read_matching(client: &Client, mut query: CellsQuery) -> Result<Vec<Cell>, Failure> {
    let mut cells = Vec::new();
    loop {
        let page = client.cells(&query).await?;
        cells.extend(page.cells);
        query.cursor = page.next;
        if query.cursor.is_none() {
            return Ok(cells);
        }
    }
}

/// Returns the cells of `keys` in their order, without repetitions.
///
/// Every write changes a key's version. So if two passes find the same versions, all keys had them between
/// the passes. Under steady writes that may never happen. The keys are then picked from a listing, which
/// costs more, because it has all keys with their common prefix.
///
/// # Errors
/// `no_such_key` for the first key that is missing.
pub(crate) async fn read_named(
    client: &Client,
    keys: &[String],
    query: CellQuery,
) -> Result<Vec<Cell>, Failure> {
    let mut seen = BTreeSet::new();
    let keys = Vec::from_iter(keys.iter().map(String::as_str).filter(|key| seen.insert(*key)));

    loop {
        let first = read_each(client, &keys, &query).await?;
        if keys.len() == 1 {
            return Ok(first);
        }
        let second = read_each(client, &keys, &query).await?;
        if first.iter().zip(&second).all(|(a, b)| a.version == b.version && a.content == b.content) {
            return Ok(second);
        }

        let pattern = Some(format!("{}*", Pattern::escape(common_prefix(&keys))));
        let listed = read_matching(client, CellsQuery { pattern, ..CellsQuery::default() }).await?;
        let mut by_key = BTreeMap::from_iter(listed.into_iter().map(|cell| (cell.key.clone(), cell)));
        // If a key has just been deleted, the next pass reports it.
        if let Some(cells) = keys.iter().map(|key| by_key.remove(*key)).collect() {
            return Ok(cells);
        }
    }
}

async fn read_each(client: &Client, keys: &[&str], query: &CellQuery) -> Result<Vec<Cell>, Failure> {
    let mut cells = Vec::new();
    for key in keys {
        cells.push(client.cell(key, query).await?);
    }
    Ok(cells)
}

fn common_prefix<'a>(keys: &[&'a str]) -> &'a str {
    let mut prefix = keys.first().copied().unwrap_or_default();
    while !keys.iter().all(|key| key.starts_with(prefix)) {
        let mut shorter = prefix.chars();
        shorter.next_back();
        prefix = shorter.as_str();
    }
    prefix
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_prefix_ends_before_the_first_character_that_differs() {
        assert_eq!(common_prefix(&["cfg/é1", "cfg/è", "cfg/é"]), "cfg/");
        assert_eq!(common_prefix(&["ab", "a"]), "a");
        assert_eq!(common_prefix(&["a", "b"]), "");
    }
}
