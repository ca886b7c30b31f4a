//! What a client's write waits for, and the part of the reply that says how far it has come.

use super::summarize_members;
use crate::engine::State;
use crate::ops::mail;
use chinwag_api::convert::write_token;
use chinwag_api::{Failure, Kind, Place, WriteReply};
use chinwag_gossip::{Wait, Written};
use chinwag_os::clock;
use std::time::Duration;

#[derive(Debug, Clone, Copy)]
pub(super) enum Awaited {
    /// The commit itself waits for these.
    Copies(Wait, Option<Duration>),
    /// This wait follows the commit.
    Mail(Option<Duration>),
}

impl Awaited {
    pub(super) async fn new(
        state: &State,
        wait: Option<chinwag_api::Wait>,
        timeout: Option<Duration>,
    ) -> Result<Self, Failure> {
        let Some(wait) = wait else { return Ok(Awaited::Copies(Wait::Local, timeout)) };
        #[warn(clippy::wildcard_enum_match_arm)]
        let copies = match wait {
            chinwag_api::Wait::Members(n) => Wait::Count(n as usize),
            chinwag_api::Wait::Majority => Wait::Majority,
            chinwag_api::Wait::Online => Wait::Online,
            chinwag_api::Wait::Sent if mail::is_on(&*state.overlay_engine().await?).await? => {
                return Ok(Awaited::Mail(timeout));
            }
            chinwag_api::Wait::All | chinwag_api::Wait::Sent => Wait::All,
            other => return Err(Failure::new(Kind::BadRequest, format!("a write can't wait for `{other}`"))),
        };
        Ok(Awaited::Copies(copies, timeout))
    }

    pub(super) fn for_commit(self) -> (Wait, Option<Duration>) {
        match self {
            Awaited::Copies(wait, timeout) => (wait, timeout),
            Awaited::Mail(_) => (Wait::Local, None),
        }
    }

    /// Ends the wait. The reply has no results yet.
    pub(super) async fn finish(self, state: &State, mut written: Written) -> Result<WriteReply, Failure> {
        let mut sent = Vec::new();
        if let Awaited::Mail(timeout) = self {
            let began = clock::now();
            let results = mail::await_sent(state, written.token.clone(), timeout)
                .await
                .map_err(Failure::after_write)?;
            written.holders = 1 + results.iter().filter(|(_, it)| it.place == Place::OnDisk).count();
            written.lacking =
                results.iter().filter(|(_, it)| !it.place.is_sent()).map(|(id, _)| *id).collect();
            written.met = written.lacking.is_empty();
            written.after += clock::now().since(began);
            sent.extend(results.into_iter().map(|(_, delivery)| delivery));
        }
        Ok(WriteReply {
            token: write_token(&written.token),
            holders: written.holders as u64,
            of: written.of as u64,
            met: written.met,
            lacking: summarize_members(state, written.lacking).await,
            sent,
            after_ms: written.after.as_secs_f64() * 1_000.0,
            results: Vec::new(),
            undo_file: None,
            inconclusive: false,
            behind: Vec::new(),
        })
    }
}
