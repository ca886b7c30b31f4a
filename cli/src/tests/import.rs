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
        "/v1/cells?pattern=a%2F" => FakeResponse::ok(&Cells {
            cells: vec![cell("a/1", value("\u{9b}x\u{202e}"))],
            next: Some("a/1".into()),
        }),
        "/v1/cells?pattern=a%2F&cursor=a%2F1" => {
            let siblings = vec![sibling("x"), sibling("y")];
            let two = Content::Register { value: "x".into(), siblings };
            FakeResponse::ok(&Cells { cells: vec![cell("a/2", two)], next: None })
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

/// A key and its content.
type StoredKey = (&'static str, fn() -> Content);

/// A fake daemon with these keys. It accepts a write whose conditions hold.
fn daemon_with_keys(stored: &'static [StoredKey]) -> TestEnv {
    TestEnv::with_daemon(move |request| {
        let found =
            |key: &str| stored.iter().find(|(stored, _)| *stored == key).map(|(_, content)| content());
        if let Some(key) = request.path.strip_prefix("/v1/cells/") {
            return match found(key) {
                Some(content) => FakeResponse::ok(&cell(key, content)),
                None => FakeResponse::error(&Failure::new(Kind::NoSuchKey, format!("no such key: {key}"))),
            };
        }
        let request = WriteRequest::from_json(request.body.as_bytes()).unwrap();
        // As in a real daemon, a condition on a field doesn't check whether the key exists.
        let fails = |op: &Operation| {
            op.condition == Some(Condition::Absent) && op.field.is_empty() && found(op.op.key()).is_some()
        };
        match request.ops.iter().position(fails) {
            Some(op) => {
                FakeResponse::error(&Failure::new(Kind::ConditionFailed, "no").because("it is there").at(op))
            }
            None => FakeResponse::ok(&write_reply(true, Outcome::Del { key: String::new(), changed: true })),
        }
    })
}

fn write_export_file(env: &TestEnv, lines: &[Cell]) -> String {
    let path = env.dir.path().join("lines");
    std::fs::write(&path, lines.iter().map(|line| to_json(line) + "\n").collect::<String>()).unwrap();
    path.display().to_string()
}

fn received_write_bodies(env: &TestEnv) -> Vec<String> {
    let asked = env.fakes[0].requests();
    asked.into_iter().filter(|request| request.method == "POST").map(|request| request.body).collect()
}

/// Imports lines into a daemon that holds `stored`. Returns the output and the write requests.
async fn import(stored: &'static [StoredKey], lines: &[Cell], existing: &str) -> (CmdOutput, Vec<String>) {
    let env = daemon_with_keys(stored);
    let result =
        env.chinwag(&["data", "import", &write_export_file(&env, lines), "--existing", existing]).await;
    (result, received_write_bodies(&env))
}

fn lines() -> Vec<Cell> {
    let counter = |count| Content::Counter { count: Count(count) };
    vec![
        cell("a", value("1")),
        cell("b", counter(2)),
        cell("c", Content::Set { elements: vec!["x".into()] }),
        cell("d", counter(i128::from(u64::MAX))),
    ]
}

const NEW_KEYS_REQUEST: &str = r#"{"ops":[{"op":"set","key":"a","value":"1","if":"absent"},{"op":"incr","key":"b","by":2,"if":"absent"},{"op":"sadd","key":"c","elements":["x"],"if":"absent"},{"op":"incr","key":"d","by":9223372036854775807,"if":"absent"},{"op":"incr","key":"d","by":9223372036854775807},{"op":"incr","key":"d","by":1}]}"#;

#[tokio::test]
async fn new_keys_are_imported_in_one_batch() {
    for existing in ["fail", "skip", "overwrite"] {
        let env = daemon_with_keys(&[]);
        let result = env
            .chinwag(&["data", "import", &write_export_file(&env, &lines()), "--existing", existing])
            .await;
        assert_eq!(result, output(0, "4 keys imported · on 2 of 3 members after 94 ms\n", ""));
        assert_eq!(received_write_bodies(&env), [NEW_KEYS_REQUEST], "{existing}");
        assert_eq!(env.fakes[0].requests().len(), 1, "no key is read first");
    }
}

#[tokio::test]
async fn the_existing_flag_makes_import_fail_skip_or_overwrite_an_existing_key() {
    let stored: &[StoredKey] = &[
        ("b", || value("in the way")),
        ("c", || Content::Conflict { contents: vec![value("1"), Content::Counter { count: Count(1) }] }),
    ];
    let (result, asked) = import(stored, &lines(), "fail").await;
    let error = "error: line 2: b already exists\n  it is there\n  lines 1 to 4 were not written\n  try: chinwag data import ";
    assert!(result.exit == "6" && result.out.is_empty() && result.err.starts_with(error), "{result:?}");
    assert_eq!(asked.len(), 1);

    let (result, asked) = import(stored, &lines(), "skip").await;
    assert_eq!(result, output(0, "2 keys imported · 2 kept (b and c) · on 2 of 3 members after 94 ms\n", ""));
    let rest = NEW_KEYS_REQUEST.replace(r#"{"op":"incr","key":"b","by":2,"if":"absent"},{"op":"sadd","key":"c","elements":["x"],"if":"absent"},"#, "");
    assert_eq!(asked, [NEW_KEYS_REQUEST, &rest]);

    let (result, asked) = import(stored, &lines(), "overwrite").await;
    assert_eq!(result, output(0, "4 keys imported (2 overwritten) · on 2 of 3 members after 94 ms\n", ""));
    let version = r#""if":{"version":"9c1fa07e000000000000000000000000"}"#;
    let b =
        format!(r#"{{"op":"del","key":"b","kind":"register",{version}}},{{"op":"incr","key":"b","by":2}}"#);
    let c = format!(
        r#"{{"op":"del","key":"c","kind":"register",{version}}},{{"op":"del","key":"c","kind":"counter"}},{{"op":"sadd","key":"c","elements":["x"]}}"#
    );
    let over = NEW_KEYS_REQUEST
        .replace(r#"{"op":"incr","key":"b","by":2,"if":"absent"}"#, &b)
        .replace(r#"{"op":"sadd","key":"c","elements":["x"],"if":"absent"}"#, &c);
    assert_eq!(asked, [NEW_KEYS_REQUEST, &over]);
}

#[tokio::test]
async fn import_skips_all_batches_of_a_large_set_whose_key_exists() {
    let env = daemon_with_keys(&[("s", || Content::Set { elements: vec!["x".into()] })]);
    let elements = (0..600).map(|n| Bytes::from(format!("{n}").as_str())).collect();
    let lines = [cell("a", value("1")), cell("s", Content::Set { elements }), cell("t", value("2"))];
    let result = env
        .chinwag(&["data", "import", &write_export_file(&env, &lines), "--existing", "skip", "--json"])
        .await;
    let done =
        r#"{"schema":"chinwag.import/1","imported":2,"overwritten":0,"kept":1,"expired":0,"skipped":{}}"#;
    assert_eq!(result, output(0, &format!("{done}\n"), ""));
    let last = received_write_bodies(&env).pop().unwrap();
    assert_eq!(last, r#"{"ops":[{"op":"set","key":"t","value":"2","if":"absent"}]}"#);
}

#[tokio::test]
async fn an_import_whose_wait_times_out_reports_the_keys_already_written() {
    let env = TestEnv::with_daemon(|request| {
        let met = request.body.contains("\"k0\"");
        FakeResponse::ok(&write_reply(met, Outcome::Del { key: String::new(), changed: true }))
    });
    let lines: Vec<Cell> = (0..300).map(|n| cell(&format!("k{n}"), value("v"))).collect();
    let result = env.chinwag(&["data", "import", &write_export_file(&env, &lines), "--wait", "all"]).await;
    assert!(result.exit == "1" && result.err.contains("saved here, but on 2 of 3 members"), "{result:?}");
    assert!(result.err.contains("300 keys before this line were written"), "{result:?}");
}

fn user_map_content() -> Content {
    let city = Content::Map { fields: [("city".to_owned(), value("rome"))].into() };
    let fields = [("address".to_owned(), city), ("on".to_owned(), Content::Flag { on: true })];
    Content::Map { fields: fields.into() }
}

#[tokio::test]
async fn a_map_is_imported_field_by_field_unless_it_exists() {
    let rome = r#"{"op":"set","key":"user","value":"rome","field":["address","city"],"if":"absent"}"#;
    let lines = [cell("user", user_map_content())];
    let fields = format!(r#"{rome},{{"op":"enable","key":"user","field":["on"]}}"#);
    for existing in ["fail", "skip", "overwrite"] {
        let (result, asked) = import(&[], &lines, existing).await;
        assert_eq!(result, output(0, "1 key imported · on 2 of 3 members after 94 ms\n", ""));
        assert_eq!(asked, [format!(r#"{{"ops":[{fields}]}}"#)]);
    }
    let stored: &[StoredKey] = &[("user", user_map_content)];
    let (result, asked) = import(stored, &lines, "fail").await;
    assert!(
        result.exit == "6" && result.err.starts_with("error: line 1: user already exists\n"),
        "{result:?}"
    );
    assert!(asked.is_empty());
    let (result, asked) = import(stored, &lines, "skip").await;
    assert_eq!((result.out.as_str(), asked.len()), ("0 keys imported · 1 kept (user)\n", 0));
    let (result, asked) = import(stored, &lines, "overwrite").await;
    assert!(result.out.starts_with("1 key imported (1 overwritten)"), "{result:?}");
    let version = r#"{"version":"9c1fa07e000000000000000000000000"}"#;
    assert_eq!(asked[0], format!(r#"{{"ops":[{{"op":"del","key":"user","kind":"map","if":{version}}}]}}"#));
    assert_eq!(asked[1..], [format!(r#"{{"ops":[{fields}]}}"#)]);
}

#[tokio::test]
async fn expired_values_are_not_imported() {
    let env = daemon_with_keys(&[]);
    let expiring = |key, unix_ms| Cell { expires_unix_ms: unix_ms, ..cell(key, value("v")) };
    let here = Cell { ephemeral: true, ..cell("here", Content::Flag { on: true }) };
    let year_10000 = 253_402_300_800_000;
    let lines =
        [expiring("gone", Some(1_000)), here, expiring("stays", None), expiring("lent", Some(year_10000))];
    let result = env.chinwag(&["data", "import", &write_export_file(&env, &lines)]).await;
    let summary = "2 keys imported · 1 value expired · 1 key incomplete · on 2 of 3 members after 94 ms\n";
    assert_eq!(result, output(1, summary, "skipped values written with --ephemeral: here\n"));
    let request = WriteRequest::from_json(received_write_bodies(&env)[0].as_bytes()).unwrap();
    let terms: Vec<(&str, bool)> = request.ops.iter().map(|op| (op.op.key(), op.ttl_ms.is_some())).collect();
    assert_eq!(terms, [("stays", false), ("lent", true)]);
}

#[tokio::test]
async fn a_truncated_or_empty_export_is_refused_before_any_write() {
    let env = daemon_with_keys(&[]);
    let cells: Vec<Cell> = (0..600).map(|n| cell(&format!("k{n}"), value("v"))).collect();
    let path = write_export_file(&env, &[]);
    assert_eq!(
        env.chinwag(&["data", "import", &path]).await,
        output(1, "", "error: the input has no keys\n")
    );

    std::fs::write(&path, export::encode(&cells).split_inclusive('\n').take(599).collect::<String>())
        .unwrap();
    let result = env.chinwag(&["data", "import", &path]).await;
    assert!(result.exit == "1" && result.err.starts_with("error: the file is incomplete\n"), "{result:?}");
    assert_eq!(received_write_bodies(&env), [""; 0]);
    let result = env.chinwag(&["data", "import", &path, "--partial"]).await;
    assert!(result.exit == "0" && result.out.starts_with("599 keys imported"), "{result:?}");

    std::fs::write(&path, export::encode(&cells).replace("k7\"", "k8\"")).unwrap();
    let result = env.chinwag(&["data", "import", &path, "--partial"]).await;
    assert!(
        result.exit == "1" && result.err.starts_with("error: line 8: the file is damaged\n"),
        "{result:?}"
    );
}

#[tokio::test]
async fn a_consul_export_is_imported_and_its_skipped_parts_are_named() {
    let env = daemon_with_keys(&[]);
    let path = write_export_file(&env, &[]);
    let pair = |key: &str, flags: u64, value: &str| {
        format!("\t{{\n\t\t\"key\": \"{key}\",\n\t\t\"flags\": {flags},\n\t\t\"value\": \"{value}\"\n\t}}")
    };
    let import = async |pairs: &[String]| {
        std::fs::write(&path, format!("[\n{}\n]\n", pairs.join(",\n"))).unwrap();
        env.chinwag(&["data", "import", &path]).await
    };
    let result =
        import(&[pair("app/", 0, ""), pair("app/colour", 0, "Ymx1ZQ=="), pair("bin", 0, "/wA=")]).await;
    assert!(result.exit == "0" && result.out.starts_with("3 keys imported · on "), "{result:?}");
    let request = WriteRequest::from_json(received_write_bodies(&env)[0].as_bytes()).unwrap();
    let set =
        |key: &str, value: &[u8]| chinwag_api::WriteOp::Set { key: key.into(), value: value.to_vec().into() };
    let ops: Vec<_> = request.ops.into_iter().map(|op| op.op).collect();
    assert_eq!(ops, [set("app/", b""), set("app/colour", b"blue"), set("bin", &[0xff, 0])]);

    let result =
        import(&[pair("a\\tb", 0, ""), pair("large", 0, &"AAAA".repeat(22_000)), pair("lock", 42, "")]).await;
    assert!(result.exit == "1" && result.out.starts_with("1 key imported · 3 keys incomplete"), "{result:?}");
    for text in ["write to a key: large\n", "control characters: a\\tb\n", "but not the values: lock\n"] {
        assert!(result.err.contains(text), "{result:?}");
    }

    let writes = received_write_bodies(&env).len();
    let result = import(&[pair("good", 0, ""), pair("bad", 0, "?")]).await;
    assert!(result.exit == "2" && result.err.contains("not the output of `consul kv export`"), "{result:?}");
    assert_eq!(import(&[r#"{"key":"a","kind":"register","value":"blue"}"#.into()]).await.exit, "2");
    assert_eq!(import(&[]).await, output(1, "", "error: the input has no keys\n"));
    assert_eq!(received_write_bodies(&env).len(), writes);
}
