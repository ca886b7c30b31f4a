//! The web server's access checks and proxy, tested over TCP.

use super::*;
use chinwag_api::{Client, paths};
use chinwag_fake::{Fake, FakeRequest, FakeResponse};
use std::path::PathBuf;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The socket of the only daemon that the test server forwards to.
#[derive(Clone)]
struct SingleDaemon(PathBuf);

impl Daemons for SingleDaemon {
    async fn find(&self, _: Option<&str>) -> Result<Client, Failure> {
        Ok(Client::new(&self.0))
    }
}

struct TestServer {
    address: SocketAddr,
    token: String,
    daemon: Fake,
    _dir: tempfile::TempDir,
}

/// An HTTP response: its status, its header and its body.
struct HttpResponse {
    status: u16,
    head: String,
    body: String,
}

impl TestServer {
    async fn open(respond: impl Fn(&FakeRequest) -> FakeResponse + Send + Sync + 'static) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let daemon = Fake::listen(&dir.path().join("s"), respond);
        let server = Server::bind(0).await.unwrap();
        let url = server.url();
        let address = server.address;
        let token = url.split_once("/#").unwrap().1.to_owned();
        tokio::spawn(server.serve(proxy(SingleDaemon(daemon.socket().to_owned()))));
        TestServer { address, token, daemon, _dir: dir }
    }

