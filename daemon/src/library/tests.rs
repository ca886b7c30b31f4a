//! Tests the library, and that it refuses the same requests as the HTTP API.

mod eviction;
mod import;
mod members;
mod relays;
mod results;
mod routes;
mod services;
mod without_overlay;

use super::*;
use crate::config::{Config, InviteSource, parse_invite};
use crate::handle::Handle;
use chinwag_api::{Index, paths};
use chinwag_base::limits::{TTL_MS_MAX, WATCH_KEPT_MAX};
use chinwag_os::socket::LocalStream;
use futures::{FutureExt as _, StreamExt as _};
use std::assert_matches;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{sleep, timeout};

const MINUTE: Duration = Duration::from_secs(60);
const SET_BODY: &str = r#"{"ops":[{"op":"set","key":"k","value":"v"}]}"#;
const DHT_SET_BODY: &str = r#"{"op":"set","key":"k","value":"v"}"#;

fn builder(dir: &TempDir, name: &str) -> Builder {
    Node::builder(dir.path().join(name)).name(name).listen("127.0.0.1:0").mdns(false).port_mapping(false)
}

/// Starts a node that serves the API. [`Builder::serve_api`] would use the real runtime directory.
async fn start(dir: &TempDir, name: &str, invite: Option<String>) -> Node {
    let config = Config {
        listen: vec!["127.0.0.1:0".parse().unwrap()],
        init: invite.is_none().then(|| "home".parse().unwrap()),
        join: invite.map(|invite| InviteSource::Invite(parse_invite(&invite).unwrap())),
        runtime_dir: Some(dir.path().join("run")),
        mdns: false,
        port_mapping: false,
        ..Config::new(dir.path().join(name), name.parse().unwrap())
    };
    Node::new(Handle::start(config).await.unwrap())
}

/// Starts the admin `ada`, and the member `bob`. Returns once `ada` knows `bob`.
async fn start_pair(dir: &TempDir) -> (Node, Node) {
    let ada = start(dir, "ada", None).await;
    let bob = start(dir, "bob", Some(ada.invite().await.unwrap())).await;
    wait_until(async || ada.members().await.unwrap().len() == 2).await;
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

/// Sends one request to the node's socket, and returns the status and the body of the response.
async fn http(node: &Node, method: &str, path: &str, body: &str) -> (u16, String) {
    http_with_header(node, method, path, "accept: */*", body).await
}

async fn http_with_header(node: &Node, method: &str, path: &str, header: &str, body: &str) -> (u16, String) {
    let mut stream = LocalStream::connect(&node.state().registration().socket()).await.unwrap();
    let head =
        format!("{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {}", body.len());
    stream.write_all(format!("{head}\r\n{header}\r\n\r\n{body}").as_bytes()).await.unwrap();
    let mut response = String::new();
    timeout(MINUTE, stream.read_to_string(&mut response)).await.expect(path).unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

async fn http_error(node: &Node, method: &str, path: &str, body: &str) -> Option<Error> {
    chinwag_api::schema::from_json(http(node, method, path, body).await.1.as_bytes()).ok()
}

/// Asserts that the library has returned an error of `kind`,
/// and that posting `body` to `path` returns the same error.
async fn assert_same_error<T>(node: &Node, library: Result<T>, kind: ErrorKind, path: &str, body: &str) {
    let library = library.map(drop).expect_err(path);
    let http = http_error(node, "POST", path, body).await.expect(path);
    assert_eq!(library.kind, kind, "{library}");
    assert_eq!((library.kind, library.message, library.tries), (http.kind, http.message, http.tries));
}

async fn text(node: &Node, key: &str) -> Option<String> {
    node.get(key).await.unwrap().map(|content| content.text().unwrap().to_owned())
}

#[tokio::test]
async fn a_node_joins_with_the_inviters_keys_and_reports_an_unmet_wait_as_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let ada = builder(&dir, "ada").create("home").start().await.unwrap();
    let token = ada.set("early", "1").await.unwrap().token;
    let invite = ada.invite().await.unwrap();
    let bob = builder(&dir, "bob").join(&invite).tag("zone", "a").start().await.unwrap();
    bob.wait_for_write(&token, MINUTE).await.unwrap();
    assert_eq!(text(&bob, "early").await.as_deref(), Some("1"));
    wait_until(async || ada.members().await.unwrap().iter().any(|member| member.tags.contains_key("zone")))
        .await;
    ada.wait_until_in_sync(MINUTE).await.unwrap();

    bob.stop().await;
    let error = ada.set("late", "2").wait(Wait::All).timeout(Duration::from_millis(1)).await.unwrap_err();
    assert_eq!(
        (error.kind, error.message.as_str()),
        (ErrorKind::WaitNotMet, "saved here, but on 1 of 2 members")
    );
    assert_eq!(text(&ada, "late").await.as_deref(), Some("2"));
    assert_eq!(ada.wait_until_in_sync(Duration::ZERO).await.unwrap_err().kind, ErrorKind::Timeout);

    // The same code starts the member again, although its invite is used up.
    let bob = builder(&dir, "bob").join(&invite).start().await.unwrap();
    bob.wait_until_in_sync(MINUTE).await.unwrap();
    assert_eq!(bob.keys("*").await.unwrap(), ["early", "late"]);
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn invalid_settings_are_refused_before_anything_is_created() {
    let dir = tempfile::tempdir().unwrap();
    let ada = || builder(&dir, "ada");
    for invalid in
        [ada().name("a b"), ada().listen("some where"), ada().create(""), ada().create("home").join("x")]
    {
        assert_eq!(invalid.start().await.unwrap_err().kind, ErrorKind::BadRequest);
    }
    assert_eq!(ada().join("x").start().await.unwrap_err().kind, ErrorKind::InviteMistyped);
    assert!(!dir.path().join("ada").exists());
}

#[tokio::test]
async fn the_builder_overrides_mdns_and_port_mapping_of_the_file_only_on_request() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("config.toml"), "mdns = false\nport_mapping = true\n").unwrap();
    // Without an overlay the node opens no socket, so neither setting reaches the network.
    let settings = async |builder: Builder| {
        let node = builder.name("ada").start().await.unwrap();
        let config = node.state().config().clone();
        node.stop().await;
        (config.mdns, config.port_mapping)
    };

    assert_eq!(settings(Node::builder(dir.path())).await, (false, true));
    assert_eq!(settings(Node::builder(dir.path()).port_mapping(false)).await, (false, false));
    assert_eq!(settings(Node::builder(dir.path()).mdns(true)).await, (true, true));
}

