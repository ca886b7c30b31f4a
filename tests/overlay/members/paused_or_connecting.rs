//! Two members, of which one is paused or still being dialled.

use chinwag_api::{HealthStatus, Kind, MemberState};
use chinwag_harness::{TestEnv, ensure, eventually};

#[tokio::test]
async fn writes_succeed_without_a_member_that_has_just_vanished_and_name_it() {
    let env = TestEnv::new();
    let [alpha, beta] = env.overlay(["alpha", "beta"]).await;
    let file = env.path().join("note");
    std::fs::write(&file, "hi").unwrap();
    let put_file = format!("-n alpha file put {}", file.display());
    beta.pause();
    let (set, put, file, all) = tokio::join!(
        env.run("-n alpha set motto hello --wait online"),
        env.run("-n alpha dht put motto hello"),
        env.run(&put_file),
        env.run("-n alpha dht put other hello --wait all"),
    );
    assert!(set.exits(0).out.contains("on 1 of 2 members"));
    for output in [put, file] {
        output.exits(0).assert_stderr("beta");
    }
    all.exits(1).assert_stderr("the write is saved and keeps replicating");
    alpha.wait_for_state("beta", MemberState::Down).await;
    beta.resume();
    alpha.wait_for_state("beta", MemberState::Alive).await;
    assert_eq!(env.run("-n beta dht get other").await.exits(0).out, "hello");
}

#[tokio::test]
async fn the_catalog_does_not_deny_the_services_of_a_member_that_is_connecting() {
    let env = TestEnv::new();
    let [mut alpha, beta] = env.overlay(["alpha", "beta"]).await;
    env.run("-n beta services add wiki --port 8080").await.exits(0);
    eventually("alpha lists the service", async || {
        let catalog = alpha.client.services().await.map_err(|failure| failure.to_string())?;
        ensure(catalog.instances.len() == 1, || format!("{catalog:?}"))
    })
    .await;

    alpha.kill_9();
    beta.pause();
    alpha.restart().await;

    let catalog =
        eventually("the first dial has had its time", async || match alpha.client.services().await {
            Err(failure) if failure.kind == Kind::Busy => Err(failure.to_string()),
            catalog => Ok(catalog.unwrap()),
        })
        .await;
    let states: Vec<MemberState> = catalog.members.iter().map(|member| member.state).collect();
    assert_eq!(
        (&states[..], catalog.instances[0].status),
        (&[MemberState::Alive, MemberState::Down][..], HealthStatus::Critical)
    );
    assert!(alpha.status().await.uptime_ms >= 2_000, "it was down before its dial had ended");
}
