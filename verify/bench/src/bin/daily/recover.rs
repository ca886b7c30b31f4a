//! A large overlay takes writes from all members, loses some to `kill -9`, and restarts all at once.

use crate::chinwag::Chinwag;
use crate::cluster::until;
use crate::{Figures, Setup};
use anyhow::{Result, ensure};
use chinwag_api::WriteRequest;
use chinwag_bench::report::note;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Instant;
use tokio::task::JoinSet;

/// Writes of each running member in each phase.
const WRITES_EACH: usize = 5;
const WAIT_TIMEOUT_MS: u64 = 120_000;

/// Write on many members, kill a fifth, then restart all at once
#[derive(Debug, clap::Args)]
pub struct RecoverArgs {
    /// Number of daemons
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u16).range(5..=250))]
    nodes: u16,
}

impl RecoverArgs {
    pub async fn run(self, setup: &Setup) -> Result<Figures> {
        let all = usize::from(self.nodes);
        let survivors = all - all / 5;
        let mut rows = Vec::new();
        let mut phase = |name, begun: Instant, running: usize, keys: usize| {
            note(name);
            rows.push((name, [begun.elapsed().as_secs_f64(), running as f64, keys as f64]));
        };

        let begun = Instant::now();
        let mut overlay = Chinwag::start(setup, all).await?;
        let ops = json!([{"op": "set", "key": "first", "value": "1"}]);
        let request = json!({"ops": ops, "wait": "all", "timeout_ms": WAIT_TIMEOUT_MS});
        let reply = overlay.client(0).write(&serde_json::from_value(request)?).await?;
        ensure!(reply.met && reply.holders == all as u64, "a write has reached {} members", reply.holders);
        let mut keys = 1;
        phase("start, until a write is on all", begun, all, keys);
        converge(&mut overlay, all, keys).await?;
        phase("start, until all log `converged`", begun, all, keys);

        let begun = Instant::now();
        keys += write_on_each(&overlay, all, "before").await?;
        converge(&mut overlay, all, keys).await?;
        phase("all write", begun, all, keys);

        let begun = Instant::now();
        overlay.cluster.kill(survivors..all)?;
        keys += write_on_each(&overlay, survivors, "after").await?;
        converge(&mut overlay, survivors, keys).await?;
        phase("a fifth is killed, the others write", begun, survivors, keys);
        let false_deaths = false_deaths(&overlay, survivors)?;
        ensure!(false_deaths.is_empty(), "running members were declared down: {false_deaths:?}");

        overlay.cluster.kill(0..survivors)?;
        let begun = Instant::now();
        (0..all).try_for_each(|member| overlay.cluster.restart(member))?;
        converge(&mut overlay, all, keys).await?;
        phase("all are killed, and restart at once", begun, all, keys);

        let title = format!("{all} daemons, until the log of each running one shows that they agree");
        Ok(Figures::table("recover", &title, ["seconds", "running", "keys"], &rows))
    }
}

/// Writes on the first `members` members at once, and returns the number of new keys.
async fn write_on_each(overlay: &Chinwag, members: usize, prefix: &'static str) -> Result<usize> {
    let mut writers = JoinSet::new();
    for member in 0..members {
        let client = overlay.client(member);
        writers.spawn(async move {
            for n in 0..WRITES_EACH {
                let ops = json!([{"op": "set", "key": format!("{prefix}/{member}/{n}"), "value": "1"}]);
                client.write(&serde_json::from_value::<WriteRequest>(json!({"ops": ops}))?).await?;
            }
            Ok(())
        });
    }
    writers.join_all().await.into_iter().collect::<Result<()>>()?;
    Ok(members * WRITES_EACH)
}

/// Waits until each of the first `members` members has `keys` keys,
/// and has logged that so many members have its digest.
async fn converge(overlay: &mut Chinwag, members: usize, keys: usize) -> Result<()> {
    let mut digests = BTreeSet::new();
    for member in 0..members {
        let client = overlay.client(member);
        until(&format!("member {member} logs that {members} members have {keys} keys"), async || {
            overlay.cluster.check_running()?;
            let Some(status) = client.status().await.ok().filter(|status| status.keys == keys as u64) else {
                return Ok(false);
            };
            let digest = status.digest.to_string();
            let is_agreement =
                |event: &&Value| event["event"] == "converged" || event["event"] == "converged.online";
            let has_agreed = overlay.events(member)?.iter().rfind(is_agreement).is_some_and(|event| {
                let logged = event["fields"]["digest"].as_str();
                event["fields"]["members"] == members && logged.is_some_and(|short| digest.starts_with(short))
            });
            digests.extend(has_agreed.then_some(digest));
            Ok(has_agreed)
        })
        .await?;
    }
    ensure!(digests.len() == 1, "the members have logged different digests: {digests:?}");
    Ok(())
}

/// Those of the first `members` members that one of them has declared down.
fn false_deaths(overlay: &Chinwag, members: usize) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for member in 0..members {
        let deaths = overlay.events(member)?.into_iter().filter(|event| event["event"] == "member.down");
        names.extend(deaths.filter_map(|event| event["fields"]["name"].as_str().map(str::to_owned)));
    }
    Ok((0..members).map(crate::chinwag::name).filter(|name| names.contains(name)).collect())
}
