//! Tests of `chinwag watch`.

use super::*;

#[tokio::test]
async fn a_watch_whose_daemon_dies_ends_with_an_error() {
    let what = AppliedOp::Set { value: "hello".into() };
    let change = change("greeting", what, "alpha");
    let ready = to_json(&Ready { name: "alpha".into(), position: None });
    let text = format!("event: ready\ndata: {ready}\n\nevent: change\ndata: {}\n\n", to_json(&change));
    let env = TestEnv::with_daemon(move |_| FakeResponse::Stream(text.clone()));
    let result = env.chinwag(&["watch", "greet*"]).await;
    assert!(result.out.ends_with("  set    greeting  \"hello\"  alpha  +0 ms\n"), "{}", result.out);
    assert!(result.err.starts_with("error: the watch has ended, because its daemon has"), "{}", result.err);
    assert_eq!(result.exit, "3");
    assert_eq!(env.chinwag(&["watch", "--count", "1"]).await.exit, "0");
    let json = env.chinwag(&["watch", "--json", "-c", "1"]).await;
    assert_eq!(json.out, format!("{ready}\n{}\n", to_json(&change)), "one object a line");
}

#[tokio::test]
async fn a_watch_resumes_from_its_position_after_a_reconnect() {
    let position = |n: u64| Some(Position(format!("00000000000000a7.{n}")));
    let change = move |value: &str, n| {
        let what = AppliedOp::Set { value: value.into() };
        Change { position: position(n), ..change("k", what, "alpha") }
    };
    let sse_event = |name: &str, data: String| format!("event: {name}\ndata: {data}\n\n");
    let ready = move |n| sse_event("ready", to_json(&Ready { name: "alpha".into(), position: position(n) }));
    let first = ready(4) + &sse_event("change", to_json(&change("a", 5)));
    let second = sse_event("change", to_json(&change("b", 6))) + &ready(6);
    let cell = Cell::new("k", Content::counter(7));
    let reset = Reset { message: "the position is of another generation".into() };
    let third = sse_event("reset", to_json(&reset)) + &sse_event("cell", to_json(&cell)) + &ready(9);

    let asked = Mutex::new(0);
    let env = TestEnv::with_daemon(move |request| {
        if request.path == paths::STATUS {
            return FakeResponse::ok(&crate::fixtures::status());
        }
        if request.path.starts_with(paths::KEYS) {
            return FakeResponse::error(&Failure::new(Kind::Leaving, "the daemon is stopping"));
        }
        let mut asked = asked.lock().unwrap();
        *asked += 1;
        match *asked {
            1 => FakeResponse::Stream(first.clone()),
            // The daemon is not ready yet.
            2 => FakeResponse::error(&Failure::new(Kind::Leaving, "the daemon is stopping")),
            3 => FakeResponse::Stream(second.clone()),
            4 => FakeResponse::Stream(third.clone()),
            _ => {
                assert_eq!(request.path, "/v1/watch?pattern=k&position=00000000000000a7.9");
                FakeResponse::Stream(sse_event("change", to_json(&change("c", 10))))
            }
        }
    });

    let result =
        env.chinwag(&["watch", "k", "--reconnect", "--count", "3", "--position", "00000000000000a7.2"]).await;
    let line = |value: &str| format!("–  set    k  \"{value}\"  alpha  +0 ms\n");
    let now = "              now    k  7\n";
    assert_eq!(result.out, line("a") + &line("b") + now + &line("c"), "{result:?}");
    assert_eq!(result.err.matches("the daemon stopped; waiting for it").count(), 3, "{result:?}");
    assert!(
        result
            .err
            .contains("changes are missing: the position is of another generation; current values follow")
    );

    let paths: Vec<String> = env.fakes[0].requests().into_iter().map(|request| request.path).collect();
    let positions: Vec<&str> =
        paths.iter().filter_map(|path| path.rsplit_once('.')).map(|(_, n)| n).collect();
    assert_eq!(positions, ["2", "5", "5", "6", "9"]);
    assert_eq!(result.exit, "0");
}
