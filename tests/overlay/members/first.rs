//! `members --first`: a job runs on one of the machines that have asked for it.

use chinwag_harness::lan::Lan;
use chinwag_harness::{TestEnv, ensure, eventually, wait_converged};

const FIRST: &str = "members --first --tag job=backup";

#[tokio::test]
async fn a_laptop_that_sorts_first_does_not_stop_the_job_of_the_servers() {
    let env = TestEnv::new();
    let [_alice, _nas, _pi] = env.overlay(["alice", "nas", "pi"]).await;
    let refused = env.run("-n nas members --first").await.exits(2);
    assert!(refused.err.contains("chinwag -n nas config set tags.job backup"), "{refused:?}");
    assert!(refused.err.contains(&format!("chinwag -n nas {FIRST}")), "{refused:?}");
    env.run(&format!("-n nas {FIRST}")).await.exits(1).assert_stderr("no member has job=backup");

    for server in ["nas", "pi"] {
        env.run(&format!("-n {server} config set tags.job backup")).await.exits(0);
    }
    for (name, code) in [("nas", 0), ("pi", 1), ("alice", 1)] {
        eventually("the member knows both tags", async || {
            let listed = env.run(&format!("-n {name} members --tag job=backup")).await.out;
            ensure(listed.matches("job=backup").count() == 2, || listed.clone())
        })
        .await;
        let output = env.run(&format!("-n {name} {FIRST}")).await.exits(code);
        assert_eq!((output.out.as_str(), output.err.as_str()), ("", ""), "cron would send a mail");
    }
}

/// Skipped without root.
#[tokio::test]
async fn a_laptop_without_a_route_leaves_the_job_to_the_server() {
    let Some(lan) = Lan::new(2) else { return };
    let server = TestEnv::new();
    let laptop = TestEnv::new();
    lan.address(0, "192.168.50.1/24");
    lan.address(1, "192.168.50.2/24");
    let flags = ["--mdns=off", "--port-mapping=off", "--profile", "fast", "--tags", "job=backup"];
    let mut nas = server.start_under(&lan.command_prefix(0), "nas", &flags, &["--init", "home"]).await;
    let invite = nas.invite().await;
    let zoe = laptop.start_under(&lan.command_prefix(1), "zoe", &flags, &["--join", &invite]).await;
    wait_converged(&[&nas, &zoe]).await;
    laptop.run(FIRST).await.exits(1);

    // The last that zoe learns is that nas has stopped, so she misses no answer of it.
    nas.shut_down().await;
    eventually("zoe knows that nas has stopped", async || {
        let listed = laptop.run("members --state stopped").await.out;
        ensure(listed.contains("nas"), || listed.clone())
    })
    .await;
    laptop.run(FIRST).await.exits(0);
    lan.machines[1].ip(&["link", "set", "eth0", "down"]).unwrap();
    nas.restart().await;

    laptop.run(FIRST).await.exits(7).assert_stderr("this machine has no route to any member");
    server.run(FIRST).await.exits(0);
    laptop.run("config set tags.own job").await.exits(0);
    laptop.run("members --first --tag own=job").await.exits(0);
}
