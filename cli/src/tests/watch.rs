//! `watch`.

use super::*;

#[tokio::test]
async fn a_watch_whose_daemon_dies_ends_with_an_error() {
    let what = What::Set { value: "hello".into() };
    let change = change("greeting", what, "alpha");
    let ready = to_json(&Ready { name: "alpha".into(), position: None });
    let text = format!("event: ready\ndata: {ready}\n\nevent: change\ndata: {}\n\n", to_json(&change));
    let world = World::of(move |_| Says::Stream(text.clone()));
    let told = world.chinwag(&["watch", "greet*"]).await;
    assert!(told.out.ends_with("  set    greeting  \"hello\"  alpha  +0 ms\n"), "{}", told.out);
    assert!(told.err.starts_with("error: chinwagd ended, or closed the connection"), "{}", told.err);
    assert_eq!(told.exit, "3");
    assert_eq!(world.chinwag(&["watch", "--count", "1"]).await.exit, "0");
    let json = world.chinwag(&["watch", "--json", "-c", "1"]).await;
    assert_eq!(json.out, format!("{ready}\n{}\n", to_json(&change)), "one object a line");
}

#[tokio::test]
async fn a_watch_goes_on_where_it_was_when_the_daemon_is_back() {
    let position = |n: u64| Some(Position(format!("00000000000000a7.{n}")));
    let change = move |value: &str, n| {
        let what = What::Set { value: value.into() };
        Change { position: position(n), ..change("k", what, "alpha") }
    };
    let said = |name: &str, data: String| format!("event: {name}\ndata: {data}\n\n");
    let ready = move |n| said("ready", to_json(&Ready { name: "alpha".into(), position: position(n) }));
    let first = ready(4) + &said("change", to_json(&change("a", 5)));
    let second = said("change", to_json(&change("b", 6))) + &ready(6);
    let cell = Cell::new("k", Content::Counter { count: Count(7) });
    let reset = Reset { message: "the position is of another life".into() };
    let third = said("reset", to_json(&reset)) + &said("cell", to_json(&cell)) + &ready(9);
    let asked = Mutex::new(0);
    let world = World::of(move |request| {
        let mut asked = asked.lock().unwrap();
        *asked += 1;
        match *asked {
            1 => Says::Stream(first.clone()),
            // It has not quite started yet.
            2 => Says::no(&Failure::new(Kind::Leaving, "the daemon is stopping")),
            3 => Says::Stream(second.clone()),
            4 => Says::Stream(third.clone()),
            _ => {
                assert_eq!(request.path, "/v1/watch?pattern=k&after=00000000000000a7.9");
                Says::Stream(said("change", to_json(&change("c", 10))))
            }
        }
    });
    let told =
        world.chinwag(&["watch", "k", "--reconnect", "--count", "3", "--after", "00000000000000a7.2"]).await;
    let line = |value: &str| format!("–  set    k  \"{value}\"  alpha  +0 ms\n");
    let now = "              now    k  7\n";
    assert_eq!(told.out, line("a") + &line("b") + now + &line("c"), "{told:?}");
    assert_eq!(told.err.matches("the daemon stopped; waiting for it").count(), 3, "{told:?}");
    assert!(told.err.contains("changes are missing: the position is of another life; current values follow"));
    let paths: Vec<String> = world.fakes[0].asked().into_iter().map(|asked| asked.path).collect();
    let positions: Vec<&str> =
        paths.iter().filter_map(|path| path.rsplit_once('.')).map(|(_, n)| n).collect();
    assert_eq!(positions, ["2", "5", "5", "6", "9"]);
    assert_eq!(told.exit, "0");
}
