//! What stays on a machine after `chinwag leave`.

use chinwag_api::{Kind, LeaveRequest};
use chinwag_harness::settings::has_programs;
use chinwag_harness::{
    CmdOutput, Daemon, LOOPBACK, TestEnv, ensure, eventually, register, run_to_exit, wait_converged,
};
use std::fs;
use std::path::PathBuf;

async fn sh(env: &TestEnv, script: &str) -> CmdOutput {
    let mut command = env.command("sh");
    command.args(["-ec", script]);
    run_to_exit(command).await
}

/// A founder that has its root key, as after `--init`, and a second member.
async fn founder_and_member(env: &TestEnv, founder_flags: &[&str]) -> [Daemon; 2] {
    let flags = [&["--listen", LOOPBACK], founder_flags].concat();
    let ada = env.start_with("ada", &flags, &["--init", "home"]).await;
    let bob = env.start_with("bob", &["--listen", LOOPBACK], &["--join", &ada.invite().await]).await;
    wait_converged(&[&ada, &bob]).await;
    store_secrets(env, "ada").await;
    [ada, bob]
}

/// Puts a secret in the store, the earlier values, a snapshot, an undo file, a record and a blob.
async fn store_secrets(env: &TestEnv, member: &str) {
    fs::write(env.path().join("will"), "family-secret of a file").unwrap();
    let lines = [
        "set pin family-secret-1",
        "set pin family-secret-2",
        "set gone family-secret-3",
        "data snapshots --take",
        "del gone",
        "dht put record family-secret-4",
        "file put will",
    ];
    env.run_all(member, &lines).await;
}

/// The files in the data directory of `member` that have a secret.
async fn files_with_secrets(env: &TestEnv, member: &str) -> String {
    sh(env, &format!("grep -rla family-secret {member} || test $? = 1")).await.exits(0).out
}

fn archive_of(daemon: &Daemon) -> PathBuf {
    let paths = daemon.data.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let is_archive = |path: &PathBuf| path.file_name().unwrap().to_str().unwrap().starts_with("left-");
    let [archive] = paths.filter(is_archive).collect::<Vec<_>>().try_into().unwrap();
    archive
}

fn archived_names(daemon: &Daemon) -> Vec<String> {
    let entries = archive_of(daemon).read_dir().unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[tokio::test]
async fn a_founder_takes_its_root_key_out_and_then_leaves_nothing_behind() {
    let env = TestEnv::new();
    let [mut ada, bob] = founder_and_member(&env, &[]).await;
    env.run("-n ada leave").await.exits(4).assert_stderr("config root-code --remove");
    assert_eq!(ada.client.leave(LeaveRequest::default()).await.unwrap_err().kind, Kind::Refused);
    let before = files_with_secrets(&env, "ada").await;
    for place in ["/store.", "/snapshots/", "/replaced-by-del-", "/records.redb", "/blobs/"] {
        assert!(before.contains(place), "{place} is not in {before}");
    }

    sh(&env, "chinwag -n ada config root-code >code; chinwag -n ada config root-code --remove <code")
        .await
        .exits(0);
    env.run("-n ada leave").await.exits(0).assert_stderr("its copy of the data are erased");
    assert!(ada.wait_exit().await.success());
    assert_eq!(files_with_secrets(&env, "ada").await, "");
    assert!(archived_names(&ada).is_empty());
    assert_eq!(bob.get("pin").await, Ok(register("family-secret-2")));
    env.assert_gets("bob", "will", b"family-secret of a file").await;
}

#[tokio::test]
async fn a_forced_leave_keeps_the_data_and_the_root_key() {
    let env = TestEnv::new();
    let [mut ada, _bob] = founder_and_member(&env, &[]).await;
    env.run("-n ada leave --force").await.exits(0).assert_stderr("root.key there is a root key");
    ada.wait_exit().await;
    let names = archived_names(&ada);
    for name in ["blobs", "root.key", "snapshots", "store.redb"] {
        assert!(names.contains(&name.to_owned()), "{names:?}");
    }
}

#[tokio::test]
async fn a_backup_of_a_member_that_has_left_hands_nothing_over_and_keeps_its_data() {
    let env = TestEnv::new();
    let [_ada, mut bob] = env.overlay(["ada", "bob"]).await;
    env.run("-n bob set pin family-secret --wait all").await.exits(0);
    bob.shut_down().await;
    sh(&env, "cp -a bob backup").await.exits(0);
    bob.restart().await;
    env.run("-n bob leave").await.exits(0);

    let backup = env.spawn("backup", &["--listen", LOOPBACK], &[]);
    backup.wait_for_events("member.left", 1).await;
    env.wait_for_output("-n backup leave", "Its copy of the data is in").await;
    assert!(archived_names(&backup).contains(&"store.redb".to_owned()));
}

#[tokio::test]
async fn a_leave_on_term_erases_the_data_and_keeps_the_root_key() {
    let env = TestEnv::new();
    let [mut ada, _bob] = founder_and_member(&env, &["--leave-on-terminate"]).await;
    assert!(ada.shut_down().await.success());
    assert_eq!(files_with_secrets(&env, "ada").await, "");
    assert_eq!(archived_names(&ada), ["root.key"]);
}

#[tokio::test]
async fn a_leave_keeps_and_names_what_a_join_has_set_aside() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let mut bob = env.start_founder("bob").await;
    fs::write(env.path().join("thesis"), "the only copy").unwrap();
    env.run_all("bob", &["set own v", "file put thesis", "data snapshots --take"]).await;
    bob.kill_9();
    fs::remove_file(bob.data.join("overlay.toml")).unwrap();
    bob.restart().await;
    sh(&env, "chinwag -n ada invite | chinwag -n bob join -").await.exits(0);
    store_secrets(&env, "bob").await;

    let mut left = env.run("-n bob leave").await.exits(0);
    for name in ["store-before-join.redb", "unsent-", "overlay-before-join", "/blobs"] {
        left = left.assert_stderr(name);
    }
    bob.wait_exit().await;
    assert_eq!(files_with_secrets(&env, "bob").await, "");
    sh(&env, "grep -r 'the only copy' bob/left-*/blobs; grep own bob/left-*/unsent-*").await.exits(0);
}

