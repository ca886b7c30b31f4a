//! DHT records on real daemons: written through one member and read through another,
//! with members killed in between.

use chinwag_api::{
    BlobHash, Bytes, Content, DhtCellQuery, DhtKind, DhtOp, DhtRecordsQuery, DhtResponse, DhtRow, DhtWrite,
    Kind, MemberState,
};
use chinwag_base::limits::BLOB_BYTES_MAX;
use chinwag_harness::random::random_bytes;
use chinwag_harness::settings::is_long_run;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, register, wait_converged};
use std::path::Path;
use std::time::Instant;

/// Maximum number of concurrent requests.
const CONCURRENCY: usize = 16;

async fn put(daemon: &Daemon, key: &str, value: &str) {
    let op = DhtOp::Set { value: value.into() };
    let put = daemon.client.dht_write(&DhtWrite::new(key, op)).await;
    put.unwrap_or_else(|e| panic!("{} does not put {key}: {e}", daemon.name));
}

async fn get(daemon: &Daemon, key: &str) -> Result<Content, Kind> {
    let cell = daemon.client.dht_cell(key, &DhtCellQuery::default()).await;
    cell.map(|cell| cell.content).map_err(|failure| failure.kind)
}

async fn local_records(daemon: &Daemon) -> Vec<DhtRow> {
    let mut query = DhtRecordsQuery::default();
    let mut rows = Vec::new();
    loop {
        let page = daemon.client.dht_records(&query).await.unwrap();
        rows.extend(page.records);
        match page.next {
            Some(next) => query.cursor = Some(next),
            None => return rows,
        }
    }
}

/// The peak resident memory of a process.
fn peak_memory_bytes(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    line.and_then(|l| l.trim().trim_end_matches(" kB").parse().ok()).map_or(0, |kib: u64| kib * 1024)
}

#[tokio::test]
async fn record_put_on_one_member_is_readable_on_all() {
    let env = TestEnv::new();
    let daemons = env.overlay(["alpha", "beta", "gamma"]).await;
    for daemon in &daemons {
        daemon.wait_connected().await;
    }
    for writer in &daemons {
        let key = format!("from/{}", writer.name);
        put(writer, &key, "hello").await;
        for reader in &daemons {
            assert_eq!(get(reader, &key).await, Ok(register("hello")), "{} reads {key}", reader.name);
        }
    }
    let output = env.run("-n alpha dht put app/config blue --wait 3 --trace").await.exits(0);
    assert!(output.out.starts_with("app/config = \"blue\" · on 3 of 3 owners after "), "{output:?}");
    assert_eq!(output.err.matches("stored").count(), 3, "{output:?}");
    assert_eq!(env.run("-n gamma dht get app/config").await.exits(0).out, "blue");

    // A put through another member replaces the value.
    env.run("-n alpha dht put fruit apple --wait 3").await.exits(0);
    env.run("-n beta dht put fruit pear").await.exits(0);
    assert_eq!(env.run("-n gamma dht get fruit").await.exits(0).out, "pear");

    // `dht find` lists the owners of a record.
    let output = env.run("-n beta dht find app/config").await.exits(0);
    assert!(output.out.starts_with("app/config is on 3 of 3 owners: "), "{output:?}");
    let output = env.run("-n beta dht find app/config --trace").await.exits(0);
    assert_eq!((output.out.matches("holds").count(), output.out.lines().count()), (3, 5), "{output:?}");
    let json = env.run("-n beta dht find app/config --json").await.exits(0).json();
    assert_eq!(json["record"], "/chinwag/cell/app/config");
    let ranks: Vec<u64> =
        json["asked"].as_array().unwrap().iter().map(|a| a["rank"].as_u64().unwrap()).collect();
    assert_eq!(ranks, [0, 1, 2]);
    let output = env.run("-n alpha dht ls app/").await.exits(0);
    assert!(output.out.lines().nth(1).unwrap().ends_with("app/config"), "{output:?}");
    // A put returns after a majority, which needn't include alpha.
    eventually("alpha stores all records", async || {
        let output = env.run("-n alpha status").await.exits(0);
        ensure(output.out.contains("dht      3 members can own records · 5 records here"), || {
            output.out.clone()
        })
    })
    .await;

    // A deleted record is absent on every member.
    env.run("-n gamma dht del app/config --wait 3").await.exits(0);
    for daemon in &daemons {
        assert_eq!(get(daemon, "app/config").await, Err(Kind::NoSuchKey), "{}", daemon.name);
    }
    env.run("-n alpha dht find app/config").await.exits(1);
    let repeated = env.run("-n alpha dht del app/config").await.exits(0);
    assert_eq!(repeated.out, "app/config does not exist · nothing changed\n");
    env.run("-n alpha dht get from/alpa")
        .await
        .exits(1)
        .assert_stderr("try: chinwag -n alpha dht get from/alpha");
    // Among many long keys only a few are compared, and those must be the nearest.
    let long_key = |number: usize| format!("{number:02}/{}", "k".repeat(200));
    for number in 0..20 {
        env.run(&format!("-n alpha dht put {} v", long_key(number))).await.exits(0);
    }
    for number in [3, 11, 17] {
        let output = env.run(&format!("-n alpha dht get {}x", long_key(number))).await.exits(1);
        output.assert_stderr(&format!("dht get {}\n", long_key(number)));
    }
    env.run("-n alpha dht put k v --wait 9").await.exits(2);
}

