//! The keys that the arguments of `del` select.

use crate::context::Context;
use crate::exit::Abort;
use crate::render::text;
use chinwag_api::{Client, DeleteRequest, Exit, Failure, KeyRow, Keys, KeysQuery, Kind, Pattern};
use chinwag_base::Key;
use chinwag_base::key::printable;

/// The arguments: each has a wildcard, or else is exactly one key.
#[derive(Debug, Default)]
pub(super) struct Selection {
    keys: Vec<String>,
    patterns: Vec<Pattern>,
}

impl Selection {
    /// # Errors
    /// `bad_request` for an invalid key, or for an argument that is only the beginning of keys, such as
    /// `cfg/`. It may be `cfg/$name` with an empty variable.
    pub(super) async fn check(client: &Client, args: &[Pattern]) -> Result<Self, Failure> {
        let mut selection = Selection::default();
        for arg in args {
            let Some(key) = arg.literal() else {
                selection.patterns.push(arg.clone());
                continue;
            };

            key.parse::<Key>().map_err(|why| Failure::new(Kind::BadRequest, why.to_string()))?;
            if key.ends_with('/') && first_match(client, key).await?.is_some_and(|first| first.key != key) {
                let pattern = text::argument(format!("{key}*"));
                let key = printable(key);
                return Err(Failure::new(
                    Kind::BadRequest,
                    format!("{key} is not a key, but the beginning of keys"),
                )
                .because(format!(
                    "nothing was deleted: del deletes several keys only for a wildcard, as in {pattern}"
                ))
                .hint(format!("chinwag keys {pattern}")));
            }
            selection.keys.push(key.to_owned());
        }
        Ok(selection)
    }

    pub(super) fn request(&self) -> DeleteRequest {
        let patterns = self.patterns.iter().map(|pattern| pattern.as_str().to_owned()).collect();
        DeleteRequest { keys: self.keys.clone(), patterns, ..DeleteRequest::default() }
    }

    /// The patterns that match none of these keys.
    pub(super) fn unmatched(&self, deleted: &[&str]) -> impl Iterator<Item = &Pattern> {
        self.patterns.iter().filter(|pattern| !deleted.iter().any(|key| pattern.matches(key)))
    }

    /// Prints the selected keys that exist, for `--dry-run`.
    pub(super) async fn print_existing(self, context: &mut Context, client: &Client) -> Result<Exit, Abort> {
        let mut keys = Vec::new();
        for pattern in &self.patterns {
            keys.extend(list(client, pattern.as_str()).await?);
        }
        for key in &self.keys {
            keys.extend(first_match(client, key).await?.filter(|first| first.key == *key));
        }
        keys.sort_by(|one, other| one.key.cmp(&other.key));
        keys.dedup_by(|later, first| later.key == first.key);
        let all = Keys { keys, next: None };
        if !context.out.json(&all)? {
            all.keys.iter().try_for_each(|row| context.out.line(&printable(&row.key)))?;
            context.out.note(&format!("{} would be deleted", text::count(all.keys.len() as u64, "key")))?;
        }
        Ok(Exit::Yes)
    }
}

/// If `arg` contains `*` or `?` and is the name of a key, returns the pattern that matches only that key.
///
/// # Errors
/// If it was the name of a key, and now matches others: a repeated command would delete those.
pub(super) async fn as_existing_name(client: &Client, arg: &Pattern) -> Result<Option<Pattern>, Failure> {
    let name = arg.as_str();
    let escaped = Pattern::escape(name);
    if escaped == name || name.parse::<Key>().is_err() {
        return Ok(None);
    }
    if first_match(client, name).await?.is_some_and(|first| first.key == name) {
        return Ok(Some(escaped.parse().expect("a pattern has room for a key with every character escaped")));
    }
    let was_key = client.past(name, &[]).await.is_ok_and(|past| !past.writes.is_empty());
    if was_key && !list(client, name).await?.is_empty() {
        let message =
            format!("{} was the name of a key, and as a pattern it matches others", printable(name));
        return Err(Failure::new(Kind::Refused, message)
            .because("nothing was deleted")
            .hint(format!("chinwag history {} --clear    makes it a pattern again", text::argument(name))));
    }
    Ok(None)
}

async fn list(client: &Client, pattern: &str) -> Result<Vec<KeyRow>, Failure> {
    let mut query = KeysQuery { pattern: Some(pattern.to_owned()), ..KeysQuery::default() };
    let mut rows = Vec::new();
    loop {
        let Keys { keys, next } = client.keys(&query).await?;
        query.cursor = next.filter(|_| !keys.is_empty());
        rows.extend(keys);
        if query.cursor.is_none() {
            return Ok(rows);
        }
    }
}

/// Returns `key` if it exists. If it doesn't and ends with a slash, returns the first key below it.
async fn first_match(client: &Client, key: &str) -> Result<Option<KeyRow>, Failure> {
    let query = KeysQuery { pattern: Some(Pattern::escape(key)), limit: Some(1), ..KeysQuery::default() };
    Ok(client.keys(&query).await?.keys.into_iter().next())
}
