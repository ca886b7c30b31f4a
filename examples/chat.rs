//! A chat room between terminals or machines. It keeps its history, and works while the others are offline.
//!
//! The room is a set, because adds of different elements never conflict; of two concurrent `set`s only one
//! value would be shown. Each element starts with the time, so the sorted elements are the history.
//!
//! ```console
//! $ cargo run --example chat -- ./ada           creates the room, and prints an invite
//! $ cargo run --example chat -- ./bob INVITE    joins it; later starts need no invite
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use chinwag::{AppliedOp, Bytes, Node, WatchItem};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::UNIX_EPOCH;
use tokio::sync::mpsc;

const ROOM: &str = "chat/room";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let data = PathBuf::from(args.next().ok_or("usage: chat DIRECTORY [INVITE]")?);
    let name = data.file_name().ok_or("the directory's name is your name")?.to_string_lossy();
    let builder = Node::builder(&data).name(name);
    let node = match args.next() {
        Some(invite) => builder.join(invite).start().await?,
        None => builder.create("chat").start().await?,
    };
    // Only the room's creator is an admin, and may invite.
    if let Ok(invite) = node.invite().uses(10).await {
        println!("(others join with {invite})");
    }

    // The watch begins with the history, so no message falls between reading and watching.
    let mut room = node.watch(ROOM).current().await?;
    let mut lines = typed_lines();
    let mut shown = BTreeSet::new();
    loop {
        tokio::select! {
            line = lines.recv() => {
                let Some(line) = line else { break };
                let message = format!("{} {}: {line}", UNIX_EPOCH.elapsed()?.as_millis(), node.name());
                node.sadd(ROOM, message).await?;
            }
            item = room.next() => {
                let Some(item) = item else { break };
                // A message that arrives during the start may be both in the history and in a change.
                messages(item?).into_iter().filter(|message| shown.insert(message.clone())).for_each(print);
            }
        }
    }
    node.stop().await;
    Ok(())
}

fn messages(item: WatchItem) -> Vec<Bytes> {
    match item {
        WatchItem::Cell(room) => room.content.elements().unwrap_or_default().to_vec(),
        WatchItem::Change(chinwag::Change { what: AppliedOp::Add { value }, .. }) => vec![value],
        _ => Vec::new(),
    }
}

/// Prints a message without its time, and without control characters, which must not reach a terminal.
fn print(message: Bytes) {
    let (_time, text) = message.as_text().and_then(|text| text.split_once(' ')).unwrap_or_default();
    println!("{}", text.replace(char::is_control, ""));
}

/// Reads standard input on a thread, because such a read can't be cancelled.
fn typed_lines() -> mpsc::Receiver<String> {
    let (sender, lines) = mpsc::channel(16);
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).try_for_each(|line| sender.blocking_send(line))
    });
    lines
}
