//! `doctor --store`: verifies the store through its daemon, or reads it directly if no daemon runs.

use super::{find_daemon, print_findings};
use crate::context::Context;
use crate::exit::Abort;
use crate::select::Found;
use crate::{daemon, stopped};
use chinwag_api::{Check, CheckQuery, Exit, Failure, Kind};
use std::path::Path;

pub(super) async fn run(context: &mut Context, data: Option<&Path>, blobs: bool) -> Result<Exit, Abort> {
    let check = check(context, data, blobs).await?;
    if !context.out.json(&check)? {
        print_findings(context, &check.findings, true)?;
    }
    Ok(if check.healthy { Exit::Yes } else { Exit::No })
}

async fn check(context: &Context, data: Option<&Path>, blobs: bool) -> Result<Check, Failure> {
    let data = match find_daemon(context, data)? {
        Found::Running(client) => return client.check(&CheckQuery { blobs }).await,
        Found::Directory(data) => data,
        Found::Nothing => {
            let data = daemon::default_dir()?;
            if !data.is_dir() {
                return Err(Failure::new(
                    Kind::Unreachable,
                    "no daemon is running, and there is no data directory",
                )
                .because(format!("looked for {}", data.display()))
                .hint("chinwag doctor --store --data DIR"));
            }
            data
        }
    };
    stopped::check(&data)?;
    daemon::check_data_dir(&data, blobs)
}
