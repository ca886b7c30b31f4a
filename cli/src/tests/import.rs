//! Export and import against a fake daemon.

use super::*;

fn cell(key: &str, content: Content) -> Cell {
    let version = Some("9c1fa07e000000000000000000000000".parse().unwrap());
    Cell { version, ..Cell::new(key, content) }
}

fn value(value: &str) -> Content {
    Content::Register { value: value.into(), siblings: vec![] }
}

fn sibling(value: &str) -> Sibling {
    Sibling { value: value.into(), origin: "alpha".into(), at_unix_ms: 1, dot: "d".into() }
}

#[tokio::test]
async fn export_prints_one_line_per_key_across_pages() {
    let env = TestEnv::with_daemon(|request| match request.path.as_str() {
        "/v1/keys?values&pattern=a%2F&includes" => FakeResponse::ok(&Cells {
            cells: vec![cell("a/1", value("\u{9b}x\u{202e}"))],
            next: Some("a/1".into()),
        }),
        "/v1/keys?values&pattern=a%2F&includes&cursor=a%2F1" => {
            let siblings = vec![sibling("x"), sibling("y")];
            let two = Content::Register { value: "x".into(), siblings };
            FakeResponse::ok(&Cells { cells: vec![cell("a/2", two)], next: None })
        }
        "/v1/files?pattern=a%2F" => FakeResponse::ok(&Files { files: vec![], offline: vec![] }),
        "/v1/dht/records?pattern=a%2F" => {
            FakeResponse::ok(&DhtRecords { records: vec![], next: None, unasked: vec![] })
        }
        path => panic!("{path}"),
    });

    let version = r#""version":"9c1fa07e000000000000000000000000""#;
    let head = r#"{"schema":"chinwag.cell/1","key":"#;
    let siblings = r#"[{"value":"x","origin":"alpha","at_unix_ms":1,"dot":"d"},{"value":"y","origin":"alpha","at_unix_ms":1,"dot":"d"}]"#;
    let out = format!(
        "{head}\"a/1\",\"kind\":\"register\",\"value\":\"\\u009bx\\u202e\",{version},\"checksum\":\"02069f28\"}}\n{head}\"a/2\",\"kind\":\"register\",\"value\":\"x\",\"siblings\":{siblings},{version},\"lines\":2,\"checksum\":\"41b15b0e\"}}\n"
    );
    assert_eq!(env.chinwag(&["data", "export", "a/"]).await, output(0, &out, "2 keys exported\n"));
    assert_eq!(env.chinwag(&["data", "export", "a/", "--json"]).await, output(0, &out, ""));

    // An empty page ends the export, even if it has a `next` cursor.
    let env = TestEnv::with_daemon(|_| FakeResponse::ok(&Cells { cells: vec![], next: Some("z".into()) }));
    assert_eq!(env.chinwag(&["data", "export"]).await, output(0, "", "0 keys exported\n"));
}

/// Runs `data import` with these flags against a daemon that replies with `reply`.
/// Returns the output and the request.
async fn import(flags: &[&str], reply: Result<Imported, Failure>) -> (CmdOutput, FakeRequest) {
    let env =
        TestEnv::with_daemon(move |_| reply.as_ref().map_or_else(FakeResponse::error, FakeResponse::ok));
    let path = env.dir.path().join("lines");
    std::fs::write(&path, "\u{feff}{}\n").unwrap();
    let result = env.chinwag(&[&["data", "import", path.to_str().unwrap()], flags].concat()).await;
    (result, env.fakes[0].requests().remove(0))
}

fn imported(imported: u64, met: bool) -> Imported {
    let reply = write_reply(met, Outcome::Del { key: String::new(), changed: false });
    Imported {
        imported,
        replication: Some(chinwag_api::WriteReply { results: Vec::new(), ..reply }),
        ..Imported::default()
    }
}

fn key_list(count: u64, keys: &[&str]) -> KeyList {
    KeyList { count, keys: keys.iter().map(|key| (*key).to_owned()).collect() }
}

#[tokio::test]
async fn import_sends_its_flags_and_prints_the_counts() {
    let done =
        Imported { overwritten: 2, unchanged: 3, kept: key_list(2_000, &["b", "c"]), ..imported(4, true) };
    let (result, request) = import(&["--existing", "add-type", "--partial", "--wait", "2"], Ok(done)).await;
    let line = "4 keys imported (2 overwritten) · 3 unchanged · 2,000 kept (b, c and 1,998 more) · on 2 of 3 members after 94 ms · more copies follow\n";
    assert_eq!(result, output(0, line, ""));
    assert_eq!(request.path, "/v1/import?existing=add_type&partial&undo&wait=2");
}

#[tokio::test]
async fn an_import_that_skips_values_names_their_keys_and_exits_with_1() {
    let skipped =
        [(SkipReason::Ephemeral, key_list(1, &["here"])), (SkipReason::InvalidKey, key_list(1, &["a\tb"]))];
    let done = Imported { expired: 1, incomplete: 2, skipped: skipped.into(), ..imported(2, true) };
    let summary = "2 keys imported · 1 value expired · 2 keys incomplete · on 2 of 3 members after 94 ms · more copies follow\n";
    let names = "skipped values written with --ephemeral: here\nskipped keys that are too long or have control characters: a\\tb\n";
    assert_eq!(import(&[], Ok(done)).await.0, output(1, summary, names));
}

#[tokio::test]
async fn the_hint_for_an_existing_key_keeps_the_flag_for_counters() {
    let exists = Failure::new(Kind::ConditionFailed, "k exists").hint("chinwag data import --existing skip");
    let (result, request) = import(&["--counters"], Err(exists)).await;
    assert!(result.err.contains(" --counters --existing skip"), "{result:?}");
    assert_eq!(request.path, "/v1/import?existing=fail&counters&undo");
}

#[tokio::test]
async fn an_import_whose_wait_times_out_reports_the_keys_already_written() {
    let (result, _) = import(&["--wait", "all"], Ok(imported(300, false))).await;
    assert!(result.exit == "1" && result.err.contains("saved here, but on 2 of 3 members"), "{result:?}");
    assert!(result.out.starts_with("300 keys imported"), "{result:?}");
}

#[tokio::test]
async fn the_error_for_an_incomplete_export_suggests_partial() {
    let (result, _) = import(&[], Err(Failure::new(Kind::CheckFailed, "the file is incomplete"))).await;
    assert!(result.exit == "1" && result.err.contains("try: --partial, "), "{result:?}");
}
