//! What a new member shows of the files that were removed before it joined.

use super::repeated_puts::write;
use chinwag_api::{BlobHash, Kind, MemberState};
use chinwag_harness::settings::libfaketime;
use chinwag_harness::{Daemon, LOOPBACK, TestEnv, ensure, eventually};

/// Puts a file on `member`, and returns its hash.
async fn put(env: &TestEnv, member: &str, name: &str, text: &str) -> String {
    write(env, name, text);
    let stored = env.run(&format!("-n {member} file put {name} --json")).await.exits(0).json();
    stored["hash"].as_str().unwrap().to_owned()
}

async fn join_guest(env: &TestEnv, inviter: &Daemon, program: &[&str]) -> Daemon {
    let invite = inviter.invite().await;
    let guest = env.start_under(program, "guest", &["--listen", LOOPBACK], &["--join", &invite]).await;
    env.run_all("guest", &["wait --online"]).await;
    guest
}

async fn assert_hidden(env: &TestEnv, name: &str, hash: &str) {
    for command in [format!("restore {name}"), format!("restore {hash}"), format!("get {hash} -o -")] {
        env.run(&format!("-n guest file {command}")).await.exits(1);
    }
    for listing in ["file ls --removed --json", "history --json"] {
        let listed = env.run(&format!("-n guest {listing}")).await.exits(0).out;
        assert!(!listed.contains(hash), "{listed}");
    }
}

#[tokio::test]
async fn a_newcomer_reaches_no_version_that_was_removed_or_replaced_before_its_join() {
    let env = TestEnv::new();
    let [ada] = env.overlay(["ada"]).await;
    let tax = put(&env, "ada", "tax", "the tax return").await;
    let draft = put(&env, "ada", "letter", "a draft").await;
    put(&env, "ada", "letter", "the final text").await;
    env.run("-n ada file rm tax").await.exits(0);

    let mut guest = join_guest(&env, &ada, &["/usr/bin/env"]).await;
    assert_hidden(&env, "tax", &tax).await;
    assert_hidden(&env, "letter", &draft).await;
    assert!(!env.run("-n guest file get tax").await.exits(1).err.contains("removed"));
    assert!(guest.client.dht_blob(tax.parse().unwrap(), None).await.is_err());

    // `dht ls` shows the hash of a chunk once the guest has a copy. Here a read repair brings that copy.
    eventually("the guest refuses its copy of the chunk", async || {
        let read = guest.client.dht_blob(BlobHash::of(b"the tax return"), None).await;
        ensure(read.is_err_and(|failure| failure.kind == Kind::NoSuchKey), String::new)
    })
    .await;

    // The guest sleeps through a later removal, and can undo it.
    guest.shut_down().await;
    env.run("-n ada file rm letter").await.exits(0);
    guest.restart().await;
    env.run_all("guest", &["wait", "file restore letter"]).await;
    assert_eq!(env.run("-n guest file get letter -o -").await.exits(0).out, "the final text");
    assert_hidden(&env, "tax", &tax).await;

    env.run("-n ada file restore tax").await.exits(0);
    assert_eq!(env.run("-n guest file get tax -o -").await.exits(0).out, "the tax return");
}

#[tokio::test]
async fn a_removal_from_before_the_join_is_hidden_if_it_arrives_later() {
    let env = TestEnv::new();
    let [mut ada, mut cleo] = env.overlay(["ada", "cleo"]).await;
    ada.shut_down().await;
    let tax = put(&env, "cleo", "tax", "the tax return").await;
    env.run("-n cleo file rm tax").await.exits(0);
    cleo.shut_down().await;
    ada.restart().await;
    let _guest = join_guest(&env, &ada, &["/usr/bin/env"]).await;
    cleo.restart().await;
    cleo.wait_for_state("guest", MemberState::Alive).await;
    env.run("-n cleo set later one --wait 3 --timeout 30s").await.exits(0);
    env.run_all("guest", &["wait"]).await;
    assert_hidden(&env, "tax", &tax).await;
    env.run("-n ada file restore tax").await.exits(0);
}

#[tokio::test]
async fn a_wrong_clock_of_the_newcomer_changes_nothing() {
    let Some(library) = libfaketime() else { return };
    let preload = format!("LD_PRELOAD={}", library.display());
    for offset in ["FAKETIME=-1h", "FAKETIME=+1h"] {
        let env = TestEnv::new();
        let [ada] = env.overlay(["ada"]).await;
        let tax = put(&env, "ada", "tax", "the tax return").await;
        put(&env, "ada", "letter", "the final text").await;
        env.run("-n ada file rm tax").await.exits(0);
        let program = ["/usr/bin/env", &preload, offset, "FAKETIME_DONT_FAKE_MONOTONIC=1"];
        let mut guest = join_guest(&env, &ada, &program).await;
        env.run("-n ada file rm letter").await.exits(0);
        guest.shut_down().await;
        guest.restart().await;
        env.run_all("guest", &["wait", "file restore letter"]).await;
        assert_hidden(&env, "tax", &tax).await;
    }
}
