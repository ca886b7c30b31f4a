//! `get` and `keys`.

use super::*;

fn register(value: impl Into<Bytes>) -> Cell {
    let content = Content::Register { value: value.into(), siblings: vec![] };
    Cell::new("k", content)
}

#[tokio::test]
async fn a_missing_key_has_a_hint_that_only_reads() {
    let world = World::of(|asked| {
        let failure = Failure::new(Kind::NoSuchKey, "no such key");
        let is_similar = asked.path.contains("greting") || asked.body.contains("greting");
        Says::no(&if is_similar { failure.hint("chinwag get greeting") } else { failure })
    });
    for verb in ["get", "del"] {
        let told = "error: no such key\n  try: chinwag get greeting\n";
        assert_eq!(world.chinwag(&[verb, "greting"]).await, ran(1, "", told));
        let told = "error: no such key\n  try: chinwag keys\n";
        assert_eq!(world.chinwag(&[verb, "weather"]).await, ran(1, "", told));
    }
}

#[tokio::test]
async fn values_are_shown_safely_and_given_exactly() {
    let world = World::of(|_| Says::yes(&register("two\nlines\u{1b}[2J")));
    assert_eq!(world.chinwag(&["get", "k"]).await, ran(0, "two\nlines\\u{1b}[2J\n", ""));
    assert_eq!(world.chinwag(&["get", "k", "--raw"]).await, ran(0, "two\nlines\u{1b}[2J", ""));

    let world = World::of(|_| Says::yes(&register(vec![0xff, 0])));
    let told =
        "error: the value is not text (2 bytes)\n  try: chinwag get k > FILE    or: chinwag get k --json\n";
    assert_eq!(world.chinwag(&["get", "k"]).await, ran(2, "", told));

    let contents =
        vec![Content::Counter { count: Count(7) }, Content::Set { elements: vec!["a".into(), "b".into()] }];
    let world = World::of(move |_| {
        let content = Content::Conflict { contents: contents.clone() };
        Says::yes(&Cell::new("k", content))
    });
    let told = world.chinwag(&["get", "k"]).await;
    assert_eq!((told.exit.as_str(), told.out.as_str()), ("1", "counter   7\nset       \"a\" \"b\"\n"));
    assert!(told.err.contains("chinwag del k --kind counter"), "{}", told.err);
}

#[tokio::test]
async fn a_pipe_gets_exactly_the_bytes_of_a_value() {
    for value in [&b"abc"[..], b"line\n", b"", b"\xff\0\x1b[2J"] {
        let world = World::of(move |_| Says::yes(&register(value.to_vec())));
        let cli = parse(&["get", "k"]);
        let (out, err) = (Sink::default(), Sink::default());
        let mut context = context(&cli, &world.runtime(), out.clone(), err.clone());
        context.out = context.out.piped();
        dispatch(cli.command, &mut context).await.unwrap();
        assert_eq!((out.0.lock().unwrap().as_slice(), err.text().as_str()), (value, ""));
    }
    let world = World::of(|_| Says::yes(&register("line\n")));
    assert_eq!(world.chinwag(&["get", "k"]).await, ran(0, "line\n", ""), "a terminal needs one newline");
}

#[tokio::test]
async fn an_expiry_has_its_date() {
    let expires_unix_ms = crate::render::time::now_unix_ms() + 3 * 86_400_000 + 60_000;
    let world = World::of(move |asked| {
        let content = match asked.path.contains("hosts") {
            true => Content::Set { elements: vec!["a".into()] },
            false => Content::Register { value: "v".into(), siblings: vec![] },
        };
        Says::yes(&Cell { expires_unix_ms: Some(expires_unix_ms), ..Cell::new("k", content) })
    });
    let told = world.chinwag(&["get", "k"]).await;
    let when = crate::render::time::moment(expires_unix_ms);
    assert_eq!(told.err, format!("expires {when} (in 3d00h)\n"));
    assert!(when.contains(' '), "{when} has no date");
    assert!(world.chinwag(&["get", "hosts"]).await.err.starts_with("part of it expires "));
}

#[tokio::test]
async fn all_concurrent_values_are_shown_with_who_wrote_them() {
    let sibling = |value: &str, origin: &str, dot: &str| Sibling {
        value: value.into(),
        origin: origin.into(),
        at_unix_ms: u64::MAX,
        dot: dot.into(),
    };
    let siblings =
        vec![sibling("hi", "be\u{1b}[2Jta", "12D3…m2Xk.19a0:7"), sibling("hello", "alpha", "12D3…q7Vf.2:31")];
    let content = Content::Register { value: "hi".into(), siblings };
    let world = World::of(move |_| Says::yes(&Cell::new("k", content.clone())));
    let hint = "2 versions exist: chinwag get k --siblings\nTo replace them by one: chinwag set k VALUE\n";
    assert_eq!(world.chinwag(&["get", "k"]).await, ran(0, "hi\n", hint));
    let out = "\
VALUE    ORIGIN         WRITTEN  DOT
\"hi\"     be\\u{1b}[2Jta  –        12D3…m2Xk.19a0:7
\"hello\"  alpha          –        12D3…q7Vf.2:31
";
    let hint = "To replace them by one: chinwag set k VALUE\n";
    assert_eq!(world.chinwag(&["get", "k", "--siblings"]).await, ran(0, out, hint));
    assert_eq!(world.fakes[0].asked().last().unwrap().path, "/v1/cells/k?siblings");
    let json = world.chinwag(&["get", "k", "--json"]).await;
    assert!(
        json.out.contains(r#""origin":"alpha","at_unix_ms":18446744073709551615,"dot":"12D3…q7Vf.2:31"}"#),
        "{}",
        json.out
    );
}

#[tokio::test]
async fn keys_come_page_by_page() {
    let world = World::of(|asked| match asked.path.contains("after=b") {
        true => Says::yes(&keys(&["c"])),
        false => Says::yes(&Keys { next: Some("b".into()), ..keys(&["a", "b"]) }),
    });
    assert_eq!(world.chinwag(&["keys", "*"]).await, ran(0, "a\nb\nc\n", ""));
    assert_eq!(
        world.chinwag(&["keys", "--limit", "2", "-l"]).await,
        ran(0, "register  a\nregister  b\n", "")
    );
    let json = world.chinwag(&["keys", "--json"]).await;
    let row = |k: &str| format!(r#"{{"key":"{k}","kind":"register"}}"#);
    let all = format!(
        r#"{{"schema":"chinwag.keys/1","keys":[{},{},{}],"next":null}}"#,
        row("a"),
        row("b"),
        row("c")
    );
    assert_eq!(json, ran(0, &format!("{all}\n"), ""));
}

#[tokio::test]
async fn a_daemon_that_pages_for_ever_is_left() {
    let world = World::of(|_| Says::yes(&Keys { next: Some("z".into()), ..keys(&[]) }));
    assert_eq!(world.chinwag(&["keys"]).await, ran(0, "", ""));
}
