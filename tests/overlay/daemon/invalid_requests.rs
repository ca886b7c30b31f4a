//! Invalid commands, and requests that our clients never send.

use chinwag_api::event::Position;
use chinwag_api::{AppliedOp, CellsQuery, Change, Content, Count, WatchItem};
use chinwag_base::limits::QUERY_STEP_VALUES_MAX;
use chinwag_harness::http::{get, post, send_partial, send_request};
use chinwag_harness::{TIMEOUT, TestEnv, add, ensure, eventually, incr, set};
use std::ffi::OsStr;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::net::UnixStream;
use std::process::Stdio;

#[tokio::test]
async fn commands_fail_with_a_hint_when_no_daemon_runs() {
    let env = TestEnv::new();
    let searched = format!("  looked in {}: empty\n", env.runtime().display());
    for line in ["status", "get k", "set k v", "watch", "leave"] {
        let output = env.run(line).await.exits(3);
        assert_eq!(output.out, "");
        let expected = "error: no daemon is running for this user\n".to_owned() + &searched;
        assert_eq!(
            output.err,
            expected
                + "  try: chinwag init NAME    or: chinwag join TOKEN    or: chinwag up    or: chinwag lab 3\n",
            "{line}"
        );
        eprintln!("`{line}` reported that no daemon runs after {:?}", output.took);
    }
    env.run("-n alpha members").await.exits(3).assert_stderr("or: chinwag -n alpha up");
    let output = env.run("status --json").await.exits(3);
    let error: serde_json::Value = serde_json::from_str(&output.err).unwrap();
    assert_eq!(
        (error["schema"].as_str(), error["kind"].as_str()),
        (Some("chinwag.error/1"), Some("unreachable"))
    );
    env.run("--socket nowhere.sock status").await.exits(3).assert_stderr("no daemon answers on nowhere.sock");

    // A killed daemon leaves a stale entry in the runtime directory.
    let mut alpha = env.start_founder("alpha").await;
    alpha.kill_9();
    let output = env.run("status").await.exits(3);
    output
        .assert_stderr("one stale file")
        .assert_stderr(&format!("alpha.json: process {} is gone", alpha.pid()));
}

#[tokio::test]
async fn commands_require_a_name_when_several_daemons_run() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let beta = env.start_founder("beta").await;
    let output = env.run("status").await.exits(2);
    output
        .assert_stderr("2 daemons are running (alpha, beta); pick one with -n")
        .assert_stderr("try: chinwag -n alpha");
    let output = env.run("-n alhpa status").await.exits(3);
    output
        .assert_stderr("no daemon named alhpa is running")
        .assert_stderr("running: alpha, beta")
        .assert_stderr("try: chinwag -n alpha");
    env.run("-n beta status").await.exits(0);
    let socket = alpha.client.socket().to_str().unwrap().to_owned();
    let output = env.cli(["--socket", &socket, "status", "--json"]).await.exits(0).json();
    assert_eq!(output["name"].as_str(), Some("alpha"));
    drop(beta);
    env.run("status").await.exits(0);
}

#[tokio::test]
async fn suggested_commands_reach_the_daemon_that_was_selected() {
    let env = TestEnv::new();
    let laptop = env.start_founder("laptop").await;
    let mut work = env.start_founder("work").await;

    let name = "notes on rust.txt";
    std::fs::write(env.path().join(name), "text").unwrap();
    env.cli(["-n", "work", "file", "put", name]).await.exits(0);
    let removed = env.cli(["-n", "work", "file", "rm", name]).await.exits(0);
    let said = removed.out + &removed.err;
    let undo = said.lines().find_map(|line| Some(&line[line.find("chinwag ")?..])).expect(&said);
    assert!(env.command("sh").args(["-c", undo]).output().unwrap().status.success(), "{undo}");
    assert_eq!(env.cli(["-n", "work", "file", "get", name, "-o", "-"]).await.exits(0).out, "text");

    for line in ["-n work shutdown", "shutdown --name=work"] {
        env.run(line).await.exits(2).assert_stderr("try: chinwag -n work down");
    }
    let invite = laptop.invite().await;
    for selector in ["-n work".to_owned(), format!("--data {}", work.data.display())] {
        let refused = env.run(&format!("join {invite} {selector}")).await.exits(4);
        refused.assert_stderr("join again: chinwag -n work down && mv ");
    }
    work.kill_9();
    env.run_daemon("work", &["--join", &invite]).await.assert_stderr("join again: mv ");
}

