//! Tests of `chinwag get` and `keys`.

use super::*;

fn register(value: impl Into<Bytes>) -> Cell {
    let content = Content::Register { value: value.into(), siblings: vec![] };
    Cell::new("k", content)
}

#[tokio::test]
async fn a_missing_key_suggests_a_read_only_command() {
    let env = TestEnv::with_daemon(|request| {
        let failure = Failure::new(Kind::NoSuchKey, "no such key");
        let is_similar = request.path.contains("greting");
        FakeResponse::error(&if is_similar { failure.hint("chinwag get greeting") } else { failure })
    });
    let expected = "error: no such key\n  try: chinwag get greeting\n";
    assert_eq!(env.chinwag(&["get", "greting"]).await, output(1, "", expected));
    let expected = "error: no such key\n  try: chinwag keys\n";
    assert_eq!(env.chinwag(&["get", "weather"]).await, output(1, "", expected));
}

#[tokio::test]
async fn get_escapes_values_on_a_terminal_unless_raw() {
    let env = TestEnv::with_daemon(|_| FakeResponse::ok(&register("two\nlines\u{1b}[2J")));
    assert_eq!(env.chinwag(&["get", "k"]).await, output(0, "two\nlines\\u{1b}[2J\n", ""));
    assert_eq!(env.chinwag(&["get", "k", "--raw"]).await, output(0, "two\nlines\u{1b}[2J", ""));

    let env = TestEnv::with_daemon(|_| FakeResponse::ok(&register(vec![0xff, 0])));
    let expected =
        "error: the value is not text (2 bytes)\n  try: chinwag get k > FILE    or: chinwag get k --json\n";
    assert_eq!(env.chinwag(&["get", "k"]).await, output(2, "", expected));

    let contents = vec![Content::counter(7), Content::Set { elements: vec!["a".into(), "b".into()] }];
    let env = TestEnv::with_daemon(move |_| {
        let content = Content::Conflict { contents: contents.clone() };
        FakeResponse::ok(&Cell::new("k", content))
    });
    let result = env.chinwag(&["get", "k"]).await;
    assert_eq!((result.exit.as_str(), result.out.as_str()), ("1", "counter   7\nset       \"a\" \"b\"\n"));
    assert!(result.err.contains("chinwag del k --kind counter"), "{}", result.err);
    let result = env.chinwag(&["get", "k*"]).await;
    assert!(result.err.contains(r"k\*"), "del would read a bare * as a wildcard: {}", result.err);
}

#[tokio::test]
async fn a_pipe_gets_exactly_the_bytes_of_a_value() {
    for value in [&b"abc"[..], b"line\n", b"", b"\xff\0\x1b[2J"] {
        let env = TestEnv::with_daemon(move |_| FakeResponse::ok(&register(value.to_vec())));
        let cli = parse(&["get", "k"]);
        let out = Sink::default();
        let err = Sink::default();
        let mut context = context(&cli, &env.runtime(), out.clone(), err.clone());
        context.out = context.out.piped();
        dispatch(cli.command, &mut context).await.unwrap();
        assert_eq!((out.0.lock().unwrap().as_slice(), err.text().as_str()), (value, ""));
    }
    let env = TestEnv::with_daemon(|_| FakeResponse::ok(&register("line\n")));
    assert_eq!(env.chinwag(&["get", "k"]).await, output(0, "line\n", ""), "a terminal needs one newline");
}

#[tokio::test]
async fn get_prints_the_expiry_with_its_date() {
    let expires_unix_ms = crate::render::time::now_unix_ms() + 3 * 86_400_000 + 60_000;
    let env = TestEnv::with_daemon(move |request| {
        let content = match request.path.contains("hosts") {
            true => Content::Set { elements: vec!["a".into()] },
            false => Content::Register { value: "v".into(), siblings: vec![] },
        };
        FakeResponse::ok(&Cell { expires_unix_ms: Some(expires_unix_ms), ..Cell::new("k", content) })
    });
    let result = env.chinwag(&["get", "k"]).await;
    let when = crate::render::time::timestamp(expires_unix_ms);
    assert_eq!(result.err, format!("expires {when} (in 3d00h)\n"));
    assert!(when.contains(' '), "{when} has no date");
    assert!(env.chinwag(&["get", "hosts"]).await.err.starts_with("part of it expires "));
}

