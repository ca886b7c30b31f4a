//! Flags and output that the DHT's commands share.

use super::trace;
use crate::commands::write::with_key_hint;
use crate::context::Context;
use crate::duration;
use crate::exit::Abort;
use crate::render::{text, time};
use chinwag_api::{DhtWritten, Exit, Failure, human};
use std::time::Duration;

/// Prints the outcome of a DHT write.
pub(super) fn print_written(context: &mut Context, what: &str, reply: &DhtWritten) -> Result<Exit, Abort> {
    if context.out.json(reply)? {
        return Ok(Exit::Yes);
    }
    let until =
        reply.expires_unix_ms.map_or_else(String::new, |at| format!(" · until {}", time::timestamp(at)));
    let (owners, took) = (text::count(reply.owners, "owner"), human::duration_ms(reply.took_ms));
    context.out.line(&format!("{what} · on {} of {owners} after {took}{until}", reply.holders))?;
    for line in trace::lines(&reply.trace) {
        context.out.note(&line)?;
    }
    Ok(Exit::Yes)
}

/// Adds the hint `chinwag dht find` to a `no_such_key` error.
pub(super) fn with_find_hint(failure: Failure, key: &str) -> Failure {
    with_key_hint(failure, &format!("chinwag dht find {key} --trace"))
}

/// The ttl of a record; `None` if it never expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Expires(Option<Duration>);

impl Expires {
    pub(super) fn ms(self) -> Option<u64> {
        self.0.map(duration::to_ms)
    }
}

/// Parses `--expires`: a duration up to a year, or `never`.
pub(super) fn expires(text: &str) -> Result<Expires, String> {
    match text {
        "never" => Ok(Expires(None)),
        ttl => duration::record_ttl(ttl).map(|ttl| Expires(Some(ttl))).map_err(|e| format!("{e}, or never")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_expires_flag_accepts_a_duration_or_never() {
        assert_eq!(expires("1d12h").map(Expires::ms), Ok(Some(129_600_000)));
        assert_eq!(expires("never").map(Expires::ms), Ok(None));
        for bad in ["", "soon", "0s", "366d", "-1d"] {
            assert!(expires(bad).unwrap_err().ends_with("or never"), "{bad}");
        }
    }
}
