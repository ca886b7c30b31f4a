//! Runs the HTTP and TCP checks of services.
//!
//! An output is replicated to all members, so it has neither the URL nor the response's body, which may
//! contain secrets.

use super::dns;
use chinwag_api::{HealthStatus, Probe, human};
use chinwag_base::address::Transport;
use chinwag_base::limits::CHECK_TIMEOUT_MS;
use chinwag_base::{HostAddress, HostName};
use hyper::body::Body as _;
use hyper::header::{ACCEPT, CONNECTION, HOST, HeaderValue, LOCATION, USER_AGENT};
use hyper::http::response::Parts;
use hyper::http::uri::Authority;
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use url::Url;

/// The time for the body of a response, which doesn't affect the status.
const BODY_TIMEOUT: Duration = Duration::from_millis(100);

/// The most requests of one HTTP check, as in Consul. Each but the first follows a redirect.
const REQUESTS_MAX: usize = 10;

/// One run of a check.
pub struct HealthProbe {
    action: Action,
    timeout: Duration,
}

enum Action {
    Connect(Target),
    Request(HttpCheck),
}

/// The next request of an HTTP check.
struct HttpCheck {
    url: String,
    method: String,
    headers: BTreeMap<String, Vec<String>>,
    body: String,
}

enum Target {
    Ip(SocketAddr),
    Name(HostAddress),
}

impl HealthProbe {
    /// Prepares the probe of a service at the address `service`. Returns `None` for a TTL check.
    ///
    /// # Errors
    /// Why the URL, the address, the method or a header is invalid.
    pub fn new(probe: &Probe, service: SocketAddr) -> Result<Option<Self>, String> {
        let (action, timeout_ms) = match probe {
            Probe::Ttl { .. } => return Ok(None),
            Probe::Tcp { address, timeout_ms, .. } if address.is_empty() => {
                if service.port() == 0 {
                    return Err("a TCP check needs the service's port".into());
                }
                (Action::Connect(Target::Ip(service)), timeout_ms)
            }
            Probe::Tcp { address, timeout_ms, .. } => {
                let target = address.parse::<Authority>().ok().and_then(|address| target(&address, None));
                (Action::Connect(target.ok_or("the address of a TCP check is HOST:PORT")?), timeout_ms)
            }
            Probe::Http { url, method, headers, body, timeout_ms, .. } => {
                let method = method.as_deref().unwrap_or("GET").to_owned();
                let check =
                    HttpCheck { url: url.clone(), method, headers: headers.clone(), body: body.clone() };
                http_request(&check)?;
                (Action::Request(check), timeout_ms)
            }
        };
        let timeout = Duration::from_millis(timeout_ms.unwrap_or(CHECK_TIMEOUT_MS));
        Ok(Some(HealthProbe { action, timeout }))
    }

    /// Returns the status and the output.
    pub async fn run(self) -> (HealthStatus, String) {
        let HealthProbe { action, timeout: limit } = self;
        let probe = async move {
            match action {
                Action::Request(check) => check.run().await,
                Action::Connect(target) => {
                    connect(target).await.map(|_| (HealthStatus::Passing, "connection opened".to_owned()))
                }
            }
        };
        match timeout(limit, probe).await {
            Ok(result) => result.unwrap_or_else(|why| (HealthStatus::Critical, why)),
            Err(_) => (HealthStatus::Critical, format!("no answer within {}", human::duration(limit))),
        }
    }
}

impl HttpCheck {
    async fn run(mut self) -> Result<(HealthStatus, String), String> {
        for _ in 0..REQUESTS_MAX {
            let (target, request) = http_request(&self)?;
            let response = send(connect(target).await?, request).await?;
            let code = response.status;
            let output = format!("HTTP {} {}", code.as_u16(), code.canonical_reason().unwrap_or_default());
            match (code.as_u16(), response.headers.get(LOCATION)) {
                (301..=303 | 307 | 308, Some(location)) => {
                    self.follow(code, location).map_err(|why| format!("{output}: {why}"))?;
                }
                (200..=299, _) => return Ok((HealthStatus::Passing, output)),
                (429, _) => return Ok((HealthStatus::Warning, output)),
                _ => return Ok((HealthStatus::Critical, output)),
            }
        }
        Err(format!("stopped after {REQUESTS_MAX} redirects"))
    }

    /// Changes the request as a redirect demands (RFC 9110, section 15.4).
    fn follow(&mut self, code: StatusCode, location: &HeaderValue) -> Result<(), &'static str> {
        const INVALID: &str = "the redirect has no valid location";
        let from = Url::parse(&self.url).map_err(|_| INVALID)?;
        let to = from.join(&String::from_utf8_lossy(location.as_bytes())).map_err(|_| INVALID)?;
        // The headers may be secret, and a service must not make the daemon call other machines.
        if to.scheme() != "http" || to.host() != from.host() {
            return Err("a check follows no redirect to HTTPS or to another host");
        }
        self.url = to.into();

