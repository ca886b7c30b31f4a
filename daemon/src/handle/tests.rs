//! Checks that an embedded daemon refuses the same requests through [`Handle`] and through HTTP.

mod panics;

use super::*;
use crate::config::InviteSource;
use chinwag_api::{DhtOp, Index, paths};
use chinwag_base::Role;
use chinwag_base::limits::{RECORD_BYTES_MAX, TTL_MS_MAX};
use chinwag_crdt::LeaseDuration;
use chinwag_os::socket::LocalStream;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

const MINUTE: Duration = Duration::from_secs(60);
const SET_BODY: &str = r#"{"ops":[{"op":"set","key":"k","value":"v"}]}"#;
const DHT_SET_BODY: &str = r#"{"op":"set","key":"k","value":"v"}"#;

async fn start(dir: &TempDir, name: &str, invite: Option<Invite>) -> Handle {
    let config = Config {
        listen: vec!["127.0.0.1:0".parse().unwrap()],
        init: invite.is_none().then(|| "home".parse().unwrap()),
        join: invite.map(InviteSource::Invite),
        runtime_dir: Some(dir.path().join("run")),
        mdns: false,
        port_mapping: false,
        ..Config::new(dir.path().join(name), name.parse().unwrap())
    };
    Daemon::start(config).await.unwrap()
}

/// Starts the admin `ada`, and `bob` with `role`. Returns once `ada` knows `bob`.
async fn start_pair(dir: &TempDir, role: Role) -> (Handle, Handle) {
    let ada = start(dir, "ada", None).await;
    let invite = ops::invite::create(&ada.state, 1, MINUTE, Offer { role, for_ms: None }).await.unwrap();
    let bob = start(dir, "bob", Some(invite)).await;
    wait_until(async || ada.members().await.unwrap().alive == 2).await;
    (ada, bob)
}

