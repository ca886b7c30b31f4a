//! Tests of `chinwag data batch`.

use super::*;

const OPS: &str = r#"{"op":"set","key":"greeting","value":"hello"}

{"op":"incr","key":"visits","by":2}
"#;

fn write_batch_file(env: &TestEnv, text: &str) -> String {
    let path = env.dir.path().join("ops");
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

#[tokio::test]
async fn a_batch_is_one_write_and_prints_each_outcome() {
    let env = TestEnv::with_daemon(|request| {
        let results = vec![
            Outcome::Set { key: "greeting".into(), value: "hello".into(), replaced: Vec::new() },
            Outcome::Incr { key: "visits".into(), by: 2, count: Count(9) },
        ];
        let met = request.body.contains("majority");
        FakeResponse::ok(&WriteReply {
            undo_file: None,
            inconclusive: false,
            behind: Vec::new(),
            results,
            ..write_reply(met, Outcome::Del { key: String::new(), changed: true })
        })
    });

    let file = write_batch_file(&env, OPS);
    let out = "greeting = \"hello\"\nvisits = 9\n2 operations · on 2 of 3 members after 94 ms · more copies follow\n";
    assert_eq!(env.chinwag(&["data", "batch", &file, "--wait", "majority"]).await, output(0, out, ""));
    assert_eq!(
        env.fakes[0].requests()[0].body,
        r#"{"ops":[{"op":"set","key":"greeting","value":"hello"},{"op":"incr","key":"visits","by":2}],"wait":"majority"}"#
    );

    let unmet = env.chinwag(&["data", "batch", &file, "--wait", "all", "--timeout", "1"]).await;
    assert_eq!((unmet.exit.as_str(), unmet.out.as_str()), ("1", &*out.replace(" · more copies follow", "")));
    assert!(unmet.err.starts_with("error: saved here, but on 2 of 3 members (cy down)"), "{}", unmet.err);

    let json = env.chinwag(&["data", "batch", &file, "--json"]).await;
    assert!(json.out.starts_with(r#"{"schema":"chinwag.write/1","token":"t""#), "{}", json.out);
    assert_eq!(json.out.lines().count(), 1);
}

#[tokio::test]
async fn a_failed_batch_names_the_failing_line() {
    let env = TestEnv::with_daemon(|_| {
        FakeResponse::error(&Failure::new(Kind::WrongKind, "`visits` is a set, not a counter").at(1))
    });
    let refused = "error: line 3: `visits` is a set, not a counter\n  nothing was written\n";
    assert_eq!(env.chinwag(&["data", "batch", &write_batch_file(&env, OPS)]).await, output(4, "", refused));
    assert_eq!(env.fakes[0].requests().len(), 1);

    let result = async |text: &str| env.chinwag(&["data", "batch", &write_batch_file(&env, text)]).await;
    let bad = result(&format!("{OPS}{{\"op\":\"set\",\"key\":\"k\",\"valeu\":\"v\"}}\n")).await;
    let why = "error: line 4: this is not a valid operation\n  `set` has no field `valeu`; it has key, value, value_base64, field, if, ttl_ms, ephemeral, concurrent\n  nothing was written\n";
    assert_eq!(bad, output(2, "", why));
    for (text, respond) in [
        ("{", "line 1: this is not a valid operation"),
        ("[]", "it is a JSON array, not one object a line"),
        ("7\n", "an operation is an object"),
        (r#"{"op":"steal","key":"k"}"#, "there is no value `steal`"),
        (r#"{"op":"incr","key":"k","by":1.5}"#, "line 1: "),
        ("", "the input has no operations"),
        ("\n \n", "the input has no operations"),
    ] {
        let result = result(text).await;
        assert!(result.exit == "2" && result.err.contains(respond), "{text}: {result:?}");
    }

    let many = r#"{"op":"incr","key":"k","by":1}"#.to_owned() + "\n";
    let result = result(&many.repeat(1_025)).await;
    assert!(result.exit == "4" && result.err.contains("line 1025: the batch is too large"), "{result:?}");

    let result = env.chinwag(&["data", "batch", "/nowhere/ops"]).await;
    assert!(result.exit == "2" && result.err.contains("cannot read /nowhere/ops"), "{result:?}");
    assert_eq!(env.fakes[0].requests().len(), 1, "what is known to be wrong is not asked for");
}

#[tokio::test]
async fn write_conditions_are_sent_and_a_failed_condition_exits_with_6() {
    let env = TestEnv::with_daemon(|_| {
        let failure = Failure::new(Kind::ConditionFailed, "the condition on lock is not met");
        FakeResponse::error(
            &failure.because("it is a register with one value").hint("chinwag get lock --siblings"),
        )
    });
    let expected = "error: the condition on lock is not met\n  it is a register with one value\n  try: chinwag get lock --siblings\n";
    assert_eq!(env.chinwag(&["set", "lock", "ada", "--if", "absent"]).await, output(6, "", expected));
    assert_eq!(
        env.chinwag(&["del", "lock", "--no-undo", "--if", "value=ada"]).await,
        output(6, "", expected)
    );
    let version = "9c1fa07e000000000000000000000000";
    env.chinwag(&["set", "lock", "ada", "--if", &format!("version={version}")]).await;
    let line = r#"{"op":"del","key":"lock","if":{"value":"ada"}}"#;
    env.chinwag(&["data", "batch", "--no-undo", &write_batch_file(&env, line)]).await;
    let asked: Vec<String> = env.fakes[0].requests().into_iter().map(|request| request.body).collect();
    let set = r#""op":"set","key":"lock","value":"ada","if""#;
    assert_eq!(asked[0], format!(r#"{{"ops":[{{{set}:"absent"}}]}}"#));
    assert_eq!(asked[1], r#"{"ops":[{"op":"del","key":"lock","if":{"value":"ada"}}]}"#);
    assert_eq!(asked[2], format!(r#"{{"ops":[{{{set}:{{"version":"{version}"}}}}]}}"#));
    assert_eq!(asked[3], asked[1], "a line of a batch has the same form");
}
