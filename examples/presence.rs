//! Presence and service discovery: which services are offered, and by which live members.
//!
//! Combines two sources. A key `presence/NAME` describes a member's service; it is replicated state, so it outlives the
//! process that wrote it. Membership lists the live members with their *generation*, which identifies one run of a
//! process. An offer is valid while the generation that wrote it is alive: after a crash it becomes invalid as soon as
//! membership detects the death, and a restarted member offers its service again. No cleanup is needed.
//!
//! ```console
//! $ cargo run --example presence
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

mod common;

use chinwag_api::{CellQuery, Client, Content, Failure, KeysQuery, MemberState, Wait, WriteOp, WriteRequest};
use std::error::Error;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

type Outcome<T> = Result<T, Box<dyn Error>>;

const PREFIX: &str = "presence/";
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

fn main() -> Outcome<()> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    // One runtime per member, so that a member can end like a killed process: with all its tasks and sockets.
    let (ada_runtime, bob_runtime, cleo_runtime) = (Runtime::new()?, Runtime::new()?, Runtime::new()?);
    let ada = ada_runtime.block_on(common::start(dir, "ada", None))?;
    let bob = bob_runtime.block_on(common::start(dir, "bob", Some(&ada)))?;
    let cleo = cleo_runtime.block_on(common::start(dir, "cleo", Some(&ada)))?;
    let clients = ["ada", "bob", "cleo"].map(|name| common::client(dir, name));

    ada_runtime.block_on(async {
        // The member that joined last may not know the other members yet.
        for client in &clients {
            while client.status().await?.members.alive < 3 {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
        for (client, service) in clients.iter().zip(["web :8080", "db :5432", "mail :25"]) {
            offer(client, service).await?;
        }
        println!("cleo finds:");
        wait_and_print_services(&clients[2], 3).await
    })?;

    println!("bob crashes");
    let crashed = Instant::now();
    bob_runtime.shutdown_timeout(Duration::from_secs(1));
    // Drop bob's handle only after the crash: dropping it earlier would announce a clean shutdown to the other members.
    drop(bob);
    cleo_runtime.block_on(wait_and_print_services(&clients[2], 2))?;
    println!("(it took {} ms to suspect it)", crashed.elapsed().as_millis());
    cleo_runtime.block_on(wait_for_state(&clients[2], "bob", MemberState::Down))?;
    println!("(and {} ms to be sure)", crashed.elapsed().as_millis());

    println!("cleo leaves");
    cleo_runtime.block_on(cleo.stop());
    ada_runtime.block_on(wait_and_print_services(&clients[0], 1))?;
    ada_runtime.block_on(ada.stop());
    Ok(())
}

/// Publishes that this member offers `service`. The offer is valid until the member's process ends.
async fn offer(client: &Client, service: &str) -> Result<(), Failure> {
    let status = client.status().await?;
    let value = format!("{} {service}", status.generation);
    let set = WriteOp::Set { key: format!("{PREFIX}{}", status.name), value: value.as_str().into() };
    client
        .write(&WriteRequest { ops: vec![set.into()], wait: Some(Wait::All), timeout_ms: Some(10_000) })
        .await?;
    Ok(())
}

/// The services of live members, one line each.
async fn live_services(client: &Client) -> Result<Vec<String>, Failure> {
    let members = client.members().await?.members;
    let mut offers = Vec::new();
    let query = KeysQuery { pattern: Some(format!("{PREFIX}*")), ..KeysQuery::default() };
    for row in client.keys(&query).await?.keys {
        let Content::Register { value, .. } = client.cell(&row.key, &CellQuery::default()).await?.content
        else {
            continue;
        };
        let Some((generation, service)) = value.as_text().and_then(|text| text.split_once(' ')) else {
            continue;
        };
        let name = &row.key[PREFIX.len()..];
        let is_there = members.iter().any(|member| {
            member.name == name
                && member.state == MemberState::Alive
                && member.generation.to_string() == generation
        });
        if is_there {
            offers.push(format!("  {name} offers {service}"));
        }
    }
    Ok(offers)
}

/// Waits until `client` sees the member `name` in `state`.
async fn wait_for_state(client: &Client, name: &str, state: MemberState) -> Outcome<()> {
    let deadline = Instant::now() + TIMEOUT;
    while !client.members().await?.members.iter().any(|m| m.name == name && m.state == state) {
        if Instant::now() > deadline {
            return Err(format!("{name} does not become {state}").into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until exactly `count` services are on offer, and prints them.
async fn wait_and_print_services(client: &Client, count: usize) -> Outcome<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let offers = live_services(client).await?;
        if offers.len() == count {
            println!("{}", offers.join("\n"));
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("{} offer something, not {count}", offers.len()).into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