        let repeats_request = matches!(code, StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT);
        if !repeats_request && self.method != "HEAD" {
            "GET".clone_into(&mut self.method);
            self.body.clear();
        }
        Ok(())
    }
}

fn http_request(check: &HttpCheck) -> Result<(Target, Request<String>), String> {
    const INVALID: &str = "the URL of an HTTP check is http://HOST[:PORT]/PATH";
    let HttpCheck { url, method, headers, body } = check;
    let url: Uri = url.parse().map_err(|_| INVALID)?;
    let authority = match (url.scheme_str(), url.authority()) {
        (Some("http"), Some(authority)) => authority,
        (Some("https"), _) => return Err("checks can't use HTTPS; use HTTP or TCP".into()),
        _ => return Err(INVALID.into()),
    };
    let target = target(authority, Some(80)).ok_or(INVALID)?;

    let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
    let mut request = Request::builder().method(method.as_str()).uri(format!("{}{query}", url.path()));
    for (name, values) in headers {
        request = values.iter().fold(request, |request, value| request.header(name.as_str(), value.as_str()));
    }
    let mut request = request.body(body.to_owned()).map_err(|error| error.to_string())?;

    // The check's own headers take precedence over these defaults.
    let host = authority.as_str();
    for (name, value) in [(HOST, host), (USER_AGENT, "chinwag"), (ACCEPT, "*/*"), (CONNECTION, "close")] {
        request.headers_mut().entry(name).or_insert(HeaderValue::from_str(value).map_err(|_| INVALID)?);
    }
    Ok((target, request))
}

/// Parses `HOST:PORT`. Returns `None` for an invalid host or port, and for a user name,
/// which the request would ignore.
fn target(authority: &Authority, default_port: Option<u16>) -> Option<Target> {
    let port = match authority.as_str().strip_prefix(authority.host())? {
        "" => default_port?,
        rest => rest.strip_prefix(':')?.parse::<u16>().ok().filter(|port| *port != 0)?,
    };
    let host = authority.host().trim_matches(['[', ']']);
    Some(match host.parse::<IpAddr>() {
        Ok(ip) => Target::Ip(SocketAddr::new(ip, port)),
        Err(_) => Target::Name(HostAddress { name: host.parse::<HostName>().ok()?, port }),
    })
}

/// Connects to the first of the target's addresses that accepts.
async fn connect(target: Target) -> Result<TcpStream, String> {
    let sockets: Vec<SocketAddr> = match target {
        Target::Ip(socket) => vec![socket],
        Target::Name(host) => {
            let addresses = dns::resolve(&host, dns::LOOKUP_TIMEOUT).await;
            let addresses = addresses.map_err(|why| format!("cannot resolve the host: {why}"))?;
            addresses.iter().filter(|at| at.transport == Transport::Tcp).map(|at| at.socket).collect()
        }
    };
    TcpStream::connect(sockets.as_slice()).await.map_err(|error: io::Error| match error.kind() {
        // The same words on each operating system.
        ErrorKind::ConnectionRefused | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
            error.kind().to_string()
        }
        _ => error.to_string(),
    })
}