#[tokio::test]
async fn a_batch_of_removals_can_be_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(&dir, "ada").create("home").start().await.unwrap();
    let writes = [node.set("k", "v"), node.sadd("s", "a"), node.set_flag("f", true), node.incr("n", 2)];
    assert_eq!(node.batch(writes).await.unwrap().count, Some(2));
    for is_first in [true, false] {
        let reply =
            node.batch([node.del("k"), node.srem("s", "a"), node.set_flag("f", false)]).await.unwrap();
        assert_eq!(reply.written, [is_first; 3]);
    }
    assert_eq!(node.srem("n", "a").await.unwrap_err().kind, ErrorKind::WrongKind);
    let waiting_part = node.batch([node.del("n").wait(Wait::All)]).await;
    assert_eq!(waiting_part.unwrap_err().kind, ErrorKind::BadRequest);
    assert_eq!(node.keys("*").await.unwrap(), ["n"]);
    node.stop().await;
}

#[tokio::test]
async fn keys_cells_and_watches_select_the_same_keys() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(&dir, "ada").create("home").start().await.unwrap();
    // More keys than one query scans, so that a page continues behind keys that don't match.
    let others = (0..600).map(|n| format!("b{n}"));
    let keys = others.chain(["cfg", "cfg/a", "cfg/b/c", "cfg2"].map(String::from));
    node.batch(keys.map(|key| node.set(key, "v"))).await.unwrap();
    let cases =
        [("cfg", &["cfg"][..]), ("cfg/", &["cfg/a", "cfg/b/c"]), ("*/?/c", &["cfg/b/c"]), ("cf", &[])];
    for (pattern, expected) in cases {
        assert_eq!(node.keys(pattern).await.unwrap(), expected);
        let cells = node.cells(pattern).await.unwrap();
        assert_eq!(cells.iter().map(|cell| cell.key.as_str()).collect::<Vec<_>>(), expected);
        let mut watch = node.watch(pattern).current().await.unwrap();
        let mut watched = Vec::new();
        while let WatchItem::Cell(cell) = watch.next().await.unwrap().unwrap() {
            watched.push(cell);
        }
        assert_eq!(watched, cells);
    }
    node.stop().await;
}

