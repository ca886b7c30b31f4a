//! The commands of the DHT.

use super::*;

fn dht_write_reply(key: &str) -> DhtWritten {
    DhtWritten {
        silent: Vec::new(),
        key: key.into(),
        changed: true,
        holders: 2,
        owners: 3,
        met: true,
        offline: vec![],
        after_ms: 1.2,
        expires_unix_ms: None,
        trace: vec![],
        lookup: None,
        undo_file: None,
    }
}

#[tokio::test]
async fn a_put_prints_the_number_of_owners_that_stored_it() {
    let env = TestEnv::with_daemon(|_| FakeResponse::ok(&dht_write_reply("k")));
    let out =
        |line: &str| output(0, &format!("{line} · on 2 of 3 owners after 1.2 ms · more copies follow\n"), "");
    assert_eq!(env.chinwag(&["dht", "put", "k", "v", "--wait", "2"]).await, out("k = \"v\""));
    assert_eq!(env.chinwag(&["dht", "put", "k", "v", "--ttl", "2h"]).await, out("k = \"v\""));
    assert_eq!(env.chinwag(&["dht", "del", "k"]).await, out("k deleted"));
    let bodies: Vec<String> = env.fakes[0].requests().into_iter().map(|a| a.body).collect();
    assert_eq!(
        bodies,
        [
            r#"{"key":"k","op":"set","value":"v","wait":2}"#,
            r#"{"key":"k","op":"set","value":"v","ttl_ms":7200000}"#,
            r#"{"key":"k","op":"del","undo":true}"#,
        ]
    );
}

#[tokio::test]
async fn a_missing_record_suggests_a_read_only_command() {
    let env = TestEnv::with_daemon(|_| FakeResponse::error(&Failure::new(Kind::NoSuchKey, "no such record")));
    let result = env.chinwag(&["dht", "get", "weather"]).await;
    assert_eq!(result, output(1, "", "error: no such record\n  try: chinwag dht find weather --trace\n"));
}

#[tokio::test]
async fn find_prints_a_summary_and_with_trace_a_timeline() {
    let env = TestEnv::with_daemon(|request| {
        let holders = u64::from(!request.path.contains("nothing"));
        let response = if holders > 0 { DhtResponse::Holds } else { DhtResponse::Absent };
        let asked = vec![
            dht_trace_entry("alpha", 0, response),
            dht_trace_entry("be\u{1b}[2Jta", 1, DhtResponse::Late),
        ];
        let unasked = request.path.contains("yet").then(|| "cleo".to_owned()).into_iter().collect();
        let record = "/chinwag/cell/k".into();
        FakeResponse::ok(&DhtFound {
            record,
            position: "00".repeat(32),
            owners: 2,
            offline: vec![],
            holders,
            after_ms: 1.2,
            asked,
            unasked,
            lookup: None,
        })
    });

    let line = "k is on 1 of 2 owners: alpha · after 1.2 ms · the rest get a copy when they are online and have room\n";
    assert_eq!(env.chinwag(&["dht", "find", "k"]).await, output(0, line, ""));
    let drawn = env.chinwag(&["dht", "find", "k", "--trace"]).await;
    assert_eq!(drawn.out.lines().count(), 4);
    assert!(drawn.out.contains("be\\u{1b}[2Jta") && drawn.out.contains('●'), "{}", drawn.out);

    let absent = env.chinwag(&["dht", "find", "nothing"]).await;
    assert_eq!(absent, output(1, "none of 2 asked members holds nothing · after 1.2 ms\n", ""));
    let line = "none of 2 asked members holds nothing-yet · after 1.2 ms\n";
    let unsure = output(7, line, "nothing-yet: not found here; cleo could not be asked\n");
    assert_eq!(env.chinwag(&["dht", "find", "nothing-yet"]).await, unsure);

    let hash = "ab".repeat(32);
    env.chinwag(&["dht", "find", &hash]).await;
    assert_eq!(env.fakes[0].requests().pop().unwrap().path, format!("/v1/dht/find/blob/{hash}"));
}

#[tokio::test]
async fn find_does_not_count_a_stray_copy_as_an_owner() {
    let env = TestEnv::with_daemon(|request| {
        let of_owner = if request.path.contains("moved") { DhtResponse::Absent } else { DhtResponse::Holds };
        let stray =
            |name, rank| DhtTraceEntry { owner: false, ..dht_trace_entry(name, rank, DhtResponse::Holds) };
        let asked = vec![dht_trace_entry("alpha", 0, of_owner), stray("beta", 1), stray("gamma", 2)];
        FakeResponse::ok(&DhtFound {
            record: "/chinwag/cell/k".into(),
            position: "00".repeat(32),
            owners: 1,
            offline: vec![],
            holders: asked.iter().filter(|asked| asked.response.holds()).count() as u64,
            after_ms: 1.2,
            asked,
            unasked: vec![],
            lookup: None,
        })
    });
    let line = "k is on 1 of 1 owner: alpha · stray on beta and gamma · after 1.2 ms\n";
    assert_eq!(env.chinwag(&["dht", "find", "k"]).await, output(0, line, ""));
    let line = "moved is on 0 of 1 owner · stray on beta and gamma · after 1.2 ms · the rest get a copy when they are online and have room\n";
    assert_eq!(env.chinwag(&["dht", "find", "moved"]).await, output(0, line, ""));
}

#[tokio::test]
async fn ls_prints_all_pages_as_one_table() {
    let env = TestEnv::with_daemon(|request| {
        let second = request.path.contains("cursor=");
        let row = |key: Option<&str>, rank| DhtRow {
            key: key.map(Into::into),
            hash: key.is_none().then(|| BlobHash::from_bytes([0xab; 32])),
            kind: if key.is_some() { DhtKind::Register } else { DhtKind::Blob },
            bytes: 2_048,
            rank,
            expires_unix_ms: None,
            publisher: "ada".into(),
        };
        let records = if second { vec![row(Some("a"), Some(1))] } else { vec![row(None, None)] };
        FakeResponse::ok(&DhtRecords { records, next: (!second).then(|| "c".into()), unasked: Vec::new() })
    });

    let hash = "ab".repeat(32);
    let out = format!(
        "KIND         SIZE   RANK  UNTIL    PUT BY  RECORD\n\
         blob      2.0 KiB  stray  forever  ada     {hash}\n\
         register  2.0 KiB      1  forever  ada     a\n"
    );
    assert_eq!(env.chinwag(&["dht", "ls"]).await, output(0, &out, ""));
    let first = env.chinwag(&["dht", "ls", "--limit", "1"]).await;
    assert!(first.err.starts_with("There are more than 1 records;"), "{}", first.err);
}
