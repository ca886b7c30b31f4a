//! `chinwag get --all`, and `GET /v1/trace`, which sends the same query.

use chinwag_api::{Trace, TracePath};
use chinwag_harness::disk::Tmpfs;
use chinwag_harness::transcript::assert_transcript;
use chinwag_harness::{TestEnv, set, wait_converged};

#[tokio::test]
async fn members_answer_after_a_restart_and_never_with_an_expired_value() {
    let env = TestEnv::new();
    let flags = ["--listen", "127.0.0.1:0", "--log-format", "json", "--log", "trace"];
    let [mut ada, bob] = env.overlay_with(["ada", "bob"], &flags).await;
    env.run("-n ada sadd list lasting --wait all").await.exits(0);
    ada.kill_9();
    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;
    assert_transcript(
        &env,
        r#"
        $ chinwag -n ada get list --all
        MEMBER VALUE
        ada {"lasting"}
        bob {"lasting"}
        Both members agree.
        "#,
    )
    .await;

    env.run("-n bob sadd list fleeting --ttl 1ms --wait all").await.exits(0);
    assert!(!env.run("-n ada get list --all").await.exits(0).out.contains("fleeting"));
    assert!(!(ada.log() + &bob.log()).contains("lasting"), "a preview reaches no log");
}

#[tokio::test]
async fn a_key_that_only_a_peer_has_is_shown_as_a_difference() {
    let env = TestEnv::new();
    let Some(_disk) = Tmpfs::mount(&env.data_dir("bob"), "12m") else { return };
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    // A full disk keeps bob behind while he is connected.
    std::fs::write(env.data_dir("bob").join("filler"), vec![0; 12 * 1024 * 1024]).unwrap_err();
    let value = "v".repeat(60_000);
    // One refusal doesn't show that the journal is full: a write that shares its commit with other work goes
    // to the database instead.
    let mut written = 0;
    let mut refusals_in_a_row = 0;
    while refusals_in_a_row < 10 {
        if bob.write(vec![set(format!("k{written}"), &value)]).await.is_ok() {
            written += 1;
            refusals_in_a_row = 0;
        } else {
            refusals_in_a_row += 1;
        }
    }

    ada.write(vec![set("new", &value)]).await.unwrap();
    assert_transcript(
        &env,
        r#"
        $ chinwag -n bob get new --all
        MEMBER VALUE
        bob (no such key)
        ada "vvv[..]…
        The members give 2 different answers.
        ? 1
        "#,
    )
    .await;
}

#[tokio::test]
async fn a_trace_names_the_members_that_have_restarted_or_do_not_answer() {
    let env = TestEnv::new();
    // With this profile, cleo is not declared down while the test waits for her.
    let flags = ["--listen", "127.0.0.1:0", "--profile", "wan"];
    let [ada, mut bob, cleo] = env.overlay_with(["ada", "bob", "cleo"], &flags).await;
    ada.write_everywhere(vec![set("k", "v")]).await;
    bob.shut_down().await;
    bob.restart().await;
    wait_converged(&[&ada, &bob, &cleo]).await;
    let path_to = |trace: &Trace, name: &str| trace.members.iter().find(|it| it.name == name).unwrap().path;

    let trace = ada.client.trace("k", &[]).await.unwrap();
    assert_eq!(path_to(&trace, "ada"), TracePath::Local);
    assert_eq!(path_to(&trace, "bob"), TracePath::Forgotten);

    cleo.pause();
    let trace = ada.client.trace("k", &[]).await.unwrap();
    assert_eq!(path_to(&trace, "cleo"), TracePath::Silent);
    cleo.resume();
}
