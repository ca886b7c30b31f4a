//! `.env` files, as the programs that read them see them.

mod readers;

use super::documents::{stored, write_file};
use chinwag_harness::random::Rng;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{CmdOutput, Daemon, TestEnv, del, eventually, set};
use readers::{Reader, Values};
use std::collections::BTreeSet;

fn pick<'a>(rng: &mut Rng, pieces: &[&'a str]) -> &'a str {
    pieces[rng.number_below(pieces.len() as u64) as usize]
}

/// Up to `count_max` random pieces.
fn random_text(rng: &mut Rng, pieces: &[&str], count_max: u64) -> String {
    let count = rng.number_below(count_max + 1);
    (0..count).map(|_| pick(rng, pieces)).collect()
}

fn random_values(rng: &mut Rng, count: usize) -> Values {
    const NAME_PIECES: [&str; 12] = ["a", "A", "b", "c", "db", "host", "x1", "y", "/", "_", "-", "."];
    const ODD_NAME_PIECES: [&str; 8] = ["1", " ", "é", "\"", "$(>ran)", "PATH", "ld/", "="];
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

/// A line as people write it, for the variable `name`.
fn random_line(rng: &mut Rng, name: &str) -> String {
    #[rustfmt::skip]
    const PIECES: [&str; 32] = [
        "a", "Shop", "42", "é", " ", "http://db.home:5432/a", "?b=1", "&", "#", "@", "+/==", "-", ",", ":", "~/",
        "*", "%", "!", "{", "}", "[1]", "(", ";", "$", "$5", "$B", "${B}", "'", "\\\"", "\\n", "\\\\", "C:\\temp",
    ];
    let start = pick(rng, &["", "", "", "export ", "  ", "# A note's \"text\"\n", "\n"]);
    let sign = pick(rng, &["=", "=", "=", "=", "=", "=", " = "]);
    let quote = pick(rng, &["", "", "\"", "'"]);
    let mut value = random_text(rng, &PIECES, 4);
    if !quote.is_empty() && rng.number_below(6) == 0 {
        value += "\nsecond=line\n";
    }
    let end = pick(rng, &["", "", "", " ", " # note", "\t# it's a note"]);
    format!("{start}{name}{sign}{quote}{value}{quote}{end}\n")
}

fn is_variable(name: &str) -> bool {
    regex_lite::Regex::new("^[A-Za-z_][A-Za-z0-9_]*$").unwrap().is_match(name)
}

fn to_variable(name: &str) -> String {
    if is_variable(name) { name.to_owned() } else { name.to_ascii_uppercase().replace(['/', '-', '.'], "_") }
}

fn is_folder(name: &str, value: &str) -> bool {
    (name.is_empty() || name.ends_with('/')) && value.is_empty()
}

/// Whether the documentation lets `--format env` refuse the key `name` of `values`.
fn may_refuse(name: &str, values: &Values) -> bool {
    let variable = to_variable(name);
    let value = &values[name];
    let is_reserved = variable == "PATH" || variable.starts_with("LD_");
    let collides = values.keys().any(|other| other != name && to_variable(other) == variable);
    let could_run = value.contains('`') && value.contains(['\'', '\\']);
    let could_set_others = (value.contains('\'') || value.ends_with('\\'))
        && regex_lite::Regex::new("(?s)\".*\n.*=").unwrap().is_match(value);
    !is_variable(&variable)
        || is_reserved
        || collides
        || value.contains('\0')
        || could_run
        || could_set_others
}

/// Prints the keys below `prefix` as a `.env` file, and deletes each key that is refused. Returns the output and the
/// deleted names.
async fn print_without_refused(env: &TestEnv, daemon: &Daemon, prefix: &str) -> (CmdOutput, Vec<String>) {
    let mut refused = Vec::new();
    loop {
        let printed = env.run(&format!("keys {prefix} --format env")).await;
        if printed.code == 0 {
            return (printed, refused);
        }
        let printed = printed.exits(1);
        assert_eq!(printed.out, "");
        let (key, _) = printed.err.strip_prefix("error: ").unwrap().split_once(" does not fit").unwrap();
        daemon.write(vec![del(key)]).await.unwrap();
        refused.push(key[prefix.len()..].to_owned());
    }
}

/// The words of those notes that name `reader`, and that have `verb`.
fn named_for(reader: &Reader, notes: &str, verb: &str) -> BTreeSet<String> {
    let mut named = BTreeSet::new();
    for (readers, rest) in notes.lines().filter_map(|note| note.strip_prefix("! ")?.split_once(verb)) {
        if readers.replace(" and ", ", ").split(", ").any(|name| name == reader.name) {
            named.extend(rest.split([' ', ',', ';']).map(str::to_owned));
        }
    }
    named
}

/// Checks that `reader` gets from `file` exactly the `expected` variables, apart from the `excused` ones.
async fn assert_reads(
    env: &TestEnv,
    reader: &Reader,
    file: &str,
    expected: &Values,
    excused: &BTreeSet<String>,
) {
    let found = reader.read(env.path(), file).await;
    assert!(!env.path().join("ran").exists(), "{} has run a value", reader.name);
    // The shells and `env` itself set these.
    let is_compared =
        |name: &&String| !excused.contains(*name) && !["PWD", "SHLVL", "_"].contains(&name.as_str());
    for name in found.keys().chain(expected.keys()).filter(is_compared) {
        assert_eq!(found.get(name), expected.get(name), "{} reads {name} from:\n{file}", reader.name);
    }
}

/// Checks the `printed` file of the keys below `prefix`. Returns the number of values that were excused.
async fn assert_arrives(
    env: &TestEnv,
    reader: &Reader,
    printed: &CmdOutput,
    prefix: &str,
    values: &Values,
) -> usize {
    let values = values.iter().filter(|(name, value)| !is_folder(name, value));
    let expected = values.map(|(name, value)| (to_variable(name), value.clone())).collect();
    let named = named_for(reader, &printed.err, " can't ");
    let excused =
        BTreeSet::from_iter(named.iter().filter_map(|key| key.strip_prefix(prefix)).map(to_variable));
    assert_reads(env, reader, &printed.out, &expected, &excused).await;
    excused.len()
}

async fn random_keys_arrive_exactly_or_are_named(readers: &[Reader], count: usize) {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let mut values = random_values(&mut Rng::from_env(), count);
    ada.write(values.iter().map(|(name, value)| set(format!("out/{name}"), value)).collect()).await.unwrap();

    let json = env.run("keys out/ --format json").await.exits(0).out;
    assert_eq!(serde_json::from_str::<Values>(&json).unwrap(), values);
    write_file(&env, "all.json", json);
    assert_eq!(env.run("data import all.json --format json --prefix json/").await.exits(0).err, "");
    assert_eq!(stored(&ada, "json/").await, values);

    let (printed, refused) = print_without_refused(&env, &ada, "out/").await;
    for name in &refused {
        assert!(may_refuse(name, &values), "{name:?} = {:?}", values[name]);
        values.remove(name);
    }
    assert!(!refused.is_empty() && values.len() > count / 3, "{} are refused", refused.len());

    values.retain(|name, value| !is_folder(name, value));
    let variables: Values = values.iter().map(|(name, value)| (to_variable(name), value.clone())).collect();
    assert_eq!(variables.len(), values.len());
    write_file(&env, "all.env", &printed.out);
    env.run("data import all.env --format env --prefix env/").await.exits(0);
    assert_eq!(stored(&ada, "env/").await, variables);
    for reader in readers {
        let excused = assert_arrives(&env, reader, &printed, "out/", &values).await;
        assert!(excused < values.len() * 2 / 3, "{}: {excused} of {}", reader.name, values.len());
    }
}

async fn random_lines_come_back_exactly_or_are_named(readers: &[Reader], count: usize) {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let mut rng = Rng::from_env();
    let mut lines = Vec::new();
    for number in 0..count {
        let name = format!("{}_{number}", pick(&mut rng, &["DB_URL", "http_proxy", "TF_VAR_region"]));
        let line = random_line(&mut rng, &name);
        match chinwag_api::dotenv::parse(&line, 2, &mut |_, _, _| Ok(())) {
            Ok(_) => lines.push((name, line)),
            Err(failure) => assert!(line.contains(['$', '\'', '"']), "{line}: {failure}"),
        }
    }
    assert!(lines.len() > count / 2, "{} lines are accepted", lines.len());

    write_file(&env, "old.env", String::from_iter(lines.iter().map(|(_, line)| line.as_str())));
    let imported = env.run("data import old.env --format env --prefix cfg/").await.exits(0);
    let values = stored(&ada, "cfg/").await;
    assert_eq!(BTreeSet::from_iter(values.keys()), lines.iter().map(|(name, _)| name).collect());
    let printed = env.run("keys cfg/ --format env").await.exits(0);

    for reader in readers {
        // A line that a reader takes differently may make it fail, or misread its neighbours.
        let named = named_for(reader, &imported.err, " may ");
        let agreed = Vec::from_iter(lines.iter().filter(|(name, _)| !named.contains(name)));
        assert!(agreed.len() > lines.len() / 4, "{}: {}", reader.name, imported.err);
        let file = String::from_iter(agreed.iter().map(|(_, line)| line.as_str()));
        let expected = agreed.iter().map(|(name, _)| (name.clone(), values[name].clone())).collect();
        assert_reads(&env, reader, &file, &expected, &BTreeSet::new()).await;

        let foretold = named_for(reader, &imported.err, " can't ");
        assert_reads(&env, reader, &printed.out, &values, &foretold).await;
    }
}

#[tokio::test]
async fn random_keys_reach_the_shells_and_node_exactly_or_are_named() {
    let Some(readers) = readers::installed() else { return };
    random_keys_arrive_exactly_or_are_named(&readers, 150).await;
}

#[tokio::test]
async fn a_random_file_comes_back_for_the_shells_and_node_exactly_or_is_named() {
    let Some(readers) = readers::installed() else { return };
    random_lines_come_back_exactly_or_are_named(&readers, 400).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn random_keys_and_files_reach_all_six_readers_exactly_or_are_named() {
    let Some(readers) = readers::all().await else { return };
    random_keys_arrive_exactly_or_are_named(&readers, 600).await;
    random_lines_come_back_exactly_or_are_named(&readers, 1_000).await;
}

#[tokio::test]
async fn each_variable_of_bash_is_refused_or_named_or_holds_its_value() {
    let Some([sh, bash, _]) = readers::installed() else { return };
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let mut list = env.command("bash");
    list.args(["-c", "true; compgen -v"]);
    let names = chinwag_harness::run_to_exit(list).await.exits(0).out;
    ada.write(names.lines().map(|name| set(format!("out/{name}"), "a[$(>ran)]")).collect()).await.unwrap();

    let (printed, refused) = print_without_refused(&env, &ada, "out/").await;
    assert!(["PATH", "OPTIND", "RANDOM", "PS4"].iter().all(|name| refused.contains(&name.to_string())));
    let values = stored(&ada, "out/").await;
    assert!(["HOME", "IFS", "UID"].iter().all(|name| values.contains_key(*name)), "{values:?}");
    for reader in [sh, bash] {
        assert_arrives(&env, &reader, &printed, "out/", &values).await;
    }
}

#[tokio::test]
async fn an_import_refuses_what_could_not_come_back_and_writes_nothing() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("cfg/", ""), set("cfg/db/host", "a"), set("cfg/LANG", "zh_TW.Big5")]).await.unwrap();
    write_file(&env, "reference.env", "DB_USER=shop\nDB_URL=postgres://${DB_USER}@db/shop\n");
    write_file(&env, "reserved.env", "A=1\nLD_PRELOAD=a.so\n");
    write_file(&env, "collision.env", "A=1\nDB_HOST=b\n");
    write_file(&env, "escape.env", "A=\"'中\\$5\"\n");

    let session = r#"
        $ chinwag data import reference.env --format env --prefix cfg/
        ! error: line 2: the value of DB_URL has a $ outside single quotes
        !   some readers expand it as a reference, others keep it, and chinwag expands nothing
        !   nothing was written
        !   try: DB_URL='…'    in single quotes, with the very text that the program should get
        !    or: chinwag set KEY - <FILE    keeps any file as it is, for `watch KEY --to FILE`
        ? 2
        $ chinwag data import reserved.env --format env --prefix cfg/
        ! error: line 2: LD_PRELOAD does not fit a .env file of these keys
        !   LD_PRELOAD belongs to a shell, the loader or Node, where this value could run code
        ...
        ? 2
        $ chinwag data import collision.env --format env --prefix cfg/
        ! error: line 2: this line does not fit a .env file of these keys
        !   the key cfg/db/host exists; it would be DB_HOST, and so would line 2
        ...
        ? 2
        $ chinwag data import escape.env --format env --prefix cfg/
        ! error: line 1: this line does not fit a .env file of these keys
        !   the key cfg/LANG exists; together with line 1, it has an escape and a locale [..]
        ...
        ? 2
        $ chinwag keys cfg/ --format env
        LANG="zh_TW.Big5"
        DB_HOST="a""#;
    assert_transcript(&env, session).await;
}

