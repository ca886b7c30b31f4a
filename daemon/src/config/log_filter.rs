//! The setting `log`.

use serde::de::{Deserialize, Deserializer, Error};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;

/// Parses a level, or a list of levels and `TARGET=LEVEL`.
///
/// # Errors
/// A message with the allowed values.
pub(crate) fn parse(filter: &str) -> Result<Targets, String> {
    let parts: Vec<&str> = filter.split(',').map(str::trim).collect();
    // `tracing_subscriber` takes a misspelt level for a target, and would log nothing.
    let has_levels = parts.iter().all(|part| part.contains('=') || part.parse::<LevelFilter>().is_ok());
    parts.join(",").parse().ok().filter(|_| has_levels).ok_or_else(|| {
        "not a log filter: expected off, error, warn, info, debug or trace, or a list such as warn,chinwag=debug".into()
    })
}

pub(super) fn check(filter: &str) -> Result<String, String> {
    parse(filter).map(|_| filter.to_owned())
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
    check(&String::deserialize(d)?).map_err(D::Error::custom)
}
