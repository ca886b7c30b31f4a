//! Single writes.

use super::*;

#[tokio::test]
async fn a_write_tells_who_holds_it_and_a_wait_that_was_not_met_is_a_no() {
    let world = World::of(|asked| {
        let met = !asked.body.contains(r#""wait":"all""#);
        Says::yes(&written(met, Outcome::Set { key: "greeting".into(), value: "hello".into() }))
    });
    let line = "greeting = \"hello\" · on 2 of 3 members after 94 ms\n";
    assert_eq!(world.chinwag(&["set", "greeting", "hello", "--wait", "majority"]).await, ran(0, line, ""));
    let told = world.chinwag(&["set", "greeting", "hello", "--wait", "all", "--timeout", "0.5"]).await;
    let error = "error: saved here, but on 2 of 3 members (cy down)\n  --wait all is not met; the write stands and keeps spreading, so don't repeat it\n  try: chinwag members\n";
    assert_eq!(told, ran(1, line, error));
    let asked: Vec<String> = world.fakes[0].asked().into_iter().map(|a| a.body).collect();
    let op = r#"{"ops":[{"op":"set","key":"greeting","value":"hello"}]"#;
    assert_eq!(asked[0], format!(r#"{op},"wait":"majority"}}"#));
    assert_eq!(asked[1], format!(r#"{op},"wait":"all","timeout_ms":500}}"#));
}

#[tokio::test]
async fn sets_and_counters_tell_what_changed() {
    let world = World::of(|asked| {
        let key = || "k".to_owned();
        Says::yes(&written(
            true,
            match asked.body.as_str() {
                body if body.contains("incr") => Outcome::Incr { key: key(), by: -3, count: Count(4) },
                body if body.contains(r#""add""#) => Outcome::Add { key: key(), added: 1, size: 2 },
                body if body.contains(r#""rm""#) => Outcome::Rm { key: key(), removed: 1, size: 1 },
                _ => Outcome::Del { key: key() },
            },
        ))
    });
    let held = "on 2 of 3 members after 94 ms\n";
    let out = |line: &str| ran(0, &format!("{line} · {held}"), "");
    assert_eq!(world.chinwag(&["incr", "k", "-3"]).await, out("k = 4"));
    assert_eq!(world.chinwag(&["add", "k", "a", "b"]).await, out("k + \"a\" \"b\" · 1 added, 2 elements"));
    assert_eq!(world.chinwag(&["rm", "k", "a"]).await, out("k - \"a\" · 1 removed, 1 element"));
    assert_eq!(world.chinwag(&["del", "k", "--kind", "counter"]).await, out("k deleted"));
    let last = world.fakes[0].asked().pop().unwrap().body;
    assert_eq!(last, r#"{"ops":[{"op":"del","key":"k","kind":"counter"}]}"#);
}