#[tokio::test]
async fn invalid_writes_are_refused_with_a_reason() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    alpha.write(vec![set("name", "v"), incr("n", 1)]).await.unwrap();
    let digest = alpha.status().await.digest;

    let output = env.cli(["set", &"k".repeat(513), "v"]).await.exits(4);
    output.assert_stderr("a key has at most 512 bytes, this one has 513");
    let output = env.cli(["set", "k", &"v".repeat(65_537)]).await.exits(4);
    output.assert_stderr("a value has at most 65536 bytes, this one has 65537");
    env.cli(["sadd", "s", &"e".repeat(4_097)]).await.exits(4).assert_stderr("4096");
    env.cli(["set", "", "v"]).await.exits(2).assert_stderr("a key needs at least one character");
    env.run("incr name").await.exits(4).assert_stderr("name").assert_stderr("register");
    env.run("set n 7").await.exits(4).assert_stderr("counter");
    env.run("sadd n x").await.exits(4).assert_stderr("counter");
    env.run("incr n 9223372036854775808").await.exits(2);
    env.run("incr n x").await.exits(2);
    env.run("srem nowhere x").await.exits(0);
    env.run("del nmae").await.exits(0).assert_stderr("try: chinwag get name");

    // Terminal control characters in a key, a value and a name.
    for key in ["a\u{1b}[2Jb", "a\nb", "a\u{202e}b", "\u{9b}31m", "\u{7}"] {
        env.cli(["set", key, "v"]).await.exits(2).assert_stderr("a key has no control characters");
        env.cli(["get", key]).await.exits(2).assert_stderr("a key has no control characters");
    }
    env.cli(["-n", "a\u{1b}[2Jb", "status"]).await.exits(2);
    let not_utf8 = OsStr::from_bytes(&[b'a', 0xff, b'b']);
    for args in [[OsStr::new("set"), not_utf8, "v".as_ref()], [OsStr::new("set"), "k".as_ref(), not_utf8]] {
        env.cli(args).await.exits(2).assert_stderr("UTF-8");
    }
    assert_eq!(alpha.status().await.digest, digest, "refused commands write nothing");

    // Values may contain control characters.
    // Messages escape these characters, and a pipe gets the exact bytes.
    let output = env.cli(["set", "k", "a\u{1b}[2Jb"]).await.exits(0);
    assert!(output.out.starts_with("k = \"a\\u{1b}[2Jb\""), "{output:?}");
    assert_eq!(env.run("get k").await.out, "a\u{1b}[2Jb");
}

