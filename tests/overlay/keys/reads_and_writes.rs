//! The replicated state as a client sees it: batches, conditional writes, read-your-writes tokens,
//! export and import.

use chinwag_api::client::Watch;
use chinwag_api::{
    AppliedOp, CellQuery, Condition, KeysQuery, Kind, Operation, Outcome, Position, Token, WatchItem,
    WriteOp, WriteRequest,
};
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{TIMEOUT, TestEnv, add, del, incr, register, rm, set, wait_converged};
use std::assert_matches;
use std::process::Stdio;
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

fn write_file(env: &TestEnv, name: &str, text: &str) {
    std::fs::write(env.path().join(name), text).unwrap();
}

#[tokio::test]
async fn batch_is_atomic() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    alpha.write(vec![set("title", "draft"), incr("n", 1)]).await.unwrap();

    let good = r#"
        {"op":"set","key":"title","value":"final"}
        {"op":"sadd","key":"tags","elements":["red","green"]}
        {"op":"srem","key":"tags","elements":["red"]}
        {"op":"incr","key":"n","by":4}
    "#;
    write_file(&env, "good", good);
    write_file(
        &env,
        "bad",
        &format!(
            "{good}\n{{\"op\":\"sadd\",\"key\":\"tags\",\"elements\":[\"a\",\"b\"]}}\n{{\"op\":\"incr\",\"key\":\"title\",\"by\":1}}\n"
        ),
    );
    write_file(&env, "gone", "{\"op\":\"disable\",\"key\":\"m\"}\n{\"op\":\"del\",\"key\":\"tilte\"}\n");

    assert_transcript(
        &env,
        r#"
        $ chinwag data batch bad
        ! error: line 8: `title` is a register, not a counter
        !   `chinwag set` makes a register, `chinwag incr` a counter
        !   nothing was written
        !   try: another key    or: chinwag del title    deletes the register
        ? 4
        $ chinwag data batch gone
        m is off already
        tilte does not exist
        2 operations · nothing changed
        $ chinwag keys
        n
        title
        $ chinwag data batch good
        title = "final"
        tags + "red" "green" · 2 added, 2 elements
        tags - "red" · 1 removed, 1 element
        n = 5
        4 operations · on 1 of 1 member after [..]
        $ chinwag get tags
        green
        "#,
    )
    .await;
}

#[tokio::test]
async fn conditional_write_applies_only_if_its_condition_holds() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    alpha.write(vec![incr("n", 7), add("s", &["a", "b"])]).await.unwrap();
    write_file(
        &env,
        "both",
        "{\"op\":\"incr\",\"key\":\"n\",\"by\":1}\n{\"op\":\"del\",\"key\":\"lock\",\"if\":{\"value\":\"bob\"}}\n",
    );
    write_file(&env, "none", "{\"op\":\"sadd\",\"key\":\"s\",\"elements\":[],\"if\":\"absent\"}\n");
    assert_transcript(
        &env,
        r#"
        $ chinwag set lock ada --if absent
        lock = "ada" · on 1 of 1 member after [..]
        $ chinwag set lock bob --if absent
        ! error: the condition on lock is not met
        !   it is a register with one value
        !   its version is [..]
        !   try: chinwag get lock --siblings
        ? 6
        $ chinwag data batch both
        ! error: line 2: the condition on lock is not met
        !   it is a register with one value
        !   its version is [..]
        !   nothing was written
        !   try: chinwag get lock --siblings
        ? 6
        $ chinwag get n
        7
        $ chinwag set n x --if absent
        ! error: the condition on n is not met
        !   it is a counter
        !   its version is [..]
        !   try: chinwag get n --siblings
        ? 6
        $ chinwag del s --if value=a
        ! error: the condition on s is not met
        !   it is a set of 2 elements
        !   its version is [..]
        !   try: chinwag get s --siblings
        ? 6
        $ chinwag set nothing x --if value=y
        ! error: the condition on nothing is not met
        !   nothing is there
        ? 6
        $ chinwag --json set lock bob --if absent
        ! {"schema":"chinwag.error/1","kind":"condition_failed","message":"the condition on lock is not met","because":["it is a register with one value","its version is [..]"],"try":["chinwag get lock --siblings"],"exit":6}
        ? 6
        $ chinwag set lock bob --if value=ada
        lock = "bob" · on 1 of 1 member after [..]
        $ chinwag data batch none
        ! error: line 1: `sadd` and `srem` need at least one element
        !   nothing was written
        ? 2
        "#,
    )
    .await;

    // A read returns the version, and every write changes it.
    let version = async |key: &str| {
        let read = env.cli(["get", key, "--json"]).await.exits(0).json();
        format!("version={}", read["version"].as_str().unwrap())
    };
    let lock = version("lock").await;
    let set = version("s").await;
    env.cli(["set", "lock", "eve", "--if", &lock]).await.exits(0);
    env.cli(["set", "lock", "ada", "--if", &lock])
        .await
        .exits(6)
        .assert_stderr("it is a register with one value");
    alpha.write(vec![add("s", &["b"])]).await.unwrap();
    env.cli(["del", "s", "--if", &set]).await.exits(6).assert_stderr("a set of 2 elements");
    env.cli(["del", "s", "--if", &version("s").await]).await.exits(0);
    env.cli(["set", "k", "v", "--if", "version=9c1f"]).await.exits(2).assert_stderr("32 hexadecimal digits");
}

