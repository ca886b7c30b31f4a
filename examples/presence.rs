//! Presence: each running copy of this program announces its address, and keeps a list of all running copies.
//!
//! Each copy writes its address to an *ephemeral* key, which exists only while its writer runs. So a copy
//! that stops or crashes needs no clean-up: the other members notice it, and their watches report the key as
//! deleted. If it was only asleep or cut off, the key returns by itself.
//!
//! Run it in two terminals, or on two machines. Then end one copy with Ctrl-C or `kill -9`.
//!
//! ```console
//! $ cargo run --example presence -- ./ada ada:8080           creates the overlay, and prints an invite
//! $ cargo run --example presence -- ./bob bob:8080 INVITE    joins it; later starts need no invite
//! ```
//!
//! To use it in your program, copy `announce` and `follow`, and replace `show`.

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use chinwag::{AppliedOp, Bytes, Node, WatchItem};
use std::collections::BTreeMap;
use std::path::PathBuf;

const USAGE: &str = "usage: presence DIRECTORY ADDRESS [INVITE]";

/// The beginning of each copy's key. As a pattern, it matches all those keys.
const PREFIX: &str = "online/";

/// The address of each running copy, by its key.
type Online = BTreeMap<String, Bytes>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let data = PathBuf::from(args.next().ok_or(USAGE)?);
    let address = args.next().ok_or(USAGE)?;
    let name = data.file_name().ok_or("the directory's name is the member's name")?.to_string_lossy();
    let builder = Node::builder(&data).name(name);
    let node = match args.next() {
        Some(invite) => builder.join(invite).start().await?,
        None => builder.create("presence").start().await?,
    };
    // Only the overlay's creator is an admin, and may invite.
    if let Ok(invite) = node.invite().uses(10).await {
        println!("(others join with {invite})");
    }

    announce(&node, &address).await?;
    tokio::select! {
        result = follow(&node, show) => result?,
        result = tokio::signal::ctrl_c() => result?,
    }
    // This notifies the other members, so they needn't wait for their failure detectors.
    node.stop().await;
    Ok(())
}

/// Publishes `address` for as long as `node` runs. Call it after each start.
///
/// The key ends with the member's name, so give each copy a name of its own.
async fn announce(node: &Node, address: &str) -> chinwag::Result<()> {
    node.set(format!("{PREFIX}{}", node.name()), address).ephemeral().await?;
    Ok(())
}

/// Calls `on_change` with the running copies: once at the start, and then after each change.
async fn follow(node: &Node, mut on_change: impl FnMut(&Online)) -> chinwag::Result<()> {
    let mut online = Online::new();
    let mut is_complete = false;

    // With `current`, the watch begins with a `Cell` for each key that exists, and then `Ready`.
    let mut watch = node.watch(PREFIX).current().await?;
    while let Some(item) = watch.next().await {
        match item? {
            WatchItem::Cell(current) => {
                if let Some(address) = current.content.value() {
                    online.insert(current.key, address.clone());
                }
            }
            WatchItem::Ready => is_complete = true,
            WatchItem::Change(change) => match change.what {
                AppliedOp::Set { value } | AppliedOp::Merge { value } => {
                    online.insert(change.key, value);
                }
                // The key was deleted, or has become another type, such as a counter.
                _ => {
                    online.remove(&change.key);
                }
            },
            // This loop was too slow and has missed changes, so the watch begins again.
            WatchItem::Reset => {
                online.clear();
                is_complete = false;
            }
            // A later release may add other items.
            _ => continue,
        }

        if is_complete {
            on_change(&online);
        }
    }
    Ok(())
}

fn show(online: &Online) {
    let mut copies = Vec::new();
    for (key, address) in online {
        let name = key.trim_start_matches(PREFIX);
        // Any member can write a value, so its control characters must not reach the terminal.
        let address = address.as_text().unwrap_or_default().escape_debug();
        copies.push(format!("{name} at {address}"));
    }
    println!("online: {}", copies.join(", "));
}