#[tokio::test]
async fn leave_asks_on_a_terminal_unless_it_has_yes() {
    if !has_programs(&["script"]) {
        return;
    }
    let env = TestEnv::new();
    let [_ada, bob, cleo] = env.overlay(["ada", "bob", "cleo"]).await;
    let answer = async |answer: &str, line: &str| {
        sh(&env, &format!("echo {answer} | script -qec 'chinwag {line}' /dev/null")).await
    };

    for line in ["-n bob leave", "-n bob leave --force"] {
        let declined = answer("n", line).await;
        assert!(declined.code == 1 && declined.out.contains("Leave home as bob? [y/N]"), "{declined:?}");
    }
    assert!(bob.status().await.overlay.is_some());
    assert_eq!(answer("y", "-n bob leave").await.code, 0);
    assert_eq!(answer("n", "-n cleo leave --yes").await.code, 0);
    assert!(archived_names(&bob).is_empty() && archived_names(&cleo).is_empty());
}

/// ada, who has overwritten `thesis` and has no root key, and dan, who has joined after that.
async fn old_and_new_laptop(env: &TestEnv, flags: &[&str]) -> [Daemon; 2] {
    let [ada] = env.overlay_with(["ada"], &[&["--listen", LOOPBACK], flags].concat()).await;
    put(env, "ada", "thesis", "the good version").await;
    put(env, "ada", "thesis", "oops").await;
    let dan = join(env, "dan", &ada).await;
    [ada, dan]
}

async fn put(env: &TestEnv, member: &str, name: &str, content: &str) {
    fs::write(env.path().join(name), content).unwrap();
    env.run_all(member, &[&format!("file put {name}")]).await;
}

async fn join(env: &TestEnv, name: &str, inviter: &Daemon) -> Daemon {
    let joiner = env.start_with(name, &["--listen", LOOPBACK], &["--join", &inviter.invite().await]).await;
    wait_converged(&[inviter, &joiner]).await;
    joiner
}

