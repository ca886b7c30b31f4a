//! The differences between a client of the socket and a client of `--http`, in the handlers that serve both.
//!
//! A client of the socket is the daemon's user, and may do everything. A client of the port has only a token:
//!
//! - It can't read, watch, write or delete a key with a [`ReservedPrefix`]. Those keys describe files and
//!   services, to which these routes give no access.
//! - It can't ask for `undo`, which returns the path of a local file.
//! - Its requests count against the port's [share](super::share) of the node.
//! - Its token is checked again after each wait.
//! - Its watches show only the changes during which its token was valid.

use super::budget::{self, Body, ByteBudget};
use super::pass::Pass;
use super::response::ApiError;
use super::{Api, Server, share};
use crate::engine::{Slots, State};
use crate::ops;
use crate::ops::keys::write::Batch;
use axum::extract::FromRequestParts;
use axum::http::Extensions;
use axum::http::request::Parts;
use chinwag_api::{DeleteRequest, Failure, Kind, Token, WriteReply};
use chinwag_base::ReservedPrefix;
use chinwag_base::limits::HTTP_READS_MAX;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::sync::OwnedSemaphorePermit as Permit;
use tokio::task::JoinSet;

/// The sender of a request.
#[derive(Clone)]
pub(super) enum Caller {
    Socket,
    Port(Pass),
}

impl FromRequestParts<Api> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        Ok(Caller::of(api.server, &parts.extensions)?)
    }
}

impl Caller {
    /// The sender of the request with these extensions. The port's guards add the pass to each request that
    /// reads or writes keys, so a route that lacks a guard refuses all clients.
    pub(super) fn of(server: Server, extensions: &Extensions) -> Result<Self, Failure> {
        match (server, extensions.get::<Pass>()) {
            (Server::Socket, _) => Ok(Caller::Socket),
            (Server::Port, Some(pass)) => Ok(Caller::Port(pass.clone())),
            (Server::Port, None) => Err(Failure::new(Kind::Internal, "this route has checked no token")),
        }
    }

    /// Reads a request's body. A client of the port could send it slowly, until after its token's revocation.
    pub(super) async fn receive(&self, body: axum::body::Body, budget: &ByteBudget) -> Result<Body, Failure> {
        let body = budget::receive(body, budget).await?;
        if let Caller::Port(pass) = self {
            pass.check().await?;
        }
        Ok(body)
    }

    pub(super) fn check_key(&self, key: &str) -> Result<(), Failure> {
        match self {
            Caller::Socket => Ok(()),
            Caller::Port(_) => check_not_reserved(key),
        }
    }

    /// Refuses a pattern that begins with a reserved prefix. Any other pattern leaves the reserved keys out.
    pub(super) fn check_pattern(&self, pattern: Option<&str>) -> Result<(), Failure> {
        // No reserved prefix has a character that is special in a pattern, so the text can be compared.
        self.check_key(pattern.unwrap_or_default())
    }

    /// Removes the hints from the error for a missing key, because they reveal the names of shared files.
    pub(super) fn redact(&self, mut failure: Failure) -> Failure {
        if matches!(self, Caller::Port(_)) && failure.kind == Kind::NoSuchKey {
            failure.tries.clear();
        }
        failure
    }

    /// Waits until a read may run, which it then may until the result is dropped.
    ///
    /// For a client of the port, this takes the wait for the writes in `token` over from the read. So a
    /// waiting read holds no turn, and the reads that one write releases don't all run at once.
    pub(super) async fn turn_to_read(
        &self,
        token: &mut Option<Token>,
        timeout_ms: Option<u64>,
    ) -> Result<Option<Permit>, Failure> {
        let Caller::Port(pass) = self else { return Ok(None) };
        if let Some(token) = token.take() {
            let engine = pass.state().read_engine().await?;
            pass.share()
                .run(0, ops::keys::token::wait_until_visible(&engine, Some(&token), timeout_ms))
                .await?;
            pass.check().await?;
        }
        Ok(Some(pass.share().reads().take().await))
    }

