//! The notes with which a command that follows its daemon reports the daemon's stop and its return.

use crate::render::output::{Output, Tone};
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

pub(super) fn note_stopped(out: &mut Output) -> io::Result<()> {
    out.note(&out.paint_message(Tone::Warning, "the daemon stopped; waiting for it"))
}

pub(super) fn note_back(out: &mut Output) -> io::Result<()> {
    out.note(&out.paint_message(Tone::Good, "the daemon is back"))
}
