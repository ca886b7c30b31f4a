//! The node's health, and whether the members are in sync with it.

use super::{Error, ErrorKind, Result};
use chinwag_api as api;
use std::time::Duration;

/// A fault that needs attention; see [`Node::problems`](super::Node::problems).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The problem's name, as `chinwag status` shows it, such as `storage` or `clock_ahead`.
    pub kind: String,
    /// The problem, in a sentence.
    pub message: String,
    /// What to do about it, if that is known.
    pub hint: Option<String>,
}

impl Problem {
    pub(super) fn new(problem: api::Problem) -> Self {
        Problem { kind: problem.kind, message: problem.message, hint: problem.hint }
    }
}

/// What the overlay still lacks although all members are in sync; see
/// [`Node::wait_until_in_sync`](super::Node::wait_until_in_sync).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Convergence {
    /// The names of the members that may lack records and chunks, because they have no room.
    pub full_members: Vec<String>,
    /// The names of the files of which no member has a complete copy, by a sample of their chunks.
    pub unavailable_files: Vec<String>,
    /// The number of files whose copies could not be counted in time.
    pub unchecked_files: u64,
}

impl Convergence {
    /// Converts the result of a wait that had this `timeout`. A wait that was not met is an error.
    pub(super) fn new(reply: api::Convergence, timeout: Duration) -> Result<Self> {
        if reply.met {
            return Ok(Convergence {
                full_members: reply.full,
                unavailable_files: reply.unavailable,
                unchecked_files: reply.unchecked,
            });
        }

        let mut error =
            Error::new(ErrorKind::Timeout, format!("not all members are in sync after {timeout:?}"));
        let groups = [
            ("not in sync", reply.differing),
            ("handing off", reply.handing_off),
            ("offline", reply.missing),
        ];
        for (state, names) in groups {
            if !names.is_empty() {
                error = error.because(format!("{state}: {}", names.join(", ")));
            }
        }
        Err(error)
    }
}
