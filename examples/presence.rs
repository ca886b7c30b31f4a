//! Service discovery: each member offers a service in an *ephemeral* key,
//! which disappears with the member's process.
//!
//! A member that stops or crashes needs no clean-up.
//! The others notice it, and their watches report the key as deleted.
//!
//! ```console
//! $ cargo run --example presence
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use chinwag::{AppliedOp, Node, Watch, WatchItem};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = std::env::temp_dir().join(format!("chinwag-presence-{}", std::process::id()));
    let member = |name: &str| Node::builder(dir.join(name)).name(name).listen("127.0.0.1:0");

    let ada = member("ada").create("demo").start().await?;
    let invite = ada.invite().uses(2).await?;
    // Bob has his own runtime, so that he can end like a killed process: with all his tasks and sockets.
    let bobs_runtime = Runtime::new()?;
    let bob = bobs_runtime.spawn(member("bob").join(&invite).start()).await??;
    let cleo = member("cleo").join(&invite).start().await?;

    ada.set("services/web", "ada:8080").ephemeral().await?;
    bob.set("services/db", "bob:5432").ephemeral().await?;
    cleo.set("services/mail", "cleo:25").ephemeral().await?;
    cleo.wait_until_in_sync(TIMEOUT).await?;

    println!("ada finds:");
    let mut services = ada.watch("services/*").current().await?;
    while let WatchItem::Cell(service) = services.next().await.expect("only an error ends a watch")? {
        println!("  {} at {}", service.key, service.content.text().unwrap_or_default());
    }

    println!("bob crashes");
    let crashed = Instant::now();
    tokio::task::spawn_blocking(move || bobs_runtime.shutdown_timeout(TIMEOUT)).await?;
    // Dropping the node before its runtime would notify the other members.
    drop(bob);
    println!("  {} is gone", next_deleted(&mut services).await?);
    println!("(after {} ms)", crashed.elapsed().as_millis());

    println!("cleo stops");
    cleo.stop().await;
    println!("  {} is gone", next_deleted(&mut services).await?);

    ada.stop().await;
    Ok(std::fs::remove_dir_all(dir)?)
}

/// Waits until a watched key is deleted, and returns that key.
async fn next_deleted(watch: &mut Watch) -> chinwag::Result<String> {
    loop {
        if let WatchItem::Change(change) = watch.next().await.expect("only an error ends a watch")?
            && change.what == (AppliedOp::Del {})
        {
            return Ok(change.key);
        }
    }
}
