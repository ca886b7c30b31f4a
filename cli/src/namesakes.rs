//! Adds the old identities of reinstalled machines to the output of `join` and of a failed wait.

use crate::render::output::{Output, Tone};
use chinwag_api::status::NAMESAKE_PROBLEM;
use chinwag_api::{Client, Failure, Problem};
use chinwag_base::key::printable;
use std::io;
use std::time::Duration;

/// A daemon that hangs must not delay the command's own result for long.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

async fn fetch(client: &Client) -> Vec<Problem> {
    let Ok(Ok(status)) = tokio::time::timeout(STATUS_TIMEOUT, client.status()).await else {
        return Vec::new();
    };
    status.problems.into_iter().filter(|problem| problem.kind == NAMESAKE_PROBLEM).collect()
}

pub(crate) async fn add_to(mut failure: Failure, client: &Client) -> Failure {
    for problem in fetch(client).await {
        failure.because.push(problem.message);
        failure.tries.extend(problem.hint);
    }
    failure
}

pub(crate) async fn warn(out: &mut Output, client: &Client) -> io::Result<()> {
    for problem in fetch(client).await {
        let sign = out.paint_message(Tone::Warning, "!");
        let hint = out.localize_hint(&problem.hint.unwrap_or_default());
        out.note(&format!("{sign} {}\n  {}", printable(&problem.message), printable(&hint)))?;
    }
    Ok(())
}
