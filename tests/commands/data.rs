//! The commands for files, records, services and backups. Those for keys are in `transcripts.rs`.

use chinwag_harness::TestEnv;
use chinwag_harness::transcript::assert_transcript;
use std::fs;

#[tokio::test]
async fn a_file_reaches_another_member_and_its_removal_is_undone() {
    let env = TestEnv::new();
    let _daemons = env.overlay(["ada", "bob"]).await;
    fs::write(env.path().join("notes"), "text").unwrap();
    assert_transcript(
        &env,
        r#"
        $ chinwag -n ada file put notes --wait all
        notes  4 B · on 2 of 2 members after [..]
        $ chinwag -n bob file ls
        NAME   SIZE  COPIES  BY   ADDED
        notes   4 B       2  ada  [..]
        $ chinwag -n bob file rm notes
        notes removed
        ! To undo, until [..]: chinwag -n bob file restore notes
        $ chinwag -n bob file restore notes --wait all
        notes  4 B · 0 B sent · on 2 of 2 members after [..]
        $ chinwag -n bob file get notes -o copy
        ! copy  4 B after [..]
        "#,
    )
    .await;
    assert_eq!(fs::read(env.path().join("copy")).unwrap(), b"text");
}

#[tokio::test]
async fn a_record_is_found_on_its_owners_until_it_is_deleted() {
    let env = TestEnv::new();
    let _daemons = env.overlay(["ada", "bob"]).await;
    assert_transcript(
        &env,
        r#"
        $ chinwag -n ada dht put motto hello --wait 2 --timeout 30s
        motto = "hello" · on 2 of 2 owners after [..]
        $ chinwag -n bob dht get motto
        hello
        $ chinwag -n bob dht find motto
        motto is on 2 of 2 owners: [..]
        $ chinwag -n bob dht ls
        KIND      SIZE  RANK  UNTIL    PUT BY  RECORD
        register  [..]        forever  ada     motto
        $ chinwag -n bob dht del motto --wait 2 --timeout 30s
        motto deleted · on 2 of 2 owners after [..]
        ! undo: chinwag -n bob dht restore [..]
        "#,
    )
    .await;
    env.run("-n ada dht get motto").await.exits(1);
    env.run("-n ada dht put gone v").await.exits(0);
    let deleted = env.run("-n ada dht del gone --json").await.exits(0).json();
    std::fs::copy(deleted["undo_file"].as_str().unwrap(), env.path().join("undo")).unwrap();
    env.run("-n ada dht restore undo").await.exits(0);
    assert_eq!(env.run("-n ada dht get gone").await.exits(0).out, "v");
    assert!(env.run("-n ada dht buckets").await.exits(0).out.contains("bob"));
}

#[tokio::test]
async fn a_service_is_listed_until_it_is_removed() {
    let env = TestEnv::new();
    let _ada = env.start_founder("ada").await;
    assert_transcript(
        &env,
        r#"
        $ chinwag services add web --port 80
        web registered at 127.0.0.1:80 · passing · no check
        $ chinwag services
        SERVICE  MEMBER  ADDRESS       STATUS   WHY
        web      ada     127.0.0.1:80  passing
        $ chinwag services rm web
        web removed
        "#,
    )
    .await;
    assert!(!env.run("services").await.exits(0).out.contains("web"));
}

#[tokio::test]
async fn an_export_and_a_snapshot_bring_back_a_deleted_key() {
    let env = TestEnv::new();
    let _ada = env.start_founder("ada").await;
    fs::write(env.path().join("batch"), r#"{"op":"incr","key":"visits","by":7}"#).unwrap();
    env.run("data batch batch").await.exits(0);
    fs::write(env.path().join("export"), env.run("data export").await.exits(0).out).unwrap();
    env.run("data snapshots --take").await.exits(0);

    env.run("del visits").await.exits(0);
    env.run("data import export").await.exits(0);
    assert_eq!(env.run("get visits").await.exits(0).out.trim(), "7");

    env.run("del visits").await.exits(0);
    env.run("data restore latest visits").await.exits(0);
    assert_eq!(env.run("get visits").await.exits(0).out.trim(), "7");
}

#[tokio::test]
async fn an_export_says_how_to_save_the_files_and_records_that_it_lacks() {
    let env = TestEnv::new();
    let _ada = env.start_founder("ada").await;
    fs::write(env.path().join("notes"), "text").unwrap();
    assert_transcript(
        &env,
        r#"
        $ chinwag file put notes
        notes  4 B · [..]
        $ chinwag data export
        ! 0 keys exported
        ! files are not in the export; to save them: mkdir -p DIR && chinwag file get [..]*[..] -o DIR
        $ chinwag dht put motto hello
        motto = "hello" · [..]
        $ chinwag data export
        ! 0 keys exported
        ! files are not in the export; to save them: [..]
        ! DHT records are not in the export; to list those on this member: chinwag dht ls [..]
        !   to save one: chinwag dht get KEY > FILE
        $ chinwag data export cfg/
        ! 0 keys exported
        ? 1
        "#,
    )
    .await;
}

#[tokio::test]
async fn a_compacted_store_keeps_its_keys_across_a_crash() {
    let env = TestEnv::new();
    let mut ada = env.start_founder("ada").await;
    assert_transcript(
        &env,
        r#"
        $ chinwag set k v
        k = "v" · on 1 of 1 member after [..]
        $ chinwag data compact
        the store had [..]; its log is empty
        "#,
    )
    .await;
    ada.kill_9();
    ada.restart().await;
    assert_eq!(env.run("get k").await.exits(0).out, "v");
}

#[tokio::test]
async fn a_lost_key_is_absent_only_once_the_loss_is_accepted() {
    let env = TestEnv::new();
    let mut ada = env.start_founder("ada").await;
    env.run("set k v").await.exits(0);
    ada.kill_9();
    fs::remove_file(ada.data.join("store.journal")).unwrap();
    ada.restart().await;
    env.run("get k").await.exits(7);
    env.run("data accept-loss").await.exits(0);
    env.run("get k").await.exits(1);
}

#[tokio::test]
async fn a_record_is_as_large_as_its_help_says() {
    let env = TestEnv::new();
    let _ada = env.start_founder("ada").await;
    assert!(env.run("dht --help").await.out.contains("64 KiB"));
    let value = "v".repeat(64 * 1024);
    env.cli(["dht", "put", "k", &value]).await.exits(0);
    env.cli(["dht", "put", "k", &(value + "v")]).await.exits(4).assert_stderr("chinwag file put");
}