    /// The turns of [`Caller::turn_to_read`], for a watch, which takes one for each page.
    pub(super) fn read_turns(&self) -> Option<Slots<HTTP_READS_MAX>> {
        let Caller::Port(pass) = self else { return None };
        Some(pass.share().reads().clone())
    }

    pub(super) async fn write(&self, state: &State, mut batch: Batch) -> Result<WriteReply, Failure> {
        let Caller::Port(pass) = self else { return ops::keys::write::write(state, batch).await };
        if batch.has_undo() {
            return Err(Failure::new(
                Kind::Refused,
                "a write on this port cannot have `undo` or `undo_file`",
            )
            .because("they name a file on the daemon's machine; nothing was changed")
            .hint("read the values before you delete them"));
        }
        // A condition is about the key of its operation, so this covers conditions too.
        for (index, op) in batch.ops().iter().enumerate() {
            if let Err(mut failure) = check_not_reserved(op.key().as_str()) {
                failure.op = batch.requested_index(index);
                return Err(failure);
            }
        }

        let bytes = share::bytes_of(batch.ops());
        if batch.needs_barrier() {
            // The token may be revoked during this wait.
            pass.share().run(bytes, batch.pass_barrier(state)).await?;
            pass.check().await?;
        }
        pass.share().run(bytes, ops::keys::write::write(state, batch)).await
    }

    /// Deletes the selected keys that match `pattern`, and saves an undo. Call it after the barrier.
    pub(super) async fn delete_pattern(
        &self,
        state: &State,
        pattern: String,
        is_selected: impl Fn(&str) -> bool,
    ) -> Result<(), Failure> {
        let request = DeleteRequest { patterns: vec![pattern], undo: true, ..DeleteRequest::default() };
        let delete = ops::keys::write::delete(state, request, is_selected);
        let Caller::Port(pass) = self else { return delete.await.map(drop) };
        // The token may have been revoked during the barrier.
        pass.check().await?;
        pass.share().run(0, delete).await.map(drop).map_err(|mut failure| {
            // A hint names the undo file.
            failure.tries.clear();
            failure
        })
    }

    /// The offset of the first change at which this client may resume a watch.
    pub(super) fn first_offset(&self) -> u64 {
        match self {
            Caller::Socket => 0,
            Caller::Port(pass) => pass.first_offset(),
        }
    }

    /// Checks that this client may see the changes before `offset`.
    pub(super) async fn check_may_see(&self, offset: u64) -> Result<(), Failure> {
        match self {
            Caller::Socket => Ok(()),
            Caller::Port(pass) => pass.check_token_after(offset).await,
        }
    }

    /// Returns a future that finishes when this client's watch must end: on the port, with its token or with
    /// the daemon's membership.
    pub(super) async fn access_ends(self) -> Result<BoxFuture<'static, ()>, Failure> {
        let Caller::Port(pass) = self else { return Ok(std::future::pending().boxed()) };
        // A leave and a join stop the engine, so the watch sends no change of a later overlay.
        let stopped = pass.state().engine().await?.stopped();
        // The checks have their own task, because a watch is not polled while its client doesn't read.
        let mut checks = JoinSet::new();
        checks.spawn(async move { pass.revoked().await });
        let ends = async move {
            tokio::select! {
                _ = stopped => {}
                _ = checks.join_next() => {}
            }
        };
        Ok(ends.boxed())
    }
}

fn check_not_reserved(key: &str) -> Result<(), Failure> {
    let Some(prefix) = ReservedPrefix::of(key) else { return Ok(()) };
    Err(Failure::new(Kind::Refused, format!("this port serves no key that begins with {}", prefix.as_str()))
        .because(format!("those keys are reserved for `{}`", prefix.command())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_without_a_pass_has_rights_only_on_the_socket() {
        assert!(matches!(Caller::of(Server::Socket, &Extensions::new()), Ok(Caller::Socket)));
        assert!(Caller::of(Server::Port, &Extensions::new()).is_err());
    }
}
