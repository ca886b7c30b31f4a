//! A file shared by its hash: the member that added it may leave, and every byte read is verified.
//!
//! Shows content addressing in the DHT. A file is split into chunks, each a *blob* named by the SHA-256 of its bytes; a
//! manifest lists them, and the manifest's own hash names the file. So the name identifies the content, not a place:
//! any member finds the owners by it, and can read the chunks from any of them without trusting it. Equal bytes give
//! equal names, without a central list; one changed byte gives another name.
//!
//! ```console
//! $ cargo run --example file                 bytes that are made up
//! $ cargo run --example file -- README.md    a file of yours
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

mod common;

use chinwag_api::client::file;
use chinwag_api::{Client, DhtAdded, DhtBlobQuery};
use std::error::Error;
use std::time::Duration;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// Length of the generated file: four chunks, the last one not full.
const GENERATED_BYTES: u64 = 1_000_000;

#[tokio::main]
async fn main() -> Outcome<()> {
    let bytes = match std::env::args_os().nth(1) {
        Some(path) => std::fs::read(path)?,
        None => (0..GENERATED_BYTES).map(|i| (i * i / 1_000) as u8).collect(),
    };

    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let ada = common::start(dir, "ada", None).await?;
    let bob = common::start(dir, "bob", Some(&ada)).await?;
    let cleo = common::start(dir, "cleo", Some(&ada)).await?;
    let [adas, bobs, cleos] = ["ada", "bob", "cleo"].map(|name| common::client(dir, name));
    for client in [&adas, &bobs, &cleos] {
        // The member that joined last may not know the other members yet.
        while client.status().await?.members.alive < 3 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    // Returns when each blob is durable on a majority of its owners.
    let added = add(&adas, &bytes).await?;
    println!(
        "ada adds {} bytes as {} blobs and {} that lists them",
        added.bytes, added.chunks, added.manifests
    );
    println!("its name is {}", added.hash);

    ada.stop().await;
    println!("ada stops");
    let mut read = Vec::new();
    let written = file::cat(&bobs, added.hash, &mut read, false, None, |_, _| {}).await?;
    println!("bob reads {} bytes by that name, and they are ada's: {}", written.bytes, read == bytes);

    let again = add(&cleos, &bytes).await?;
    println!("cleo adds the same bytes, and the name is the same: {}", again.hash == added.hash);
    read.push(b'!');
    let other = add(&cleos, &read).await?;
    println!("one byte more, and the name is the same: {}", other.hash == added.hash);

    cleo.stop().await;
    bob.stop().await;
    Ok(())
}

/// Adds bytes as a file that expires after an hour.
async fn add(client: &Client, mut bytes: &[u8]) -> Outcome<DhtAdded> {
    let query = DhtBlobQuery { ttl_ms: Some(3_600_000), ..DhtBlobQuery::default() };
    Ok(file::add(client, &mut bytes, &query, |_| {}).await?)
}