#[tokio::test]
async fn a_watch_with_the_current_values_misses_no_change_and_ends_with_its_node() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(&dir, "ada").create("home").start().await.unwrap();
    node.set("a", "old").await.unwrap();
    let mut watch = node.watch("*").current().await.unwrap();
    assert!(
        matches!(watch.next().await.unwrap(), Ok(WatchItem::Cell(cell)) if cell.content.text() == Some("old"))
    );
    node.set("a", "new").await.unwrap();
    assert_matches!(watch.next().await.unwrap(), Ok(WatchItem::Ready));
    let Ok(WatchItem::Change(change)) = watch.next().await.unwrap() else { panic!("the change is missing") };
    assert_eq!(change.what, AppliedOp::Set { value: "new".into() });

    for _ in 0..=WATCH_KEPT_MAX / 512 {
        node.batch((0..512).map(|_| node.incr("n", 1))).await.unwrap();
    }
    // The watch has read one change ahead before it fell behind.
    assert_matches!(watch.next().await.unwrap(), Ok(WatchItem::Change(_)));
    assert_matches!(watch.next().await.unwrap(), Ok(WatchItem::Reset));
    while !matches!(watch.next().await.unwrap().unwrap(), WatchItem::Ready) {}
    node.stop().await;
    assert_eq!(watch.next().await.unwrap().unwrap_err().kind, ErrorKind::Leaving);
    assert!(watch.next().await.is_none());
}

#[tokio::test]
async fn streams_that_are_no_longer_polled_lose_no_item_and_release_their_node() {
    let dir = tempfile::tempdir().unwrap();
    let node = builder(&dir, "ada").create("home").start().await.unwrap();
    node.set("a", "v").await.unwrap();
    let events = node.member_events();
    let mut watch = node.watch("*").current().await.unwrap();
    assert!(watch.next().now_or_never().is_none());
    // The watch's task runs while this waits for the disk.
    node.set("a", "w").await.unwrap();
    node.stop().await;
    // The events end when the daemon's state is dropped, so the watch must not hold it.
    timeout(MINUTE, events.count()).await.expect("the events end with their node");

    let items: Vec<_> = timeout(MINUTE, watch.collect()).await.unwrap();
    assert!(matches!(items[..], [Ok(WatchItem::Cell(_)), .., Err(_)]), "{items:?}");
}

