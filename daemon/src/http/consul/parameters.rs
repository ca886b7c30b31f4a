//! The parameters of a query string. An endpoint takes those that it implements, and the rest is refused.

use super::error::{self, ConsulError};
use crate::http::parse_query;
use axum::http::Uri;
use chinwag_api::human;
use std::time::Duration;

/// Parameters that can't make an answer wrong. `token` has been checked already.
const IGNORED: [&str; 7] = ["stale", "cached", "near", "pretty", "segment", "merge-central-config", "token"];

/// The parameters that no endpoint has taken yet.
pub(super) struct Parameters(Vec<(String, String)>);

impl Parameters {
    pub(super) fn of(uri: &Uri) -> Result<Self, ConsulError> {
        Ok(Parameters(parse_query(uri)?))
    }

    /// Removes a parameter that may be repeated, and returns its values. An empty one counts too: as in
    /// Consul, `?tag=` matches no instance.
    pub(super) fn take_all(&mut self, name: &str) -> Vec<String> {
        let taken = self.0.extract_if(.., |(given, _)| given.as_str() == name);
        taken.map(|(_, value)| value).collect()
    }

    /// Removes a parameter, and returns its first value that isn't empty.
    pub(super) fn take(&mut self, name: &str) -> Option<String> {
        self.take_all(name).into_iter().find(|value| !value.is_empty())
    }

    /// Removes a boolean parameter; `None` if it is absent. Without a value it is true.
    pub(super) fn take_switch(&mut self, name: &str) -> Result<Option<bool>, ConsulError> {
        if !self.0.iter().any(|(given, _)| given == name) {
            return Ok(None);
        }
        match self.take(name).unwrap_or_default().to_ascii_lowercase().as_str() {
            "" | "1" | "t" | "true" => Ok(Some(true)),
            "0" | "f" | "false" => Ok(Some(false)),
            _ => Err(ConsulError::invalid(format!("`{name}` must be true or false"))),
        }
    }

    /// Like [`take_switch`](Self::take_switch), but false if it is absent.
    pub(super) fn take_flag(&mut self, name: &str) -> Result<bool, ConsulError> {
        Ok(self.take_switch(name)? == Some(true))
    }

    /// Refuses the first remaining parameter that would change Consul's answer.
    pub(super) fn finish(self) -> Result<(), ConsulError> {
        for (name, value) in &self.0 {
            let reason = match (name.as_str(), value.as_str()) {
                (name, _) if IGNORED.contains(&name) => continue,
                ("flags", "" | "0")
                | ("ns" | "partition", "" | "default")
                | ("filter" | "peer", "")
                | ("wan" | "consistent", "0" | "false") => continue,
                ("acquire" | "release", _) => error::NO_LOCKS,
                ("cas", _) => error::NO_TRANSACTIONS,
                ("consistent", _) => error::NO_LEADER,
                ("ns" | "partition" | "peer" | "wan", _) => error::ONE_DATACENTER,
                ("filter", _) => error::NO_FILTERS,
                ("flags", _) => error::NO_FLAGS,
                _ => error::NOT_IMPLEMENTED,
            };
            // The name is logged. A client that has percent-encoded its `=` has put the value there,
            // which may be a token.
            let name = name.split('=').next().unwrap_or_default();
            return Err(ConsulError::refused(reason, &format!("?{name}")));
        }
        Ok(())
    }
}

/// Parses a duration as Go writes it, such as `1m30s` or `250ms`. `name` is for the error.
pub(super) fn parse_duration(name: &str, text: &str) -> Result<Duration, ConsulError> {
    if human::has_comma_in_number(text) {
        return Err(ConsulError::invalid(format!("`{name}` must have no comma; write 86400s or 1.5h")));
    }
    let text = if text == "0" { "0s" } else { text };
    let duration =
        text.parse::<jiff::SignedDuration>().ok().and_then(|signed| Duration::try_from(signed).ok());
    duration.ok_or_else(|| ConsulError::invalid(format!("`{name}` must be a duration, such as 10s or 1m30s")))
}