#[tokio::test]
async fn siblings_are_shown_with_their_writers() {
    let sibling = |value: &str, origin: &str, dot: &str| Sibling {
        value: value.into(),
        origin: origin.into(),
        at_unix_ms: u64::MAX,
        dot: dot.into(),
    };
    let siblings =
        vec![sibling("hi", "be\u{1b}[2Jta", "12D3…m2Xk.19a0:7"), sibling("hello", "alpha", "12D3…q7Vf.2:31")];
    let content = Content::Register { value: "hi".into(), siblings };
    let env = TestEnv::with_daemon(move |_| FakeResponse::ok(&Cell::new("k", content.clone())));

    let hint = "2 values are in conflict: chinwag get k --siblings\nTo replace them with one value: chinwag set k VALUE\n";
    assert_eq!(env.chinwag(&["get", "k"]).await, output(0, "hi\n", hint));

    let out = "\
VALUE    ORIGIN         WRITTEN
\"hi\"     be\\u{1b}[2Jta  –
\"hello\"  alpha          –
";
    let hint = "To replace them with one value: chinwag set k VALUE\n";
    assert_eq!(env.chinwag(&["get", "k", "--siblings"]).await, output(0, out, hint));
    assert_eq!(env.fakes[0].requests().last().unwrap().path, "/v1/keys/k?json&siblings");

    let json = env.chinwag(&["get", "k", "--json"]).await;
    assert!(
        json.out.contains(r#""origin":"alpha","at_unix_ms":18446744073709551615,"dot":"12D3…q7Vf.2:31"}"#),
        "{}",
        json.out
    );
}

#[tokio::test]
async fn the_keys_command_fetches_all_pages() {
    let env = TestEnv::with_daemon(|request| match request.path.contains("cursor=b") {
        true => FakeResponse::ok(&keys(&["c"])),
        false => FakeResponse::ok(&Keys { next: Some("b".into()), ..keys(&["a", "b"]) }),
    });
    assert_eq!(env.chinwag(&["keys", "*"]).await, output(0, "a\nb\nc\n", ""));
    assert_eq!(env.chinwag(&["keys", "--limit", "2"]).await, output(0, "a\nb\n", ""));
    let json = env.chinwag(&["keys", "--json"]).await;
    let row = |k: &str| format!(r#"{{"key":"{k}","kind":"register"}}"#);
    let all = format!(
        r#"{{"schema":"chinwag.keys/1","keys":[{},{},{}],"next":null}}"#,
        row("a"),
        row("b"),
        row("c")
    );
    assert_eq!(json, output(0, &format!("{all}\n"), ""));
}

#[tokio::test]
async fn the_keys_command_stops_at_an_empty_page() {
    let env = TestEnv::with_daemon(|_| FakeResponse::ok(&Keys { next: Some("z".into()), ..keys(&[]) }));
    assert_eq!(env.chinwag(&["keys"]).await, output(0, "", ""));
}

#[tokio::test]
async fn get_all_tells_equal_previews_apart_and_says_why_a_value_is_unknown() {
    let digests = [b"a", b"b"].map(|value| Digest::of("test", value));
    let env = TestEnv::with_daemon(move |_| {
        let members = [
            ("ada", Answer::Value { digest: digests[0], preview: "long…".into() }),
            ("bob", Answer::Value { digest: digests[1], preview: "long…".into() }),
            ("cleo", Answer::NotReady { why: "lost\u{1b}".into() }),
            ("dan", Answer::NotConnected),
        ];
        let members = members.map(|(name, answer)| MemberAnswer {
            name: name.into(),
            id: id(),
            state: MemberState::Alive,
            answer,
        });
        FakeResponse::ok(&Answers {
            key: "k".into(),
            result: ValueComparison::Differ,
            members: members.into(),
            trace: None,
        })
    });

    let [one, other] = digests;
    let expected = format!(
        "MEMBER  VALUE\n\
         ada     long… (digest {one:#})\n\
         bob     long… (digest {other:#})\n\
         cleo    (not ready: lost\\u{{1b}})\n\
         dan     (not connected)\n\
         The members give 2 different answers; the value on cleo and dan is unknown.\n"
    );
    assert_eq!(env.chinwag(&["get", "k", "--all"]).await, output(1, &expected, ""));
}
