//! Concurrent writes of one value.

use chinwag_harness::{TestEnv, wait_converged};

#[tokio::test]
async fn the_same_setup_on_two_laptops_that_are_apart_is_no_conflict() {
    let env = TestEnv::new();
    let [mut ada, mut bob] = env.overlay(["ada", "bob"]).await;
    std::fs::write(env.path().join("logo"), "same").unwrap();
    let set_up = async || {
        for line in ["set theme dark", "dht put motto hello", "file put logo"] {
            env.run(line).await.exits(0);
        }
    };
    bob.shut_down().await;
    set_up().await;
    ada.shut_down().await;
    bob.restart().await;
    set_up().await;
    ada.restart().await;
    wait_converged(&[&ada, &bob]).await;
    env.run("-n ada wait").await.exits(0);

    let reads =
        ["get theme", "keys -l", "history theme", "history", "dht get motto", "file get logo -o -", "status"];
    for line in reads.into_iter().chain(["set theme light --if value=dark", "history theme", "logs"]) {
        let output = env.run(&format!("-n ada {line}")).await.exits(0);
        assert!(!output.out.contains("conflict") && !output.err.contains("conflict"), "{line}: {output:?}");
    }
}
