//! Checks the tokens of `--http`.
//!
//! The [`Gate`] gives a request with a valid token a [`Pass`]. A token can be revoked at any time, so a
//! request that has waited, for its body or for a write, checks its pass again before it continues.
//!
//! A command renews the tokens by writing a file, so the daemon learns of that only when it reads the file.
//! It orders each [`Reading`] among the changes of keys, by their offsets in the [bus](crate::events::bus).
//! So a watch shows neither a change from before its token existed, nor one from after its revocation.

use super::share::Share;
use crate::data_dir::{HttpTokens, TokenScope};
use crate::engine::{Slots, State};
use axum::http::{HeaderMap, header};
use chinwag_api::{Failure, Kind};
use chinwag_base::limits::HTTP_TOKEN_CHECK_INTERVAL_MS;
use chinwag_os::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::sleep;

// The book promises a check every five seconds, and the check itself may take one.
const _: () = assert!(HTTP_TOKEN_CHECK_INTERVAL_MS <= 4_000);

/// The state that all clients of `--http` with a token share.
pub(super) struct Gate {
    state: Arc<State>,
    /// Held while the tokens are read. Otherwise strangers could occupy all threads that may block, which the
    /// socket's requests need too.
    reading_tokens: Slots<1>,
    /// Held while a watch checks its token for a change, so that one reading serves all watches.
    checking_watches: Slots<1>,
    latest: Mutex<Arc<Reading>>,
    share: Share,
}

/// The result of reading the tokens' file.
#[derive(Default)]
struct Reading {
    tokens: Option<HttpTokens>,
    /// The changes from this offset on are younger than these tokens.
    first_offset: u64,
    /// The changes before this offset are older than this reading.
    checked_to: u64,
}

impl Reading {
    fn check(&self, token: &str, needed: TokenScope) -> Result<(), Failure> {
        let kind = match self.tokens.as_ref().and_then(|tokens| tokens.scope_of(token)) {
            Some(scope) if scope >= needed => return Ok(()),
            Some(_) => Kind::Permission,
            None => Kind::Unauthorized,
        };
        Err(refusal(kind, format!("this is not the daemon's {} token", name_of(needed)), needed))
    }
}

impl Gate {
    pub(super) fn new(state: Arc<State>) -> Self {
        Gate {
            state,
            reading_tokens: Slots::default(),
            checking_watches: Slots::default(),
            latest: Mutex::default(),
            share: Share::new(),
        }
    }

    pub(super) fn state(&self) -> &State {
        &self.state
    }

    /// Returns a pass if `token` allows `needed`.
    ///
    /// # Errors
    /// `unauthorized` for a missing or invalid token, `permission` for a change with the read token, and
    /// `busy` if the daemon can't read its tokens.
    pub(super) async fn admit(
        self: &Arc<Self>,
        token: Option<&str>,
        needed: TokenScope,
    ) -> Result<Pass, Failure> {
        let Some(token) = token else {
            let message = format!("this request needs the {} token", name_of(needed));
            return Err(refusal(Kind::Unauthorized, message, needed)
                .because("it has no header `Authorization: Bearer TOKEN`"));
        };
        let reading = self.read_tokens(needed).await?;
        reading.check(token, needed)?;
        Ok(Pass { gate: self.clone(), token: token.into(), needed, first_offset: reading.first_offset })
    }

    /// Reads the tokens' file. `needed` is for the error.
    async fn read_tokens(self: &Arc<Self>, needed: TokenScope) -> Result<Arc<Reading>, Failure> {
        let gate = self.clone();
        let read = async { Ok(move || gate.read_tokens_blocking()) };
        // The error has a path, and the client may be a stranger, so only the command shows it.
        let Ok(Ok(reading)) = self.reading_tokens.run(read).await else {
            // The token may be valid, and a client would give up after `unauthorized`.
            return Err(refusal(Kind::Busy, "the daemon cannot read its tokens".into(), needed));
        };
        Ok(reading)
    }

    fn read_tokens_blocking(&self) -> Result<Arc<Reading>, Failure> {
        let checked_to = self.state.bus().change_count();
        let tokens = HttpTokens::read(self.state.data_dir().path())?;
        let read_at = self.state.bus().change_count();

        let mut latest = lock(&self.latest);
        let first_offset = if tokens == latest.tokens { latest.first_offset } else { read_at };
        *latest = Arc::new(Reading { tokens, first_offset, checked_to });
        Ok(latest.clone())
    }
}

/// The token of a request, which was valid when the request arrived.
#[derive(Clone)]
pub(super) struct Pass {
    gate: Arc<Gate>,
    token: Arc<str>,
    needed: TokenScope,
    first_offset: u64,
}

impl Pass {
    pub(super) fn state(&self) -> &State {
        &self.gate.state
    }

    pub(super) fn share(&self) -> &Share {
        &self.gate.share
    }

    /// Checks that the token is valid now. The errors are those of [`Gate::admit`].
    pub(super) async fn check_token(&self) -> Result<(), Failure> {
        self.gate.read_tokens(self.needed).await?.check(&self.token, self.needed)
    }

    /// Checks that the token was still valid after the changes before `offset`.
    pub(super) async fn check_token_after(&self, offset: u64) -> Result<(), Failure> {
        let _turn = self.gate.checking_watches.take().await;
        let latest = lock(&self.gate.latest).clone();
        if latest.checked_to >= offset {
            return latest.check(&self.token, self.needed);
        }
        self.check_token().await
    }

    /// The offset of the first change that is known to be younger than the token.
    pub(super) fn first_offset(&self) -> u64 {
        self.first_offset
    }

    /// Checks that the daemon still has the membership for which the token was just found valid.
    ///
    /// It must not wait for a restart of the engine, as the operations do. That restart may be the join of an
    /// evicted machine, so the request would reach the next overlay with a token that the join has revoked.
    pub(super) fn check_member(&self) -> Result<(), Failure> {
        let Some(engine) = self.state().try_engine() else {
            let failure = Failure::new(Kind::Busy, "the daemon is restarting its node, or is stopping");
            return Err(failure.hint("try again in a moment"));
        };
        engine.check_member()
    }

    /// Checks the token, and then the membership.
    pub(super) async fn check(&self) -> Result<(), Failure> {
        self.check_token().await?;
        self.check_member()
    }

    /// Repeats [`Pass::check`] until it fails, and returns its error. The future must be polled without
    /// pauses, because the checks of all other clients wait behind it.
    pub(super) async fn revoked(&self) -> Failure {
        loop {
            sleep(Duration::from_millis(HTTP_TOKEN_CHECK_INTERVAL_MS)).await;
            if let Err(failure) = self.check().await {
                return failure;
            }
        }
    }
}

/// The token in the header `Authorization: Bearer TOKEN`.
pub(super) fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some(token.trim())
}

fn name_of(scope: TokenScope) -> &'static str {
    match scope {
        TokenScope::Read => "read",
        TokenScope::Write => "write",
    }
}

/// An error about a token, with the command that prints the right one.
fn refusal(kind: Kind, message: String, needed: TokenScope) -> Failure {
    Failure::new(kind, message).hint(match needed {
        TokenScope::Read => "chinwag config token",
        TokenScope::Write => "chinwag config token --write",
    })
}