/// Of many concurrent conditional writes on one daemon, one succeeds, and all others are refused.
#[tokio::test]
async fn exactly_one_concurrent_conditional_write_succeeds() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let clients = (0..64).map(|n| {
        let client = alpha.client.clone();
        tokio::spawn(async move {
            let op = set("lock", &format!("taker {n}"));
            let ops = vec![Operation { condition: Some(Condition::Absent), ..op.into() }];
            client.write(&WriteRequest { ops, ..WriteRequest::default() }).await
        })
    });
    let mut taken = 0;
    for task in clients.collect::<Vec<_>>() {
        match task.await.unwrap() {
            Ok(_) => taken += 1,
            Err(failure) => assert_eq!(failure.kind, Kind::ConditionFailed, "{failure}"),
        }
    }
    assert_eq!(taken, 1);
}

/// The lines of an export, without checksums and versions, which differ between daemons.
async fn exported_lines(env: &TestEnv, line: &str) -> Vec<serde_json::Value> {
    let output = env.run(line).await.exits(0);
    let mut lines: Vec<serde_json::Value> =
        output.out.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    for line in &mut lines {
        let fields = line.as_object_mut().unwrap();
        fields.remove("lines");
        assert!(fields.remove("version").is_some() && fields.remove("checksum").is_some(), "{line}");
    }
    lines
}

