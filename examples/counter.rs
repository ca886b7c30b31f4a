//! Increments during a partition: two members count independently, and the sum is exact.
//!
//! Ada accepts increments while bob is away, and bob accepts others while ada is away. When the two meet
//! again, every increment counts once. With `set`, one value would have overwritten the other; a *counter*
//! keeps one sum for each writer and adds them up.
//!
//! ```console
//! $ cargo run --example counter
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use chinwag::Node;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = std::env::temp_dir().join(format!("chinwag-counter-{}", std::process::id()));
    // All members run on this machine, so they need neither the local network nor its router.
    let member = |name: &str| {
        Node::builder(dir.join(name)).name(name).listen("127.0.0.1:0").mdns(false).port_mapping(false)
    };

    let ada = member("ada").create("demo").start().await?;
    let bob = member("bob").join(ada.invite().await?).start().await?;
    visit(&ada, 10).await?;
    visit(&bob, 10).await?;
    bob.wait_until_in_sync(TIMEOUT).await?;
    println!("together: ada counts {}, and bob {}", visits(&ada).await?, visits(&bob).await?);

    // The partition: ada and bob never run at the same time, so they can't exchange writes.
    bob.stop().await;
    visit(&ada, 30).await?;
    println!("bob is away: ada adds 30, and counts {}", visits(&ada).await?);
    ada.stop().await;
    let bob = member("bob").start().await?;
    visit(&bob, 20).await?;
    println!("ada is away: bob adds 20, and counts {}", visits(&bob).await?);

    // Both have restarted on new ports, so an invite tells bob where ada is.
    // Members with a fixed port reconnect by themselves.
    let ada = member("ada").start().await?;
    bob.join(ada.invite().await?).await?;
    ada.wait_until_in_sync(TIMEOUT).await?;
    println!("they meet: ada counts {}, and bob {}", visits(&ada).await?, visits(&bob).await?);

    bob.stop().await;
    ada.stop().await;
    Ok(std::fs::remove_dir_all(dir)?)
}

/// Increments the counter `times` times. Each increment is durable on this member when it returns.
async fn visit(member: &Node, times: usize) -> chinwag::Result<()> {
    for _ in 0..times {
        member.incr("visits", 1).await?;
    }
    Ok(())
}

async fn visits(member: &Node) -> chinwag::Result<i128> {
    Ok(member.get("visits").await?.and_then(|visits| visits.count()).unwrap_or(0))
}
