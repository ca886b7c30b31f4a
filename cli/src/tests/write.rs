//! Tests of the commands that send a single write, such as `set` and `incr`.

use super::*;

#[tokio::test]
async fn a_write_prints_its_replica_count_and_exits_with_1_if_too_few_members_confirm() {
    let env = TestEnv::with_daemon(|request| {
        let met = !request.body.contains(r#""wait":"all""#);
        FakeResponse::ok(&write_reply(
            met,
            Outcome::Set { key: "greeting".into(), value: "hello".into(), replaced: Vec::new() },
        ))
    });
    let line = "greeting = \"hello\" · on 2 of 3 members after 94 ms · more copies follow\n";
    assert_eq!(env.chinwag(&["set", "greeting", "hello", "--wait", "majority"]).await, output(0, line, ""));
    let result = env.chinwag(&["set", "greeting", "hello", "--wait", "all", "--timeout", "0.5"]).await;
    let error = "error: saved here, but on 2 of 3 members (cy down)\n  --wait all is not met; the write is saved and keeps replicating, so don't repeat it\n  try: chinwag members\n";
    assert_eq!(result, output(1, &line.replace(" · more copies follow", ""), error));
    let asked: Vec<String> = env.fakes[0].requests().into_iter().map(|a| a.body).collect();
    let op = r#"{"ops":[{"op":"set","key":"greeting","value":"hello"}]"#;
    assert_eq!(asked[0], format!(r#"{op},"wait":"majority"}}"#));
    assert_eq!(asked[1], format!(r#"{op},"wait":"all","timeout_ms":500}}"#));
}

#[tokio::test]
async fn an_unmet_wait_of_a_removal_that_has_found_nothing_asks_for_a_repetition() {
    let nothing = || Outcome::Rm { key: "s".into(), removed: 0, size: 0 };
    let env = TestEnv::with_daemon(move |_| FakeResponse::ok(&write_reply(false, nothing())));
    let result = env.chinwag(&["srem", "s", "e", "--wait", "all"]).await;
    let error = "error: nothing was removed, and --wait all is not met (cy down)\n  another member may have";
    assert!(result.exit == "1" && result.err.starts_with(error), "{result:?}");
}

#[tokio::test]
async fn set_and_counter_writes_print_their_outcome() {
    let env = TestEnv::with_daemon(|request| {
        let key = || "k".to_owned();
        FakeResponse::ok(&write_reply(
            true,
            match request.body.as_str() {
                body if body.contains("incr") => Outcome::Incr { key: key(), by: -3, count: Count(4) },
                body if body.contains(r#""sadd""#) => Outcome::Add { key: key(), added: 1, size: 2 },
                body if body.contains(r#""srem""#) => Outcome::Rm { key: key(), removed: 1, size: 1 },
                _ => Outcome::Del { key: key(), changed: true },
            },
        ))
    });
    let held = "on 2 of 3 members after 94 ms · more copies follow\n";
    let out = |line: &str| output(0, &format!("{line} · {held}"), "");
    assert_eq!(env.chinwag(&["incr", "k", "-3"]).await, out("k = 4"));
    assert_eq!(env.chinwag(&["sadd", "k", "a", "b"]).await, out("k + \"a\" \"b\" · 1 added, 2 elements"));
    assert_eq!(env.chinwag(&["srem", "k", "a"]).await, out("k - \"a\" · 1 removed, 1 element"));
    assert_eq!(env.chinwag(&["del", "k", "--kind", "counter", "--no-undo"]).await, out("k deleted"));
    let last = env.fakes[0].requests().pop().unwrap().body;
    assert_eq!(last, r#"{"ops":[{"op":"del","key":"k","kind":"counter"}]}"#);
}

#[tokio::test]
async fn del_lists_the_keys_of_a_pattern_on_a_terminal() {
    let env = TestEnv::with_daemon(|request| match request.path.as_str() {
        "/v1/barrier" => FakeResponse::ok(&chinwag_api::Barrier::default()),
        "/v1/delete" => {
            let [first, second] = ["a1", "a2"].map(|key| Outcome::Del { key: key.into(), changed: true });
            let mut reply = write_reply(true, first);
            reply.results.push(second);
            FakeResponse::ok(&reply)
        }
        _ => FakeResponse::ok(&keys(&["a1", "a2"])),
    });
    let expected = "a1 deleted\na2 deleted\nno key matches b*\n\
        2 keys deleted · on 2 of 3 members after 94 ms · more copies follow\n";
    assert_eq!(env.chinwag(&["del", "a*", "b*", "--no-undo"]).await, output(0, expected, ""));
}

#[tokio::test]
async fn del_reports_a_listing_that_was_behind() {
    let env = TestEnv::with_daemon(|request| {
        let reply = write_reply(true, Outcome::Del { key: "a1".into(), changed: true });
        match request.path.as_str() {
            "/v1/barrier" => FakeResponse::ok(&chinwag_api::Barrier::default()),
            "/v1/write" => FakeResponse::ok(&reply),
            "/v1/delete" => {
                FakeResponse::ok(&chinwag_api::WriteReply { behind: vec!["ada".into()], ..reply })
            }
            _ => FakeResponse::ok(&keys(&["a1"])),
        }
    });
    assert_eq!(env.chinwag(&["del", "a1", "--no-undo", "--wait", "2"]).await.exit, "0");
    assert_eq!(env.fakes[0].requests().len(), 1, "a plain key needs one request");

    for (flags, exit) in [(&[][..], "0"), (&["--wait", "2"], "7")] {
        let result = env.chinwag(&[&["del", "a*", "--no-undo"], flags].concat()).await;
        assert!(result.exit == exit && result.err.contains("this member is behind ada"), "{result:?}");
    }
}

#[tokio::test]
async fn a_flag_key_accepts_on_or_off_and_a_ttl_only_with_on() {
    let env = TestEnv::with_daemon(|_| FakeResponse::ok(&keys(&[])));
    assert_eq!(env.chinwag(&["set", "k", "maybe", "--flag"]).await.exit, "2");
    assert_eq!(env.chinwag(&["set", "k", "off", "--flag", "--ttl", "1m"]).await.exit, "2");
    assert!(env.fakes[0].requests().is_empty());
}

#[tokio::test]
async fn no_command_calls_a_write_refused_whose_answer_is_lost_or_unreadable() {
    for answer in ["", "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}"] {
        let env = TestEnv::with_daemon(move |_| FakeResponse::Raw(answer.into()));
        let file = env.dir.path().join("input");
        std::fs::write(&file, r#"{"op":"incr","key":"n","by":1}"#).unwrap();

        for line in [
            "set k v",
            "incr n",
            "sadd s a",
            "srem s a",
            "del k",
            "history k --clear",
            "data batch FILE",
            "data import FILE",
            "data restore latest k",
            "dht put k v",
            "dht del k",
            "file put FILE",
            "file rm f",
            "file restore f",
            "services add web --port 80",
            "services rm web",
            "grant bob --role admin",
            "evict bob --yes",
        ] {
            let words =
                line.split(' ').map(|word| if word == "FILE" { file.to_str().unwrap() } else { word });
            let result = env.chinwag(&Vec::from_iter(words)).await;
            assert!(
                result.exit == "3" && result.err.contains("the write may be stored"),
                "{line}: {result:?}"
            );
        }
    }
}
