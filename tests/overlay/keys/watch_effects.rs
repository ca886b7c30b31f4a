//! Keys that are written to files, and commands that run after changes.

use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{Daemon, TestEnv, add, del, ensure, eventually, set};
use chinwag_os::process::is_running;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::process::Stdio;
use tokio::process::{Child, Command};

/// Starts `chinwag LINE -- sh -c SCRIPT`, with all its output in the file `said`.
fn watch(env: &TestEnv, line: &str, script: &str) -> Child {
    let said = File::create(env.path().join("said")).unwrap();
    let mut command = Command::from(env.chinwag());
    command.args(line.split(' ')).args(["--", "sh", "-c", script]);
    command.stdout(said.try_clone().unwrap()).stderr(said).kill_on_drop(true).spawn().unwrap()
}

fn read(env: &TestEnv, file: &str) -> String {
    fs::read_to_string(env.path().join(file)).unwrap_or_default()
}

async fn wait_for(env: &TestEnv, file: &str, text: &str) {
    eventually(&format!("{file} has {text:?}"), async || {
        ensure(read(env, file).contains(text), || read(env, file) + &read(env, "said"))
    })
    .await;
}

fn send(watch: &Child, signal: Signal) {
    kill_process(Pid::from_raw(watch.id().unwrap().cast_signed()).unwrap(), signal).unwrap();
}

/// The contents of the hidden copies of `.vimrc`.
fn copies(env: &TestEnv) -> BTreeSet<String> {
    let names = env.path().read_dir().unwrap().map(|entry| entry.unwrap().file_name());
    let names = names.map(|name| name.into_string().unwrap()).filter(|name| name.starts_with(".vimrc."));
    names.map(|name| read(env, &name)).collect()
}

#[tokio::test]
async fn a_file_follows_its_key_across_a_delete_and_a_restart() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let path = env.path().join("hosts");
    fs::write(&path, "old").unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o640)).unwrap();
    ada.write(vec![set("dns", "one")]).await.unwrap();
    let _watch = watch(&env, "watch dns --to hosts", "cat hosts >> runs; env > environment");
    wait_for(&env, "said", "wrote hosts  3 B  from ada · sh: exit 0 after ").await;
    let first = path.metadata().unwrap();

    ada.write(vec![del("dns"), add("dns", &["x"])]).await.unwrap();
    wait_for(&env, "said", "! dns is a set, which has no raw bytes; hosts is left as it is").await;
    ada.write(vec![del("dns"), set("dns", "one")]).await.unwrap();
    // Time to act on equal bytes.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!((path.metadata().unwrap().ino(), read(&env, "hosts")), (first.ino(), "one".into()));

    ada.write(vec![del("dns")]).await.unwrap();
    wait_for(&env, "said", "emptied hosts  no such key: dns · sh: exit 0").await;
    assert_eq!(read(&env, "hosts"), "");

    ada.kill_9();
    ada.restart().await;
    ada.write(vec![set("dns", "secret")]).await.unwrap();
    wait_for(&env, "said", "wrote hosts  6 B").await;
    assert_eq!((read(&env, "runs").as_str(), path.metadata().unwrap().mode() & 0o777), ("onesecret", 0o640));
    assert!(!read(&env, "environment").contains("secret"));
}

#[tokio::test]
async fn a_deleted_key_empties_its_file_and_only_content_without_a_history_stays_in_a_copy() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let _watch = watch(&env, "watch vimrc --to .vimrc", "echo \"[$(cat .vimrc)]\" >> runs");
    wait_for(&env, "said", "! no such key: vimrc; .vimrc is left as it is").await;

    for (value, edit) in [("one", None), ("two", Some("edited"))] {
        ada.write(vec![set("vimrc", value)]).await.unwrap();
        wait_for(&env, "runs", value).await;
        if let Some(edit) = edit {
            fs::write(env.path().join(".vimrc"), edit).unwrap();
        }
        ada.write(vec![del("vimrc")]).await.unwrap();
        wait_for(&env, "runs", &format!("[{value}]\n[]\n")).await;
        assert_eq!(copies(&env), edit.map(String::from).into_iter().collect());
    }

    // A value that expires has no history, like one that a damaged store has lost.
    env.run("set vimrc last --ttl 1h").await.exits(0);
    wait_for(&env, "runs", "last").await;
    ada.write(vec![del("vimrc")]).await.unwrap();
    wait_for(&env, "runs", "[last]\n[]\n").await;
    assert_eq!(copies(&env), ["edited", "last"].map(String::from).into());
}

