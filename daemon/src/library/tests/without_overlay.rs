//! A node before `init` and `join` must not look like an overlay without keys.

use super::*;
use std::assert_matches;

/// Starts a node that serves the API, and neither creates nor joins an overlay.
async fn start_alone(dir: &TempDir, name: &str) -> Node {
    let config = Config {
        listen: vec!["127.0.0.1:0".parse().unwrap()],
        runtime_dir: Some(dir.path().join("run")),
        mdns: false,
        port_mapping: false,
        ..Config::new(dir.path().join(name), name.parse().unwrap())
    };
    Node::new(Handle::start(config).await.unwrap())
}

/// The `GET` endpoints that describe the daemon itself, or wait. A new one must be refused, or be added here.
const OPEN_WITHOUT_OVERLAY: [&str; 20] = [
    paths::ROOT,
    paths::V1,
    paths::VERSION,
    paths::STATUS,
    paths::MEMBERS,
    "/v1/explain/NAME",
    "/v1/logs/NAME",
    "/v1/diff/NAME",
    paths::REACH,
    paths::TIMELINE,
    paths::WRITES,
    paths::WATCH,
    paths::EVENTS,
    paths::LEAVE,
    paths::CONFIG,
    paths::DOCTOR,
    paths::CHECK,
    paths::HEALTHZ,
    paths::READYZ,
    paths::METRICS,
];

#[tokio::test]
async fn the_library_and_http_refuse_reads_without_an_overlay() {
    let dir = tempfile::tempdir().unwrap();
    let solo = start_alone(&dir, "solo").await;
    let refusal = solo.set("k", "v").await.unwrap_err();
    assert_eq!(refusal.kind, ErrorKind::NoOverlay);

    let hash = BlobHash::of(b"blob").to_string();
    for result in [
        solo.get("k").await.map(drop),
        solo.past("k", &[]).await.map(drop),
        solo.keys("*").await.map(drop),
        solo.cells("*").await.map(drop),
        solo.dht().get("k").await.map(drop),
        solo.files().list("*").await.map(drop),
        solo.files().get("f", Vec::new()).await.map(drop),
        solo.files().get(&hash, Vec::new()).await.map(drop),
        solo.files().remove("f").await.map(drop),
        solo.files().restore("f").await.map(drop),
    ] {
        assert_eq!(result.unwrap_err(), refusal);
    }

    let mut requests = vec![("GET", "/v1/keys?values".to_owned()), ("POST", paths::SNAPSHOT.to_owned())];
    for endpoint in Index::all().endpoints {
        if endpoint.method == "GET" && !OPEN_WITHOUT_OVERLAY.contains(&endpoint.path.as_str()) {
            requests.push(("GET", endpoint.path.replace("HASH", &hash)));
        }
    }
    for (method, path) in requests {
        let error = http_error(&solo, method, &path, "").await;
        assert_eq!(error.map(|failure| failure.kind), Some(ErrorKind::NoOverlay), "{method} {path}");
    }
    solo.stop().await;
}

#[tokio::test]
async fn a_watch_of_the_current_values_waits_for_the_overlay_and_its_keys() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    ada.set("lunch", "pizza").await.unwrap();
    let bob = start_alone(&dir, "bob").await;
    let mut watch = bob.watch("*").current().await.unwrap();

    bob.join(ada.invite().await.unwrap()).await.unwrap();
    let first = timeout(MINUTE, watch.next()).await.unwrap().unwrap();
    assert_matches!(&first, Ok(WatchItem::Cell(cell)) if cell.key == "lunch");
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn a_watch_that_waits_for_an_overlay_ends_with_its_node() {
    let dir = tempfile::tempdir().unwrap();
    let solo = start_alone(&dir, "solo").await;
    let mut watch = solo.watch("*").current().await.unwrap();
    solo.stop().await;
    let last = timeout(MINUTE, watch.next()).await.unwrap().unwrap();
    assert_eq!(last.unwrap_err().kind, ErrorKind::Leaving);
}

#[tokio::test]
async fn a_store_with_only_keys_or_only_dht_records_is_read_without_its_credentials() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    ada.set("k", "v").await.unwrap();
    let bob = start(&dir, "bob", None).await;
    bob.dht().set("k", "v").await.unwrap();
    tokio::join!(ada.stop(), bob.stop());
    for name in ["ada", "bob"] {
        std::fs::remove_file(dir.path().join(name).join("overlay.toml")).unwrap();
    }

    let ada = start_alone(&dir, "ada").await;
    assert_eq!(text(&ada, "k").await.as_deref(), Some("v"));
    assert_eq!(ada.set("k", "w").await.unwrap_err().kind, ErrorKind::NoOverlay);
    let bob = start_alone(&dir, "bob").await;
    assert!(http(&bob, "GET", paths::DHT_RECORDS, "").await.1.contains(r#""key":"k""#));
    tokio::join!(ada.stop(), bob.stop());
}
