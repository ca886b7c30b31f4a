//! Programs in other languages at the open door of a real daemon: see `tests/interop/`.
//!
//! They install packages from npm and PyPI, which takes minutes: they run with `CI=true` only, and are reported as
//! SKIPPED elsewhere. With `CI=true` a missing node, python3 or registry is a failure.

use crate::support::settings::{is_ci, skip};
use crate::support::{Daemon, Ground, agree, eventually, so};
use chinwag_api::KadGatewayStatus;
use std::path::Path;
use tokio::process::Command;

const FLAGS: [&str; 4] = ["--listen", "127.0.0.1:0", "--open", "127.0.0.1:0"];
/// Runs the program for `language` against the open door at `address`, where it must find `blob` too.
async fn visit(language: &str, address: &str, blob: &str) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interop/run.sh");
    let mut command = Command::new(script);
    command.args([language, env!("CARGO_TARGET_TMPDIR"), address, blob]).kill_on_drop(true);
    let told = command.output().await.unwrap();
    let (out, err) = (String::from_utf8_lossy(&told.stdout), String::from_utf8_lossy(&told.stderr));
    eprint!("{out}");
    assert!(told.status.success() && out.contains(&format!("got another's: {blob}")), "{out}{err}");
}

async fn door(daemon: &Daemon) -> KadGatewayStatus {
    daemon.status().await.door.expect("it was told to open a door")
}

/// A program uses the open door of one of two members, and the daemon reports it.
async fn a_program_uses_the_door(language: &str) {
    if !is_ci() {
        return skip(&format!("the {language} program installs packages; CI=true runs it"), false);
    }
    let ground = Ground::new();
    let [mut alpha, beta] = ground.overlay_with(["alpha", "beta"], &FLAGS).await;
    let before = door(&alpha).await;
    let status = alpha.status().await;
    assert!(!status.id.to_string().contains(&before.peer), "the door has a key of its own");
    let tcp = before.addresses.iter().find(|address| address.contains("/tcp/")).unwrap();
    // A blob put by a member can be read by the program.
    let blob = "put by a member";
    beta.client.dht_put_blob(blob.as_bytes().to_vec(), &Default::default()).await.unwrap();
    visit(language, tcp, blob).await;

    let after = door(&alpha).await;
    assert!(after.refused["read_only"] >= 1, "{after:?}");
    let refused = alpha.told("door.refused");
    assert!(refused.iter().any(|row| row.field("reason") == "read_only"), "{refused:?}");
    let line = ground.type_in("-n alpha status").await.exits(0).out;
    assert!(line.contains("door     /ip4/127.0.0.1/"), "{line}");

    // The peer id survives a restart.
    alpha.terminate();
    // Its standard input stays open until then, because a second reason to stop would mean "immediately".
    alpha.ended().await;
    alpha.start_again().await;
    agree(&[&alpha, &beta]).await;
    assert_eq!(door(&alpha).await.peer, before.peer);
}

#[tokio::test]
async fn a_js_program_uses_the_open_door() {
    a_program_uses_the_door("js").await;
}

#[tokio::test]
async fn a_python_program_uses_the_open_door() {
    a_program_uses_the_door("py").await;
}

#[tokio::test]
async fn a_door_opens_with_the_overlay_and_not_before() {
    let ground = Ground::new();
    let alpha = ground.start_with("alpha", &FLAGS, &[]).await;
    assert_eq!(alpha.status().await.door, None);
    assert_eq!(alpha.told("door.waits").len(), 1);
    ground.type_in("-n alpha init home").await.exits(0);
    eventually("the door is open", async || {
        let status = alpha.client.status().await.map_err(|e| e.to_string())?;
        so(status.door.is_some_and(|door| door.addresses.len() == 2), || "it is not".into())
    })
    .await;
    assert_eq!(alpha.told("door.opened").len(), 1);
    let key = std::fs::metadata(alpha.data.join("door.key")).unwrap();
    assert_eq!(std::os::unix::fs::PermissionsExt::mode(&key.permissions()) & 0o777, 0o600);
}

#[tokio::test]
async fn a_door_that_cannot_open_is_told_and_nothing_is_left_running() {
    let ground = Ground::new();
    ground.found("alpha", "home").await;
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = taken.local_addr().unwrap().to_string();
    let told = ground.chinwagd_ends("alpha", &["--listen", "127.0.0.1:0", "--open", &at]).await;
    told.exits(4).says("the open door cannot listen on").says("--open IP:PORT");
    ground.chinwagd_ends("alpha", &["--open", "7172"]).await.exits(2).says("expected IP, IP:PORT");
}
