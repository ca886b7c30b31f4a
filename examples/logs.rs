//! The events of two members in the log of your program, through `tracing`.
//!
//! ```console
//! $ cargo run --example logs
//! $ RUST_LOG=chinwag::membership=debug cargo run --example logs
//! ```

use chinwag::{Node, Wait};
use std::time::Duration;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::prelude::*;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Install the subscriber first, because each node opens its span when it starts.
    let filter: Targets = std::env::var("RUST_LOG").as_deref().unwrap_or("chinwag=info").parse()?;
    tracing_subscriber::fmt().with_max_level(LevelFilter::TRACE).finish().with(filter).init();

    let dir = std::env::temp_dir().join(format!("chinwag-logs-{}", std::process::id()));
    let member = |name: &str| Node::builder(dir.join(name)).name(name).listen("127.0.0.1:0");
    let ada = member("ada").create("demo").start().await?;
    let bob = member("bob").join(ada.invite().await?).start().await?;
    bob.wait_until_in_sync(TIMEOUT).await?;

    // ada logs `write.local`, and bob logs `write.received`.
    ada.set("greeting", "hello").wait(Wait::All).timeout(TIMEOUT).await?;

    bob.stop().await;
    ada.stop().await;
    Ok(std::fs::remove_dir_all(dir)?)
}