#[tokio::test]
async fn the_library_and_http_enforce_the_same_limits() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let bad = ErrorKind::BadRequest;

    assert_same_error(&ada, ada.batch([]).await, bad, paths::WRITE, r#"{"ops":[]}"#).await;

    let refused = ada.set("k", "v").wait(Wait::Members(2)).await;
    assert_same_error(&ada, refused, bad, paths::WRITE, &SET_BODY.replace("]}", r#"],"wait":2}"#)).await;

    for ttl_ms in [0, TTL_MS_MAX + 1] {
        let refused = ada.set("k", "v").ttl(Duration::from_millis(ttl_ms)).await;
        let body = SET_BODY.replace("}]", &format!(r#","ttl_ms":{ttl_ms}}}]"#));
        assert_same_error(&ada, refused, bad, paths::WRITE, &body).await;
    }
    assert_eq!(ada.get("k").await, Ok(None), "nothing is written");

    let refused = ada.dht().ttl(Duration::ZERO).set("k", "v").await;
    let body = DHT_SET_BODY.replace('}', r#","ttl_ms":0}"#);
    assert_same_error(&ada, refused, bad, paths::DHT_WRITE, &body).await;

    let blob = "x".repeat(chinwag_base::limits::BLOB_BYTES_MAX + 1);
    assert_eq!(http_error(&ada, "POST", paths::DHT_BLOBS, &blob).await.unwrap().kind, ErrorKind::TooLarge);

    let refused = ada.invite().ttl(Duration::from_millis(999)).await;
    assert_same_error(&ada, refused, bad, paths::INVITE, r#"{"expires_s":0}"#).await;
    ada.stop().await;
}

#[tokio::test]
async fn the_library_and_http_refuse_the_invites_of_a_plain_member() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    assert_same_error(&bob, bob.invite().await, ErrorKind::NotAdmin, paths::INVITE, "{}").await;
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn an_invite_for_an_unknown_role_is_refused_with_the_known_roles() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let refused = http_error(&ada, "POST", paths::INVITE, r#"{"role":"reader"}"#).await.unwrap();
    assert_eq!(refused.kind, ErrorKind::BadRequest);
    assert!(format!("{refused:?}").contains("the role `member` or `admin`"), "{refused:?}");
    ada.stop().await;
}

#[tokio::test]
async fn the_library_stores_and_fetches_dht_records() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let dht = ada.dht().timeout(MINUTE);
    assert_eq!(dht.get("k").await, Ok(None));
    dht.set("k", "v").await.unwrap();
    assert_eq!(dht.get("k").await.unwrap().unwrap().text(), Some("v"));
    assert_eq!((dht.del("k").await, dht.del("k").await), (Ok(true), Ok(false)));
    ada.stop().await;
}

#[tokio::test]
async fn the_library_and_http_share_files_of_any_length() {
    use chinwag_api::file::CHUNK_BYTES;
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    let files = ada.files();

    // Equal chunks, too.
    for len in [0, 1, CHUNK_BYTES, 3 * CHUNK_BYTES + 1] {
        let bytes = vec![b'x'; len];
        let mut read = Vec::new();
        let stored = files.put("f", &bytes[..]).await.unwrap();
        assert_eq!((stored.bytes, stored.has_replaced), (len as u64, len > 0));
        assert_eq!(files.get("f", &mut read).await, Ok(len as u64));
        assert!(read == bytes, "{len}");
        let tail = len.min(2);
        assert_eq!(
            http(&ada, "GET", &format!("/v1/files/f?offset={}", len - tail), "").await,
            (200, "x".repeat(tail))
        );
        assert_eq!(http(&ada, "GET", &format!("/v1/files/f?offset={}", len + 1), "").await.0, 400);
    }

    let before = files.list("*").await.unwrap();
    files.remove("f").await.unwrap();
    assert_eq!(files.list("*").await, Ok(Vec::new()));
    assert_eq!(files.restore("f").await.unwrap().hash, before[0].hash);
    files.purge("f").await.unwrap();
    assert_eq!(files.restore("f").await.unwrap_err().kind, ErrorKind::NoSuchKey);
    ada.stop().await;
}

/// A program must be able to use a node in `tokio::spawn`.
#[allow(dead_code, clippy::manual_async_fn, reason = "it only has to compile")]
fn futures_are_send(builder: Builder) -> impl Future<Output = Result<()>> + Send {
    async move {
        let node = builder.start().await?;
        node.watch("*").await?.next().await.transpose()?;
        node.cells("*").await?;
        node.files().put("f", &b""[..]).await?;
        node.files().get("f", Vec::new()).await?;
        node.files().list("*").await?;
        node.import(&b""[..]).await?;
        node.leave(MINUTE).await
    }
}

/// The endpoints that a former member still serves.
/// A new endpoint must fail on a former member, or be added here.
const OPEN_TO_FORMER_MEMBERS: [(&str, &str); 22] = [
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
    ("GET", paths::GRANTS),
    ("GET", paths::LEAVE),
    ("DELETE", "/v1/past/KEY"),
    ("POST", paths::COMPACT),
    ("POST", paths::ACCEPT_LOSS),
    ("POST", paths::SNAPSHOT),
    ("POST", paths::INIT),
    ("POST", paths::JOIN),
    ("POST", paths::LEAVE),
    ("POST", paths::STOP),
];

#[tokio::test]
async fn the_library_and_http_refuse_an_evicted_node() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    assert_eq!(http_error(&ada, "POST", paths::EVICT, r#"{"member":"bob"}"#).await, None);
    wait_until(async || bob.members().await.is_err()).await;

    let hash = BlobHash::of(b"blob");
    let results = [
        bob.set("k", "v").await.map(drop),
        bob.del("k").with_undo().await.map(drop),
        bob.import(&b""[..]).await.map(drop),
        bob.get("k").await.map(drop),
        bob.past("k", &[]).await.map(drop),
        bob.keys("*").await.map(drop),
        bob.cells("*").await.map(drop),
        bob.watch("*").await.map(drop),
        bob.members().await.map(drop),
        bob.invite().await.map(drop),
        bob.wait_until_in_sync(MINUTE).await.map(drop),
        bob.dht().set("k", "v").await,
        bob.dht().get("k").await.map(drop),
        bob.files().put("f", &b"blob"[..]).await.map(drop),
        bob.files().get(&hash.to_string(), Vec::new()).await.map(drop),
    ];
    assert_eq!(results.map(|result| result.map_err(|error| error.kind)), [Err(ErrorKind::NotMember); 15]);

    for endpoint in Index::all().endpoints {
        let method = endpoint.method.as_str();
        let path = endpoint.path.as_str();
        if OPEN_TO_FORMER_MEMBERS.contains(&(method, path)) {
            continue;
        }
        let body = match path {
            paths::WRITE => SET_BODY,
            paths::DHT_WRITE => DHT_SET_BODY,
            paths::GRANTS => r#"{"member":"ada","role":"admin"}"#,
            paths::EVICT => r#"{"member":"ada"}"#,
            paths::LAB_CUT => r#"{"ids":[]}"#,
            paths::CONNECT => r#"{"address":"127.0.0.1:0"}"#,
            _ => "{}",
        };
        let error = http_error(&bob, method, &path.replace("HASH", &hash.to_string()), body).await;
        assert_eq!(error.map(|failure| failure.kind), Some(ErrorKind::NotMember), "{method} {path}");
    }

    // A former member can still export its keys.
    let export = "/v1/keys?values";
    for path in [paths::STATUS, export, paths::GRANTS, paths::LEAVE, paths::CHECK, paths::METRICS] {
        assert_eq!(http_error(&bob, "GET", path, "").await, None, "{path}");
    }
    assert!(!bob.problems().await.is_empty());
    assert!(bob.handle().service_status().await.is_ok(), "the watchdog still gets its keep-alive");
    tokio::join!(ada.stop(), bob.stop());
}

#[tokio::test]
async fn every_endpoint_that_writes_refuses_a_precondition_header() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    ada.set("KEY", "old").await.unwrap();
    let date = "Sat, 29 Oct 1994 19:43:31 GMT";
    for (name, value) in [("If-Match", "\"1\""), ("If-None-Match", "*"), ("If-Unmodified-Since", date)] {
        let header = format!("{name}: {value}");
        for endpoint in Index::all().endpoints.iter().filter(|endpoint| endpoint.method != "GET") {
            let (status, body) =
                http_with_header(&ada, &endpoint.method, &endpoint.path, &header, "{}").await;
            assert!(status == 400 && body.contains(name), "{endpoint:?}: {status} {body}");
        }
        assert_eq!(http_with_header(&ada, "GET", "/v1/keys/KEY", &header, "").await, (200, "old".into()));
    }
    // The client gets the refusal although it is still sending.
    let large = "x".repeat(4 << 20);
    assert_eq!(http_with_header(&ada, "PUT", "/v1/files/large", "If-None-Match: *", &large).await.0, 400);
}

#[tokio::test]
async fn a_stop_during_a_wait_is_no_refusal_for_the_library_or_over_http() {
    let dir = tempfile::tempdir().unwrap();
    let (ada, bob) = start_pair(&dir).await;
    bob.stop().await;
    let library = async { ada.incr("visits", 1).wait(Wait::All).timeout(MINUTE).await.err() };
    let key = http_error(&ada, "PUT", "/v1/keys/k?wait=all&timeout_ms=60000", "v");
    let put = r#"{"op":"set","key":"r","value":"v","wait":2,"timeout_ms":60000}"#;
    let record = http_error(&ada, "POST", chinwag_api::paths::DHT_WRITE, put);
    let stop = async {
        wait_until(async || ada.keys("*").await.unwrap().len() == 2).await;
        wait_until(async || http(&ada, "GET", "/v1/dht/records", "").await.1.contains(r#""key":"r""#)).await;
        ada.state().engine().await.unwrap().stop(crate::engine::StopMode::Stop).await;
    };

    let (library, key, record, ()) = tokio::join!(library, key, record, stop);
    for error in [library, key, record].map(Option::unwrap) {
        assert!(error.kind == ErrorKind::Gone && error.to_string().contains("may be stored"), "{error:?}");
    }
    ada.stop().await;
}

#[tokio::test]
async fn a_leave_gives_up_a_removed_file_only_when_asked_to() {
    let dir = tempfile::tempdir().unwrap();
    let ada = start(&dir, "ada", None).await;
    ada.files().put("thesis", &b"the good version"[..]).await.unwrap();
    ada.files().remove("thesis").await.unwrap();
    let dan = start(&dir, "dan", Some(ada.invite().await.unwrap())).await;
    wait_until(async || ada.members().await.unwrap().len() == 2).await;
    let refused = ada.leave(MINUTE).await.unwrap_err();
    assert_eq!(refused.kind, ErrorKind::Refused);
    assert!(refused.because.iter().any(|line| line.starts_with("thesis")), "{refused:?}");

    let ada = start(&dir, "ada", None).await;
    wait_until(async || ada.members().await.unwrap().iter().all(|member| member.state.is_online())).await;
    ada.leave_discarding_versions(MINUTE).await.unwrap();
    dan.stop().await;
}