#[tokio::test]
async fn a_watch_that_starts_after_the_delete_empties_only_a_file_with_an_earlier_value() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    for op in [set("cfg/token", "old"), set("cfg/token", "new"), del("cfg/token")] {
        ada.write(vec![op]).await.unwrap();
    }

    for (keys, before, after) in [
        ("cfg/token", "old", ""),
        ("cfg/token", "mine", "mine"),
        ("cfg/ --format env --upper", "TOKEN=\"old\"\n", ""),
        ("cfg/ --format env --upper", "TOKEN=\"mine\"\n", "TOKEN=\"mine\"\n"),
        ("cfg/ --format json", "{\n  \"token\": \"new\"\n}\n", "{}\n"),
        ("mistyped/ --format env --upper", "TOKEN=\"old\"\n", "TOKEN=\"old\"\n"),
    ] {
        fs::write(env.path().join(".vimrc"), before).unwrap();
        let exit = watch(&env, &format!("watch {keys} --to .vimrc"), "kill $PPID").wait().await.unwrap();
        assert_eq!((exit.code(), read(&env, ".vimrc").as_str()), (Some(0), after), "{keys}");
        assert!(before == after || copies(&env) == [before.to_owned()].into(), "{:?}", copies(&env));
    }
}

#[tokio::test]
async fn a_document_follows_its_keys_and_a_refusal_leaves_it_unchanged() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    fs::write(env.path().join(".vimrc"), "MINE=1").unwrap();
    ada.write(vec![set("cfg/db/host", "a"), set("cfg/token", "t")]).await.unwrap();
    let _watch = watch(
        &env,
        "watch cfg/ --format env --upper --to .vimrc",
        ". ./.vimrc; echo \"[$DB_HOST$TOKEN]\" >> runs",
    );
    wait_for(&env, "said", "wrote .vimrc  22 B  2 keys · sh: exit 0").await;

    ada.write(vec![del("cfg/token")]).await.unwrap();
    wait_for(&env, "runs", "[a]").await;
    ada.write(vec![set("cfg/path", "/tmp"), set("cfg/db/host", "b")]).await.unwrap();
    wait_for(&env, "said", "! cfg/path does not fit --format env: PATH belongs to a shell").await;
    assert_eq!(read(&env, ".vimrc"), "DB_HOST=\"a\"\n");

    ada.write(vec![del("cfg/path")]).await.unwrap();
    wait_for(&env, "runs", "[b]").await;
    ada.write(vec![del("cfg/db/host")]).await.unwrap();
    wait_for(&env, "said", "emptied .vimrc  no key matches cfg/ · sh: exit 0").await;
    assert_eq!(read(&env, "runs"), "[at]\n[a]\n[b]\n[]\n");
    assert_eq!(copies(&env), ["MINE=1".to_owned()].into());
}

#[tokio::test]
async fn a_plain_watch_ends_with_the_reason_when_its_daemon_leaves_or_is_evicted() {
    let env = TestEnv::new();
    let [_ada, _bob, _cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    for (name, line, code, reason) in [
        (
            "bob",
            "-n bob leave",
            3,
            "error: the watch has ended, because its daemon has stopped or left its overlay",
        ),
        ("cleo", "-n ada evict cleo --yes", 4, "error: this machine was evicted from home"),
    ] {
        let said = File::create(env.path().join("said")).unwrap();
        let mut command = Command::from(env.chinwag());
        command.args(["-n", name, "watch", "--current"]).stdout(said.try_clone().unwrap()).stderr(said);
        let mut watch = command.kill_on_drop(true).spawn().unwrap();
        env.run(&format!("-n {name} set k {name}")).await.exits(0);
        wait_for(&env, "said", name).await;

        env.run(line).await.exits(0);
        wait_for(&env, "said", reason).await;
        assert_eq!(watch.wait().await.unwrap().code(), Some(code));
    }
}

#[tokio::test]
async fn a_watch_loses_no_content_that_it_has_not_written() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    let path = env.path().join(".vimrc");
    fs::write(&path, "mine").unwrap();
    ada.write(vec![set("vimrc", "1")]).await.unwrap();
    let _watch = watch(&env, "watch vimrc --to .vimrc", "true");
    wait_for(&env, "said", "! the old .vimrc is kept as .vimrc.").await;
    ada.write(vec![set("vimrc", "22")]).await.unwrap();
    wait_for(&env, "said", "wrote .vimrc  2 B").await;

    fs::write(&path, "edited").unwrap();
    ada.kill_9();
    ada.restart().await;
    ada.write(vec![set("vimrc", "22")]).await.unwrap();
    // Time to reconnect, and to act on the equal value.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(read(&env, ".vimrc"), "edited");
    for value in ["333", ""] {
        ada.write(vec![set("vimrc", value)]).await.unwrap();
        wait_for(&env, "said", &format!("wrote .vimrc  {} B", value.len())).await;
    }
    assert_eq!(copies(&env), ["mine", "edited", "333"].map(String::from).into());
}