/// Returns the head of the response.
async fn send(stream: TcpStream, request: Request<String>) -> Result<Parts, String> {
    let failed = |error: hyper::Error| format!("no HTTP response: {error}");
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake::<_, String>(TokioIo::new(stream)).await.map_err(failed)?;
    // The body is read and dropped, because many servers log an error for a client that closes early.
    let exchange = async move {
        let (head, mut body) = sender.send_request(request).await?.into_parts();
        let _ = timeout(BODY_TIMEOUT, async {
            while let Some(Ok(_)) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {}
        })
        .await;
        Ok::<Parts, hyper::Error>(head)
    };
    // The connection ends with the exchange, and its errors also fail the exchange.
    tokio::join!(exchange, connection).0.map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    fn http(url: &str, timeout_ms: u64) -> Probe {
        let headers = BTreeMap::from([("x-token".to_owned(), vec!["secret".to_owned()])]);
        let url = url.to_owned();
        let body = String::new();
        Probe::Http { url, method: None, headers, body, interval_ms: 1_000, timeout_ms: Some(timeout_ms) }
    }

    fn prepare(probe: &Probe) -> Result<Option<HealthProbe>, String> {
        HealthProbe::new(probe, SocketAddr::from(([127, 0, 0, 1], 0)))
    }

    #[tokio::test]
    async fn an_http_check_follows_the_status_code() {
        for (response, status, output) in [
            ("HTTP/1.1 204 Fine\r\n\r\n", HealthStatus::Passing, "HTTP 204 No Content"),
            ("HTTP/1.0 200 OK\r\n\r\nsecret", HealthStatus::Passing, "HTTP 200 OK"),
            ("HTTP/1.1 429 Slow\r\n\r\n", HealthStatus::Warning, "HTTP 429 Too Many Requests"),
            ("HTTP/1.1 302 Found\r\n\r\n", HealthStatus::Critical, "HTTP 302 Found"),
            ("SSH-2.0-OpenSSH\r\n", HealthStatus::Critical, "no HTTP response"),
            ("", HealthStatus::Critical, "no HTTP response"),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let server = async {
                let mut stream = listener.accept().await.unwrap().0;
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                stream.write_all(response.as_bytes()).await.unwrap();
                String::from_utf8(request).unwrap()
            };

            let probe = prepare(&http(&format!("http://{address}?full=1"), 60_000)).unwrap().unwrap();
            let (request, result) = tokio::join!(server, probe.run());
            assert!(result.0 == status && result.1.starts_with(output), "{response}: {result:?}");
            assert!(request.contains("accept: */*\r\n"), "{request}");
            assert!(request.starts_with("GET /?full=1 HTTP/1.1\r\n"), "{request}");
            assert!(request.contains(&format!("host: {address}\r\n")) && request.contains("x-token: secret"));
        }
    }

    /// Runs a `POST` against a server that sends these responses in turn, and the last one from then on.
    /// Returns the result, and the first line of each request.
    async fn post_to(responses: &[&str]) -> ((HealthStatus, String), Vec<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut probe = http(&format!("http://{}/app/health", listener.local_addr().unwrap()), 60_000);
        let Probe::Http { method, .. } = &mut probe else { unreachable!() };
        *method = Some("POST".into());

        let mut lines = Vec::new();
        let server = async {
            for response in responses.iter().chain(responses[responses.len() - 1..].iter().cycle()) {
                let mut stream = listener.accept().await.unwrap().0;
                let mut request = Vec::new();
                while !request.ends_with(b"\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap());
                }
                lines.push(String::from_utf8(request).unwrap().split(" HTTP/").next().unwrap().to_owned());
                stream.write_all(format!("HTTP/1.1 {response}\r\n\r\n").as_bytes()).await.unwrap();
            }
        };
        let result = tokio::select! {
            result = prepare(&probe).unwrap().unwrap().run() => result,
            () = server => unreachable!("the server has no last response"),
        };
        (result, lines)
    }

    #[tokio::test]
    async fn an_http_check_follows_a_few_redirects_on_its_own_host() {
        let (result, requests) =
            post_to(&["307 X\r\nlocation: ready?a=1", "302 X\r\nlocation: ../ok#top", "200 OK"]).await;
        assert_eq!(result, (HealthStatus::Passing, "HTTP 200 OK".to_owned()));
        assert_eq!(requests, ["POST /app/health", "POST /app/ready?a=1", "GET /ok"]);

        let (result, requests) = post_to(&["301 X\r\nlocation: /again"]).await;
        assert_eq!(result, (HealthStatus::Critical, "stopped after 10 redirects".to_owned()));
        assert_eq!(requests.len(), REQUESTS_MAX);

        for location in ["https://127.0.0.1:1/secret", "//127.0.0.2:1/secret"] {
            let ((status, output), _) = post_to(&[&format!("302 X\r\nlocation: {location}")]).await;
            assert_eq!(status, HealthStatus::Critical);
            assert_eq!(output, "HTTP 302 Found: a check follows no redirect to HTTPS or to another host");
        }
    }

    #[tokio::test]
    async fn a_server_that_accepts_and_hangs_passes_only_a_tcp_check() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let tcp = Probe::Tcp { address: String::new(), interval_ms: 1_000, timeout_ms: Some(60_000) };
        assert_eq!(HealthProbe::new(&tcp, address).unwrap().unwrap().run().await.0, HealthStatus::Passing);
        let (status, output) =
            prepare(&http(&format!("http://{address}/"), 20)).unwrap().unwrap().run().await;
        assert!(status == HealthStatus::Critical && output.starts_with("no answer within"), "{output}");
    }

    #[test]
    fn invalid_urls_and_addresses_are_refused() {
        for url in [
            "",
            "/health",
            "nas:80",
            "https://nas/",
            "http://ada:pw@nas/",
            "http://nas:99999/",
            "http://a b/",
        ] {
            assert!(prepare(&http(url, 1)).is_err(), "{url}");
        }
        for url in ["http://nas", "http://[::1]:80/a?b"] {
            assert!(prepare(&http(url, 1)).is_ok(), "{url}");
        }
        for (address, is_valid) in
            [("", false), ("nas", false), ("nas:0", false), ("nas:1", true), ("[::1]:1", true)]
        {
            let probe = Probe::Tcp { address: address.into(), interval_ms: 1, timeout_ms: None };
            assert_eq!(prepare(&probe).is_ok(), is_valid, "{address}");
        }
    }
}