#[tokio::test]
async fn concurrent_puts_are_both_kept() {
    let env = TestEnv::new();
    let [alpha, beta] = env.overlay(["alpha", "beta"]).await;

    // If one put completes before the other starts, they aren't concurrent, so retry with another key.
    for n in 0..100 {
        let key = format!("k{n}");
        tokio::join!(put(&alpha, &key, "one"), put(&beta, &key, "two"));
        let query = DhtCellQuery { siblings: true, ..DhtCellQuery::default() };
        let cell = alpha.client.dht_cell(&key, &query).await.unwrap();
        let Content::Register { siblings, value } = cell.content else { panic!("{cell:?}") };
        if siblings.len() < 2 {
            continue;
        }

        let mut origins: Vec<&str> = siblings.iter().map(|s| s.origin.as_str()).collect();
        origins.sort_unstable();
        assert_eq!(origins, ["alpha", "beta"]);
        assert_eq!(siblings[0].value, value, "the winner first");

        // A put that has seen both siblings replaces both.
        put(&beta, &key, "three").await;
        let cell = beta.client.dht_cell(&key, &query).await.unwrap();
        let Content::Register { siblings, .. } = cell.content else { panic!("{cell:?}") };
        let values: Vec<&Bytes> = siblings.iter().map(|s| &s.value).collect();
        assert_eq!(values, [&Bytes::from("three")]);
        return;
    }

    panic!("of 100 pairs of puts none was concurrent");
}

/// A program may send many requests without waiting for replies; the CLI never does.
#[tokio::test]
#[ignore = "slow"]
async fn every_request_of_a_burst_succeeds() {
    // Each request has only the daemon's default timeout, so this needs an idle machine.
    let env = TestEnv::new();
    let daemons = env.overlay(["alpha", "beta", "gamma"]).await;
    const BURST: usize = 400;
    let client = &daemons[0].client;
    for reads in [false, true] {
        let mut burst = tokio::task::JoinSet::new();
        for n in 0..BURST {
            let client = client.clone();
            let key = format!("burst/{n}");
            burst.spawn(async move {
                if reads {
                    client.dht_cell(&key, &DhtCellQuery::default()).await.err()
                } else {
                    let op = DhtOp::Set { value: "x".into() };
                    client.dht_write(&DhtWrite::new(key, op)).await.err()
                }
            });
        }
        let failed: Vec<_> = burst.join_all().await.into_iter().flatten().collect();
        assert!(failed.is_empty(), "reads: {reads}, {} of {BURST} failed: {}", failed.len(), failed[0]);
    }
}

#[tokio::test]
async fn a_single_member_stores_records() {
    let env = TestEnv::new();
    let mut alpha = env.start_founder("alpha").await;
    env.run("dht put k v").await.exits(0).out.contains("on 1 of 1 owner").then_some(()).unwrap();
    let hash = alpha.client.dht_put_blob(b"hello".to_vec(), &Default::default()).await.unwrap().hash;
    assert_eq!(hash, BlobHash::of(b"hello"));
    let too_large = vec![0; BLOB_BYTES_MAX + 1];
    let refused = alpha.client.dht_put_blob(too_large, &Default::default()).await.unwrap_err();
    assert_eq!(refused.kind, Kind::TooLarge);
    let expiring = DhtWrite { ttl_ms: Some(1), ..DhtWrite::new("short", DhtOp::Set { value: "v".into() }) };
    let _ = alpha.client.dht_write(&expiring).await;
    eventually("it expires", async || {
        let found = get(&alpha, "short").await;
        ensure(found == Err(Kind::NoSuchKey), || format!("{found:?}"))
    })
    .await;
    alpha.kill_9();
    alpha.restart().await;
    assert_eq!(get(&alpha, "k").await, Ok(register("v")));
    assert_eq!(alpha.client.dht_blob(hash, None).await.unwrap(), b"hello");
    assert_eq!(alpha.client.dht_blob(BlobHash::of(b"x"), None).await.unwrap_err().kind, Kind::NoSuchKey);
}