#[tokio::test]
async fn a_watch_at_each_login_keeps_an_edit_and_only_the_last_earlier_value() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    fs::write(env.path().join(".vimrc"), "mine").unwrap();
    for value in ["1", "2", "3", "4"] {
        ada.write(vec![set("vimrc", value)]).await.unwrap();
        let exit = watch(&env, "watch vimrc --to .vimrc", "kill $PPID").wait().await.unwrap();
        assert_eq!((exit.code(), read(&env, ".vimrc")), (Some(0), value.into()));
    }
    assert_eq!(copies(&env), ["mine", "3"].map(String::from).into());
}

#[tokio::test]
async fn a_watch_that_starts_before_its_daemon_waits_and_says_so_once() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("vimrc", "1")]).await.unwrap();
    ada.shut_down().await;
    let _watch = watch(&env, "watch vimrc --to .vimrc", "true");
    wait_for(&env, "said", "; waiting").await;
    // Time for more attempts.
    tokio::time::sleep(std::time::Duration::from_millis(600)).await;
    assert_eq!(read(&env, "said").lines().count(), 1);
    ada.restart().await;
    wait_for(&env, "said", "wrote .vimrc").await;
}

#[tokio::test]
async fn the_descendants_of_a_command_end_with_the_watch() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    for (signal, code) in
        [(Signal::TERM, Some(0)), (Signal::INT, Some(130)), (Signal::HUP, None), (Signal::KILL, None)]
    {
        fs::write(env.path().join("pid"), "").unwrap();
        // The pause lets the guard of the process group start. The descendant writes its own id, because the
        // trap would swallow a signal that arrives before its exec.
        let script = "trap 'wait; exit' TERM; sleep 0.3; sh -c 'echo $$ > pid; exec sleep 100' & wait";
        let mut watch = watch(&env, "watch cfg/", script);
        wait_for(&env, "pid", "\n").await;
        let pid = read(&env, "pid").trim().parse().unwrap();
        send(&watch, signal);
        assert_eq!(watch.wait().await.unwrap().code(), code);
        assert!(code.is_none() || !is_running(pid), "the next watch would run beside it");
        eventually("the command ends", async || ensure(!is_running(pid), || format!("{signal:?}"))).await;
    }
}

#[tokio::test]
async fn a_command_that_never_ends_is_reported_and_the_file_stays_current() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("hosts", "one")]).await.unwrap();
    let _watch = watch(&env, "watch hosts --to hosts", "cat hosts >> runs; exec sleep 100");
    wait_for(&env, "runs", "one").await;
    ada.write(vec![set("hosts", "two")]).await.unwrap();
    wait_for(&env, "hosts", "two").await;
    wait_for(&env, "said", "sh: still running after 1").await;
    assert_eq!(read(&env, "runs"), "one");
}

#[tokio::test]
async fn a_command_that_writes_an_equal_value_comes_to_rest() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let _watch = watch(&env, "watch cfg/", "chinwag set cfg/applied yes; echo run >> runs");
    wait_for(&env, "runs", "run\nrun\n").await;
    ada.write(vec![set("cfg/applied", "yes")]).await.unwrap();
    // Time for a third run.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    assert_eq!(read(&env, "runs"), "run\nrun\n");
}

#[tokio::test]
async fn a_watch_and_its_command_outlast_their_output() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let full = File::options().write(true).open("/dev/full").ok().map(|full| (Stdio::from(full), "true"));
    for (output, print) in [(Stdio::piped(), "echo")].into_iter().chain(full) {
        let mut command = Command::from(env.chinwag());
        command.args(["watch", "k", "--to", "k", "--", "sh", "-c", &format!("{print} && cat k > ran")]);
        let mut watch = command.stdout(output).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
        drop(watch.stdout.take());
        for value in ["one", "two"] {
            ada.write(vec![set("k", value)]).await.unwrap();
            wait_for(&env, "ran", value).await;
        }
    }
}

