//! No command erases, moves or overwrites a user's files in a data directory.

use chinwag_harness::{LOOPBACK, TestEnv, run_to_exit, wait_converged};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const CONTENT: &str = "the only copy";

/// A user's files whose names begin or end like ours.
const FOREIGN: &[&str] = &[
    "ages-of-empires.sav",
    "blobs/holiday.jpg",
    "history-essay.md",
    "identity-card.key",
    "identity-card.png",
    "left-behind.erasing/notes",
    "left-over/soup.txt",
    "matrix.py",
    "members.csv",
    "notes-damaged-1.next",
    "overlay-before-join.txt",
    "pasta.txt",
    "records-2026/taxes.pdf",
    "records-before-join-notes.redb",
    "replaced-by-del-mine.jsonl",
    "replaced-parts.jsonl",
    "roof.repairing",
    "root-ca.key",
    "root.key.txt",
    "scrubs.txt",
    "services.json.bak",
    "snapshots-2026/beach.jpg",
    "store-damaged-goods.redb",
    "store-salvaged-goods.redb",
    "store.new",
    "storefront/src/main.rs",
    "unsent-letters.jsonl",
];
/// More of them, in directories that a first start would refuse.
const ADDED_LATER: &[&str] = &["migration/1.sql", "migration.new/2.sql", "snapshots/beach.jpg"];

fn write_all(dir: &Path, files: &[&str]) {
    for file in files {
        let path = dir.join(file);
        chinwag_os::fs::create_private_dir_all(path.parent().unwrap()).unwrap();
        chinwag_os::fs::replace(&path, CONTENT.as_bytes()).unwrap();
    }
}

#[track_caller]
fn assert_intact(dir: &Path, after: &str) {
    for file in [FOREIGN, ADDED_LATER].concat() {
        assert_eq!(fs::read_to_string(dir.join(file)).ok().as_deref(), Some(CONTENT), "{file} after {after}");
    }
}

/// The names in `dir` that aren't those of the user's files. The archive's id is left out.
fn other_names(dir: &Path) -> BTreeSet<String> {
    let foreign = [FOREIGN, ADDED_LATER].concat();
    let names = dir.read_dir().unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let others = names.filter(|name| !foreign.iter().any(|file| Path::new(file).starts_with(name)));
    others.map(|name| if name.starts_with("left-") { "left-".to_owned() } else { name }).collect()
}

#[tokio::test]
async fn each_command_that_removes_something_spares_a_users_files() {
    for leave in ["leave", "leave --force", "TERM"] {
        let env = TestEnv::new();
        let [ada] = env.overlay(["ada"]).await;
        let office = env.start_founder("office").await;
        let data = env.data_dir("bob");
        write_all(&data, FOREIGN);
        let mut bob = env.start_with("bob", &["--listen", LOOPBACK], &["--join", &ada.invite().await]).await;
        wait_converged(&[&ada, &bob]).await;
        write_all(&data, ADDED_LATER);

        fs::write(env.path().join("will"), "a file").unwrap();
        let lines = [
            "set k v",
            "data snapshots --take",
            "del k",
            "data restore latest k",
            "dht put record v",
            "dht del record",
            "file put will",
            "file rm will --purge",
            "services add web --port 80",
            "data compact",
            "data compact --chunks --force",
            "config token --renew",
            "autostart off",
            "config set past off",
        ];
        for line in lines {
            env.run(&format!("-n bob {line}")).await.exits(0);
            assert_intact(&data, line);
        }
        if leave == "TERM" {
            env.run("-n bob config set leave_on_terminate on").await.exits(0);
        }
        bob.kill_9();
        bob.restart().await;
        assert_intact(&data, "a start");

        env.run("-n ada evict bob --yes").await.exits(0);
        bob.wait_for_problem(Some("evicted")).await;
        env.run(&format!("-n bob join {}", office.invite().await)).await.exits(0);
        assert_intact(&data, "a second join");

        env.run_all("bob", &["set k v --wait all", "data snapshots --take", "del k", "wait"]).await;
        if leave == "TERM" {
            assert!(bob.shut_down().await.success());
        } else {
            let left = env.run(&format!("-n bob {leave}")).await.exits(0);
            assert!(!left.err.contains("was not moved") && !left.err.contains("root-ca"), "{left:?}");
            bob.wait_exit().await;
        }
        assert_intact(&data, leave);
        // A file that has no row in the store's table would still be here.
        let remaining = ["config.toml", "events.jsonl", "left-", "lock"].map(str::to_owned);
        assert_eq!(other_names(&data), remaining.into(), "{leave}");
    }
}

#[tokio::test]
async fn no_command_starts_in_a_users_directory_that_has_one_of_our_names() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let work = env.path().join("lab/alpha");
    write_all(&work, &["history", "name", "notes.txt"]);

    let join = format!("join {}", ada.invite().await);
    for command in ["up", "daemon", "init home", &join, "config token"] {
        let refused = env.run(&format!("{command} --data lab/alpha")).await.exits(4);
        refused.assert_stderr("lab/alpha is no data directory").assert_stderr("history, name");
    }
    let lab = env.run("lab 3 --check --dir lab").await.exits(1);
    assert!(lab.out.contains("history, name"), "{lab:?}");

    assert_eq!(other_names(&work), ["history", "name", "notes.txt"].map(str::to_owned).into());
    assert_eq!(fs::read_to_string(work.join("history")).unwrap(), CONTENT);
}

#[tokio::test]
async fn a_directory_starts_again_after_its_archive_was_taken_out() {
    let env = TestEnv::new();
    let [_ada, mut bob] = env.overlay(["ada", "bob"]).await;
    env.run_all("bob", &["set k v", "leave"]).await;
    bob.wait_exit().await;

    let mut take_out = env.command("sh");
    take_out.args(["-ec", "mv bob/left-* ."]);
    run_to_exit(take_out).await.exits(0);
    env.start_founder("bob").await;
}
