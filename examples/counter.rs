//! Concurrent increments during a partition: two members count independently, and the sum is exact.
//!
//! Shows what an acknowledgement means, and what a counter is. Ada accepts increments while bob is away, and bob accepts
//! others while ada is away. Each increment is acknowledged once it is durable on the member that accepted it. When the
//! two reconnect, every acknowledged increment counts once. In a register, one value would have overwritten the other; a
//! *counter* keeps one sum per run of each writer and adds them up.
//!
//! ```console
//! $ cargo run --example counter
//! ```

#![allow(clippy::print_stdout, reason = "an example shows what it does")]

mod common;

use chinwag_base::Key;
use chinwag_daemon::{Handle, KeyContent, Op, Wait};
use std::error::Error;
use std::time::{Duration, Instant};

type Outcome<T> = Result<T, Box<dyn Error>>;

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::main]
async fn main() -> Outcome<()> {
    let dir = tempfile::tempdir()?;
    let dir = dir.path();
    let visits: Key = "visits".parse()?;

    let ada = common::start(dir, "ada", None).await?;
    let bob = common::start(dir, "bob", Some(&ada)).await?;
    increment(&ada, &visits, 10).await?;
    increment(&bob, &visits, 10).await?;
    wait_for_sum_on_both(&ada, &bob, &visits, 20).await?;
    println!("together: 20 increments, and both count 20");

    // The partition: ada and bob never run at the same time, so they can't exchange writes.
    bob.stop().await;
    increment(&ada, &visits, 300).await?;
    println!("bob is away: ada acknowledges 300, and counts {}", read_counter(&ada, &visits).await?);
    ada.stop().await;
    let bob = common::start(dir, "bob", None).await?;
    increment(&bob, &visits, 200).await?;
    println!("ada is away: bob acknowledges 200, and counts {}", read_counter(&bob, &visits).await?);

    // End the partition: restart ada, so that both members run.
    let begun = Instant::now();
    let ada = common::start(dir, "ada", None).await?;
    wait_for_sum_on_both(&ada, &bob, &visits, 520).await?;
    println!("they meet: both count 520");
    println!("(it took {} ms, with the start of ada's daemon)", begun.elapsed().as_millis());

    bob.stop().await;
    ada.stop().await;
    Ok(())
}

/// Increments `times` times, waiting for each acknowledgement.
async fn increment(member: &Handle, key: &Key, times: usize) -> Outcome<()> {
    for _ in 0..times {
        // Wait for this member only, because the other member may be away.
        member.write(vec![Op::Increment { key: key.clone(), by: 1 }], Wait::Local, TIMEOUT).await?;
    }
    Ok(())
}

async fn read_counter(member: &Handle, key: &Key) -> Outcome<i128> {
    match member.get(key).await? {
        Some(KeyContent::Counter(sum)) => Ok(sum),
        None => Ok(0),
        other => Err(format!("{key} holds {other:?}").into()),
    }
}

/// Waits until the counter is `sum` on both members, and checks that it never exceeds `sum` on either.
async fn wait_for_sum_on_both(ada: &Handle, bob: &Handle, key: &Key, sum: i128) -> Outcome<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let counts = (read_counter(ada, key).await?, read_counter(bob, key).await?);
        if counts == (sum, sum) {
            return Ok(());
        }
        if counts.0 > sum || counts.1 > sum || Instant::now() > deadline {
            return Err(format!("they count {counts:?}, and {sum} were acknowledged").into());
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