#[tokio::test]
async fn an_edit_that_is_set_runs_the_command_and_survives_the_next_value() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("conf", "base")]).await.unwrap();
    let _watch = watch(&env, "watch conf --to conf", "cat conf >> runs");
    wait_for(&env, "said", "sh: exit 0").await;
    fs::write(env.path().join("conf"), "edit").unwrap();
    ada.write(vec![set("conf", "edit")]).await.unwrap();
    wait_for(&env, "said", "conf is up to date · sh: exit 0").await;
    ada.write(vec![set("conf", "other")]).await.unwrap();
    wait_for(&env, "runs", "baseeditother").await;
    let said = read(&env, "said");
    let copy = said.lines().find_map(|line| line.strip_prefix("! the old conf is kept as ")).unwrap();
    assert_eq!(read(&env, copy), "edit");
}

#[tokio::test]
async fn changes_during_a_run_cause_one_more_run() {
    let env = TestEnv::new();
    let [ada, _bob] = env.overlay(["ada", "bob"]).await;
    ada.write(vec![set("cfg/n", "0")]).await.unwrap();
    let script = "echo \"<$(chinwag get cfg/n)\" >> runs; until [ -e go -o ! -e runs ]; do sleep 0.05; done; echo '>' >> runs";
    let _watch = watch(&env, "-n ada watch cfg/", script);
    wait_for(&env, "runs", "<0").await;
    for n in 1..=20 {
        ada.write(vec![set("cfg/n", &n.to_string())]).await.unwrap();
    }
    fs::write(env.path().join("go"), "").unwrap();
    wait_for(&env, "runs", "<20\n>\n").await;
    assert_eq!(read(&env, "runs"), "<0\n>\n<20\n>\n");
}

#[tokio::test]
async fn a_failed_write_or_command_is_repeated_with_growing_delays() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("dns", "one")]).await.unwrap();
    let _watch = watch(&env, "watch dns --to etc/hosts", "[ -e failed ] || { touch failed; exit 7; }");
    wait_for(&env, "said", "cannot write etc/hosts: No such file or directory (os error 2) · again in 1.0 s")
        .await;
    assert!(!env.path().join("failed").exists());
    fs::create_dir(env.path().join("etc")).unwrap();
    wait_for(&env, "said", "  sh: exit 0").await;
    let said = read(&env, "said");
    assert!(said.contains("from ada · sh: exit 7") && said.contains("again in 2.0 s"), "{said}");
}

#[tokio::test]
async fn get_writes_a_file_once_and_a_watch_needs_one_key_for_a_file() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("motto", "idle talk"), add("tags", &["x"])]).await.unwrap();

    let session = "
        $ chinwag get motto -o note
        ! wrote note 9 B from ada
        $ chinwag get motto -o note
        ! note is up to date
        $ chinwag get tags -o note
        ! error: tags is a set, which has no raw bytes
        ! try: chinwag get tags
        ? 4
        $ chinwag watch cfg/ --to note
        ! error: --to needs one key, or a pattern with --format
        ! try: chinwag watch KEY --to FILE or: chinwag watch PATTERN --format env --to FILE
        ? 2";
    assert_transcript(&env, session).await;

    env.run("get missing -o note").await.exits(1);
    for line in
        ["watch motto --count 1 -- true", "watch motto --to -", "watch motto --to .", "watch --format env"]
    {
        env.run(line).await.exits(2);
    }
    env.run(&format!("watch {} --to note", "k".repeat(2_000))).await.assert_stderr("error: ");
    assert_eq!(read(&env, "note"), "idle talk");
}

#[tokio::test]
async fn a_restart_runs_the_command_only_if_a_value_has_changed_meanwhile() {
    let env = TestEnv::new();
    let [mut ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("cfg/port", "1")]).await.unwrap();
    let watch = watch(&env, "watch cfg/", "chinwag get cfg/port >> runs");
    wait_for(&env, "said", "exit 0").await;
    ada.write(vec![set("cfg/port", "2")]).await.unwrap();
    wait_for(&env, "runs", "12").await;
    for value in ["2", "3"] {
        send(&watch, Signal::STOP);
        ada.kill_9();
        ada.restart().await;
        ada.write(vec![set("cfg/port", value)]).await.unwrap();
        send(&watch, Signal::CONT);
        // Time to reconnect, and to act.
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    }
    wait_for(&env, "runs", "3").await;
    assert_eq!(read(&env, "runs"), "123");
}

