//! `chinwag run`.

use chinwag_api::WriteOp;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{TestEnv, add, incr, set};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::process::ExitStatusExt as _;
use std::process::Stdio;

#[tokio::test]
async fn a_program_gets_the_keys_exactly_or_is_not_started() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let keys = vec![
        set("cfg/", ""),
        set("cfg/db/host", "it's `$5` \\"),
        set("cfg/http_proxy", "p"),
        set("cfg/HOME", "/app"),
        incr("cfg/starts", 2),
        WriteOp::Set { key: "cfg/RAW".into(), value: vec![0xff].into() },
        set("empty/", ""),
        set("loader/LD_PRELOAD", "a.so"),
        set("nul/A", "\0"),
        add("sets/A", &["a"]),
    ];
    ada.write(keys).await.unwrap();

    let session = r#"
        $ chinwag run cfg/ -- printenv DB_HOST http_proxy HOME starts TZ
        it's `$5` \
        p
        /app
        2
        UTC
        $ chinwag run cfg --upper -- printenv HTTP_PROXY
        p
        $ chinwag run cfg/ -- sh -c 'printf %s "$RAW" | od -An -tx1 | xargs; exit 42'
        ff
        ? 42
        $ chinwag run empty/ -- echo started
        ! error: no key matches empty/
        !   the program was not started
        !   try: chinwag keys
        ? 1
        $ chinwag run loader/ -- echo started
        ! error: loader/LD_PRELOAD does not fit the environment
        !   LD_PRELOAD belongs to a shell, the loader or Node, where this value could run code
        !   the program was not started
        !   try: another name, or a key outside this prefix
        ? 1
        $ chinwag run nul/ -- echo started
        ! error: nul/A does not fit the environment
        ...
        ? 1
        $ chinwag run sets/ -- echo started
        ! error: sets/A does not fit the environment
        ...
        ? 1
        $ chinwag run cfg/ -- 'npm start'
        ! error: cannot start 'npm start'
        !   No such file or directory (os error 2)
        !   try: sh -c 'LINE'    for a line of the shell
        ? 2"#;
    assert_transcript(&env, session).await;

    drop(ada);
    assert_eq!(env.run("run cfg/ -- echo started").await.exits(3).out, "");
}

#[tokio::test]
async fn the_program_has_the_process_the_input_and_the_signals_of_the_command() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    ada.write(vec![set("cfg/A", "a")]).await.unwrap();

    let mut command = env.chinwag();
    // Rust's programs ignore SIGPIPE, which a program that they start must not inherit.
    command.args(["run", "cfg/", "--", "sh", "-c", "read line; echo $$ $line; kill -PIPE $$"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(b"typed\n").unwrap();
    let line = BufReader::new(child.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    assert_eq!(line, format!("{} typed", child.id()));
    assert_eq!(child.wait().unwrap().signal(), Some(rustix::process::Signal::PIPE.as_raw()));
}

#[tokio::test]
async fn a_program_gets_ten_thousand_keys() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    for page in 0..10 {
        ada.write((0..1_000).map(|n| set(format!("cfg/K{page}_{n}"), "value")).collect()).await.unwrap();
    }
    let printed = env.run("run cfg/ -- env").await.exits(0).out;
    assert_eq!(printed.lines().filter(|line| line.ends_with("=value")).count(), 10_000);
}
