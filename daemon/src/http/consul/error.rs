//! Error responses: one line of plain text, which Consul's clients print.

use crate::events::{EventSink, LogEvent};
use crate::http::response::ErrorReply;
use axum::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use chinwag_api::event::EventKind;
use chinwag_api::{Failure, Kind};
use chinwag_base::key::printable;
use chinwag_os::lock;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

pub(super) const NO_LOCKS: &str =
    "chinwag has no sessions or locks: members accept writes without a majority";
pub(super) const NO_TRANSACTIONS: &str =
    "chinwag has no compare-and-set or transactions: members accept writes without a majority";
pub(super) const NO_LEADER: &str = "chinwag has no leader: every read is local, and may be stale";
pub(super) const ONE_DATACENTER: &str =
    "chinwag has one datacenter, named like the overlay, and no namespaces, partitions or peers";
pub(super) const NO_FILTERS: &str = "chinwag has no filter language: use `tag`, `node-meta` or `passing`";
pub(super) const NO_FLAGS: &str = "chinwag stores no flags with a key";
pub(super) const NO_MESH: &str = "chinwag has no service mesh";
pub(super) const OTHER_CHECKS: &str =
    "chinwag runs only HTTP, TCP and TTL checks, and no commands: use TCP, or report a TTL check from cron";
pub(super) const OWN_SERVICES: &str =
    "a chinwag member registers only its own services, with their checks: use /v1/agent/service/register";
pub(super) const SOCKET_ONLY: &str =
    "chinwag serves this route only on the local socket that `chinwag status --json` names";
pub(super) const NOT_IMPLEMENTED: &str = "chinwag implements only a subset of Consul's API";

/// How long a reason is not logged again. A client that needs a lock retries for as long as it runs.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Characters of the client's text that an error repeats.
const SUBJECT_CHARS_MAX: usize = 64;

/// Why a request has no answer.
#[derive(Debug, thiserror::Error)]
pub(in crate::http) enum ConsulError {
    /// chinwag doesn't implement `subject`, which is a path, parameter or field: 501.
    #[error("{}: {reason}", printable(.subject))]
    Refused { reason: &'static str, subject: String },
    /// The request is invalid, or its operation has failed.
    #[error("{}", printable(&.0.to_string()))]
    Failed(#[from] Failure),
}

impl ConsulError {
    pub(super) fn refused(reason: &'static str, subject: &str) -> Self {
        ConsulError::Refused { reason, subject: subject.chars().take(SUBJECT_CHARS_MAX).collect() }
    }

    pub(super) fn invalid(message: impl Into<String>) -> Self {
        Failure::new(Kind::BadRequest, message).into()
    }
}

impl IntoResponse for ConsulError {
    fn into_response(self) -> Response {
        let status = match &self {
            ConsulError::Refused { .. } => 501,
            ConsulError::Failed(failure) if failure.kind == Kind::Unauthorized => 403,
            // 403 would tell the client that its token is wrong.
            ConsulError::Failed(failure) if matches!(failure.kind, Kind::NoOverlay | Kind::NotMember) => 503,
            // Consul's clients repeat a registration only after a server's error.
            ConsulError::Failed(failure) if failure.kind == Kind::WaitNotMet => 503,
            ConsulError::Failed(failure) => failure.kind.http_status(),
        };
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let reply = match &self {
            ConsulError::Refused { .. } => None,
            ConsulError::Failed(failure) => Some(Extension(ErrorReply::Consul(failure.kind))),
        };
        (status, reply, self.to_string()).into_response()
    }
}

/// Logs `consul.refused`, once in [`LOG_INTERVAL`] for each reason. Clones share the times.
#[derive(Debug, Clone, Default)]
pub(in crate::http) struct RefusalLog {
    logged: Arc<Mutex<BTreeMap<&'static str, Instant>>>,
}

impl RefusalLog {
    pub(super) fn record(&self, error: &ConsulError, events: &EventSink) {
        let ConsulError::Refused { reason, subject } = error else { return };
        let mut logged = lock(&self.logged);
        if logged.get(reason).is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
            events.count(EventKind::ConsulRefused);
            return;
        }
        logged.insert(*reason, Instant::now());
        events.emit(LogEvent::ConsulRefused { what: printable(subject).into_owned(), why: reason });
    }
}