    /// Sends a request with `headers`, without adding a host, an origin or a token.
    async fn send(&self, line: &str, headers: &[&str], body: &str) -> HttpResponse {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
        let length = body.len();
        let request = format!(
            "{line} HTTP/1.1\r\n{headers}connection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        HttpResponse { status, head: head.to_ascii_lowercase(), body: body.to_owned() }
    }

    /// Sends a request with the host, origin and token that the page would send.
    async fn send_as_page(&self, method: &str, path: &str, body: &str) -> HttpResponse {
        let host = format!("host: {}", self.address);
        let origin = format!("origin: http://{}", self.address);
        let token = format!("authorization: Bearer {}", self.token);
        self.send(&format!("{method} {path}"), &[&host, &origin, &token], body).await
    }
}

fn echo(asked: &FakeRequest) -> FakeResponse {
    FakeResponse::Reply(200, format!(r#"{{"schema":"echo/1","path":"{}"}}"#, asked.path))
}

#[tokio::test]
async fn the_page_files_need_no_token_and_have_a_strict_content_security_policy() {
    let server = TestServer::open(echo).await;
    let host = format!("host: {}", server.address);

    for (name, text) in FILES {
        let (path, kind) = match *name {
            "index.html" => ("", "text/html"),
            "app.css" => (*name, "text/css"),
            script => (script, "text/javascript"),
        };

        let answer = server.send(&format!("GET /{path}"), &[&host], "").await;
        assert_eq!((answer.status, answer.body.as_str()), (200, *text), "{path}");
        for header in [
            &format!("content-type: {kind}"),
            "cache-control: no-store",
            "x-content-type-options: nosniff",
            "referrer-policy: no-referrer",
            "content-security-policy: default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
             img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
             require-trusted-types-for 'script'; trusted-types 'none'",
        ] {
            assert!(
                answer.head.contains(&format!("\r\n{header}")),
                "{header} is missing from {}",
                answer.head
            );
        }
    }

    assert!(server.daemon.requests().is_empty());
}

#[test]
fn every_file_of_the_page_is_served() {
    let dir = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/web/page");
    let files = std::fs::read_dir(dir).unwrap().map(|file| file.unwrap().file_name().into_string().unwrap());
    // JSON files are test fixtures, and are not served.
    let mut files: Vec<String> = files.filter(|name| !name.ends_with(".json")).collect();
    files.sort();
    let mut served: Vec<&str> = FILES.iter().map(|(name, _)| *name).collect();
    served.sort_unstable();
    assert_eq!(served, files);
}

#[tokio::test]
async fn foreign_hosts_origins_and_tokens_are_refused() {
    let server = TestServer::open(echo).await;
    let at = server.address;
    let host = format!("host: {at}");
    let token = format!("authorization: Bearer {}", server.token);
    let tunnel = ["host: localhost:9", "origin: http://localhost:9", &token];
    let cases: &[(u16, &str, &[&str])] = &[
        // DNS rebinding: another website's name resolves to this address.
        (421, "GET /", &["host: evil.example"]),
        (421, "GET /", &[]),
        (421, "GET /", &[&host, &host]),
        (421, "GET /v1/status", &["host: evil.example", &token]),
        // Another user of this machine.
        (401, "GET /v1/status", &[&host]),
        (401, "GET /v1/status", &[&host, "authorization: Bearer 0123456789abcdef0123456789abcdef"]),
        (401, "GET /v1/status", &[&host, &token.replace("Bearer", "Basic")]),
        (401, "GET /lab", &[&host]),
        (401, "GET /nothing", &[&host]),
        (401, "POST /lab/heal", &[&host, &format!("origin: http://{at}")]),
        // A form or a script of another website.
        (403, "POST /lab/heal", &[&host, &token]),
        (403, "POST /lab/heal", &[&host, &token, "origin: null"]),
        (403, "POST /lab/heal", &[&host, &token, "origin: http://evil.example"]),
        (403, "POST /lab/heal", &[&host, &token, &format!("origin: https://{at}")]),
        (403, "POST /lab/heal", &[&host, &token, "origin: http://localhost:9"]),
        (403, "DELETE /v1/status", &[&host, &token]),
        // An SSH tunnel, which changes the port.
        (200, "GET /v1/status", &tunnel),
    ];

    for (status, line, headers) in cases {
        let answer = server.send(line, headers, "{}").await;
        assert_eq!(answer.status, *status, "{line} {headers:?}: {}", answer.body);
        assert!(*status == 200 || answer.body.contains(r#""schema":"chinwag.error/1""#), "{}", answer.body);
        assert!(answer.head.contains("\r\ncontent-security-policy: default-src 'none'"));
    }
    let asked: Vec<_> = server.daemon.requests().into_iter().map(|asked| asked.path).collect();
    assert_eq!(asked, ["/v1/status"], "nothing else reached the daemon");
}

#[tokio::test]
async fn a_write_with_a_precondition_is_refused_before_any_route() {
    let server = TestServer::open(echo).await;
    let host = format!("host: {}", server.address);
    let origin = format!("origin: http://{}", server.address);
    let token = format!("authorization: Bearer {}", server.token);
    for header in ["if-match: \"1\"", "if-none-match: *"] {
        let headers = [&host, &origin, &token, header];
        let answer = server.send("POST /lab/heal", &headers, "").await;
        assert!(answer.status == 400 && answer.body.contains("cannot have the header"), "{}", answer.body);
        assert_eq!(server.send("GET /v1/status", &headers, "").await.status, 200);
    }
}

/// Lists whether each endpoint of the daemon is forwarded, so a new endpoint fails this test until it is
/// added.
#[tokio::test]
async fn the_proxy_forwards_only_allowed_read_endpoints() {
    let server = TestServer::open(echo).await;
    let stale = [
        "/v1/status",
        "/v1/members",
        "/v1/timeline",
        "/v1/writes",
        "/v1/explain/NAME",
        "/v1/reach",
        "/v1/keys",
        "/v1/services",
        "/v1/files",
        "/v1/dht/positions",
        "/v1/dht/records",
        "/v1/dht/find/blob/HASH",
        "/v1/diff/NAME",
    ];

    for endpoint in chinwag_api::Index::all().endpoints {
        let path = endpoint.path.split('?').next().unwrap();
        if path == paths::ROOT {
            continue;
        }
        let answer = server.send_as_page(&endpoint.method, path, "").await;
        let is_passed = endpoint.method == "GET" && stale.contains(&path);
        assert_eq!(answer.status == 200, is_passed, "{} {path}: {}", endpoint.method, answer.body);
    }

    for path in stale {
        let path = format!("{path}?limit=3&siblings");
        let answer = server.send_as_page("GET", &path, "").await;
        assert!(answer.body.contains(&format!(r#""path":"{path}""#)), "{path}: {}", answer.body);
    }

    for path in ["/v1/trace", "/v1/past", "/v1/dht/find/cell"] {
        let answer = server.send_as_page("GET", &format!("{path}?key=KEY&limit=3"), "").await;
        assert!(answer.body.contains(&format!(r#""path":"{path}/KEY?limit=3""#)), "{path}: {}", answer.body);
    }

    for path in
        ["/v1/", "/v1/statu", "/v1/status/", "/v1/explain", "/V1/status", "//v1/status", "/v1/../v1/status"]
    {
        assert_eq!(server.send_as_page("GET", path, "").await.status, 404, "{path}");
    }
    assert!(server.daemon.requests().iter().all(|asked| asked.method == "GET"));
}

#[tokio::test]
#[ignore = "slow"]
async fn the_proxy_returns_504_for_a_hanging_daemon_and_503_for_a_missing_daemon() {
    let server = TestServer::open(|_| FakeResponse::Hang).await;
    let answer = server.send_as_page("GET", paths::STATUS, "").await;
    assert_eq!(answer.status, 504, "{}", answer.body);
    assert!(answer.body.contains(r#""schema":"chinwag.error/1","kind":"timeout""#), "{}", answer.body);
    std::fs::remove_file(server.daemon.socket()).unwrap();
    let answer = server.send_as_page("GET", paths::STATUS, "").await;
    assert_eq!(answer.status, 503);
    assert!(answer.body.contains(r#""kind":"unreachable""#), "{}", answer.body);
}

#[tokio::test]
async fn binding_a_used_port_fails_with_a_hint() {
    let server = Server::bind(0).await.unwrap();
    let Err(failure) = Server::bind(server.address.port()).await else { panic!("two servers on one port") };
    assert_eq!(failure.kind, Kind::Taken);
    assert!(failure.message.contains(&server.address.port().to_string()), "{failure}");
    assert!(server.address.ip().is_loopback());
}

#[tokio::test]
async fn a_browser_beyond_the_limit_of_connections_waits_for_a_free_one() {
    let server = TestServer::open(echo).await;
    let mut idle = Vec::new();
    for _ in 0..connections::CONNECTIONS_MAX {
        idle.push(TcpStream::connect(server.address).await.unwrap());
    }

    let mut request = std::pin::pin!(server.send_as_page("GET", "/", ""));
    let early = tokio::time::timeout(std::time::Duration::from_millis(200), &mut request).await;
    assert!(early.is_err());
    idle.pop();
    assert_eq!(request.await.status, 200);
}
