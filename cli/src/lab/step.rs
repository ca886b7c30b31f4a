//! What the steps of `--check` and `--tour` share: waiting until the daemons show an expected state.
//!
//! A step never assumes that something has happened after a delay. It polls the daemons for up to
//! [`STEP_TIMEOUT`], and then fails with what they showed last.

use super::child::Child;
use super::control::read_key;
use super::{POLL_INTERVAL, STEP_TIMEOUT};
use crate::exit::Abort;
use chinwag_api::{Client, Content, DhtCellQuery, Failure, Kind, MemberState, Status};
use futures::future::try_join_all;
use std::time::{Duration, Instant};

/// The longest pause between two polls.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(100);

pub(super) fn check_failure(what: impl Into<String>, because: impl Into<String>) -> Failure {
    Failure::new(Kind::CheckFailed, what.into()).because(because.into())
}

/// Runs a step. Each wait in it has its own timeout; this one catches a hang that they don't cover.
pub(super) async fn run(step: impl Future<Output = Result<(), Abort>>) -> Result<(), Abort> {
    match tokio::time::timeout(STEP_TIMEOUT * 2, step).await {
        Ok(result) => result,
        Err(_) => Err(Failure::new(Kind::Timeout, "the step does not end").into()),
    }
}

/// The pauses and the timeout of one wait.
pub(super) struct Poll(Instant);

impl Poll {
    pub(super) fn start() -> Self {
        Poll(Instant::now())
    }

    /// Pauses before the next attempt, or returns the `failure` of this one if the time is up.
    pub(super) async fn retry(&self, failure: Failure) -> Result<(), Failure> {
        let waited = self.0.elapsed();
        if waited > STEP_TIMEOUT {
            return Err(failure);
        }
        // The pause grows, so that a long wait costs little, and a measured time is still within 5%.
        tokio::time::sleep((waited / 20).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)).await;
        Ok(())
    }
}

/// A daemon whose view a step checks.
pub(super) struct Observer {
    name: String,
    client: Client,
}

impl Observer {
    pub(super) fn new(name: &str, client: Client) -> Self {
        Observer { name: name.to_owned(), client }
    }

    pub(super) fn of(child: &Child) -> Result<Self, Failure> {
        Ok(Observer::new(child.name(), child.client()?))
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    /// Fails unless the DHT has this record.
    pub(super) async fn check_record(&self, key: &str, value: &str) -> Result<(), Failure> {
        let cell = self.client.dht_cell(key, &DhtCellQuery::default()).await?;
        if cell.content == (Content::Register { value: value.into(), siblings: Vec::new() }) {
            return Ok(());
        }
        let what = format!("{} finds another record than was put", self.name);
        Err(check_failure(what, format!("it reads {:?}", cell.content)))
    }
}

impl std::fmt::Display for Observer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(&self.name)
    }
}

/// Waits until the observers see exactly each other alive, and have the same state.
pub(super) async fn wait_converged(observers: &[Observer]) -> Result<Vec<Status>, Failure> {
    let poll = Poll::start();
    loop {
        let why = match try_join_all(observers.iter().map(|it| it.client.status())).await {
            Ok(statuses) if have_converged(&statuses) => return Ok(statuses),
            Ok(statuses) => describe_statuses(&statuses),
            Err(failure) => failure.to_string(),
        };
        poll.retry(check_failure("the daemons are not in sync", why)).await?;
    }
}

/// Whether every daemon sees all members alive, and all daemons have the same digest.
fn have_converged(statuses: &[Status]) -> bool {
    let all = statuses.len() as u64;
    let digest = statuses.first().map(|s| s.digest);
    statuses.iter().all(|s| s.members.alive == all && s.members.suspect == 0 && Some(s.digest) == digest)
}

fn describe_statuses(statuses: &[Status]) -> String {
    let one = |s: &Status| format!("{} sees {} alive, digest {:#}", s.name, s.members.alive, s.digest);
    statuses.iter().map(one).collect::<Vec<_>>().join("; ")
}

/// Waits until each observer sees the member `name` in a wanted state.
/// Fails if an observer accuses another one.
pub(super) async fn wait_for_state(
    observers: &[Observer],
    name: &str,
    wanted: fn(MemberState) -> bool,
    verb: &str,
) -> Result<(), Failure> {
    let poll = Poll::start();
    let runs = |name: &str| observers.iter().any(|observer| observer.name == name);
    loop {
        let mut failure = Failure::new(Kind::CheckFailed, format!("not all {verb} {name}"));
        for observer in observers {
            let members = observer.client.members().await?.members;
            if let Some(accused) = members.iter().find(|m| m.state != MemberState::Alive && runs(&m.name)) {
                let why = format!("it is {}, and it runs", accused.state);
                return Err(check_failure(format!("{observer} accuses {}", accused.name), why));
            }

            let state = members.iter().find(|m| m.name == name).map(|m| m.state);
            if !state.is_some_and(wanted) {
                let state = state.map_or("unknown".into(), |s| s.to_string());
                failure = failure.because(format!("to {observer} it is {state}"));
            }
        }

        if failure.because.is_empty() {
            return Ok(());
        }
        poll.retry(failure).await?;
    }
}

/// Waits until each observer has exactly these values for a register or counter. They must be sorted.
pub(super) async fn wait_for_values(
    observers: &[Observer],
    key: &str,
    wanted: &[&str],
) -> Result<(), Failure> {
    let poll = Poll::start();
    for observer in observers {
        loop {
            let found = sorted_values(read_key(&observer.client, key).await?);
            if found == wanted {
                break;
            }
            let what = format!("{observer} has the wrong value for {key}");
            poll.retry(check_failure(what, format!("it reads {found:?} instead of {wanted:?}"))).await?;
        }
    }
    Ok(())
}

fn sorted_values(content: Option<Content>) -> Vec<String> {
    let text = |value: &chinwag_api::Bytes| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let mut values = match content {
        None => Vec::new(),
        Some(Content::Counter { count, .. }) => vec![count.to_string()],
        Some(Content::Register { value, siblings }) if siblings.is_empty() => vec![text(&value)],
        Some(Content::Register { siblings, .. }) => siblings.iter().map(|it| text(&it.value)).collect(),
        Some(other) => vec![format!("a {}", other.kind())],
    };
    values.sort();
    values
}