#[tokio::test]
async fn an_import_names_the_replaced_keys_with_their_writers_and_the_keys_that_the_file_lacks() {
    let env = TestEnv::new();
    let [_ada, _bob] = env.overlay(["ada", "bob"]).await;
    write_file(&env, "stale.env", "API_KEY=old\nDEBUG=0\nDEBUG=1\nUID=1000\n");
    write_file(&env, "conflict", r#"{"op":"set","key":"shop/API_KEY","value":"old","concurrent":true}"#);
    env.run_all("bob", &["set shop/API_KEY rotated --wait all", "set shop/TOKEN new --wait all"]).await;
    // These are newer, but ada knows of them.
    env.run_all("ada", &["data batch conflict", "set shop/DEBUG 0"]).await;

    let session = r"
        $ chinwag -n ada data import stale.env --format env --prefix shop/ --existing overwrite
        3 keys imported (2 overwritten) · [..]
        replaced shop/API_KEY, which bob wrote [..]
        replaced shop/DEBUG, which ada wrote [..]
        undo for the overwritten values: chinwag -n ada data import [..].jsonl --existing overwrite
        not in the file, and unchanged: shop/TOKEN
        ! ! a repeated name takes its last value: DEBUG (line 3)
        ! ! bash can't set the variable of UID (line 4)";
    assert_transcript(&env, session).await;
}

#[tokio::test]
async fn a_watched_file_stays_current_after_an_import_of_names_that_shells_know() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("shop/api_key", "old")]).await.unwrap();
    let mut watch = tokio::process::Command::from(env.chinwag());
    watch.args("watch shop/ --format env --upper --to app.env".split(' ')).kill_on_drop(true);
    let _watch = watch.spawn().unwrap();

    write_file(&env, "more.env", "ENV=development\nHOME=/home/app\nLANG=en_US.UTF-8\n");
    env.run("data import more.env --format env --prefix shop/").await.exits(0);
    ada.write(vec![set("shop/api_key", "pa$word")]).await.unwrap();
    let expected = "ENV=\"development\"\nHOME=\"/home/app\"\nLANG=\"en_US.UTF-8\"\nAPI_KEY='pa$word'\n";
    eventually("the file has the new key", async || {
        let found = std::fs::read_to_string(env.path().join("app.env")).unwrap_or_default();
        chinwag_harness::ensure(found == expected, || found.clone())
    })
    .await;
}
