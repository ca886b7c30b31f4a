//! Many keys as one document: JSON objects and `.env` files, out and in.

use chinwag_api::{CellsQuery, WriteOp};
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{Daemon, TestEnv, add, incr, set};
use std::collections::BTreeMap;
use std::fs;

type Values = BTreeMap<String, String>;

pub(super) fn write_file(env: &TestEnv, name: &str, content: impl AsRef<[u8]>) {
    fs::write(env.path().join(name), content).unwrap();
}

/// The registers below `prefix`, without it.
pub(super) async fn stored(daemon: &Daemon, prefix: &str) -> Values {
    let query = CellsQuery { pattern: Some(prefix.into()), ..CellsQuery::default() };
    let page = daemon.client.cells(&query).await.unwrap();
    assert_eq!(page.next, None);
    let entry =
        |cell: &chinwag_api::Cell| (cell.key[prefix.len()..].into(), cell.content.text().unwrap().into());
    page.cells.iter().map(entry).collect()
}

#[tokio::test]
async fn keys_of_each_type_are_printed_as_one_document_or_refused() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("cfg/db/host", "a \"$b\""), incr("cfg/starts", 2), add("cfg/tags", &["y", "x"])])
        .await
        .unwrap();
    env.run_all("ada", &["set cfg/open on --flag", "set cfg/user rome --field city", "set other 1"]).await;

    let session = r#"
        $ chinwag keys cfg/ --format json
        {
          "db/host": "a \"$b\"",
          "open": true,
          "starts": 2,
          "tags": ["x", "y"],
          "user": {"city": "rome"}
        }
        $ chinwag keys cfg/ --format env
        ! error: cfg/tags does not fit --format env
        !   it is a set, and a variable has one value
        !   try: a key outside this prefix
        ? 1
        $ chinwag del cfg/tags
        ...
        $ chinwag keys cfg/ --format env
        DB_HOST='a "$b"'
        open="true"
        starts="2"
        USER_CITY="rome"
        $ chinwag keys cfg/ --format json --upper
        ! error: --upper needs --format env
        ? 2
        $ chinwag keys cfg/ --format ENV --upper
        DB_HOST='a "$b"'
        OPEN="true"
        STARTS="2"
        USER_CITY="rome"
        $ chinwag keys cfg --format json
        {}
        ! no key matches cfg
        ? 1
        $ chinwag get other cfg/starts other --format env
        other="1"
        CFG_STARTS="2"
        $ chinwag get other cfg/starts --format json -o both
        ! wrote both 38 B 2 keys
        $ chinwag get other nothing --format json -o both
        ! error: no such key: nothing
        !   try: chinwag keys
        ? 1
        $ chinwag get other cfg/starts
        ! error: several keys need --format json or --format env
        !   try: chinwag get --format json other cfg/starts
        ? 2"#;
    assert_transcript(&env, session).await;
    assert_eq!(
        fs::read_to_string(env.path().join("both")).unwrap(),
        "{\n  \"other\": \"1\",\n  \"cfg/starts\": 2\n}\n"
    );

    ada.write(vec![WriteOp::Set { key: "cfg/logo".into(), value: vec![0xff].into() }]).await.unwrap();
    let refused = env.run("keys cfg/ --format json").await.exits(1).assert_stderr("cfg/logo does not fit");
    assert_eq!(refused.out, "");
}

#[tokio::test]
async fn a_document_has_the_winner_of_a_conflict_and_names_the_key() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("cfg/a", "one")]).await.unwrap();
    write_file(&env, "batch", r#"{"op":"set","key":"cfg/a","value":"two","concurrent":true}"#);
    env.run("data batch batch").await.exits(0);

    let winner = env.run("get cfg/a").await.exits(0).out;
    for line in ["keys cfg/ --format env --upper", "get cfg/a --format env"] {
        let printed = env.run(line).await.exits(0);
        assert!(printed.out.ends_with(&format!("A=\"{winner}\"\n")), "{printed:?}");
        assert_eq!(printed.err, "2 values are in conflict: chinwag get cfg/a --siblings\n");
    }
}

