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

/// The result of [`Node::wait_until_in_sync`](super::Node::wait_until_in_sync).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Convergence {
    /// The names of the members that have no room for further chunks.
    pub full_members: Vec<String>,
}

impl Convergence {
    /// Converts the result of a wait that had this `timeout`. A wait that was not met is an error.
    pub(super) fn new(reply: api::Convergence, timeout: Duration) -> Result<Self> {
        if reply.met {
            return Ok(Convergence { full_members: reply.full });
        }

        let mut error = match reply.lacks_copies() {
            true => Error::new(ErrorKind::Inconclusive, "the keys are in sync, but copies may be missing"),
            false => Error::new(ErrorKind::Timeout, format!("not all members are in sync after {timeout:?}")),
        };
        if reply.unchecked > 0 {
            error = error.because(format!("files whose copies could not be counted: {}", reply.unchecked));
        }
        let groups = [
            ("not in sync", reply.differing),
            ("handing off", reply.handing_off),
            ("offline", reply.missing),
            ("full, metered or failing", reply.blocking),
            ("files that no member has all of", reply.unavailable),
        ];
        for (state, names) in groups {
            if !names.is_empty() {
                error = error.because(format!("{state}: {}", names.join(", ")));
            }
        }
        Err(error)
    }
}