#[tokio::test]
#[ignore = "slow"]
async fn file_is_readable_after_an_owner_is_killed() {
    let len = if is_long_run() { 100_000_000 } else { 8_000_000 };
    let env = TestEnv::new();
    let [alpha, mut beta, gamma, delta, epsilon] =
        env.overlay(["alpha", "beta", "gamma", "delta", "epsilon"]).await;
    let bytes = random_bytes(len, 1);
    let started = Instant::now();
    let reader = std::io::Cursor::new(bytes.clone());
    let added = alpha.client.put_file("film", reader, &Default::default(), |_| {}).await.unwrap();
    eprintln!("{len} bytes in after {:?}", started.elapsed());
    assert_eq!(added.bytes, len as u64);

    beta.kill_9();
    let out = env.path().join("out");
    let started = Instant::now();
    let line = format!("-n epsilon file get {} -o {}", added.hash, out.display());
    env.run(&line).await.exits(0);
    eprintln!("out after {:?}, an owner killed in between", started.elapsed());
    assert!(std::fs::read(&out).unwrap() == bytes, "the same bytes");

    let output = env.run(&format!("-n gamma dht find {}", added.hash)).await.exits(0);
    assert!(output.out.contains(" owners: "), "{output:?}");
    for daemon in [&alpha, &gamma, &delta, &epsilon] {
        eprintln!("{}: {} MiB at most", daemon.name, peak_memory_bytes(daemon.pid()) >> 20);
    }
}

/// Flips one bit in each blob of this length. Returns the number of such blobs.
fn flip_bit(blobs: &Path, len: usize) -> usize {
    let mut found = 0;
    for path in blobs.read_dir().unwrap().map(|file| file.unwrap().path()) {
        let mut bytes = std::fs::read(&path).unwrap();
        if bytes.len() == len {
            bytes[len / 2] ^= 1;
            std::fs::write(&path, bytes).unwrap();
            found += 1;
        }
    }
    found
}

