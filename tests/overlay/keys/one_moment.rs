//! Reads of many keys show one moment of their member, also while clients write.

use chinwag_api::{CellsQuery, KeysQuery, Kind};
use chinwag_harness::http::HttpClient;
use chinwag_harness::{Daemon, TestEnv, del, register, set};
use serde_json::Value;
use std::cell::Cell;

/// Writes more than a page of keys between `aa` and `zz`.
async fn fill(daemon: &Daemon) {
    for numbers in [0..550, 550..1_100] {
        daemon.write(numbers.map(|n| set(format!("m{n:04}"), "v")).collect()).await.unwrap();
    }
    daemon.write(vec![set("aa", "0"), set("zz", "0")]).await.unwrap();
}

/// The field `name` of the first and of the last of 1,102 keys.
fn first_and_last(keys: &[Value], name: &str) -> (Value, Value) {
    assert_eq!(keys.len(), 1_102);
    assert!(keys[0][name].is_string(), "{}", keys[0]);
    (keys[0][name].clone(), keys[1_101][name].clone())
}

#[tokio::test]
async fn an_export_a_snapshot_and_a_list_of_consul_never_tear_a_batch() {
    let env = TestEnv::new();
    let [ada] = env.overlay_with(["ada"], &["--listen", "127.0.0.1:0", "--http", "0"]).await;
    let port = HttpClient::with_write_token(&env, &ada).await;
    fill(&ada).await;

    let is_done = Cell::new(false);
    let write = async {
        for number in (1_u64..).take_while(|_| !is_done.get()) {
            ada.write(vec![set("aa", &number.to_string()), set("zz", &number.to_string())]).await.unwrap();
        }
    };
    let read = async {
        let lines = |text: &str| Vec::from_iter(text.lines().map(|line| serde_json::from_str(line).unwrap()));
        let mut pairs = Vec::new();
        for _ in 0..3 {
            pairs.push(first_and_last(&lines(&env.run("data export").await.exits(0).out), "value"));
            let name = ada.client.snapshot().await.unwrap().name;
            let snapshot = std::fs::read_to_string(ada.data.join(format!("snapshots/{name}.jsonl"))).unwrap();
            pairs.push(first_and_last(&lines(&snapshot), "value"));
            pairs.push(first_and_last(port.get("/v1/kv/?recurse").await.json().as_array().unwrap(), "Value"));
        }
        is_done.set(true);
        pairs
    };
    let ((), pairs) = tokio::join!(write, read);
    assert!(pairs.iter().all(|(first, last)| first == last), "{pairs:?}");
    assert_ne!(pairs[0], pairs[6], "the writes went on");
}

#[tokio::test]
async fn later_pages_show_the_moment_of_the_first_or_fail() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    fill(&ada).await;
    let first_keys = ada.client.keys(&KeysQuery::default()).await.unwrap();
    let mut page = ada.client.cells(&CellsQuery::default()).await.unwrap();
    let unused = ada.client.cells(&CellsQuery::default()).await.unwrap().next;
    ada.write(vec![del("m1099"), set("new", "v"), set("zz", "1")]).await.unwrap();

    let query = KeysQuery { cursor: first_keys.next, ..KeysQuery::default() };
    let keys = ada.client.keys(&query).await.unwrap().keys;
    assert_eq!(Vec::from_iter(keys.iter().skip(100).map(|row| row.key.as_str())), ["m1099", "zz"]);

    while page.next.is_some() {
        let query = CellsQuery { cursor: page.next, ..CellsQuery::default() };
        page = ada.client.cells(&query).await.unwrap();
        if page.next.is_some() {
            assert_eq!(ada.client.cells(&query).await.unwrap(), page, "a request can be repeated");
        }
    }
    let last = page.cells.iter().rev().take(2).map(|cell| (cell.key.as_str(), cell.content.clone()));
    assert_eq!(Vec::from_iter(last), [("zz", register("0")), ("m1099", register("v"))]);

    let limited = ada.client.cells(&CellsQuery { limit: Some(1), ..CellsQuery::default() }).await.unwrap();
    assert_eq!(limited.next.as_deref(), Some("aa"));

    ada.shut_down().await;
    ada.restart().await;
    let failure =
        ada.client.cells(&CellsQuery { cursor: unused, ..CellsQuery::default() }).await.unwrap_err();
    assert_eq!(failure.kind, Kind::Refused, "{failure}");
}
