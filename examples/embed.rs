//! Two members of an overlay inside one program, as in a service that needs shared state without a server.
//!
//! Shows the embedding API: a data directory, `Daemon::start`, an invite, a write that waits for the other member, a
//! counter that both increment at once, and a graceful end.
//!
//! ```console
//! $ cargo run --release --example embed
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

use chinwag_base::Key;
use chinwag_daemon::config::{InviteSource, Listen};
use chinwag_daemon::{Config, Daemon, KeyContent, Op, Wait};
use std::error::Error;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let here: Listen = "127.0.0.1:0".parse()?;

    // The first member creates the overlay in its data directory, before its daemon starts.
    let ada = Config { listen: vec![here], ..Config::new(dir.path().join("ada"), "ada".parse()?) };
    chinwag_daemon::init_overlay(&ada.data, "demo".parse()?, true)?;
    let ada = Daemon::start(ada).await?;

    // The second member joins with an invite, as a standalone daemon would.
    let invite = ada.invite(1, Duration::from_secs(60)).await?;
    let bob = Config {
        listen: vec![here],
        join: Some(InviteSource::Invite(invite)),
        ..Config::new(dir.path().join("bob"), "bob".parse()?)
    };
    let bob = Daemon::start(bob).await?;
    while ada.members().await?.alive < 2 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    // The write waits for two members, so it is durable on ada and on bob when the call returns.
    let greeting = Op::Set { key: "greeting".parse()?, value: b"hello".to_vec().try_into()? };
    let written = ada.write(vec![greeting], Wait::Count(2), TIMEOUT).await?;
    println!("greeting is on {} of {} members after {:?}", written.holders, written.of, written.after);
    match bob.get(&"greeting".parse()?).await? {
        Some(KeyContent::Register { value, .. }) => println!("bob reads {value:?}"),
        other => return Err(format!("bob reads {other:?}").into()),
    }

    // Both members increment at the same time, and neither increment is lost.
    let visits: Key = "visits".parse()?;
    let visit = || vec![Op::Increment { key: visits.clone(), by: 1 }];
    let (a, b) = tokio::join!(
        ada.write(visit(), Wait::All, TIMEOUT), //
        bob.write(visit(), Wait::All, TIMEOUT)
    );
    a?;
    b?;
    match ada.get(&visits).await? {
        Some(KeyContent::Counter(2)) => println!("ada counts 2 visits"),
        other => return Err(format!("ada counts {other:?}").into()),
    }

    bob.stop().await;
    ada.stop().await;
    Ok(())
}