#[tokio::test]
#[ignore = "slow"]
async fn export_and_import_preserve_all_values() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let bytes = |key: &str, value: Vec<u8>| WriteOp::Set { key: key.into(), value: value.into() };
    let element =
        |key: &str, element: Vec<u8>| WriteOp::Add { key: key.into(), elements: vec![element.into()] };
    alpha
        .write(vec![
            set("empty", ""),
            set("text", "two\nlines \"quoted\" \u{1f600}"),
            bytes("binary", (0..=255).collect()),
            bytes("large", vec![b'\0'; 65_536]),
            bytes("large/binary", vec![0xff; 65_536]),
            set("größe/日本", "x"),
            set("a b?c*d%2F\"e\\", "x"),
            set("z".repeat(512), "long"),
            incr("zero", 0),
            incr("below", i64::MIN),
            incr("below", i64::MIN + 1),
            incr("above", i64::MAX),
            incr("above", i64::MAX),
            incr("above", 1),
            add("set", &["", "a", "\u{7f}", "\u{9b}31m", "\u{202e}", "\u{e0001}"]),
            element("set", vec![0xff, 0]),
            element("set", vec![b'e'; 4_096]),
            add("gone", &["a"]),
            rm("gone", &["a"]),
        ])
        .await
        .unwrap();
    // A set with more elements than fit one batch, and more bytes than fit one page of an API reply.
    for n in 0..6u8 {
        let elements = (0..100u8).map(|m| [b'0' + n, m].repeat(1_000).into()).collect();
        alpha.write(vec![WriteOp::Add { key: "large/set".into(), elements }]).await.unwrap();
    }
    for n in 0..20 {
        let ops = (0..30).map(|m| set(format!("many/{n:02}/{m:02}"), &"v".repeat(300))).collect();
        alpha.write(ops).await.unwrap();
    }
    let all = exported_lines(&env, "data export").await;
    let keys = alpha.client.keys(&KeysQuery::default()).await.unwrap();
    assert_eq!(all.len(), keys.keys.len(), "each key once: {}", all.len());
    assert!(keys.keys.iter().zip(&all).all(|(row, line)| row.key == line["key"]), "sorted");
    assert_eq!(exported_lines(&env, "data export many/19/").await.len(), 30);
    assert_eq!(exported_lines(&env, "data export many/19/*").await.len(), 30);
    env.run("data export none").await.exits(1).assert_stderr("0 keys exported");

    let file = env.path().join("all");
    std::fs::write(&file, env.run("data export").await.out).unwrap();
    let fresh = TestEnv::new();
    let beta = fresh.start_founder("beta").await;
    let file = file.to_str().unwrap();
    let output = fresh.cli(["data", "import", file, "--wait", "1"]).await.exits(0);
    assert!(
        output.out.starts_with(&format!("{} keys imported · on 1 of 1 member", all.len())),
        "{}",
        output.out
    );
    assert_eq!(exported_lines(&fresh, "data export").await, all);
    assert_eq!(beta.get("below").await, alpha.get("below").await);
    assert_eq!(beta.get("large/set").await, alpha.get("large/set").await);

    // A second import fails, because the keys exist.
    let again = fresh.cli(["data", "import", file]).await.exits(6);
    again
        .assert_stderr("line 1: ")
        .assert_stderr("already exists")
        .assert_stderr("lines 1 to ")
        .assert_stderr(" --existing skip\n   or: chinwag data import ");
    beta.write(vec![
        set("text", "other"),
        WriteOp::Del { key: "zero".into(), kind: None },
        set("set/", "new"),
    ])
    .await
    .unwrap();
    let skip = fresh.cli(["data", "import", file, "--existing", "skip", "--json"]).await.exits(0).json();
    assert_eq!((&skip["imported"], &skip["unchanged"]), (&1.into(), &(all.len() - 2).into()), "{skip}");
    assert_eq!(skip["kept"], serde_json::json!({"count": 1, "keys": ["text"]}));
    let changed = exported_lines(&fresh, "data export").await;
    assert_eq!(changed.iter().filter(|line| !all.contains(line)).count(), 2);
    beta.write(vec![WriteOp::Del { key: "zero".into(), kind: None }, add("zero", &["a set now"])])
        .await
        .unwrap();
    beta.write(vec![incr("below", 3), add("large/set", &["more"])]).await.unwrap();
    let overwrite =
        fresh.cli(["data", "import", file, "--existing", "overwrite", "--json"]).await.exits(0).json();
    assert_eq!((&overwrite["imported"], &overwrite["overwritten"]), (&4.into(), &4.into()));
    assert_eq!(overwrite["unchanged"], all.len() - 4);
    let now = exported_lines(&fresh, "data export").await;
    assert_eq!(now.iter().filter(|line| !all.contains(line)).count(), 1, "what is not in the file stays");
    assert_eq!(now.len(), all.len() + 1);
}

