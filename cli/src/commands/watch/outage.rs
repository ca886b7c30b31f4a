//! How a command that follows its daemon reports the daemon's stop and its return.

use crate::render::output::{Output, Tone};
use chinwag_api::{Client, Failure, KeysQuery, Kind};
use std::io;

/// Prints each note once per outage.
#[derive(Debug, Default)]
pub(crate) struct OutageNotes {
    is_waiting: bool,
}

impl OutageNotes {
    pub(crate) fn on_stopped(&mut self, out: &mut Output) -> io::Result<()> {
        if std::mem::replace(&mut self.is_waiting, true) {
            return Ok(());
        }
        note_stopped(out)
    }

    pub(crate) fn on_answer(&mut self, out: &mut Output) -> io::Result<()> {
        if std::mem::take(&mut self.is_waiting) { note_back(out) } else { Ok(()) }
    }
}

/// Replaces the loss of a watch's connection by its reason. A stream ends without one, but a daemon that is
/// still running gives it as the reply to the next request.
pub(super) async fn explain(client: &Client, failure: Failure) -> Failure {
    if failure.kind != Kind::Gone {
        return failure;
    }
    match client.keys(&KeysQuery { limit: Some(1), ..KeysQuery::default() }).await {
        Err(reason) if matches!(reason.kind, Kind::NotMember | Kind::NoOverlay) => reason,
        _ => Failure::new(
            Kind::Gone,
            "the watch has ended, because its daemon has stopped or left its overlay",
        )
        .hint("chinwag status")
        .hint("--reconnect, to wait for a daemon that stops"),
    }
}

pub(super) fn note_stopped(out: &mut Output) -> io::Result<()> {
    out.note(&out.paint_message(Tone::Warning, "the daemon stopped; waiting for it"))
}

pub(super) fn note_back(out: &mut Output) -> io::Result<()> {
    out.note(&out.paint_message(Tone::Good, "the daemon is back"))
}
