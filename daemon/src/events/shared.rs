//! The part of the log that other members may read, as the table of events declares it.
//!
//! The table is applied twice: by the member, and by the asker, which doesn't trust it.

use chinwag_api::NodeEvent;
use chinwag_api::event::{EventKind, Field, Level, Sharing};

/// The longest name of an event that is not in the table.
const UNKNOWN_NAME_BYTES_MAX: usize = 32;

fn sharing(level: Level, name: &str) -> Sharing {
    let is_name =
        || name.len() <= UNKNOWN_NAME_BYTES_MAX && name.chars().all(|c| matches!(c, 'a'..='z' | '.' | '_'));
    match EventKind::from_name(name) {
        Some(kind) if level >= Level::Info => kind.declaration().sharing,
        // A warning of a newer release is shown by its name.
        None if level >= Level::Warn && is_name() => Sharing::Redacted,
        _ => Sharing::Private,
    }
}

pub(super) fn is_shared(level: Level, name: &str) -> bool {
    sharing(level, name) != Sharing::Private
}

/// Parses an event, and keeps what other members may read of it; `None` if that is nothing.
pub(crate) fn parse(json: &str) -> Option<NodeEvent> {
    let mut event: NodeEvent = serde_json::from_str(json).ok()?;
    let sharing = sharing(event.level, &event.event);
    if sharing == Sharing::Private {
        return None;
    }
    let mut shared = Vec::from_iter(event.declared_fields().filter(|it| it.is_shared()).map(Field::name));
    if event.summarized_field().is_some_and(Field::is_shared) {
        shared.push(Field::MORE.name());
    }
    let private =
        Vec::from_iter(event.fields.keys().filter(|name| !shared.contains(&name.as_str())).cloned());
    event.fields.retain(|name, _| shared.contains(&name.as_str()));
    if sharing == Sharing::Redacted && !private.is_empty() {
        event.set(&Field::PRIVATE, private);
    }
    Some(event)
}