#[tokio::test]
async fn a_command_does_not_run_until_its_daemon_has_an_overlay() {
    let env = TestEnv::new();
    let ada = env.start_founder("ada").await;
    ada.write(vec![set("cfg/port", "1")]).await.unwrap();
    let _bob = env.start("bob").await;
    let _watch = watch(&env, "-n bob watch cfg/", "echo \"[$(chinwag -n bob get cfg/port)]\" >> runs");
    wait_for(&env, "said", "belongs to no overlay yet; waiting").await;

    env.run(&format!("-n bob join {}", ada.invite().await)).await.exits(0);
    wait_for(&env, "runs", "]").await;
    assert!(read(&env, "runs").starts_with("[1]"), "{}", read(&env, "runs"));
}

#[tokio::test]
async fn a_command_that_wants_the_terminal_fails_with_that_reason() {
    if !chinwag_harness::settings::has_programs(&["script"]) {
        return;
    }
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let mut terminal = Command::from(env.command("script"));
    terminal.args([
        "-qfc",
        "exec chinwag watch cfg/ -- sh -c 'echo $$ >>pids; stty -echo </dev/tty'",
        "said",
    ]);
    let _terminal = terminal.stdin(Stdio::piped()).stdout(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    wait_for(&env, "said", "it wants the terminal").await;
    let pid = read(&env, "pids").lines().next().unwrap().parse().unwrap();
    eventually("the command has ended", async || ensure(!is_running(pid), String::new)).await;
}

/// Runs `line` with each member's name for `NAME` while the two are apart, so that bob's write wins.
async fn write_apart(env: &TestEnv, ada: &mut Daemon, bob: &mut Daemon, line: &str) {
    bob.shut_down().await;
    env.run(&format!("-n ada {}", line.replace("NAME", "ada"))).await.exits(0);
    ada.shut_down().await;
    bob.restart().await;
    env.run(&format!("-n bob {}", line.replace("NAME", "bob"))).await.exits(0);
}

#[tokio::test]
async fn the_winner_of_a_conflict_learns_of_it_from_the_watch_and_from_the_next_set() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    write_apart(&env, &mut ada, &mut bob, "set vimrc by-NAME").await;
    let _watch = watch(&env, "-n bob watch vimrc --to .vimrc", "echo >> runs");
    wait_for(&env, "said", "sh: exit 0").await;
    ada.restart().await;
    wait_for(&env, "said", "2 values are in conflict: chinwag -n bob get vimrc --siblings").await;
    assert_eq!((read(&env, ".vimrc").as_str(), read(&env, "runs").as_str()), ("by-bob", "\n"));

    let told = env.run("-n bob set vimrc again").await.exits(0).err;
    for words in ["ends a conflict of vimrc", "\"by-ada\"  from ada", "\"by-bob\"  from bob", "history vimrc"]
    {
        assert!(told.contains(words), "{told}");
    }
    assert!(env.run("-n bob history vimrc").await.exits(0).out.contains("by-ada"));
    assert_eq!(env.run("-n bob set vimrc plain").await.exits(0).err, "");
    wait_for(&env, ".vimrc", "plain").await;
    assert_eq!(read(&env, "said").matches("in conflict").count(), 1);
}

#[tokio::test]
async fn a_watch_with_a_command_reports_a_conflict_and_a_set_says_if_it_leaves_no_copy() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    write_apart(&env, &mut ada, &mut bob, "set cfg/user NAME --field name --ttl 1h").await;
    let _watch = watch(&env, "-n bob watch cfg/", "true");
    wait_for(&env, "said", "sh: exit 0").await;
    ada.restart().await;
    wait_for(&env, "said", "2 values are in conflict: chinwag -n bob get cfg/user --field name --siblings")
        .await;

    // The written value is not among the replaced ones.
    let told = env.run("-n bob set cfg/user bob --field name").await.exits(0).err;
    assert!(told.contains("1 concurrent value:") && told.contains("\"ada\"  from ada"), "{told}");
    assert!(told.contains("keeps no copy") && !told.contains("history"), "{told}");
}
