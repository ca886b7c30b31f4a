//! Passes the events of the table to `tracing`.
//!
//! A program that embeds a node and calls `tracing_subscriber::fmt()` prints a line such as this:
//!
//! ```text
//! INFO node{name="ada"}: chinwag::membership: member.suspect name="bob" phi=1.2 by="ada" unverified=true
//! ```
//!
//! The target is the event's area, and the message is its name. Numbers, flags and strings keep their types.
//! A list becomes one string with commas, because `tracing` has no lists. The span `node` tells the nodes of
//! one program apart.
//!
//! The macros of `tracing` need the level, the target and the names of the fields at compile time. They would
//! expand to code for each level of each of some 150 events. Instead, this module makes a *callsite*, which
//! is what a macro declares, from the event's row of the table when the event first occurs.

use super::log::Log;
use chinwag_api::NodeEvent;
use chinwag_api::event::{Area, EventKind, Field, Level, LoggedEffect};
use serde_json::Value as Json;
use std::sync::{LazyLock, OnceLock};
use tracing::level_filters::{LevelFilter, STATIC_MAX_LEVEL};
use tracing::{Event, Metadata, Span, Value, dispatcher};
use tracing_core::field::FieldSet;
use tracing_core::{Interest, Kind, identify_callsite};

/// The field that subscribers print first, and without its name.
const MESSAGE: &str = "message";
/// The field of a node's span.
pub(super) const NODE_NAME: &str = "name";
/// Maximum number of fields of an event. `tracing` takes the values as an array of a fixed length.
const FIELDS_MAX: usize = 32;

/// Opens the span of a node. Its name is recorded later, because that may get a suffix during the start.
///
/// A filter applies to spans too, so `chinwag::net=warn` would hide a span with any other target, or with a
/// lower level. Therefore the span has the level `error`, and the first target that the subscriber wants.
pub(crate) fn node_span() -> Span {
    static METADATA: LazyLock<Vec<&Metadata>> = LazyLock::new(|| {
        let targets = ["chinwag"].into_iter().chain(Area::ALL.map(Area::target));
        let level = tracing::Level::ERROR;
        targets.map(|target| Callsite::register(Kind::SPAN, "node", target, level, &[NODE_NAME])).collect()
    });

    match METADATA.iter().find(|metadata| is_wanted(metadata)) {
        Some(metadata) => Span::new(metadata, &metadata.fields().value_set(&[])),
        None => Span::none(),
    }
}

/// Whether the current subscriber wants this event of the node with this span.
pub(super) fn is_enabled(node: &Span, kind: EventKind, level: Level) -> bool {
    // The span is entered, because a filter may select the events of one node.
    is_level_enabled(to_tracing(level)) && node.in_scope(|| is_wanted(event_metadata(kind, level)))
}

/// Passes an event of the node with this span and name to the current subscriber, if that wants it.
pub(super) fn emit(node: &Span, name: Option<&str>, event: NodeEvent) {
    let kind = event.kind().expect("a row in the table, because the event was made from one");
    if !is_enabled(node, kind, event.level) {
        return;
    }

    let subscriber = dispatcher::get_default(tracing::Dispatch::clone);
    match subscriber.downcast_ref::<Log>() {
        Some(log) => log.write(name, &event),
        None => node.in_scope(|| dispatch(event_metadata(kind, event.level), &event)),
    }
}

/// Sends an event with typed fields, in the order of the log.
fn dispatch(metadata: &'static Metadata<'static>, event: &NodeEvent) {
    let fields = metadata.fields();
    let message = fields.field(MESSAGE).expect("a message, because `field_names` lists it");
    let mut values = Vec::new();
    for (name, value) in &event.fields {
        let field = fields.field(name.as_str());
        debug_assert!(field.is_some(), "`field_names` lacks `{name}` of {}", event.event);
        values.extend(field.map(|field| (field, to_value(value))));
    }

    // A subscriber doesn't see the entries that stay without a value.
    let mut entries = [(&message, None::<&dyn Value>); FIELDS_MAX];
    entries[0].1 = Some(&event.event);
    for (entry, (field, value)) in entries[1..].iter_mut().zip(&values) {
        *entry = (field, Some(&**value));
    }
    Event::dispatch(metadata, &fields.value_set(&entries));
}

