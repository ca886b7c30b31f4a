//! Two members of an overlay inside one program: create, invite, join, write, read, and follow the members.
//!
//! ```console
//! $ cargo run --example embed
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use chinwag::{MemberEvent, Node, Wait};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let dir = std::env::temp_dir().join(format!("chinwag-embed-{}", std::process::id()));
    // All members run on this machine, so they need neither the local network nor its router.
    let member = |name: &str| {
        Node::builder(dir.join(name)).name(name).listen("127.0.0.1:0").mdns(false).port_mapping(false)
    };

    let ada = member("ada").create("demo").start().await?;
    let bob = member("bob").join(ada.invite().await?).start().await?;
    bob.wait_until_in_sync(TIMEOUT).await?;

    // The write returns when it is on the disks of both members, so bob's next read shows it.
    let reply = ada.set("greeting", "hello").wait(Wait::All).timeout(TIMEOUT).await?;
    println!("greeting is on {} of {} members after {:.0?}", reply.holders, reply.members, reply.elapsed);
    let greeting = bob.get("greeting").await?.ok_or("bob has no greeting")?;
    println!("bob reads {:?}", greeting.text().unwrap_or_default());

    // Both members increment at the same time, and neither increment is lost.
    tokio::try_join!(ada.incr("visits", 1).into_future(), bob.incr("visits", 1).into_future())?;
    ada.wait_until_in_sync(TIMEOUT).await?;
    let visits = ada.get("visits").await?.and_then(|visits| visits.count());
    println!("ada counts {} visits", visits.unwrap_or(0));
    println!("the keys are {:?}", bob.keys("*").await?);

    // A member that stops notifies the others, so they needn't wait for their failure detectors.
    let mut events = ada.member_events();
    bob.stop().await;
    while let Some(event) = events.next().await {
        if let MemberEvent::Stopped { name, .. } | MemberEvent::Down { name, .. } = event? {
            println!("ada sees that {name} is offline");
            break;
        }
    }

    ada.stop().await;
    Ok(std::fs::remove_dir_all(dir)?)
}