async fn wait_until(condition: impl AsyncFn() -> bool) {
    let poll = async {
        while !condition().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(MINUTE, poll).await.expect("the condition holds within a minute");
}

/// Sends one request to the daemon's socket, and returns the error in its response.
async fn http_error(daemon: &Handle, method: &str, path: &str, body: &str) -> Option<Failure> {
    let mut stream = LocalStream::connect(&daemon.state.registration().socket()).await.unwrap();
    let head =
        format!("{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await.unwrap();
    let mut response = String::new();
    timeout(MINUTE, stream.read_to_string(&mut response)).await.expect(path).unwrap();
    chinwag_api::schema::from_json(response.split_once("\r\n\r\n")?.1.as_bytes()).ok()
}

/// Asserts that the library has returned an error of `kind`, and that posting `body` to `path` returns the same error.
async fn assert_same_error<T>(
    daemon: &Handle,
    library: Result<T, Failure>,
    kind: Kind,
    path: &str,
    body: &str,
) {
    let library = library.map(drop).expect_err(path);
    let http = http_error(daemon, "POST", path, body).await.expect(path);
    assert_eq!(library.kind, kind, "{library}");
    assert_eq!((library.kind, library.message, library.tries), (http.kind, http.message, http.tries));
}

fn set() -> Op {
    Op::Set { key: "k".parse().unwrap(), value: b"v".to_vec().try_into().unwrap() }
}

fn dht_set(ttl_ms: Option<u64>) -> DhtWrite {
    let op = DhtOp::Set { value: "v".into() };
    DhtWrite { key: "k".into(), op, ttl_ms, wait: None, timeout_ms: None, trace: false }
}

#[tokio::test]
async fn the_library_and_http_enforce_the_same_limits() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;

    let refused = ada.write(Vec::new(), Wait::Local, None).await;
    assert_same_error(&ada, refused, Kind::BadRequest, paths::WRITE, r#"{"ops":[]}"#).await;

    let refused = ada.write(vec![set()], Wait::Count(2), None).await;
    assert_same_error(
        &ada,
        refused,
        Kind::BadRequest,
        paths::WRITE,
        &SET_BODY.replace("]}", r#"],"wait":2}"#),
    )
    .await;

    for ttl_ms in [0, TTL_MS_MAX + 1] {
        let leased = Op::Leased { term: LeaseDuration::Ms(ttl_ms), op: Box::new(set()) };
        let refused = ada.write(vec![leased], Wait::Local, None).await;
        let body = SET_BODY.replace("}]", &format!(r#","ttl_ms":{ttl_ms}}}]"#));
        assert_same_error(&ada, refused, Kind::BadRequest, paths::WRITE, &body).await;
    }
    assert_eq!(ada.get(set().key()).await, Ok(None), "nothing was written");

    let refused = ada.dht_write(dht_set(Some(0))).await;
    let body = DHT_SET_BODY.replace('}', r#","ttl_ms":0}"#);
    assert_same_error(&ada, refused, Kind::BadRequest, paths::DHT_WRITE, &body).await;

    let blob = "x".repeat(RECORD_BYTES_MAX + 1);
    let refused = ada.put_blob(blob.as_bytes(), DhtBlobQuery::default()).await;
    assert_same_error(&ada, refused, Kind::TooLarge, paths::DHT_BLOBS, &blob).await;

    let refused = ada.invite(1, Duration::from_millis(999)).await;
    assert_same_error(&ada, refused, Kind::BadRequest, paths::INVITE, r#"{"expires_s":0}"#).await;
    ada.stop().await;
}

#[tokio::test]
async fn the_library_and_http_refuse_the_writes_and_invites_of_a_reader() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir, Role::Reader).await;
    assert_same_error(
        &bob,
        bob.write(vec![set()], Wait::Local, None).await,
        Kind::ReadOnly,
        paths::WRITE,
        SET_BODY,
    )
    .await;
    assert_same_error(
        &bob,
        bob.dht_write(dht_set(None)).await,
        Kind::ReadOnly,
        paths::DHT_WRITE,
        DHT_SET_BODY,
    )
    .await;
    let refused = bob.put_blob(b"blob", DhtBlobQuery::default()).await;
    assert_same_error(&bob, refused, Kind::ReadOnly, paths::DHT_BLOBS, "blob").await;
    assert_same_error(&bob, bob.invite(1, MINUTE).await, Kind::NotAdmin, paths::INVITE, "{}").await;
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn the_library_stores_and_fetches_dht_records() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    assert_eq!(ada.dht_get("k", DhtCellQuery::default()).await.unwrap_err().kind, Kind::NoSuchKey);
    assert_eq!(ada.dht_write(dht_set(None)).await.unwrap().holders, 1);
    assert_eq!(ada.dht_get("k", DhtCellQuery::default()).await.unwrap().key, "k");
    let hash = ada.put_blob(b"blob", DhtBlobQuery::default()).await.unwrap().hash;
    assert_eq!(ada.get_blob(hash, DhtTimeQuery::default()).await.unwrap(), b"blob");
    ada.stop().await;
}

/// The endpoints that a former member still serves. A new endpoint must fail on a former member, or be added here.
const OPEN_TO_FORMER_MEMBERS: [(&str, &str); 21] = [
    ("GET", paths::ROOT),
    ("GET", paths::V1),
    ("GET", paths::VERSION),
    ("GET", paths::STATUS),
    ("GET", paths::EVENTS),
    ("GET", paths::CONFIG),
    ("POST", paths::CONFIG_RELOAD),
    ("GET", paths::DOCTOR),
    ("GET", paths::HEALTHZ),
    ("GET", paths::READYZ),
    ("GET", paths::METRICS),
    ("GET", paths::CHECK),
    ("GET", paths::CELLS),
    ("GET", paths::GRANTS),
    ("GET", paths::LEAVE),
    ("POST", paths::COMPACT),
    ("POST", paths::SNAPSHOT),
    ("POST", paths::INIT),
    ("POST", paths::JOIN),
    ("POST", paths::LEAVE),
    ("POST", paths::STOP),
];

#[tokio::test]
async fn the_library_and_http_refuse_an_evicted_node() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir, Role::Member).await;
    assert_eq!(http_error(&ada, "POST", paths::EVICT, r#"{"member":"bob"}"#).await, None);
    wait_until(async || bob.members().await.is_err()).await;

    let hash = BlobHash::of(b"blob");
    let results = [
        bob.write(vec![set()], Wait::Local, None).await.map(drop),
        bob.get(set().key()).await.map(drop),
        bob.changes().await.map(drop),
        bob.members().await.map(drop),
        bob.invite(1, MINUTE).await.map(drop),
        bob.dht_write(dht_set(None)).await.map(drop),
        bob.dht_get("k", DhtCellQuery::default()).await.map(drop),
        bob.put_blob(b"blob", DhtBlobQuery::default()).await.map(drop),
        bob.get_blob(hash, DhtTimeQuery::default()).await.map(drop),
    ];
    assert_eq!(results.map(|result| result.map_err(|failure| failure.kind)), [Err(Kind::NotMember); 9]);

    for endpoint in Index::all().endpoints {
        let (method, path) = (endpoint.method.as_str(), endpoint.path.as_str());
        if OPEN_TO_FORMER_MEMBERS.contains(&(method, path)) {
            continue;
        }
        let body = match path {
            paths::WRITE => SET_BODY,
            paths::DHT_WRITE => DHT_SET_BODY,
            paths::GRANTS | paths::EVICT => r#"{"member":"ada"}"#,
            paths::LAB_CUT => r#"{"ids":[]}"#,
            _ => "{}",
        };
        let error = http_error(&bob, method, &path.replace("HASH", &hash.to_string()), body).await;
        assert_eq!(error.map(|failure| failure.kind), Some(Kind::NotMember), "{method} {path}");
    }
    for path in [paths::STATUS, paths::CELLS, paths::GRANTS, paths::LEAVE, paths::CHECK, paths::METRICS] {
        assert_eq!(http_error(&bob, "GET", path, "").await, None, "{path}");
    }
    assert!(!bob.health().await.ok);
    assert!(bob.service_status().await.is_ok(), "the watchdog still gets its keep-alive");
    tokio::join!(ada.stop(), bob.stop());
}