#[tokio::test]
async fn a_leave_refuses_to_lose_a_replaced_version_until_it_is_given_up() {
    let env = TestEnv::new();
    let [mut ada, _dan] = old_and_new_laptop(&env, &[]).await;
    // dan can restore this one.
    put(&env, "ada", "later", "removed after the join").await;
    env.run_all("ada", &["file rm later"]).await;

    let refused = env.run("-n ada leave --yes").await.exits(4).assert_stderr("leave --discard-versions");
    refused.assert_stderr("1 removed or replaced version").assert_stderr("thesis");
    assert_eq!(ada.client.leave(LeaveRequest::default()).await.unwrap_err().kind, Kind::Refused);
    let [version] = ada.client.pending_handoff().await.unwrap().sole_versions.try_into().unwrap();
    env.assert_gets("ada", &version.hash.to_string(), b"the good version").await;

    let left = env.run("-n ada leave --discard-versions").await.exits(0);
    left.assert_stderr("thesis").assert_stderr("its copy of the data are erased");
    ada.wait_exit().await;
    assert!(archived_names(&ada).is_empty());
    env.run_all("dan", &["file restore later"]).await;
}

#[tokio::test]
async fn a_version_that_is_restored_before_the_leave_needs_no_flag() {
    let env = TestEnv::new();
    let [_ada, _dan] = old_and_new_laptop(&env, &[]).await;
    env.run_all("ada", &["file restore thesis", "leave"]).await;
    env.assert_gets("dan", "thesis", b"the good version").await;
    env.run_all("dan", &["file restore thesis"]).await;
    env.assert_gets("dan", "thesis", b"oops").await;
}

#[tokio::test]
async fn an_older_member_that_is_asleep_can_still_restore_a_version() {
    let env = TestEnv::new();
    let [ada, mut bob] = env.overlay(["ada", "bob"]).await;
    // A change of the tags must not remove the time of the join.
    env.run_all("bob", &["config set tags.room attic"]).await;
    put(&env, "ada", "thesis", "the good version").await;
    env.run_all("ada", &["set k a", "set k b", "file rm thesis", "wait"]).await;
    bob.shut_down().await;
    let _dan = env.start_with("dan", &["--listen", LOOPBACK], &["--join", &ada.invite().await]).await;
    env.run_all("dan", &["wait --online"]).await;

    let handoff = ada.client.pending_handoff().await.unwrap();
    assert_eq!((handoff.sole_versions, handoff.sole_history_before_unix_ms), (Vec::new(), None));
    bob.restart().await;
    env.run_all("ada", &["wait", "leave"]).await;
    env.run_all("bob", &["file restore thesis"]).await;
    assert!(ada.events("member.tagged").iter().all(|event| event.field("tags") == "room=attic"));
}

#[tokio::test]
async fn a_newcomer_whose_clock_was_behind_promises_no_version_that_it_hides() {
    let env = TestEnv::new();
    let [ada, mut dan] = old_and_new_laptop(&env, &[]).await;
    let first_sync = dan.data.join("first-sync");
    eventually("dan has its record", async || ensure(first_sync.exists(), String::new)).await;
    dan.shut_down().await;
    fs::write(dan.data.join("joined"), "1000").unwrap();
    dan.restart().await;
    env.run_all("dan", &["wait"]).await;
    env.run("-n dan file restore thesis").await.exits(1);
    // The record of dan's new process comes with this tag at the latest.
    env.run_all("dan", &["config set tags.room attic"]).await;
    env.wait_for_output("-n ada members --json", "attic").await;
    assert_eq!(ada.client.pending_handoff().await.unwrap().sole_versions.len(), 1);
}

#[tokio::test]
async fn a_leave_on_term_keeps_its_copy_for_a_version_that_no_other_member_can_restore() {
    let env = TestEnv::new();
    let [mut ada, _dan] = old_and_new_laptop(&env, &["--leave-on-terminate"]).await;
    let [version] = ada.client.pending_handoff().await.unwrap().sole_versions.try_into().unwrap();
    assert!(ada.shut_down().await.success());
    assert_eq!(ada.events("leave.kept")[0].fields["versions"], 1);

    fs::rename(archive_of(&ada), env.data_dir("kept")).unwrap();
    let _kept = env.start("kept").await;
    env.wait_for_output("-n kept file ls --removed", "thesis").await;
    env.assert_gets("kept", &version.hash.to_string(), b"the good version").await;
}

#[tokio::test]
async fn a_leave_says_that_no_remaining_member_has_its_history_or_snapshots() {
    for lines in [["set k a", "set k b"], ["set k a", "data snapshots --take"]] {
        let env = TestEnv::new();
        let [ada] = env.overlay(["ada"]).await;
        env.run_all("ada", &lines).await;
        let _dan = join(&env, "dan", &ada).await;
        env.run("-n ada leave --yes")
            .await
            .exits(0)
            .assert_stderr("Only this machine has history and snapshots");
    }
}