#[tokio::test]
async fn importing_a_field_keeps_the_other_fields() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let of = |name: &str, op| Operation { field: vec![name.into()], ..Operation::from(op) };
    for op in [of("a", set("m", "1")), of("b", incr("m", 2)), of("raw", set("m", "x"))] {
        alpha.client.write(&WriteRequest { ops: vec![op], ..Default::default() }).await.unwrap();
    }
    alpha.write(vec![set("r", "a register")]).await.unwrap();

    let map = |fields: &str| format!(r#"{{"key":"m","field":["n"],"kind":"map","fields":{{{fields}}}}}"#);
    write_file(&env, "map", &map(r#""x":{"kind":"flag","on":true},"off":{"kind":"flag","on":false}"#));
    write_file(&env, "other", &map(r#""y":{"kind":"counter","count":3}"#));
    write_file(&env, "value", r#"{"key":"m","field":["a"],"kind":"register","value":"2"}"#);
    write_file(&env, "within", r#"{"key":"r","field":["a"],"kind":"register","value":"2"}"#);

    // Deleting two of these maps exceeds the limit of one write.
    for n in 0..3 {
        let fields: Vec<String> =
            (0..600).map(|f| format!(r#""f{f}":{{"kind":"counter","count":{f}}}"#)).collect();
        let line = format!(r#"{{"key":"large{n}","kind":"map","fields":{{{}}}}}"#, fields.join(","));
        write_file(&env, &format!("large{n}"), &line);
    }
    let small = |n| format!("{{\"key\":\"large{n}\",\"kind\":\"flag\",\"on\":true}}\n");
    write_file(&env, "small", &(0..3).map(small).collect::<String>());

    assert_transcript(
        &env,
        r#"
        $ chinwag data import map
        1 key imported · on 1 of 1 member after [..]
        ! 1 line not verified: [..]
        $ chinwag data import value
        ! error: line 1: m[a] already exists
        !   it is a register with one value
        !   try: chinwag data import value --existing skip
        !    or: chinwag data import value --existing overwrite
        ? 6
        $ chinwag data import value --existing overwrite --dry-run
        m[a]: "1" → "2"
        1 key would be imported (1 overwritten)
        ! 1 line not verified: [..]
        $ chinwag data import value --existing overwrite
        1 key imported (1 overwritten) · on 1 of 1 member after [..]
        replaced m[a], which [..] wrote [..]
        undo for the overwritten values: chinwag data import [..].jsonl --existing overwrite
        ! 1 line not verified: [..]
        $ chinwag data import map --existing skip
        0 keys imported · 1 unchanged
        ! 1 line not verified: [..]
        $ chinwag data import other --existing skip
        0 keys imported · 1 kept (m[n])
        ! 1 line not verified: [..]
        $ chinwag data import other --existing overwrite
        1 key imported (1 overwritten) · on 1 of 1 member after [..]
        replaced m[n]
        undo for the overwritten values: chinwag data import [..].jsonl --existing overwrite
        ! 1 line not verified: [..]
        $ chinwag get m
        FIELD  TYPE      VALUE
        a      register  "2"
        b      counter   2
        n / y  counter   3
        raw    register  "x"
        $ chinwag data import within --existing overwrite
        ! error: line 1: `r` is a register, not a map
        !   `chinwag set` makes a register, `--field` a map
        !   try: another key    or: chinwag del r    deletes the register
        ? 4
        $ chinwag get m --field b --raw
        ! error: m[b] is a counter, which has no raw bytes
        !   try: chinwag get m --field b
        ? 4
        $ chinwag data import large0
        1 key imported · on 1 of 1 member after [..]
        ! 1 line not verified: [..]
        $ chinwag data import large1
        1 key imported · on 1 of 1 member after [..]
        ! 1 line not verified: [..]
        $ chinwag data import large2
        1 key imported · on 1 of 1 member after [..]
        ! 1 line not verified: [..]
        $ chinwag data import small --existing overwrite
        3 keys imported (3 overwritten) · on 1 of 1 member after [..]
        replaced large0[..]
        replaced large1[..]
        replaced large2[..]
        undo for the overwritten values: chinwag data import [..].jsonl --existing overwrite
        ! 3 lines not verified: [..]
        $ chinwag get large2
        on
        "#,
    )
    .await;
}

#[tokio::test]
async fn invalid_import_line_is_reported_and_aborts_its_batch() {
    let env = TestEnv::new();
    let _alpha = env.start_founder("alpha").await;

    let good = r#"{"schema":"chinwag.cell/1","key":"a","kind":"register","value":"1"}"#;
    for (name, line) in [
        ("torn", r#"{"key":"b","kind":"register","val"#),
        ("foreign", r#"{"schema":"chinwag.keys/1","keys":[],"next":null}"#),
        ("kind", r#"{"key":"b","kind":"tree"}"#),
        ("key", r#"{"key":"","kind":"register","value":"1"}"#),
        ("base64", r#"{"key":"b","kind":"register","value_base64":"?"}"#),
        ("twice", good),
    ] {
        write_file(&env, name, &format!("{good}\n\n{line}\n"));
    }
    write_file(
        &env,
        "long",
        &format!("{good}\n{{\"key\":\"b\",\"kind\":\"register\",\"value\":\"{}\"}}\n", "v".repeat(65_537)),
    );
    write_file(
        &env,
        "element",
        &format!("{good}\n{{\"key\":\"b\",\"kind\":\"set\",\"elements\":[\"{}\"]}}\n", "v".repeat(4_097)),
    );
    write_file(&env, "empty", "{\"key\":\"nothing\",\"kind\":\"set\",\"elements\":[]}\n");
    write_file(&env, "set", "{\"key\":\"a\",\"kind\":\"set\",\"elements\":[\"x\"]}\n");

    assert_transcript(
        &env,
        r#"
        $ chinwag data import torn
        ! error: line 3: this is not a line of an export
        !   [..]
        ? 2
        $ chinwag data import foreign
        ! error: line 3: this is not a line of an export
        !   it is chinwag.keys/1, and chinwag.cell/1 was expected
        ? 2
        $ chinwag data import kind
        ! error: line 3: this is not a line of an export
        !   unknown variant [..]
        ? 2
        $ chinwag data import base64
        ! error: line 3: this is not a line of an export
        !   [..]
        ? 2
        $ chinwag data import key
        ! error: line 3: a key needs at least one character
        !   lines 1 to 3 were not written
        ? 2
        $ chinwag data import long
        ! error: line 2: a value has at most 65536 bytes, this one has 65537
        !   lines 1 to 2 were not written
        !   try: chinwag file put PATH
        ? 4
        $ chinwag data import element
        ! error: line 2: an element of a set has at most 4096 bytes, this one for `b` has 4097
        !   lines 1 to 2 were not written
        ? 4
        $ chinwag data import nowhere
        ! error: cannot read nowhere
        !   [..]
        ? 2
        $ chinwag keys
        $ chinwag data import empty
        ! error: line 1: nothing has no content
        !   [..]
        !   nothing was written
        !   try: [..]
        ? 2
        $ chinwag data import twice
        ! error: line 3: a already exists
        !   it is a register with one value
        !   1 key before this line was written
        !   try: chinwag data import twice --existing skip
        !    or: chinwag data import twice --existing overwrite
        ? 6
        $ chinwag data import set
        ! error: line 1: a already exists
        !   it is a register with one value
        !   try: chinwag data import set --existing skip    or: chinwag data import set --existing overwrite
        ? 6
        $ chinwag data import set --existing overwrite
        1 key imported (1 overwritten) · on 1 of 1 member after [..]
        replaced a, which [..] wrote [..]
        undo for the overwritten values: chinwag data import [..].jsonl --existing overwrite
        ! 1 line not verified: [..]
        $ chinwag data export
        {"schema":"chinwag.cell/1","key":"a","kind":"set","elements":["x"],"version":"[..]","lines":1,"checksum":"[..]"}
        ! 1 key exported
        "#,
    )
    .await;
}

/// A write through one daemon is visible on another to a client with its token: at once, repeatedly, and for
/// every kind of read.
#[tokio::test]
async fn a_client_with_a_token_reads_its_own_writes_through_any_daemon() {
    let env = TestEnv::new();
    let daemons = env.overlay(["alpha", "beta", "gamma"]).await;
    let mut tokens: Vec<String> = Vec::new();
    for n in 0..60 {
        let here = &daemons[n % 3];
        let there = &daemons[(n + 1) % 3];
        let key = format!("session/{n:02}");
        let value = n.to_string();
        let token = here.write(vec![set(&key, &value)]).await.unwrap().token;
        let query = CellQuery { token: Some(token.clone()), ..CellQuery::default() };
        assert_eq!(there.client.cell(&key, &query).await.unwrap().content, register(&value));
        tokens.push(token.to_string());
    }
    // The other kinds of read accept tokens too, even several at once.
    let all_tokens = Some(Token::from(tokens.join(",")));
    let query = KeysQuery { token: all_tokens.clone(), ..KeysQuery::default() };
    assert_eq!(daemons[1].client.keys(&query).await.unwrap().keys.len(), 60);
    let token = daemons[0].write(vec![set("session/last", "x")]).await.unwrap().token.to_string();
    let output = env.run(&format!("-n gamma keys session/l* --after {token} --after {}", tokens[7])).await;
    assert_eq!(output.exits(0).out, "session/last\n");
    let output = env.run(&format!("-n gamma data export session/last --after {token}")).await.exits(0);
    assert!(output.out.contains(r#""value":"x""#), "{output:?}");
}

#[tokio::test]
async fn invalid_token_is_refused_and_an_unknown_one_times_out() {
    let env = TestEnv::new();
    let [alpha, beta] = env.overlay(["alpha", "beta"]).await;
    let token = alpha.write_everywhere(vec![set("a", "1")]).await.token.to_string();

    for bad in ["hello", "", "00ff", &token[..token.len() - 2], &format!("{token}00"), &format!("{token},x")]
    {
        for line in [["get", "a"].as_slice(), &["keys", "a"], &["data", "export", "a"]] {
            let output = env.cli([&["-n", "alpha"], line, &["--after", bad]].concat()).await.exits(2);
            output.assert_stderr("invalid write token");
        }
    }
    env.run("-n alpha get a --timeout 1").await.exits(2).assert_stderr("--after");

    // The token of a write in another overlay.
    let other_env = TestEnv::new();
    let gamma = other_env.start_founder("gamma").await;
    let foreign = gamma.write(vec![set("a", "1")]).await.unwrap().token.to_string();
    let output = env.run(&format!("-n beta get a --after {foreign} --timeout 0.3")).await.exits(5);
    output
        .assert_stderr("the token's write has not arrived within 300 ms")
        .assert_stderr("none of the writes that 12D3")
        .assert_stderr("try: chinwag -n beta members");

    // With several tokens, the error names only the missing write.
    let output = env.run(&format!("-n beta keys --after {token},{foreign} --timeout 0")).await.exits(5);
    assert_eq!(output.err.matches("none of the writes").count(), 1, "{}", output.err);

    // The token of alpha's next write, which doesn't exist yet. The counter is in the token's last two bytes.
    let (head, number) = token.split_at(token.len() - 4);
    assert_eq!(number, "0101", "the first write of this generation");
    let next = format!("{head}0202");
    let output = env.run(&format!("-n beta get a --after {next} --timeout 0.1")).await.exits(5);
    output.assert_stderr("it is write 2 of alpha since it last started; writes up to 1 have arrived");

    let waits = env.cli(["-n", "beta", "get", "b", "--after", &next, "--timeout", "30"]);
    let (output, ()) = tokio::join!(waits, async {
        alpha.write(vec![set("b", "now")]).await.unwrap();
    });
    assert_eq!(output.exits(0).out, "now");
    drop(beta);
}

/// Returns the next `count` items of a watch.
async fn take(watch: &mut Watch, count: usize) -> Vec<WatchItem> {
    let mut all = Vec::new();
    while all.len() < count {
        let item = tokio::time::timeout(TIMEOUT, watch.next()).await;
        all.push(item.unwrap_or_else(|_| panic!("only these of {count} items: {all:?}")).unwrap());
    }
    all
}

/// Reads lines until one contains `text`, and returns them all.
async fn read_until(reader: &mut (impl AsyncBufRead + Unpin), text: &str) -> String {
    let mut lines = String::new();
    while !lines.contains(text) {
        let read = tokio::time::timeout(TIMEOUT, reader.read_line(&mut lines)).await;
        assert!(matches!(read, Ok(Ok(1..))), "{text:?} is missing from {lines:?}");
    }
    lines
}

/// The values that the changes in `items` have set, and the last position in the watch's stream.
fn changes(items: &[WatchItem]) -> (Vec<String>, Option<Position>) {
    let mut position = None;
    let mut values = Vec::new();
    for item in items {
        match item {
            WatchItem::Ready(ready) => position = ready.position.clone(),
            WatchItem::Change(change) => {
                position = change.position.clone();
                let AppliedOp::Set { value } = &change.what else { panic!("{change:?}") };
                values.push(value.as_text().unwrap().to_owned());
            }
            other => panic!("{other:?}"),
        }
    }
    (values, position)
}

#[tokio::test]
async fn watch_resumes_without_a_gap_or_sends_a_reset() {
    let env = TestEnv::new();
    let mut alpha = env.start_founder("alpha").await;
    let mut watch = alpha.client.watch(Some("w/*")).await.unwrap();
    alpha.write(vec![set("w/1", "a"), set("other", "x"), set("w/2", "b")]).await.unwrap();
    let (values, position) = changes(&take(&mut watch, 3).await);
    assert_eq!(values, ["a", "b"]);
    drop(watch);
    // Writes while no watch is open.
    for n in 0..50 {
        alpha.write(vec![set("w/1", &n.to_string()), set("other", "y")]).await.unwrap();
    }
    let mut watch = alpha.client.watch_with_query(&resume_at(position.clone())).await.unwrap();
    let (values, last) = changes(&take(&mut watch, 51).await);
    assert_eq!(values, (0..50).map(|n| n.to_string()).collect::<Vec<_>>());
    alpha.write(vec![set("w/1", "c")]).await.unwrap();
    assert_eq!(changes(&take(&mut watch, 1).await).0, ["c"]);
    // A browser sends the watch's resume position in `Last-Event-ID`.
    let socket = alpha.client.socket().to_owned();
    let id = last.clone().unwrap().0;
    let request = format!("GET /v1/watch?pattern=w%2F* HTTP/1.1\r\nhost: x\r\nlast-event-id: {id}\r\n\r\n");
    let mut stream = tokio::net::UnixStream::connect(&socket).await.unwrap();
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut stream = BufReader::new(stream);
    // A later change marks the end of the replayed ones.
    alpha.write(vec![set("w/2", "b")]).await.unwrap();
    let response = read_until(&mut stream, r#""key":"w/2""#).await;
    assert!(response.contains(r#""value":"c""#) && !response.contains(r#""value":"49""#), "{response}");
    assert!(response.contains("\nid: "), "{response}");

    // After a restart the past changes are lost, so the watch sends the current values.
    alpha.kill_9();
    alpha.restart().await;
    let mut watch = alpha.client.watch_with_query(&resume_at(last.clone())).await.unwrap();
    let items = take(&mut watch, 4).await;
    let [WatchItem::Reset(reset), WatchItem::Cell(one), WatchItem::Cell(two), WatchItem::Ready(_)] =
        &items[..]
    else {
        panic!("{items:?}")
    };
    assert!(reset.message.contains("has restarted"), "{reset:?}");
    assert_eq!((one.key.as_str(), &one.content), ("w/1", &register("c")));
    assert_eq!((two.key.as_str(), &two.content), ("w/2", &register("b")));
    let output = env.run("watch w/* --position nonsense").await.exits(2);
    output.assert_stderr("that is not a valid watch position");
}

/// The command keeps running while the daemon is killed and restarted.
#[tokio::test]
async fn watch_with_reconnect_survives_a_daemon_restart() {
    let env = TestEnv::new();
    let mut alpha = env.start_founder("alpha").await;
    alpha.write(vec![set("before", "1")]).await.unwrap();
    // The text output doesn't signal when a watch is ready, unless it begins with the current values.
    let mut watch = tokio::process::Command::from(env.chinwag());
    watch.args(["watch", "--reconnect", "--count", "2", "--current"]);
    let mut watch = watch.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut out = BufReader::new(watch.stdout.take().unwrap());
    read_until(&mut out, "now    before").await;
    alpha.write(vec![set("first", "2")]).await.unwrap();
    read_until(&mut out, "set    first").await;
    alpha.kill_9();
    alpha.restart().await;
    assert!(read_until(&mut out, "now    first").await.contains("now    before  \"1\"\n"));
    alpha.write(vec![set("second", "3")]).await.unwrap();
    read_until(&mut out, "set    second").await;
    let output = watch.wait_with_output().await.unwrap();
    let err = String::from_utf8_lossy(&output.stderr);
    let (_, after_stop) = err.split_once("the daemon stopped; waiting for it").expect(&err);
    assert!(output.status.success() && after_stop.contains("changes are missing: "), "{output:?}");
}

#[tokio::test]
async fn concurrent_increments_return_distinct_counts() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let mut clients = tokio::task::JoinSet::new();
    for _ in 0..100 {
        let client = alpha.client.clone();
        let request = WriteRequest { ops: vec![incr("n", 1).into()], ..Default::default() };
        clients.spawn(async move { client.write(&request).await.unwrap().results });
    }
    let mut sums: Vec<i128> = clients
        .join_all()
        .await
        .into_iter()
        .map(|results| match results[..] {
            [Outcome::Incr { count, .. }] => count.0,
            ref other => panic!("{other:?}"),
        })
        .collect();
    sums.sort_unstable();
    assert_eq!(sums, (1..=100).collect::<Vec<i128>>());
}

/// A member was offline for longer than its peers' logs reach.
/// The state transfer deletes keys, and saves them to a file.
#[tokio::test]
async fn keys_deleted_by_a_state_transfer_can_be_imported_again() {
    let env = TestEnv::new();
    let flags = ["--listen", "127.0.0.1:0", "--catch-up-max", "64KiB", "--checkpoint-every", "64"];
    let [alpha, mut beta] = env.overlay_with(["alpha", "beta"], &flags).await;
    alpha.write((0..20).map(|n| set(format!("k{n:02}"), &n.to_string())).collect()).await.unwrap();
    wait_converged(&[&alpha, &beta]).await;
    beta.kill_9();
    alpha.write((0..20).map(|n| del(format!("k{n:02}"))).collect()).await.unwrap();
    for _ in 0..20 {
        alpha.write(vec![set("large", &"v".repeat(10_000))]).await.unwrap();
    }
    beta.restart().await;
    wait_converged(&[&alpha, &beta]).await;
    let is_ours = |entry: &std::fs::DirEntry| entry.file_name().to_string_lossy().starts_with("replaced-");
    let files: Vec<_> = std::fs::read_dir(&beta.data).unwrap().flatten().filter(is_ours).collect();
    assert_eq!(files.len(), 1);
    let path = files[0].path();
    let output = env.run(&format!("-n alpha data import {}", path.display())).await;
    assert!(output.exits(0).out.starts_with("20 keys imported"));
    wait_converged(&[&alpha, &beta]).await;
    assert_eq!(beta.client.cell("k07", &CellQuery::default()).await.unwrap().content, register("7"));
}

#[tokio::test]
async fn key_listing_fills_each_page_even_if_few_keys_match() {
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    let all: Vec<String> = (0..1_024).map(|n| format!("k{n:04}")).collect();
    alpha.write(all.iter().map(|key| set(key, "v")).collect()).await.unwrap();
    for (end, limit) in [("", 512), ("", 1_000), ("11", 7), ("1023", 1)] {
        let mut query =
            KeysQuery { pattern: Some(format!("*{end}")), limit: Some(limit), ..KeysQuery::default() };
        let matching: Vec<&String> = all.iter().filter(|key| key.ends_with(end)).collect();
        for expected in matching.chunks(limit as usize) {
            let page = alpha.client.keys(&query).await.unwrap();
            assert_eq!(page.keys.iter().map(|row| &row.key).collect::<Vec<_>>(), expected);
            query.cursor = page.next;
        }
        assert_eq!(query.cursor, None);
    }
}

/// As in `chinwag watch | head -1`, on a daemon whose keys don't change any more.
#[tokio::test]
async fn watch_exits_when_its_stdout_closes() {
    let env = TestEnv::new();
    let _alpha = env.start_founder("alpha").await;
    let mut watch = tokio::process::Command::from(env.chinwag());
    let mut watch =
        watch.args(["watch", "--json"]).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert!(lines.next_line().await.unwrap().unwrap().contains("chinwag.ready/1"));
    drop(lines);
    let ended = tokio::time::timeout(TIMEOUT, watch.wait()).await;
    assert!(ended.expect("the watch ends").unwrap().success());
}

#[tokio::test]
async fn a_watch_reports_an_ephemeral_value_as_removed_while_its_writer_is_down() {
    use chinwag_api::{AppliedOp, WatchItem};
    let env = TestEnv::new();
    // With a third member, beta is declared down within moments instead of half a minute.
    let [alpha, mut beta, _gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    let mut watch = alpha.client.watch(None).await.unwrap();
    assert_matches!(watch.next().await.unwrap(), WatchItem::Ready(_));
    let mut next = async || match tokio::time::timeout(TIMEOUT, watch.next()).await.unwrap().unwrap() {
        WatchItem::Change(change) => change.what,
        other => panic!("{other:?}"),
    };
    env.run("-n beta set here yes --ephemeral").await.exits(0);
    assert_eq!(next().await, AppliedOp::Set { value: "yes".into() });
    beta.kill_9();
    assert_eq!(next().await, AppliedOp::Del {});
}

fn resume_at(position: Option<chinwag_api::Position>) -> chinwag_api::WatchQuery {
    chinwag_api::WatchQuery { pattern: Some("w/*".into()), position, current: false }
}
