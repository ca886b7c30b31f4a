//! Many keys as one document: JSON objects and `.env` files, out and in.

use chinwag_api::{CellsQuery, WriteOp};
use chinwag_harness::random::Rng;
use chinwag_harness::settings::has_programs;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{CmdOutput, Daemon, TestEnv, add, del, incr, run_to_exit, set};
use std::collections::BTreeMap;
use std::fs;

const SHELLS: [&str; 2] = ["sh", "bash"];

type Values = BTreeMap<String, String>;

fn write_file(env: &TestEnv, name: &str, content: impl AsRef<[u8]>) {
    fs::write(env.path().join(name), content).unwrap();
}

/// The registers below `prefix`, without it.
async fn stored(daemon: &Daemon, prefix: &str) -> Values {
    let query = CellsQuery { pattern: Some(prefix.into()), ..CellsQuery::default() };
    let page = daemon.client.cells(&query).await.unwrap();
    assert_eq!(page.next, None);
    let entry =
        |cell: &chinwag_api::Cell| (cell.key[prefix.len()..].into(), cell.content.text().unwrap().into());
    page.cells.iter().map(entry).collect()
}

/// The values that `shell` has for `variables` after it has read `file`.
async fn read_in_shell(env: &TestEnv, shell: &str, file: &str, variables: &Values) -> Values {
    let words: String = variables.keys().map(|variable| format!(" \"${variable}\"")).collect();
    let mut command = env.command(shell);
    command.args(["-c", &format!("set -e; . ./{file}; printf '%s\\0'{words}")]);
    let CmdOutput { code, out, err, .. } = run_to_exit(command).await;
    assert_eq!((code, err.as_str()), (0, ""), "{shell}");
    assert!(!env.path().join("ran").exists(), "{shell} has run a value");
    variables.keys().cloned().zip(out.split('\0').map(str::to_owned)).collect()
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
        !   try: --format json
        ? 1
        $ chinwag del cfg/tags
        ...
        $ chinwag keys cfg/ --format ENV
        DB_HOST="a \"\$b\""
        OPEN="true"
        STARTS="2"
        USER_CITY="rome"
        $ chinwag keys cfg --format json
        {}
        ! no key matches cfg
        ? 1
        $ chinwag get other cfg/starts other --format env
        OTHER="1"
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
    for line in ["keys cfg/ --format env", "get cfg/a --format env"] {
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
    write_file(&env, "app.env", "\u{feff}# note\r\n\r\nexport URL=$HOST/café\r\n");
    write_file(&env, "new.json", r#"{"db": {"port": 1.10}}"#);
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
        $ chinwag data import new.json --format json --prefix cfg/
        ! error: line 1: cfg/db/port already exists
        !   [..]
        !   try: chinwag data import new.json --format json --prefix cfg/ --existing skip
        !    or: chinwag data import new.json --format json --prefix cfg/ --existing overwrite
        ? 6
        $ chinwag data import new.json --format json --prefix cfg/ --existing overwrite
        1 key imported (1 overwritten) · [..]
        the overwritten values: [..]"#;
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

/// Up to `count_max` random pieces.
fn random_text(rng: &mut Rng, pieces: &[&str], count_max: u64) -> String {
    let count = rng.number_below(count_max + 1);
    (0..count).map(|_| pieces[rng.number_below(pieces.len() as u64) as usize]).collect()
}

fn random_values(rng: &mut Rng, count: usize) -> Values {
    const NAME_PIECES: [&str; 12] = ["a", "A", "b", "c", "db", "host", "x1", "y", "/", "_", "-", "."];
    const ODD_NAME_PIECES: [&str; 8] = ["1", " ", "é", "\"", "$(>ran)", "path", "ld/", "="];
    #[rustfmt::skip]
    const VALUE_PIECES: [&str; 26] = [
        "\"", "'", "\\", "$", "`", "\n", "\r\n", "\r", "\t", " ", "#", " #", "=", "n", "a", "é", "🦀", "\u{1}",
        "\u{7f}", "\u{feff}", "$HOME", "${A:-b}", "$(>ran)", "`>ran`", "!", "~",
    ];

    let mut values = Values::new();
    while values.len() < count {
        let mut name = random_text(rng, &NAME_PIECES, 4);
        let mut value = random_text(rng, &VALUE_PIECES, 8);
        match rng.number_below(20) {
            0 | 1 => name.insert_str(0, &random_text(rng, &ODD_NAME_PIECES, 1)),
            2 => value.push('\0'),
            _ => {}
        }
        values.insert(name, value);
    }
    values
}

fn to_variable(name: &str) -> String {
    name.to_ascii_uppercase().replace(['/', '-', '.'], "_")
}

/// Whether the documentation lets `--format env` refuse the key `name` of `values`.
fn may_refuse(name: &str, values: &Values) -> bool {
    let variable = to_variable(name);
    let value = &values[name];
    let is_variable = regex_lite::Regex::new("^[A-Z_][A-Z0-9_]*$").unwrap().is_match(&variable);
    let is_reserved = ["_", "PATH"].contains(&variable.as_str()) || variable.starts_with("LD_");
    let collides = values.keys().any(|other| other != name && to_variable(other) == variable);
    let has_no_quoting = value.contains('\0') || value.contains('`') && value.contains(['\'', '\\']);
    !is_variable || is_reserved || collides || has_no_quoting
}

/// Prints the keys below `prefix` as a `.env` file, and deletes each key that is refused. Returns the file
/// and the deleted names.
async fn print_without_refused(env: &TestEnv, daemon: &Daemon, prefix: &str) -> (String, Vec<String>) {
    let mut refused = Vec::new();
    loop {
        let printed = env.run(&format!("keys {prefix} --format env")).await;
        if printed.code == 0 {
            return (printed.out, refused);
        }
        let printed = printed.exits(1);
        assert_eq!(printed.out, "");
        let (key, _) = printed.err.strip_prefix("error: ").unwrap().split_once(" does not fit").unwrap();
        daemon.write(vec![del(key)]).await.unwrap();
        refused.push(key[prefix.len()..].to_owned());
    }
}

#[tokio::test]
async fn random_keys_arrive_exactly_through_both_formats_and_two_shells_or_are_refused() {
    if !has_programs(&SHELLS) {
        return;
    }
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let mut values = random_values(&mut Rng::from_env(), 150);
    ada.write(values.iter().map(|(name, value)| set(format!("out/{name}"), value)).collect()).await.unwrap();

    let json = env.run("keys out/ --format json").await.exits(0).out;
    assert_eq!(serde_json::from_str::<Values>(&json).unwrap(), values);
    write_file(&env, "all.json", json);
    env.run("data import all.json --format json --prefix json/").await.exits(0);
    assert_eq!(stored(&ada, "json/").await, values);

    let (file, refused) = print_without_refused(&env, &ada, "out/").await;
    for name in &refused {
        assert!(may_refuse(name, &values), "{name:?} = {:?}", values[name]);
        values.remove(name);
    }
    assert!(!refused.is_empty() && values.len() > refused.len(), "{} are refused", refused.len());

    let variables: Values = values.iter().map(|(name, value)| (to_variable(name), value.clone())).collect();
    assert_eq!(variables.len(), values.len());
    write_file(&env, "all.env", file);
    env.run("data import all.env --format env --prefix env/").await.exits(0);
    assert_eq!(stored(&ada, "env/").await, variables);
    for shell in SHELLS {
        assert_eq!(read_in_shell(&env, shell, "all.env", &variables).await, variables, "{shell}");
    }
}

#[tokio::test]
async fn each_variable_of_bash_is_refused_or_holds_its_value() {
    if !has_programs(&SHELLS) {
        return;
    }
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let mut list = env.command("bash");
    list.args(["-c", "true; compgen -v"]);
    let names = run_to_exit(list).await.exits(0).out;
    ada.write(names.lines().map(|name| set(format!("out/{name}"), "a[$(>ran)]")).collect()).await.unwrap();

    let (file, refused) = print_without_refused(&env, &ada, "out/").await;
    assert!(
        ["PATH", "IFS", "OPTIND", "RANDOM", "BASH"].iter().all(|name| refused.contains(&name.to_string()))
    );
    write_file(&env, "all.env", file);
    let variables = stored(&ada, "out/").await;
    for shell in SHELLS {
        assert_eq!(read_in_shell(&env, shell, "all.env", &variables).await, variables, "{shell}");
    }
}