fn to_value(json: &Json) -> Box<dyn Value + '_> {
    match json {
        Json::Bool(flag) => Box::new(flag),
        Json::Number(number) if number.is_u64() => Box::new(number.as_u64()),
        Json::Number(number) if number.is_i64() => Box::new(number.as_i64()),
        Json::Number(number) => Box::new(number.as_f64()),
        Json::String(text) => Box::new(text),
        // As a string, so that a subscriber escapes the control characters in a peer's keys.
        Json::Array(items) => Box::new(Vec::from_iter(items.iter().map(to_text)).join(",")),
        Json::Null | Json::Object(_) => Box::new(json.to_string()),
    }
}

fn to_text(item: &Json) -> String {
    item.as_str().map_or_else(|| item.to_string(), str::to_owned)
}

/// The metadata of an event's callsite. Each level of an event has its own.
fn event_metadata(kind: EventKind, level: Level) -> &'static Metadata<'static> {
    static METADATA: [[OnceLock<&Metadata>; Level::ALL.len()]; EventKind::ALL.len()] =
        [const { [const { OnceLock::new() }; Level::ALL.len()] }; EventKind::ALL.len()];

    METADATA[kind as usize][level as usize].get_or_init(|| {
        let target = kind.declaration().area.target();
        Callsite::register(Kind::EVENT, kind.name(), target, to_tracing(level), field_names(kind).leak())
    })
}

/// The names of all fields that an event of this kind can have when it leaves the sink.
fn field_names(kind: EventKind) -> Vec<&'static str> {
    let mut names = vec![MESSAGE];
    names.extend(kind.declaration().fields.iter().map(Field::name));
    if kind == EventKind::WriteApplied {
        names.extend(LoggedEffect::FIELDS);
    }
    names.extend([Field::OTHERS.name(), Field::MORE.name(), Field::SUPPRESSED.name()]);
    names
}

/// Whether any subscriber wants this level. It costs one atomic load.
fn is_level_enabled(level: tracing::Level) -> bool {
    level <= STATIC_MAX_LEVEL && level <= LevelFilter::current()
}

fn is_wanted(metadata: &Metadata<'_>) -> bool {
    dispatcher::get_default(|subscriber| subscriber.enabled(metadata))
}

fn to_tracing(level: Level) -> tracing::Level {
    match level {
        Level::Trace => tracing::Level::TRACE,
        Level::Debug => tracing::Level::DEBUG,
        Level::Info => tracing::Level::INFO,
        Level::Warn => tracing::Level::WARN,
        Level::Error => tracing::Level::ERROR,
    }
}

/// A callsite that is made at run time. Its metadata is set afterwards, because that refers to the callsite.
struct Callsite(OnceLock<Metadata<'static>>);

impl Callsite {
    /// Makes a callsite, and announces it to the subscribers. It is never freed, so keep the result in a
    /// static.
    fn register(
        kind: Kind,
        name: &'static str,
        target: &'static str,
        level: tracing::Level,
        field_names: &'static [&'static str],
    ) -> &'static Metadata<'static> {
        let callsite: &'static Callsite = Box::leak(Box::new(Callsite(OnceLock::new())));
        let fields = FieldSet::new(field_names, identify_callsite!(callsite));
        let metadata = Metadata::new(name, target, level, None, None, None, fields, kind);
        let metadata = callsite.0.get_or_init(|| metadata);
        tracing_core::callsite::register(callsite);
        metadata
    }
}

impl tracing_core::Callsite for Callsite {
    /// Nothing is cached, because [`is_wanted`] asks the subscriber each time.
    fn set_interest(&self, _: Interest) {}

    fn metadata(&self) -> &Metadata<'_> {
        self.0.get().expect("metadata, because it is set before the callsite is registered")
    }
}

#[cfg(test)]
mod tests;
