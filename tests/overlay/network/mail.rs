//! Daemons that are online together only to join, and exchange letters. `verify/sim/src/tests/mail.rs` has the scenes
//! with limits of time, and those with faulty carriers.

mod syncthing;

use chinwag_harness::random::random_bytes;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually};
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

/// All files below `dir`.
pub(super) fn files_in(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

fn letters_in(dir: &Path, kind: &str) -> Vec<PathBuf> {
    let mut files = files_in(dir);
    files.retain(|path| path.file_name().unwrap().to_str().unwrap().starts_with(kind));
    files
}

async fn wait_for_letters(dir: &Path, kind: &str, count: usize) {
    eventually(&format!("{} has {count} letters of the kind {kind}", dir.display()), async || {
        let letters = letters_in(dir, kind);
        ensure(letters.len() == count, || format!("{letters:?}"))
    })
    .await;
}

/// ada, bob and their relay, which has the first note of each.
async fn with_relay(env: &TestEnv, flags: &[&str]) -> (String, [Daemon; 3]) {
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let code = env.add_relay("ada", &address).await;
    let args = [&[&code, "--listen", &address, "--mail", "letters"], flags].concat();
    let relay = env.start_relay(&[], "relay", &args).await;
    for name in ["ada", "bob"] {
        env.wait_for_output(&format!("-n {name} relay list"), "connected by").await;
    }
    wait_for_letters(&relay.data, "note", 2).await;
    (address, [ada, bob, relay])
}

async fn with_folder(env: &TestEnv) -> (PathBuf, [Daemon; 2]) {
    let daemons = env.overlay(["ada", "bob"]).await;
    let folder = env.path().join("stick");
    fs::create_dir(&folder).unwrap();
    for name in ["ada", "bob"] {
        env.run(&format!("-n {name} mail folder stick")).await.exits(0);
    }
    wait_for_letters(&folder, "note", 2).await;
    (folder, daemons)
}

#[tokio::test]
async fn a_write_and_a_file_wait_at_a_relay_that_reboots_and_cannot_read_them() {
    let env = TestEnv::new();
    let (address, [mut ada, mut bob, mut relay]) = with_relay(&env, &[]).await;
    bob.shut_down().await;

    let film = [&b"secret-content"[..], &random_bytes(1 << 20, 1)].concat();
    fs::write(env.path().join("secret-file"), &film).unwrap();
    let left = format!("left for bob at {address}");
    for line in ["file put secret-file", "set secret-key secret-value"] {
        let output = env.run(&format!("-n ada {line} --wait sent")).await.exits(0);
        assert!(output.out.contains(&left), "{output:?}");
    }
    env.wait_for_output("-n ada status", &format!("everything is {left}; you can close the lid")).await;
    env.wait_for_output("-n ada status", "may be only on this machine").await;
    env.wait_for_output("-n ada explain bob", &format!("files are {left}")).await;
    assert!(env.run("-n ada get secret-key --all").await.out.contains("a letter with it waits"));
    ada.shut_down().await;

    relay.kill_9();
    for path in files_in(&relay.data) {
        let content = [path.to_str().unwrap().as_bytes(), &fs::read(&path).unwrap()].concat();
        assert!(!content.windows(7).any(|text| text == b"secret-"), "{path:?}");
    }
    relay.clear_log();
    relay.respawn();
    relay.wait_for_events("relay.started", 1).await;

    bob.restart().await;
    env.run("-n bob set secret-key other --if absent").await.exits(6);
    env.assert_gets("bob", "secret-file", &film).await;
    assert_eq!(bob.wait_for_events("write.received", 1).await[0].field("by"), "mail");
    bob.wait_for_events("converged.known", 1).await;
    bob.shut_down().await;

    ada.restart().await;
    env.wait_for_output("-n ada status", "every known write has reached both members").await;
    wait_for_letters(&relay.data, "chunk", 0).await;
}

#[tokio::test]
async fn a_file_above_the_quota_moves_in_instalments() {
    let env = TestEnv::new();
    let (_, [mut ada, mut bob, _relay]) = with_relay(&env, &["--mail-max", "8MiB"]).await;
    bob.shut_down().await;
    let film = random_bytes(5 << 20, 2);
    fs::write(env.path().join("film"), &film).unwrap();
    env.run("-n ada file put film").await.exits(0).assert_stderr("instalments of about 3.6 MiB");
    env.wait_for_output("-n ada status", "files (film) are not left for bob, because the instalment").await;
    assert!(!env.run("-n ada status").await.out.contains("lid"));
    ada.shut_down().await;

    bob.restart().await;
    env.wait_for_output("-n bob file ls", "film").await;
    env.run("-n bob file get film -o copy").await.exits(7);
    bob.shut_down().await;
    ada.restart().await;
    env.wait_for_output("-n ada status", "you can close the lid").await;
    ada.shut_down().await;
    bob.restart().await;
    env.assert_gets("bob", "film", &film).await;
}

#[tokio::test]
async fn one_changed_byte_of_a_large_file_sends_little_mail() {
    let env = TestEnv::new();
    let (_, [mut ada, mut bob, relay]) = with_relay(&env, &[]).await;
    let mut film = random_bytes(8 << 20, 3);
    fs::write(env.path().join("film"), &film).unwrap();
    env.run("-n ada file put film --wait all").await.exits(0);
    bob.shut_down().await;

    film[5 << 20] ^= 1;
    fs::write(env.path().join("film"), &film).unwrap();
    env.run("-n ada file put film --wait sent").await.exits(0);
    ada.shut_down().await;
    let bytes: u64 = files_in(&relay.data).iter().map(|path| fs::metadata(path).unwrap().len()).sum();
    assert!(bytes < 2 << 20, "{bytes} bytes of letters");
    bob.restart().await;
    env.wait_for_output("-n bob file ls", "film").await;
    bob.wait_for_events("converged.known", 1).await;
    env.assert_gets("bob", "film", &film).await;
}

#[tokio::test]
async fn a_known_relay_changes_its_mail_only_with_a_flag() {
    let env = TestEnv::new();
    let (address, [ada, mut bob, relay]) = with_relay(&env, &[]).await;
    for (flag, has_mail) in [("", true), (" --no-mail", false), ("", false)] {
        let reply = env.run(&format!("-n ada --json relay add {address}{flag}")).await.exits(0).json();
        assert_eq!(reply["mail"], has_mail, "{flag}");
    }
    wait_for_letters(&relay.data, "note", 0).await;

    bob.shut_down().await;
    env.run("-n ada set todo milk --wait sent").await.exits(1).assert_stderr("bob stopped");
    env.wait_for_output("-n ada doctor", &format!("relay add {address} --mail")).await;
    assert_eq!((ada.status().await.mail, files_in(&relay.data)), (None, Vec::new()));
}

#[tokio::test]
async fn an_unplugged_stick_stays_empty_and_damaged_letters_are_replaced() {
    let env = TestEnv::new();
    let (folder, [mut ada, mut bob]) = with_folder(&env).await;
    bob.shut_down().await;
    let unplugged = env.path().join("unplugged");
    fs::rename(&folder, &unplugged).unwrap();
    fs::create_dir(&folder).unwrap();
    env.run("-n ada set todo milk --wait sent").await.exits(1).assert_stderr("stick is not there");
    env.wait_for_output("-n ada doctor", "no letters pass, because").await;
    assert_eq!(fs::read_dir(&folder).unwrap().count(), 0);

    fs::rename(&unplugged, &folder).unwrap();
    let output = env.run("-n ada set lunch soup --wait sent --timeout 20s").await.exits(0);
    assert!(output.out.contains("bob gets the letters once that folder is synced"), "{output:?}");
    let status = env.run("-n ada status").await.out;
    assert!(status.contains("everything is written to") && !status.contains("lid"), "{status}");
    ada.shut_down().await;

    let parcels = letters_in(&folder, "parcel");
    parcels.iter().for_each(|path| fs::write(path, [0; 400]).unwrap());
    bob.restart().await;
    bob.wait_for_events("mail.damaged", parcels.len()).await;
    bob.shut_down().await;
    ada.restart().await;
    ada.shut_down().await;
    bob.restart().await;
    env.wait_for_output("-n bob get todo", "milk").await;
}

#[tokio::test]
async fn evict_first_reads_the_letters_of_a_lost_laptop_or_names_what_it_could_not_read() {
    let env = TestEnv::new();
    let (folder, [mut ada, mut bob]) = with_folder(&env).await;
    ada.shut_down().await;
    let film = random_bytes(1 << 20, 3);
    fs::write(env.path().join("film"), &film).unwrap();
    env.run("-n bob file put film").await.exits(0).assert_stderr("mail takes it");
    bob.shut_down().await;

    let unplugged = env.path().join("unplugged");
    fs::rename(&folder, &unplugged).unwrap();
    ada.restart().await;
    let plan = env.run("-n ada evict bob --dry-run").await.exits(0);
    assert!(plan.out.contains("has not got: any letters at"), "{plan:?}");
    ada.shut_down().await;

    fs::rename(&unplugged, &folder).unwrap();
    ada.restart().await;
    assert_eq!(env.run("-n ada --json evict bob --yes").await.exits(0).json().get("unread"), None);
    env.assert_gets("ada", "film", &film).await;
    wait_for_letters(&folder, "", 0).await;
}

#[tokio::test]
async fn mail_folder_refuses_a_missing_folder_and_invite_says_what_further_members_end() {
    let env = TestEnv::new();
    let _ada = env.start_founder("ada").await;
    env.run("mail folder missing").await.exits(2).assert_stderr("cannot use missing for mail");
    assert!(!env.path().join("missing").exists());

    env.run("mail folder .").await.exits(0);
    assert!(!env.run("invite --uses 4").await.exits(0).err.contains("mail"));
    env.run("invite --uses 5")
        .await
        .exits(0)
        .assert_stderr("mail carries no files among more than 5 members");
    env.run("invite --uses 8")
        .await
        .exits(0)
        .assert_stderr("mail ends once the overlay has more than 8 members");
}