#[tokio::test]
async fn a_document_never_shows_a_part_of_a_batch() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    // These keys put the two others on different pages.
    for page in 0..3 {
        ada.write((0..200).map(|n| set(format!("cfg/m{page}/{n}"), "")).collect()).await.unwrap();
    }
    let write_both = async |n: u64| {
        ada.write(vec![set("cfg/a", &n.to_string()), set("cfg/z", &n.to_string())]).await.unwrap();
    };
    write_both(0).await;

    let write = async {
        for n in 1..=u64::MAX {
            write_both(n).await;
        }
    };
    let read = async {
        for _ in 0..5 {
            let all = env.run("keys cfg/ --format json").await.exits(0).json();
            assert_eq!((&all["a"], all.as_object().unwrap().len()), (&all["z"], 602));
            let named = env.run("get cfg/a cfg/m0/0 cfg/m0/1 cfg/z --format json").await.exits(0).json();
            assert_eq!(named["cfg/a"], named["cfg/z"]);
        }
    };
    tokio::select! {
        () = write => {}
        () = read => {}
    }
}

#[tokio::test]
async fn a_document_is_imported_only_with_its_format_and_keeps_the_rules_of_an_import() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    write_file(&env, "app.json", "\u{feff}{\r\n  \"db\": {\"host\": \"café\", \"port\": 5432}\r\n}\r\n");
    write_file(&env, "line.json", r#"{"port": 1}"#);
    write_file(&env, "app.env", "\u{feff}# note\r\n\r\nexport URL='$HOST/café'\r\n");
    write_file(&env, "new.json", r#"{"db": {"port": 1.10}}"#);
    write_file(&env, "notes.json", "{\n// note\n}");
    write_file(&env, "bad.env", "A=1\nB=\"2\n");
    write_file(&env, "my.env (1).gz", b"\x1f\x8b\x08");

    let session = r#"
        $ chinwag data import app.json
        ! error: line 1: this is not a line of an export
        !   the object continues on the next line
        !   try: chinwag data import app.json --format json --prefix PREFIX/    if it is a plain JSON object
        !    or: jq -c . FILE
        ? 2
        $ chinwag data import line.json
        ! error: line 1: this is not a line of an export
        !   `kind` is missing
        !   try: chinwag data import line.json --format json --prefix PREFIX/    if it is a plain JSON object
        ? 2
        $ chinwag data import app.env
        ! error: the input is not an export
        !   [..]
        !   try: chinwag data import app.env --format env --prefix PREFIX/    if it is a .env file
        ? 2
        $ chinwag data import 'my.env (1).gz' --format env
        ! error: my.env (1).gz is compressed (gzip)
        !   try: gunzip < 'my.env (1).gz' | chinwag …
        ? 2
        $ chinwag data import bad.env --format env
        ! error: line 2: the value of B has no closing quote
        !   nothing was written
        ? 2
        $ chinwag data import app.env --format env --prefix cfg/ --dry-run
        cfg/URL: [..] → "$HOST/café"
        1 key would be imported
        $ chinwag keys
        $ chinwag data import app.env --format env --prefix cfg
        1 key imported · [..]
        $ chinwag data import app.json --format json --prefix cfg/
        2 keys imported · [..]
        not in the file, and unchanged: cfg/URL
        ! ! nesting and types don't come back, so false returns as "false"; to keep the file as it is: chinwag set KEY - <FILE
        $ chinwag data import notes.json --format json --prefix cfg/
        ! error: the input is not a JSON object
        !   [..]
        !   JSON has no comments
        !   nothing was written
        !   try: chinwag set KEY - <FILE    keeps any file as it is, for `watch KEY --to FILE`
        ? 2
        $ chinwag data import new.json --format json --prefix cfg/
        ! error: line 1: cfg/db/port already exists
        !   [..]
        !   try: chinwag data import new.json --format json --prefix cfg/ --existing skip
        !    or: chinwag data import new.json --format json --prefix cfg/ --existing overwrite
        ? 6
        $ chinwag data import new.json --format json --prefix cfg/ --existing overwrite
        1 key imported (1 overwritten) · [..]
        replaced cfg/db/port, which ada wrote [..]
        undo for the overwritten values: [..]
        not in the file, and unchanged: cfg/URL and cfg/db/host
        ! ! nesting and types [..]"#;
    assert_transcript(&env, session).await;

    let expected = [("URL", "$HOST/café"), ("db/host", "café"), ("db/port", "1.10")];
    assert_eq!(stored(&ada, "cfg/").await, expected.map(|(name, value)| (name.into(), value.into())).into());
}

#[tokio::test]
async fn a_batch_may_begin_with_a_byte_order_mark() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let line = |key: &str| format!("\u{feff}{{\"op\":\"set\",\"key\":\"cfg/{key}\",\"value\":\"v\"}}\r\n");
    write_file(&env, "batch", line("a") + &line("b"));
    env.run("data batch batch").await.exits(0);
    assert_eq!(Vec::from_iter(stored(&ada, "cfg/").await.into_keys()), ["a", "b"]);
}