#[tokio::test]
async fn corrupt_blob_is_detected_logged_and_repaired() {
    let env = TestEnv::new();
    let [alpha, beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    let bytes = random_bytes(70_001, 2);
    let hash = alpha.client.dht_put_blob(bytes.clone(), &Default::default()).await.unwrap().hash;
    eventually("gamma holds it", async || {
        let rows = local_records(&gamma).await;
        ensure(rows.iter().any(|row| row.hash == Some(hash)), || format!("{rows:?}"))
    })
    .await;

    gamma.shut_down().await;
    assert_eq!(flip_bit(&gamma.data.join("blobs"), bytes.len()), 1);
    gamma.restart().await;
    wait_converged(&[&alpha, &beta, &gamma]).await;

    assert_eq!(gamma.client.dht_blob(hash, None).await.unwrap(), bytes, "a read never returns corrupt bytes");
    eventually("gamma logs the damage and the repair", async || {
        let damaged = gamma.events("record.damaged").len();
        let repaired = gamma.events("record.repaired").len();
        // A read detects the damage. If another owner answers first,
        // the background check of stored blobs detects it.
        let _ = gamma.client.dht_blob(hash, None).await;
        ensure(damaged > 0 && repaired > 0, || format!("damaged {damaged}, repaired {repaired}"))
    })
    .await;
    drop((alpha, beta));
}

/// Calls `work` for each of `0..count`, [`CONCURRENCY`] at a time.
async fn for_each_concurrently<F: Future<Output = ()> + Send + 'static>(
    count: usize,
    work: impl Fn(usize) -> F,
) {
    let mut running = tokio::task::JoinSet::new();
    for n in 0..count {
        if running.len() >= CONCURRENCY {
            running.join_next().await.unwrap().unwrap();
        }
        running.spawn(work(n));
    }
    while let Some(ended) = running.join_next().await {
        ended.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn records_survive_two_kills_and_reach_a_new_owner() {
    let count = if is_long_run() { 1_000 } else { 200 };
    let env = TestEnv::new();
    let mut daemons = env.overlay(["alpha", "beta", "gamma", "delta", "epsilon"]).await;
    let clients = daemons.each_ref().map(|daemon| daemon.client.clone());
    let started = Instant::now();
    for_each_concurrently(count, |n| {
        let client = clients[n % clients.len()].clone();
        async move {
            let op = DhtOp::Set { value: format!("v{n}").as_str().into() };
            client.dht_write(&DhtWrite::new(format!("k{n}"), op)).await.unwrap();
        }
    })
    .await;
    eprintln!("{count} records put after {:?}", started.elapsed());

    // An acknowledged put is stored on three of the five members, so two members may die at once.
    daemons[1].kill_9();
    daemons[3].kill_9();
    let token = daemons[0].invite().await;
    let zeta = env.start_with("zeta", &["--listen", "127.0.0.1:0"], &["--join", &token]).await;
    let readers = [&daemons[0], &daemons[2], &daemons[4], &zeta];
    eventually("zeta has joined", async || {
        let status = zeta.status().await;
        ensure(status.dht.is_some_and(|dht| dht.owners >= 4), || format!("{:?}", status.dht))
    })
    .await;
    for reader in readers {
        let started = Instant::now();
        for_each_concurrently(count, |n| {
            let client = reader.client.clone();
            let name = reader.name.clone();
            async move {
                let query = DhtCellQuery { timeout_ms: Some(20_000), ..DhtCellQuery::default() };
                let cell = client.dht_cell(&format!("k{n}"), &query).await;
                let content = cell.unwrap_or_else(|e| panic!("{name} reads k{n}: {e}")).content;
                assert_eq!(content, register(&format!("v{n}")), "{name} reads k{n}");
            }
        })
        .await;
        eprintln!("all read through {} after {:?}", reader.name, started.elapsed());
    }
    // With at most five members, the new member owns every record and receives it by handoff.
    eventually("zeta holds every record", async || {
        let rows = local_records(&zeta).await;
        let live = rows.iter().filter(|row| row.kind == DhtKind::Register).count();
        ensure(live == count, || format!("{live} of {count}"))
    })
    .await;
    let found = zeta.client.dht_find_cell("k0", &Default::default()).await.unwrap();
    assert!(found.asked.iter().all(|asked| asked.response != DhtResponse::Refused), "{found:?}");
}

#[tokio::test]
async fn one_of_two_members_serves_records_after_the_other_stops() {
    let env = TestEnv::new();
    let [a, _b] = env.overlay(["a", "b"]).await;
    env.run("-n a dht put motto hello --wait 2").await.exits(0);
    env.run("-n b down").await.exits(0);
    a.wait_for_state("b", MemberState::Stopped).await;
    assert_eq!(get(&a, "motto").await, Ok(register("hello")));
    let alone = env.run("-n a dht put motto bye").await.exits(0);
    assert!(alone.out.contains("on 1 of 2 owners") && alone.err.contains("b is offline"), "{alone:?}");
    env.run("-n a dht put motto later --wait online").await.exits(0);
    env.run("-n a dht put motto last --wait all").await.exits(1).assert_stderr("1 of 2 owners (b offline)");
    assert_eq!(get(&a, "motto").await, Ok(register("last")));
}

#[tokio::test]
async fn a_record_on_an_offline_member_is_not_reported_as_absent() {
    let env = TestEnv::new();
    let [desk, mut travel] = env.overlay(["desk", "travel"]).await;
    env.run("-n travel dht get ticket").await.exits(1);

    env.run("-n travel down").await.exits(0);
    desk.wait_for_state("travel", MemberState::Stopped).await;
    put(&desk, "ticket", "42").await;
    env.run("-n desk down").await.exits(0);

    travel = env.start(&travel.name).await;
    eventually("travel knows that desk is offline", async || {
        let got = get(&travel, "ticket").await;
        assert_ne!(got, Err(Kind::NoSuchKey));
        ensure(got == Err(Kind::Inconclusive), || format!("{got:?}"))
    })
    .await;

    let by_hash = format!("file get {}", BlobHash::of(b"photo"));
    for command in ["dht get ticket", "dht del ticket", "dht find ticket", "dht ls", &by_hash] {
        env.run(&format!("-n travel {command}")).await.exits(7).assert_stderr("desk could not be asked");
    }

    let _desk = env.start(&desk.name).await;
    eventually("the record is read", async || {
        let got = get(&travel, "ticket").await;
        ensure(got == Ok(register("42")), || format!("{got:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_miss_names_a_hung_owner_at_its_timeout() {
    let env = TestEnv::new();
    let [ada, _bob, cleo, _dan] = env.overlay(["ada", "bob", "cleo", "dan"]).await;
    ada.wait_connected().await;
    // With a member offline, a miss is followed by a lookup.
    env.run("-n dan down").await.exits(0);
    ada.wait_for_state("dan", MemberState::Stopped).await;
    cleo.pause();
    let query = DhtCellQuery { timeout_ms: Some(1_500), ..DhtCellQuery::default() };
    let failure = ada.client.dht_cell("ticket", &query).await.unwrap_err();
    cleo.resume();
    assert_eq!(failure.message, "ticket: not found here; cleo and dan could not be asked");
}
