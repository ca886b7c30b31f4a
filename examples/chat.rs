//! A chat room on a shared set: each message is an element, so simultaneous messages are both kept.
//!
//! Shows the API client over a daemon's Unix socket: finding a daemon of this user, adding to a set, and watching a
//! key. The room is a set, because of two concurrent writes to a *register* only one is shown, while adds of different
//! elements never conflict. Each element starts with the time, so that sorted elements are in order.
//!
//! ```console
//! $ cargo run --example chat -- --demo     two members in this program talk to each other
//! $ cargo run --example chat -- alpha      talk through the daemon alpha, such as one of `chinwag lab 3`
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

mod common;

use chinwag_api::runtime::Runtime;
use chinwag_api::{AppliedOp, CellQuery, Client, Content, Kind, WatchItem, WriteOp, WriteRequest};
use std::error::Error;
use std::io::{IsTerminal as _, stdin};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::mpsc;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// The key of the room.
const ROOM: &str = "chat/room";

#[tokio::main]
async fn main() -> Outcome<()> {
    match std::env::args().nth(1).as_deref() {
        Some("--demo") => demo().await,
        name => {
            let (name, client) = daemon(name)?;
            talk(&name, &client).await
        }
    }
}

/// Finds this user's running daemon called `name`, or the only running daemon if no name is given.
fn daemon(name: Option<&str>) -> Outcome<(String, Client)> {
    let mut live = Runtime::of_user().list()?.live;
    live.retain(|entry| name.is_none_or(|name| entry.name.as_str() == name));
    match live.as_slice() {
        [entry] => Ok((entry.name.to_string(), Client::new(&entry.socket))),
        [] => Err("no such daemon runs; try: chinwag lab 3, and then: --example chat -- alpha".into()),
        _ => Err("several daemons run; say the name of one".into()),
    }
}

/// Sends typed lines and shows received messages, until standard input ends.
async fn talk(name: &str, client: &Client) -> Outcome<()> {
    // Watch before reading: a message sent in between is shown twice instead of being missed.
    let mut watch = client.watch(Some(ROOM)).await?;
    for message in history(client).await? {
        println!("{}", format_message(&message));
    }
    if stdin().is_terminal() {
        println!("(you are {name}; type and press return, end with Ctrl-D)");
    }
    // A thread, because a read from standard input can't be cancelled.
    let (typed, mut lines) = mpsc::channel(16);
    std::thread::spawn(move || {
        for line in stdin().lines().map_while(Result::ok) {
            if typed.blocking_send(line).is_err() {
                break;
            }
        }
    });
    loop {
        tokio::select! {
            line = lines.recv() => match line {
                Some(line) if line.trim().is_empty() => {}
                Some(line) => send(client, name, &line).await?,
                None => return Ok(()),
            },
            item = watch.next() => {
                if let Some(message) = added_message(item?) {
                    println!("{}", format_message(&message));
                }
            }
        }
    }
}

/// Adds a message to the room.
async fn send(client: &Client, name: &str, text: &str) -> Outcome<()> {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
    let message = format!("{now_ms} {name}: {text}");
    let add = WriteOp::Add { key: ROOM.into(), elements: vec![message.as_str().into()] };
    client.write(&WriteRequest { ops: vec![add.into()], ..WriteRequest::default() }).await?;
    Ok(())
}

/// All messages so far, in order: a set's elements come sorted.
async fn history(client: &Client) -> Outcome<Vec<String>> {
    match client.cell(ROOM, &CellQuery::default()).await {
        Ok(cell) => match cell.content {
            Content::Set { elements } => {
                Ok(elements.iter().filter_map(|e| e.as_text().map(str::to_owned)).collect())
            }
            other => Err(format!("{ROOM} is a {}, not a set", other.kind()).into()),
        },
        Err(failure) if failure.kind == Kind::NoSuchKey => Ok(Vec::new()),
        Err(failure) => Err(failure.into()),
    }
}

/// Returns the chat message that a watch item adds to the room, if any.
fn added_message(item: WatchItem) -> Option<String> {
    match item {
        WatchItem::Change(change) => match change.what {
            AppliedOp::Add { value } => value.as_text().map(str::to_owned),
            _ => None,
        },
        WatchItem::Ready(_) | WatchItem::Reset(_) | WatchItem::Cell(_) => None,
    }
}

/// Formats a message for display: strips its timestamp, and control characters, which must not reach a terminal.
fn format_message(message: &str) -> String {
    let text = message.split_once(' ').map_or(message, |(_, text)| text);
    text.chars().filter(|c| !c.is_control()).collect()
}

/// Runs two members and prints bob's view of the room.
async fn demo() -> Outcome<()> {
    let dir = tempfile::tempdir()?;
    let ada = common::start(dir.path(), "ada", None).await?;
    let bob = common::start(dir.path(), "bob", Some(&ada)).await?;
    let (adas, bobs) = (common::client(dir.path(), "ada"), common::client(dir.path(), "bob"));
    let mut watch = bobs.watch(Some(ROOM)).await?;

    send(&adas, "ada", "is anybody here?").await?;
    receive(&mut watch, 1).await?;
    send(&bobs, "bob", "I am").await?;
    receive(&mut watch, 1).await?;
    println!("(both speak at once)");
    let (a, b) = tokio::join!(send(&adas, "ada", "lunch?"), send(&bobs, "bob", "lunch?"));
    a?;
    b?;
    receive(&mut watch, 2).await?;

    // Wait until ada has all four messages too, in whatever order they arrive.
    while history(&adas).await?.len() < 4 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    println!("ada and bob hold the same room: {}", history(&adas).await? == history(&bobs).await?);
    bob.stop().await;
    ada.stop().await;
    Ok(())
}

/// Prints the next `messages` messages as they arrive.
async fn receive(watch: &mut chinwag_api::client::Watch, messages: usize) -> Outcome<()> {
    let mut received = 0;
    while received < messages {
        if let Some(message) = added_message(watch.next().await?) {
            println!("{}", format_message(&message));
            received += 1;
        }
    }
    Ok(())
}
