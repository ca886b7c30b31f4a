//! The setting `log`, and the variable `RUST_LOG`.

use super::Config;
use chinwag_api::SettingSource;
use serde::de::{Deserialize, Deserializer, Error};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;

/// The prefix of the targets of chinwag's events, such as `chinwag::membership`.
const OWN_TARGET: &str = "chinwag";

impl Config {
    /// The filter of the log, and the reason if it ignores an invalid `RUST_LOG`.
    ///
    /// # Errors
    /// If the setting doesn't parse.
    pub(crate) fn log_filter(&self) -> Result<(Targets, Option<String>), String> {
        let filter = parse(&self.log)?;
        let is_default =
            self.origin.as_ref().is_some_and(|origin| origin.source("log") == SettingSource::Default);
        let Some(variable) = std::env::var_os("RUST_LOG").filter(|value| is_default && !value.is_empty())
        else {
            return Ok((filter, None));
        };
        Ok(match add(filter.clone(), &variable.to_string_lossy()) {
            Ok(extended) => (extended, None),
            Err(why) => (filter, Some(why)),
        })
    }
}

/// Parses a level, or a list of levels and `TARGET=LEVEL`. A bare level is chinwag's, because the libraries
/// would drown its events. In a list that names `chinwag`, it is that of the libraries.
///
/// # Errors
/// A message with the allowed values.
pub(crate) fn parse(filter: &str) -> Result<Targets, String> {
    let targets = parse_literally(filter)?;
    Ok(match own_bare_level(&targets) {
        Some(level) => targets.with_target(OWN_TARGET, level).with_default(level.min(LevelFilter::ERROR)),
        None => targets,
    })
}

/// Adds the value of `RUST_LOG` to the default `filter`. The value may be meant for another program, so only
/// a part that names chinwag can hide a line.
fn add(mut filter: Targets, variable: &str) -> Result<Targets, String> {
    let parts = Vec::from_iter(variable.split(',').map(str::trim).map(with_level));
    let added = parse_literally(&parts.join(","))?;
    if let Some(level) = own_bare_level(&added) {
        filter = filter.with_target(OWN_TARGET, level.max(LevelFilter::INFO));
    } else if let Some(level) = added.default_level() {
        filter = filter.with_default(level.max(LevelFilter::ERROR));
    }
    for (target, level) in &added {
        let least = if target.starts_with(OWN_TARGET) { LevelFilter::OFF } else { LevelFilter::ERROR };
        filter = filter.with_target(target, level.max(least));
    }
    Ok(filter)
}

/// Turns a bare target such as `chinwag` into `chinwag=trace`, which is its usual meaning in `RUST_LOG`.
fn with_level(part: &str) -> String {
    let is_path = !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || "_-:".contains(c));
    let is_level = part.parse::<LevelFilter>().is_ok();
    if is_path && !is_level { format!("{part}=trace") } else { part.to_owned() }
}

fn own_bare_level(targets: &Targets) -> Option<LevelFilter> {
    targets.default_level().filter(|_| targets.iter().all(|(target, _)| target != OWN_TARGET))
}

fn parse_literally(filter: &str) -> Result<Targets, String> {
    // An empty part would count as the level `error`.
    let parts: Vec<&str> = filter.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    // `tracing_subscriber` takes a misspelt level for a target, and would log nothing.
    let has_levels = parts.iter().all(|part| part.contains('=') || part.parse::<LevelFilter>().is_ok());
    parts.join(",").parse().ok().filter(|_| has_levels).ok_or_else(|| {
        "not a log filter: expected off, error, warn, info, debug or trace, or a list such as warn,chinwag=debug".into()
    })
}

pub(crate) fn check(filter: &str) -> Result<String, String> {
    parse(filter).map(|_| filter.to_owned())
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<String, D::Error> {
    check(&String::deserialize(d)?).map_err(D::Error::custom)
}

#[cfg(test)]
mod tests {
    use super::*;
    use chinwag_api::event::Area;
    use tracing::Level;

    /// The most detailed levels of chinwag and of a library.
    fn levels(filter: &Targets) -> [&'static str; 2] {
        let all = [Level::TRACE, Level::DEBUG, Level::INFO, Level::WARN, Level::ERROR];
        ["chinwag::net", "hyper"].map(|target| {
            all.iter().find(|level| filter.would_enable(target, level)).map_or("OFF", Level::as_str)
        })
    }

    #[test]
    fn a_bare_level_is_chinwags_own() {
        for (filter, expected) in [
            ("trace", ["TRACE", "ERROR"]),
            ("off", ["OFF", "OFF"]),
            ("debug,hyper=info,", ["DEBUG", "INFO"]),
            ("warn,chinwag=debug", ["DEBUG", "WARN"]),
        ] {
            assert_eq!(levels(&parse(filter).unwrap()), expected, "{filter}");
        }
    }

    #[test]
    fn rust_log_with_an_area_changes_the_level_of_that_area_alone() {
        let filter = add(parse("error,chinwag=info").unwrap(), "chinwag::membership=debug").unwrap();
        for area in Area::ALL {
            assert!(filter.would_enable(area.target(), &Level::INFO), "{area:?}");
            assert_eq!(filter.would_enable(area.target(), &Level::DEBUG), area == Area::Membership);
        }
    }

    #[test]
    fn rust_log_hides_lines_only_if_it_names_chinwag() {
        for (variable, expected) in [
            ("debug", ["DEBUG", "ERROR"]),
            ("chinwag", ["TRACE", "ERROR"]),
            ("warn, hyper,my_app::db,", ["INFO", "TRACE"]),
            ("other=trace", ["INFO", "ERROR"]),
            ("off,hyper=off", ["INFO", "ERROR"]),
            ("warn,hyper=debug", ["INFO", "DEBUG"]),
            ("chinwag=warn", ["WARN", "ERROR"]),
        ] {
            let filter = add(parse("error,chinwag=info").unwrap(), variable).unwrap();
            assert_eq!(levels(&filter), expected, "{variable}");
        }
    }
}
