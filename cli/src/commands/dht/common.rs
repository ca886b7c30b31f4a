//! Flags and output that the DHT's commands share.

use super::{lookup, trace};
use crate::commands::write::{warn_of_silent_members, with_key_hint};
use crate::context::Context;
use crate::duration;
use crate::exit::Abort;
use crate::render::output::{Output, Tone};
use crate::render::{text, time};
use chinwag_api::english::by_number;
use chinwag_api::{DhtWritten, Exit, Failure, Kind, Wait, human};
use std::time::Duration;

/// The flags `--wait` and `--timeout` of a write.
#[derive(Debug, clap::Args)]
pub(super) struct WaitArgs {
    /// Wait until this many owners have stored it [default: a majority of those online]
    ///
    /// `all` and `majority` count offline members too; `online` does not.
    #[arg(long, value_name = "N|all|majority|online")]
    wait: Option<Wait>,
    /// Wait at most this long, such as 30s or 5m [default: 8s]
    ///
    /// With --timeout, --wait also waits for offline members to return. Without it, --wait gives up at once
    /// if too few members are online.
    #[arg(long, value_name = "TIME", value_parser = duration::timeout)]
    timeout: Option<Duration>,
}

impl WaitArgs {
    pub(super) fn wait(&self) -> Option<Wait> {
        self.wait
    }

    pub(super) fn timeout_ms(&self) -> Option<u64> {
        self.timeout.map(duration::to_ms)
    }
}

/// Prints the outcome of a DHT write, and fails if its `--wait` was not met.
pub(super) fn print_written(context: &mut Context, what: &str, reply: &DhtWritten) -> Result<Exit, Abort> {
    let copies = format!("on {} of {}", reply.holders, text::count(reply.owners, "owner"));
    if !context.out.json(reply)? {
        let until =
            reply.expires_unix_ms.map_or_else(String::new, |at| format!(" · until {}", time::timestamp(at)));
        // An error or a warning below explains the other reasons for a missing copy.
        let is_spreading = reply.met && reply.holders < reply.owners && reply.offline.is_empty();
        let rest = if is_spreading { text::MORE_COPIES } else { "" };
        context
            .out
            .line(&format!("{what} · {copies} after {}{rest}{until}", human::duration_ms(reply.after_ms)))?;
        for line in reply.lookup.iter().flat_map(lookup::lines).chain(trace::lines(&reply.trace)) {
            context.out.note(&line)?;
        }
    }

    warn_of_silent_members(&mut context.out, &reply.silent)?;
    if !reply.met {
        let message = match &reply.offline[..] {
            [] => format!("saved, but {copies}"),
            offline => format!("saved, but {copies} ({} offline)", text::names(offline)),
        };
        let failure = Failure::new(Kind::WaitNotMet, message).because(
            "too few owners confirmed it; the write is saved and keeps replicating, so don't repeat it",
        );
        return Err(failure.hint("chinwag members").into());
    }

    warn_of_offline_owners(&mut context.out, &reply.offline)?;
    Ok(Exit::Yes)
}

/// Warns that a record has fewer copies than usual, because the members `offline` cannot own it.
pub(super) fn warn_of_offline_owners(out: &mut Output, offline: &[String]) -> std::io::Result<()> {
    if offline.is_empty() {
        return Ok(());
    }
    let sign = out.paint_message(Tone::Warning, "!");
    let are = by_number(offline.len(), "is", "are");
    let returns = by_number(offline.len(), "it returns", "they return");
    out.note(&format!(
        "{sign} {} {are} offline, so the record has fewer owners than usual until {returns}",
        text::names(offline)
    ))
}

/// Adds the hint `chinwag dht find` to a `no_such_key` error.
pub(super) fn with_find_hint(failure: Failure, key: &str) -> Failure {
    with_key_hint(failure, &format!("chinwag dht find {} --trace", text::argument(key)))
}

/// The ttl of a record; `None` if it never expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ttl(Option<Duration>);

impl Ttl {
    pub(super) fn ms(self) -> Option<u64> {
        self.0.map(duration::to_ms)
    }
}

/// Parses `--ttl`: a duration up to a year, or `never`.
pub(super) fn parse_ttl(text: &str) -> Result<Ttl, String> {
    match text {
        _ if text.eq_ignore_ascii_case("never") => Ok(Ttl(None)),
        ttl => duration::record_ttl(ttl).map(|ttl| Ttl(Some(ttl))).map_err(|e| format!("{e}, or never")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ttl_flag_accepts_a_duration_or_never() {
        assert_eq!(parse_ttl("1d12h").map(Ttl::ms), Ok(Some(129_600_000)));
        assert_eq!(parse_ttl("never").map(Ttl::ms), Ok(None));
        for bad in ["", "soon", "0s", "366d", "-1d"] {
            assert!(parse_ttl(bad).unwrap_err().ends_with("or never"), "{bad}");
        }
    }
}
