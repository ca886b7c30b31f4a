//! Commands on many small files.

use chinwag_harness::{Daemon, TestEnv};
use std::fs;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

const FILES: usize = 48;

/// Writes the files `GROUP-00` and so on. Returns their names.
fn write_files(env: &TestEnv, group: &str) -> Vec<String> {
    let names = Vec::from_iter((0..FILES).map(|n| format!("{group}-{n:02}")));
    for name in &names {
        fs::write(env.path().join(name), name).unwrap();
    }
    names
}

/// The number of the daemon's commits so far, each of which takes an fsync.
async fn commits(daemon: &Daemon) -> usize {
    let mut socket = UnixStream::connect(daemon.client.socket()).await.unwrap();
    socket.write_all(b"GET /metrics HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").await.unwrap();
    let mut reply = String::new();
    socket.read_to_string(&mut reply).await.unwrap();
    let (_, count) = reply.split_once("commit_seconds_count ").unwrap();
    count.lines().next().unwrap().parse().unwrap()
}

fn first_words(out: &str) -> Vec<&str> {
    out.lines().filter_map(|line| line.split(' ').next()).collect()
}

#[tokio::test]
async fn small_files_share_commits_and_are_reported_in_order() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let names = write_files(&env, "note");

    // One after the other, each file would take two commits for its put, and one for its removal.
    let before = commits(&ada).await;
    assert_eq!(first_words(&env.run("file put note-*").await.exits(0).out), names);
    let after_put = commits(&ada).await;
    assert!(after_put - before < 2 * FILES, "{} commits", after_put - before);

    assert_eq!(first_words(&env.run("file rm note-*").await.exits(0).out), names);
    let for_removal = commits(&ada).await - after_put;
    assert!(for_removal < FILES, "{for_removal} commits");
}

#[tokio::test]
async fn commands_that_together_exceed_the_daemons_transfers_all_succeed() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let groups = ["a", "b", "c", "d", "e", "f"];
    let lines = groups.map(|group| {
        // A large file is sent alone, while the small ones of the other commands have all slots.
        let names = write_files(&env, group);
        fs::write(env.path().join(&names[9]), vec![1; 300_000]).unwrap();
        format!("file put {}", names[..12].join(" "))
    });
    for put in futures::future::join_all(lines.iter().map(|line| env.run(line))).await {
        assert_eq!(put.exits(0).out.lines().count(), 12);
    }
}

#[tokio::test]
async fn a_get_of_many_files_reports_them_in_order_and_continues_after_a_taken_name() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let mut names = write_files(&env, "note");
    env.run("file put note-*").await.exits(0);
    let inbox = env.path().join("inbox");
    fs::create_dir(&inbox).unwrap();
    let taken = names.remove(7);
    fs::write(inbox.join(&taken), "mine").unwrap();

    let got = env.run("file get note-* -o inbox").await.exits(4);
    let fetched = first_words(&got.err).into_iter().filter_map(|word| word.strip_prefix("inbox/"));
    assert_eq!(Vec::from_iter(fetched), names);
    assert!(got.err.ends_with(&format!("{} of {FILES} files fetched.\n", FILES - 1)), "{}", got.err);
    for name in &names {
        assert_eq!(fs::read_to_string(inbox.join(name)).unwrap(), *name);
    }
    assert_eq!(fs::read_to_string(inbox.join(taken)).unwrap(), "mine");
    assert_eq!(fs::read_dir(inbox).unwrap().count(), FILES, "no part file is left");
}

#[tokio::test]
async fn a_get_fetches_all_files_although_its_output_is_closed() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write_files(&env, "note");
    env.run("file put note-*").await.exits(0);
    let inbox = env.path().join("inbox");
    fs::create_dir(&inbox).unwrap();

    let (_, closed) = std::io::pipe().unwrap();
    let mut get = tokio::process::Command::from(env.chinwag());
    get.args(["file", "get", "note-*", "--json", "-o"]).arg(&inbox).stdout(closed).kill_on_drop(true);
    assert!(get.status().await.unwrap().success());
    assert_eq!(fs::read_dir(inbox).unwrap().count(), FILES);
}
