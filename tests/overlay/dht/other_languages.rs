//! Programs in other languages at the Kademlia gateway of a real daemon: see `tests/interop/`.
//!
//! These tests install packages from npm and PyPI, which takes minutes.

use chinwag_api::KadGatewayStatus;
use chinwag_harness::settings::can_run;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, process, repository, wait_converged};
use tokio::process::Command;

const FLAGS: [&str; 4] = ["--listen", "127.0.0.1:0", "--open", "127.0.0.1:0"];
/// Runs the program for `language` against the Kademlia gateway at `address`, where it must find `blob` too.
async fn run_client(language: &str, address: &str, blob: &str) {
    let script = repository().join("tests/interop/run.sh");
    let mut command = Command::from(process::build_tool(script));
    command.args([language, env!("CARGO_TARGET_TMPDIR"), address, blob]).kill_on_drop(true);
    let output = command.output().await.unwrap();
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    eprint!("{out}");
    assert!(output.status.success() && out.contains(&format!("got a member's blob: {blob}")), "{out}{err}");
}

async fn gateway(daemon: &Daemon) -> KadGatewayStatus {
    daemon.status().await.gateway.expect("--open is set")
}

/// Checks that the client in `language` can fetch a blob through a member's Kademlia gateway but can't put
/// records.
async fn client_gets_a_blob_and_cannot_put(language: &str) {
    if !can_run(if language == "js" { "npm --version" } else { "python3 -c 'import venv'" }) {
        return;
    }
    let env = TestEnv::new();
    let [mut alpha, beta] = env.overlay_with(["alpha", "beta"], &FLAGS).await;
    let before = gateway(&alpha).await;
    let status = alpha.status().await;
    assert!(!status.id.to_string().contains(&before.peer), "the gateway has a key of its own");
    let tcp = before.addresses.iter().find(|address| address.contains("/tcp/")).unwrap();
    // A blob put by a member can be read by the program.
    let blob = "put by a member";
    beta.client.dht_put_blob(blob.as_bytes().to_vec(), &Default::default()).await.unwrap();
    run_client(language, tcp, blob).await;

    let after = gateway(&alpha).await;
    assert!(after.refused["read_only"] >= 1, "{after:?}");
    let refused = alpha.events("gateway.refused");
    assert!(refused.iter().any(|event| event.field("reason") == "read_only"), "{refused:?}");
    let line = env.run("-n alpha status --verbose").await.exits(0).out;
    assert!(line.contains("gateway  /ip4/127.0.0.1/"), "{line}");

    // The peer id survives a restart.
    alpha.terminate();
    // Keep alpha's standard input open until it exits: closing it would be a second stop request, which skips
    // the clean shutdown.
    alpha.wait_exit().await;
    alpha.restart().await;
    wait_converged(&[&alpha, &beta]).await;
    assert_eq!(gateway(&alpha).await.peer, before.peer);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_js_client_gets_a_blob_and_cannot_put() {
    client_gets_a_blob_and_cannot_put("js").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_python_client_gets_a_blob_and_cannot_put() {
    client_gets_a_blob_and_cannot_put("py").await;
}

#[tokio::test]
async fn the_kademlia_gateway_opens_only_once_the_daemon_is_in_an_overlay() {
    let env = TestEnv::new();
    let alpha = env.start_with("alpha", &FLAGS, &[]).await;
    assert_eq!(alpha.status().await.gateway, None);
    assert_eq!(alpha.events("gateway.deferred").len(), 1);
    env.run("-n alpha init home").await.exits(0);
    eventually("the gateway is open", async || {
        let status = alpha.client.status().await.map_err(|e| e.to_string())?;
        ensure(status.gateway.is_some_and(|gateway| gateway.addresses.len() == 2), || "it is not".into())
    })
    .await;
    assert_eq!(alpha.events("gateway.opened").len(), 1);
    let key = std::fs::metadata(alpha.data.join("gateway.key")).unwrap();
    assert_eq!(std::os::unix::fs::PermissionsExt::mode(&key.permissions()) & 0o777, 0o600);
}

#[tokio::test]
async fn an_unusable_gateway_address_fails_the_start() {
    let env = TestEnv::new();
    env.init("alpha", "home").await;
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = taken.local_addr().unwrap().to_string();
    let output = env.run_daemon("alpha", &["--listen", "127.0.0.1:0", "--open", &at]).await;
    output.exits(4).assert_stderr(&format!("cannot listen on {at} (`open`)")).assert_stderr("--open IP:PORT");
    env.run_daemon("alpha", &["--open", "7172"]).await.exits(2).assert_stderr("expected IP, IP:PORT");
}
