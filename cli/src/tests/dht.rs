//! The commands of the DHT.

use super::*;
use std::collections::BTreeMap;

fn dht_write_reply(key: &str) -> DhtWritten {
    DhtWritten {
        key: key.into(),
        changed: true,
        holders: 2,
        owners: 3,
        met: true,
        offline: vec![],
        took_ms: 1.2,
        expires_unix_ms: None,
        trace: vec![],
    }
}

#[tokio::test]
async fn a_put_prints_the_number_of_owners_that_stored_it() {
    let env = TestEnv::with_daemon(|_| FakeResponse::ok(&dht_write_reply("k")));
    let out = |line: &str| output(0, &format!("{line} · on 2 of 3 owners after 1.2 ms\n"), "");
    assert_eq!(env.chinwag(&["dht", "put", "k", "v", "--wait", "2"]).await, out("k = \"v\""));
    assert_eq!(env.chinwag(&["dht", "put", "k", "v", "--element", "--ttl", "2h"]).await, out("k + \"v\""));
    assert_eq!(env.chinwag(&["dht", "del", "k"]).await, out("k deleted"));
    assert_eq!(env.chinwag(&["dht", "del", "k", "--element", "v"]).await, out("k - \"v\""));
    let bodies: Vec<String> = env.fakes[0].requests().into_iter().map(|a| a.body).collect();
    assert_eq!(
        bodies,
        [
            r#"{"key":"k","op":"set","value":"v","wait":2}"#,
            r#"{"key":"k","op":"sadd","value":"v","ttl_ms":7200000}"#,
            r#"{"key":"k","op":"del"}"#,
            r#"{"key":"k","op":"srem","value":"v"}"#,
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
            owners: 2,
            offline: vec![],
            holders,
            took_ms: 1.2,
            asked,
            unasked,
        })
    });
    let line = "k is on 1 of 2 owners: alpha · after 1.2 ms\n";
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

#[tokio::test]
async fn a_file_round_trips_and_a_failed_download_writes_nothing() {
    let blobs = Arc::new(Mutex::new(BTreeMap::<String, Vec<u8>>::new()));
    let kept = blobs.clone();
    let env = TestEnv::with_daemon(move |request| {
        let mut blobs = kept.lock().unwrap();
        if request.method == "POST" {
            assert!(request.path.contains("ttl_ms=2592000000"), "{}", request.path);
            let hash = BlobHash::of(&request.bytes);
            blobs.insert(hash.to_string(), request.bytes.clone());
            let expires_unix_ms = Some(1_700_000_001_234);
            return FakeResponse::ok(&DhtBlob { hash, holders: 1, owners: 1, took_ms: 0.1, expires_unix_ms });
        }
        match blobs.get(request.path.rsplit('/').next().unwrap()) {
            Some(bytes) => FakeResponse::Bytes(bytes.clone()),
            None => FakeResponse::error(&Failure::new(Kind::BadRequest, "no such blob, and no patience")),
        }
    });
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let bytes: Vec<u8> = (0..600_000u32).map(|n| (n % 251) as u8).collect();
    std::fs::write(path("in"), &bytes).unwrap();
    let added = env.chinwag(&["dht", "add", &path("in")]).await;
    assert_eq!(added.exit, "0", "{}", added.err);
    let hash = added.out.trim_end().to_owned();
    assert!(
        added.err.contains("585.9 KiB in 3 chunks") && added.err.contains("kept until 14 Nov 2023"),
        "{}",
        added.err
    );
    let fetch = format!("To fetch it on another member: chinwag dht cat {hash} -o in\n");
    assert!(added.err.ends_with(&fetch), "{}", added.err);
    let json = env.chinwag(&["dht", "add", &path("in"), "--json"]).await;
    assert!(
        json.out.starts_with(&format!(r#"{{"schema":"chinwag.dht_add/1","hash":"{hash}","bytes":600000,"#))
    );

    let got = env.chinwag(&["dht", "cat", &hash, "-o", &path("out")]).await;
    assert_eq!((got.exit.as_str(), got.out.as_str()), ("0", ""), "{}", got.err);
    assert!(std::fs::read(path("out")).unwrap() == bytes);

    // An incomplete download leaves no file.
    let gone = BlobHash::of(&bytes[2 * 262_144..]).to_string();
    blobs.lock().unwrap().remove(&gone);
    std::fs::write(path("out"), "as it was").unwrap();
    let got = env.chinwag(&["dht", "cat", &hash, "-o", &path("out")]).await;
    assert_eq!(got.exit, "2", "{}", got.err);
    assert!(got.err.contains("524288 of 600000 bytes were received"), "{}", got.err);
    assert_eq!(std::fs::read(path("out")).unwrap(), b"as it was");
    let names: Vec<_> = std::fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
    assert_eq!(names.len(), 2, "{names:?}");

    // `--blob` fetches only the blob with this hash, which is the file's manifest.
    let one = env.chinwag(&["dht", "cat", &hash, "--blob", "-o", &path("manifest")]).await;
    assert_eq!(one.exit, "0", "{}", one.err);
    assert!(std::fs::read(path("manifest")).unwrap().starts_with(b"chinwag file 1\n"));
    assert_eq!(env.chinwag(&["dht", "cat", &hash, "--json"]).await.exit, "2");
    assert_eq!(env.chinwag(&["dht", "add", dir.path().to_str().unwrap()]).await.exit, "2");
}

#[tokio::test]
async fn cat_escapes_control_characters_on_a_terminal() {
    let cat = async |bytes: &'static [u8], flags: &[&str]| {
        let env = TestEnv::with_daemon(move |_| FakeResponse::Bytes(bytes.to_vec()));
        env.chinwag(&[&["dht", "cat", &BlobHash::of(bytes).to_string()], flags].concat()).await
    };
    assert_eq!(cat(b"\x1b]0;title\x07\n", &[]).await, output(0, "\\u{1b}]0;title\\u{7}\n", ""));
    assert_eq!(cat(b"\x1b[2J", &["--raw"]).await, output(0, "\x1b[2J", ""));
    for bytes in [&b"\x9b2J"[..], b"\xc3"] {
        let result = cat(bytes, &[]).await;
        assert!(result.exit == "2" && result.out.is_empty() && result.err.contains("not text"), "{result:?}");
    }
}
