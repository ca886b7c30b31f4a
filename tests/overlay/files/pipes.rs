//! Content from standard input, which has no length and no mode.

use super::repeated_puts::{shell, write};
use chinwag_harness::disk::Tmpfs;
use chinwag_harness::random::random_bytes;
use chinwag_harness::{TestEnv, ensure, eventually};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::process::Stdio;

#[tokio::test]
async fn an_empty_pipe_replaces_nothing_and_an_empty_file_is_stored() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    write(&env, "empty", "");
    for (store, read) in [
        ("file put - --as dump", "file get dump -o -"),
        ("file put /dev/stdin --as dump", "file get dump -o -"),
        ("set dump -", "get dump"),
        ("dht put dump -", "dht get dump"),
    ] {
        shell(&env, &format!("printf good | chinwag {store}")).await.exits(0);
        for failed in [format!("false | chinwag {store}"), format!("chinwag {store} </dev/null")] {
            shell(&env, &failed).await.exits(2).assert_stderr("is empty, so nothing was stored");
            assert_eq!(env.run(read).await.exits(0).out, "good", "{failed}");
        }
        shell(&env, &format!("chinwag {store} <empty")).await.exits(0);
        assert_eq!(env.run(read).await.exits(0).out, "", "{store}");
    }
    shell(&env, "chinwag set blank ''; chinwag dht put blank ''").await.exits(0);
}

#[tokio::test]
async fn content_without_a_mode_becomes_a_private_file_and_an_existing_file_keeps_its_mode() {
    let env = TestEnv::new();
    let [_ada] = env.overlay(["ada"]).await;
    let mode = |name: &str| env.path().join(name).metadata().unwrap().mode() & 0o777;
    let script = "chinwag set password first; echo dump | chinwag file put - --as dump
        chinwag get password -o value; chinwag file get dump; chinwag file get dump -o named
        touch old-value old-file; chinwag get password -o old-value; chinwag file get dump -o old-file";
    shell(&env, script).await.exits(0);
    assert_eq!(["value", "dump", "named"].map(mode), [0o600; 3]);
    assert_eq!(["old-value", "old-file"].map(mode), [0o644; 2]);

    let mut watch = tokio::process::Command::from(env.chinwag());
    watch.args(["watch", "password", "--to", "watched"]).stdout(Stdio::null()).stderr(Stdio::null());
    let _watch = watch.kill_on_drop(true).spawn().unwrap();
    let watched = env.path().join("watched");
    for value in ["first", "second"] {
        env.run(&format!("set password {value}")).await.exits(0);
        eventually("the watch writes the file", async || {
            let text = fs::read_to_string(&watched).unwrap_or_default();
            ensure(text == value, || text)
        })
        .await;
        assert_eq!(mode("watched"), 0o600);
        fs::remove_file(&watched).unwrap();
    }
}

#[tokio::test]
async fn a_pipe_displaces_a_removed_file_only_if_it_fits() {
    let env = TestEnv::new();
    let [_ada, _bob] =
        env.overlay_with(["ada", "bob"], &["--listen", "127.0.0.1:0", "--storage-max", "4MiB"]).await;
    let film = random_bytes(2_000_000, 1);
    write(&env, "film", &film);
    write(&env, "huge", random_bytes(6_000_000, 2));
    env.run_all("ada", &["file put film --wait all", "file rm film"]).await;
    env.wait_for_output("-n ada file put huge", "too full for").await;
    env.run_all("ada", &["wait"]).await;

    // The pauses give the members time to make room.
    let slowly =
        "for n in 0 1 2 3 4 5; do dd if=huge bs=1000000 skip=$n count=1 2>/dev/null; sleep 0.3; done";
    let put = format!("({slowly}) | chinwag -n ada file put - --as dump");
    shell(&env, &put).await.exits(4).assert_stderr("dump does not fit");
    env.run_all("ada", &["file restore film --wait all"]).await;
    env.assert_gets("bob", "film", &film).await;

    env.run_all("ada", &["file rm film", "wait"]).await;
    let dump = random_bytes(3_000_000, 3);
    write(&env, "dump", &dump);
    eventually("bob has announced the film's room", async || {
        let put = shell(&env, "cat dump | chinwag -n ada file put - --as dump --wait all").await;
        ensure(put.code == 0, || put.err)
    })
    .await;
    env.assert_gets("bob", "dump", &dump).await;
}

#[tokio::test]
async fn a_new_version_beyond_the_room_displaces_a_removed_file_only_if_its_new_chunks_fit() {
    let env = TestEnv::new();
    let [_ada] = env.overlay_with(["ada"], &["--listen", "127.0.0.1:0", "--storage-max", "8MiB"]).await;
    let film = random_bytes(2_000_000, 1);
    let dump = random_bytes(5_000_000, 2);
    write(&env, "film", &film);
    write(&env, "dump", &dump);
    env.run_all("ada", &["file put film", "file put dump", "file rm film", "wait"]).await;

    write(&env, "dump", random_bytes(5_000_000, 3));
    env.run("-n ada file put dump").await.exits(4).assert_stderr("dump does not fit");
    env.run_all("ada", &["file restore film"]).await;
    env.assert_gets("ada", "film", &film).await;

    env.run_all("ada", &["file rm film", "wait"]).await;
    let longer = [dump, random_bytes(2_000_000, 4)].concat();
    write(&env, "dump", &longer);
    env.run_all("ada", &["file put dump"]).await;
    env.assert_gets("ada", "dump", &longer).await;
}

#[tokio::test]
async fn a_longer_version_displaces_a_removed_file_on_a_disk_without_room_for_a_spool() {
    let env = TestEnv::new();
    let Some(_disk) = Tmpfs::mount(&env.data_dir("ada"), "64m") else { return };
    let [_ada] = env.overlay_with(["ada"], &["--listen", "127.0.0.1:0", "--storage-max", "1GiB"]).await;
    let dump = random_bytes(28_000_000, 2);
    write(&env, "film", random_bytes(12_000_000, 1));
    write(&env, "dump", &dump);
    env.run_all("ada", &["file put film", "file put dump", "file rm film", "wait"]).await;

    let longer = [dump, random_bytes(12_000_000, 3)].concat();
    write(&env, "dump", &longer);
    env.run_all("ada", &["file put dump"]).await;
    env.assert_gets("ada", "dump", &longer).await;
}