#[tokio::test]
async fn a_watch_ends_with_an_error_when_its_daemon_is_killed() {
    let env = TestEnv::new();
    let mut alpha = env.start_founder("alpha").await;
    let mut watch = env.chinwag();
    watch.args(["watch", "--json"]).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut watch = watch.spawn().unwrap();
    let mut out = BufReader::new(watch.stdout.take().unwrap());
    let mut line = String::new();
    out.read_line(&mut line).unwrap();
    assert!(line.contains(r#""schema":"chinwag.ready/1""#), "{line}");
    alpha.write(vec![set("k", "v")]).await.unwrap();
    line.clear();
    out.read_line(&mut line).unwrap();
    let change: serde_json::Value = serde_json::from_str(&line).unwrap();
    assert_eq!((change["what"].as_str(), change["value"].as_str()), (Some("set"), Some("v")), "{line}");

    alpha.kill_9();
    let status =
        eventually("the watch ends", async || watch.try_wait().unwrap().ok_or("not yet".into())).await;
    let mut err = String::new();
    watch.stderr.take().unwrap().read_to_string(&mut err).unwrap();
    assert_eq!(status.code(), Some(3), "{err}");
    assert!(err.contains(r#""kind":"gone""#) && err.contains("its daemon has stopped"), "{err}");
}

/// A watcher that never reads is notified of missed changes, and delays no other client.
#[tokio::test]
#[ignore = "slow"]
async fn slow_watcher_gets_a_reset_for_missed_changes() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;

    let mut watch = alpha.client.watch(None).await.unwrap();
    for _ in 0..24 {
        alpha.write((0..1_000).map(|_| incr("n", 1)).collect()).await.unwrap();
    }

    let mut changes = 0;
    let mut resets = 0;
    let mut last = Count(0);
    let mut count = Count(0);
    while count < Count(24_000) {
        match tokio::time::timeout(TIMEOUT, watch.next())
            .await
            .expect("the watch sends another item")
            .unwrap()
        {
            WatchItem::Ready(_) => {}
            WatchItem::Change(change) => {
                changes += 1;
                let AppliedOp::Incr { count: now, .. } = change.what else { panic!("{change:?}") };
                assert!(now > last, "in order: {} after {}", now.0, last.0);
                last = now;
                count = count.max(now);
            }
            WatchItem::Reset(_) => resets += 1,
            // A watch's reset (its notice of missed changes) is followed by the current cells: all keys with
            // their values. Later changes may repeat their content, but none is lost.
            WatchItem::Cell(cell) => {
                let Content::Counter { count: now, .. } = cell.content else { panic!("{cell:?}") };
                count = count.max(now);
            }
            other => panic!("{other:?}"),
        }
    }

    eprintln!("{changes} of 24,000 changes were received, with {resets} gaps");
    assert!(changes == 24_000 || resets > 0, "{changes} changes and no reset");
    assert_eq!(alpha.status().await.keys, 1);
}

/// After a reset, changes are sent between the cells. Otherwise a watcher of many cells would miss some
/// again, and start over forever.
#[tokio::test]
#[ignore = "slow"]
async fn watch_reset_completes_under_concurrent_writes() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let value = "v".repeat(20_000);
    for from in (0..1_000).step_by(50) {
        alpha.write((from..from + 50).map(|n| set(format!("k{n:04}"), &value)).collect()).await.unwrap();
    }

    let elsewhere = Position("0000000000000001.0".into());
    let query = chinwag_api::WatchQuery { position: Some(elsewhere), ..Default::default() };
    let mut watch = alpha.client.watch_with_query(&query).await.unwrap();

    let mut cells = 0;
    let mut resets = 0;
    let mut last = Count(0);
    let position = loop {
        match tokio::time::timeout(TIMEOUT, watch.next())
            .await
            .expect("the watch sends another item")
            .unwrap()
        {
            WatchItem::Reset(_) => resets += 1,
            WatchItem::Cell(_) => {
                cells += 1;
                if cells % 20 == 0 {
                    alpha.write((0..200).map(|_| incr("a", 1)).collect()).await.unwrap();
                }
            }
            WatchItem::Change(Change { what: AppliedOp::Incr { count, .. }, position, .. }) => {
                assert_eq!(
                    (count, position),
                    (Count(last.0 + 1), None),
                    "in order, and none to resume after"
                );
                last = count;
            }
            WatchItem::Ready(ready) => break ready.position,
            other => panic!("{other:?}"),
        }
    };

    assert!(resets == 1 && cells >= 1_000 && position.is_some(), "{resets} resets, {cells} cells");
    assert!(last > Count(4_096), "{last:?}");
}

/// A hundred clients open watches or request large replies, and never read.
/// The daemon's memory must stay bounded.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn clients_that_do_not_read_cost_little_memory() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let socket = alpha.client.socket();
    let resident = || alpha.resident_kib().unwrap() / 1024;
    let value = "v".repeat(60_000);
    let write = async || {
        let ops: Vec<_> = (0..50).map(|n| set(format!("k{n}"), &value)).collect();
        alpha.write(ops).await.unwrap();
    };

    write().await;
    let before = resident();

    let unread: Vec<UnixStream> = (0..300)
        .map(|n| {
            let mut stream = UnixStream::connect(socket).unwrap();
            stream.write_all(&get(["/v1/watch", "/v1/events", "/v1/keys?values"][n % 3])).unwrap();
            stream
        })
        .collect();
    for _ in 0..6 {
        write().await;
    }

    let after = resident();
    eprintln!("{before} MiB before, {after} MiB with 300 clients that do not read");
    assert!(after < before + 250, "{before} MiB, then {after}");
    assert_eq!(alpha.status().await.keys, 50, "and others are served");
    drop(unread);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_answers_malformed_requests_with_structured_errors() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    alpha.write(vec![set("k", "v")]).await.unwrap();
    let digest = alpha.status().await.digest;
    let socket = alpha.client.socket();
    let deep = "[".repeat(100_000);
    let many = format!(r#"{{"ops":[{}]}}"#, vec![r#"{"op":"incr","key":"n","by":1}"#; 1_025].join(","));
    for (request, status, kind) in [
        (post("/v1/write", "{"), 400, "bad_request"),
        (post("/v1/write", ""), 400, "bad_request"),
        (post("/v1/write", &deep), 400, "bad_request"),
        (post("/v1/write", r#"{"ops":[]}"#), 400, "bad_request"),
        (post("/v1/write", r#"{"ops":[{"op":"dance","key":"k"}]}"#), 400, "bad_request"),
        (post("/v1/write", r#"{"ops":[{"op":"set","key":"k"}]}"#), 400, "bad_request"),
        (post("/v1/write", r#"{"ops":[{"op":"set","key":"k","value":"v"}],"flux":1}"#), 400, "bad_request"),
        (post("/v1/write", r#"{"ops":[{"op":"set","key":"a\u001b","value":"v"}]}"#), 400, "bad_request"),
        (post("/v1/write", &many), 413, "too_large"),
        (post("/v1/init", r#"{"name":"Not A Name"}"#), 400, "bad_request"),
        (post("/v1/invite", r#"{"uses":0}"#), 400, "bad_request"),
        (post("/v1/join", r#"{"token":"hello"}"#), 400, "invite_mistyped"),
        (post("/v1/status", "{}"), 405, "wrong_method"),
        (get("/v1/write"), 405, "wrong_method"),
        (get("/v1/member"), 404, "not_found"),
        (get("/v1/keys/%ff"), 400, "bad_request"),
        (get("/v1/keys/k?json&siblings=perhaps"), 400, "bad_request"),
        (get("/v1/keys/k?json&flux=1"), 400, "bad_request"),
        (get("/v1/keys?limit=-1"), 400, "bad_request"),
        (get("/v2/status"), 404, "not_found"),
        (get("/v1/keys/../../etc/passwd"), 404, "no_such_key"),
        (get("/v1/keys/nothing"), 404, "no_such_key"),
    ] {
        let reply = send_request(socket, &request);
        let request_head = String::from_utf8_lossy(&request[..request.len().min(200)]).into_owned();
        assert!(reply.starts_with(&format!("HTTP/1.1 {status} ")), "{request_head}\n{reply}");
        assert!(reply.contains(r#"{"schema":"chinwag.error/1""#), "{request_head}\n{reply}");
        assert!(reply.contains(&format!(r#""kind":"{kind}""#)), "{request_head}\n{reply}");
    }

    assert_eq!(alpha.status().await.digest, digest, "a refused request writes nothing");

    // Mistakes that people make when they try the API by hand get helpful errors.
    alpha.write(vec![set("a/b", "v")]).await.unwrap();
    let digest = alpha.status().await.digest;
    for (request, words) in [
        (get("/"), r#""schema":"chinwag.index/1""#),
        (get("/v1"), r#"{"method":"GET","path":"/v1/keys/KEY","#),
        (get("/v1/member"), r#""try":["GET /v1/members","#),
        (get("/v1/write"), "\r\nallow: POST\r\n"),
        (get("/v1/keys/a/b?json"), r#""key":"a/b","kind":"register""#),
        (get("/v1/keys?patern=x"), "there is no parameter `patern`; there is `pattern`"),
        (post("/v1/write", r#"{"ops":[{"op":"set","key":"k","value":5}]}"#), "`incr`"),
        (post("/v1/write", r#"{"value":5}"#), r#"{\"ops\":[{\"op\":\"set\""#),
    ] {
        let reply = send_request(socket, &request);
        assert!(reply.contains(words), "{words} is missing from {reply}");
    }

    // An oversized body, an enormous content length, and bytes that aren't HTTP.
    let huge = "x".repeat(9 * 1024 * 1024);
    let reply = send_request(socket, &post("/v1/write", &huge));
    assert!(reply.starts_with("HTTP/1.1 413 "), "{reply:.300}");
    let endless = b"POST /v1/write HTTP/1.1\r\nhost: x\r\ncontent-length: 18446744073709551615\r\n\r\n{";
    let _ = send_partial(socket, endless);
    for noise in [&b"\x16\x03\x01\x02\x00\x01\x00"[..], &[0; 4_096], &[0xff; 4_096], b"GET\r\n\r\n"] {
        let reply = send_partial(socket, noise);
        assert!(reply.is_empty() || reply.starts_with("HTTP/1.1 400 "), "{reply}");
    }
    // Many idle connections don't stop the daemon from answering.
    let idle: Vec<UnixStream> = (0..200).map(|_| UnixStream::connect(socket).unwrap()).collect();
    let status = alpha.status().await;
    assert!(status.healthy && status.digest == digest, "{status:?}");
    drop(idle);
    assert!(send_request(socket, &get("/healthz")).starts_with("HTTP/1.1 200 "));
}

#[tokio::test]
async fn metrics_are_valid_openmetrics_and_track_members() {
    let env = TestEnv::new();
    let [alpha, _beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    alpha.wait_connected().await;
    alpha.write_everywhere(vec![set("k", "v")]).await;

    let text = || {
        let reply = send_request(alpha.client.socket(), &get("/metrics"));
        let (head, body) = reply.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.1 200 ") && head.contains("application/openmetrics-text"), "{head}");
        body.to_owned()
    };
    let value = |text: &str, series: &str| -> Option<f64> {
        text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    };

    let seen = text();
    assert!(seen.ends_with("# EOF\n"), "{seen}");
    let mut described = None;
    for line in seen.lines().filter(|line| *line != "# EOF") {
        if let Some(rest) = line.strip_prefix("# TYPE ").or_else(|| line.strip_prefix("# HELP ")) {
            described = rest.split(' ').next();
        } else if !line.starts_with("# UNIT ") {
            let (series, number) = line.rsplit_once(' ').unwrap();
            assert!(number.parse::<f64>().is_ok_and(f64::is_finite), "{line}");
            assert!(series.starts_with(described.unwrap()), "{line} stands under {described:?}");
        }
    }

    for (series, expected) in [
        ("chinwag_members{state=\"alive\"}", 3.0),
        ("chinwag_members{state=\"down\"}", 0.0),
        ("chinwag_connections", 2.0),
        ("chinwag_keys", 1.0),
        ("chinwag_storage_healthy", 1.0),
        ("chinwag_events_total{event=\"member.joined\"}", 2.0),
        ("chinwag_member_stall_seconds{member=\"beta\"}", 0.3),
    ] {
        assert_eq!(value(&seen, series), Some(expected), "{series} in {seen}");
    }
    for series in ["member_phi", "member_timeout_seconds", "member_round_trip_seconds"] {
        for name in ["beta", "gamma"] {
            let series = format!("chinwag_{series}{{member=\"{name}\"}}");
            assert!(value(&seen, &series).is_some(), "{series} in {seen}");
        }
    }
    for series in ["chinwag_healthy", "chinwag_member_up{member=\"gamma\"}"] {
        assert_eq!(value(&seen, series), Some(1.0), "{series} in {seen}");
    }
    assert!(value(&seen, "chinwag_received_bytes_total").is_some_and(|bytes| bytes > 0.0), "{seen}");

    gamma.kill_9();
    eventually("gamma is down in the metrics", async || {
        let seen = text();
        ensure(value(&seen, "chinwag_members{state=\"down\"}") == Some(1.0), || seen.clone())
    })
    .await;
    let seen = text();
    assert_eq!(value(&seen, "chinwag_member_phi{member=\"gamma\"}"), None, "a dead member is not measured");
    assert_eq!(value(&seen, "chinwag_member_up{member=\"gamma\"}"), Some(0.0), "an alert can name it");
    assert!(value(&seen, "chinwag_member_silence_seconds{member=\"gamma\"}").is_some(), "{seen}");
}

#[tokio::test]
async fn a_page_of_keys_built_from_several_queries_lists_each_key_once() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let elements: Vec<String> = (0..QUERY_STEP_VALUES_MAX / 2).map(|n| n.to_string()).collect();
    let elements: Vec<&str> = elements.iter().map(String::as_str).collect();
    for key in ["a", "b", "c", "d", "e"] {
        alpha.write(vec![add(key, &elements)]).await.unwrap();
    }
    for (limit, keys, next) in
        [(None, "abcde", None), (Some(3), "abc", Some("c")), (Some(4), "abcd", Some("d"))]
    {
        let page = alpha.client.cells(&CellsQuery { limit, ..CellsQuery::default() }).await.unwrap();
        let found: String = page.cells.iter().map(|cell| cell.key.as_str()).collect();
        assert_eq!((found.as_str(), page.next.as_deref()), (keys, next));
    }
}
