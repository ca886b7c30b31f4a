//! A complete daemon: a start that fails, panics in its tasks as its clients see them, and its admission.

use crate::config::Config;
use crate::engine::StopMode;
use crate::handle::Handle;
use chinwag_api::paths;
use chinwag_base::{Grant, Keypair, codec};
use chinwag_net::transport::admission::{Admission as _, AdmissionProof, RefusalReason};
use chinwag_os::socket::LocalStream;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::{sleep, timeout};

/// Only a failing test waits this long.
const DEADLINE: Duration = Duration::from_secs(60);

async fn start() -> (tempfile::TempDir, Handle) {
    let dir = tempfile::tempdir().unwrap();
    let config = Config::new(dir.path().join("data"), "ada".parse().unwrap());
    let config = Config { runtime_dir: Some(dir.path().join("run")), mdns: false, ..config };
    (dir, Handle::start(config).await.unwrap())
}

/// Sends a request, and waits for the socket if the API is being restarted.
async fn request(daemon: &Handle, path: &str) -> BufReader<LocalStream> {
    loop {
        if let Ok(mut stream) = LocalStream::connect(&daemon.state.registration().socket()).await {
            let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            return BufReader::new(stream);
        }
        sleep(Duration::from_millis(10)).await;
    }
}

async fn get(daemon: &Handle, path: &str) -> String {
    let mut response = String::new();
    request(daemon, path).await.read_to_string(&mut response).await.unwrap();
    response
}

async fn next_line_with(stream: &mut BufReader<LocalStream>, text: &str) -> String {
    let mut line = String::new();
    while !line.contains(text) {
        line.clear();
        assert_ne!(stream.read_line(&mut line).await.unwrap(), 0, "the stream ended without {text}");
    }
    line
}

async fn assert_panic_is_reported(task: &'static str) {
    let (_dir, daemon) = start().await;
    assert!(get(&daemon, paths::HEALTHZ).await.starts_with("HTTP/1.1 200 "));
    let mut events = request(&daemon, paths::EVENTS).await;
    next_line_with(&mut events, "event: ready").await;

    daemon.tasks.inject_panic(task);

    let problem = format!("the task `{task}` panicked: injected by a test");
    let event = next_line_with(&mut events, "daemon.unhealthy").await;
    assert!(event.contains(&problem), "{event}");
    let health = get(&daemon, paths::HEALTHZ).await;
    assert!(health.starts_with("HTTP/1.1 503 ") && health.contains(r#""kind":"task""#), "{health}");
    for path in [paths::HEALTHZ, paths::STATUS, paths::DOCTOR] {
        let response = get(&daemon, path).await;
        assert!(response.contains(&problem), "{path}: {response}");
    }
    daemon.shut_down(StopMode::Stop).await.unwrap();
}

#[tokio::test]
async fn a_task_panic_fails_healthz_and_emits_daemon_unhealthy() {
    timeout(DEADLINE, assert_panic_is_reported("snapshots")).await.unwrap();
}

#[tokio::test]
async fn a_panic_of_the_health_task_itself_is_reported() {
    timeout(DEADLINE, assert_panic_is_reported("health")).await.unwrap();
}

#[tokio::test]
async fn the_api_is_restarted_after_a_panic_and_reports_it() {
    timeout(DEADLINE, assert_panic_is_reported("api")).await.unwrap();
}

// The test needs several threads: on a single thread, a busy loop in the daemon would also block the
// deadline.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_driver_panic_stops_the_daemon_with_an_error() {
    let (_dir, daemon) = start().await;
    let engine = daemon.state.engine().await.unwrap();
    assert!(engine.query::<()>(|_, _, _| panic!("injected by a test")).await.is_err());
    let failure = timeout(DEADLINE, daemon.stopped()).await.unwrap().unwrap_err();
    assert_eq!(failure.because, ["the driver task panicked"]);
    daemon.shut_down(StopMode::Stop).await.unwrap();
}

#[cfg(unix)]
#[tokio::test]
async fn a_start_that_fails_has_logged_that_it_restricted_the_keys() {
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("http.key");
    std::fs::write(&key, "").unwrap();
    std::fs::set_permissions(&key, std::os::unix::fs::PermissionsExt::from_mode(0o660)).unwrap();
    let config = Config::new(dir.path().to_owned(), "ada".parse().unwrap());
    // A file can't be the runtime directory.
    assert!(Handle::start(Config { runtime_dir: Some(key), ..config }).await.is_err());
    assert_eq!(crate::events::log::stored_events(dir.path()).unwrap()[0].event, "data.restricted");
}

#[tokio::test]
async fn a_copy_of_the_daemons_own_grant_admits_no_other_key() {
    let dir = tempfile::tempdir().unwrap();
    let config = Config {
        init: Some("home".parse().unwrap()),
        listen: vec!["127.0.0.1:0".parse().unwrap()],
        mdns: false,
        port_mapping: false,
        runtime_dir: None,
        ..Config::new(dir.path().join("data"), "ada".parse().unwrap())
    };
    let daemon = Handle::start(config).await.unwrap();
    let engine = daemon.state.engine().await.unwrap();

    // The copy has the right root and the original signature, but names the stranger.
    let stranger = Keypair::from_secret([7; 32]).id();
    let mut bytes = codec::encode(&engine.authorizer().grant());
    let at = bytes.windows(32).rposition(|window| window == engine.id().as_bytes()).unwrap();
    bytes[at..at + 32].copy_from_slice(stranger.as_bytes());
    let forged: Grant = codec::decode::<1_024, _>(&bytes).unwrap();
    assert_eq!(forged.node(), stranger);

    let admitted = engine.authorizer().admit(stranger, AdmissionProof::Grant(forged)).await;
    assert_eq!(admitted, Err(RefusalReason::NotGranted));
    daemon.shut_down(StopMode::Stop).await.unwrap();
}
