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
use hyper::header::{ACCEPT, CONNECTION, HOST, HeaderValue, USER_AGENT};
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

/// The time for the body of a response, which doesn't affect the status.
const BODY_TIMEOUT: Duration = Duration::from_millis(100);

/// A connection to open, and the request to send on it.
pub struct HealthProbe {
    target: Target,
    request: Option<Request<String>>,
    timeout: Duration,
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
        let (target, request, timeout_ms) = match probe {
            Probe::Ttl { .. } => return Ok(None),
            Probe::Tcp { address, timeout_ms, .. } if address.is_empty() => {
                if service.port() == 0 {
                    return Err("a TCP check needs the service's port".into());
                }
                (Target::Ip(service), None, timeout_ms)
            }
            Probe::Tcp { address, timeout_ms, .. } => {
                let target = address.parse::<Authority>().ok().and_then(|address| target(&address, None));
                (target.ok_or("the address of a TCP check is HOST:PORT")?, None, timeout_ms)
            }
            Probe::Http { url, method, headers, body, timeout_ms, .. } => {
                let (target, request) = http_request(url, method.as_deref().unwrap_or("GET"), headers, body)?;
                (target, Some(request), timeout_ms)
            }
        };
        let timeout = Duration::from_millis(timeout_ms.unwrap_or(CHECK_TIMEOUT_MS));
        Ok(Some(HealthProbe { target, request, timeout }))
    }

    /// Returns the status and the output.
    pub async fn run(self) -> (HealthStatus, String) {
        let HealthProbe { target, request, timeout: limit } = self;
        let probe = async move {
            let stream = connect(target).await?;
            match request {
                Some(request) => send(stream, request).await,
                None => Ok((HealthStatus::Passing, "connection opened".to_owned())),
            }
        };
        match timeout(limit, probe).await {
            Ok(result) => result.unwrap_or_else(|why| (HealthStatus::Critical, why)),
            Err(_) => (HealthStatus::Critical, format!("no answer within {}", human::duration(limit))),
        }
    }
}

fn http_request(
    url: &str,
    method: &str,
    headers: &BTreeMap<String, Vec<String>>,
    body: &str,
) -> Result<(Target, Request<String>), String> {
    const INVALID: &str = "the URL of an HTTP check is http://HOST[:PORT]/PATH";
    let url: Uri = url.parse().map_err(|_| INVALID)?;
    let authority = match (url.scheme_str(), url.authority()) {
        (Some("http"), Some(authority)) => authority,
        (Some("https"), _) => return Err("checks can't use HTTPS; use HTTP or TCP".into()),
        _ => return Err(INVALID.into()),
    };
    let target = target(authority, Some(80)).ok_or(INVALID)?;

    let query = url.query().map(|query| format!("?{query}")).unwrap_or_default();
    let mut request = Request::builder().method(method).uri(format!("{}{query}", url.path()));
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

async fn send(stream: TcpStream, request: Request<String>) -> Result<(HealthStatus, String), String> {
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
        Ok::<StatusCode, hyper::Error>(head.status)
    };
    // The connection ends with the exchange, and its errors also fail the exchange.
    let code = tokio::join!(exchange, connection).0.map_err(failed)?;
    let status = match code {
        _ if code.is_success() => HealthStatus::Passing,
        StatusCode::TOO_MANY_REQUESTS => HealthStatus::Warning,
        _ => HealthStatus::Critical,
    };
    Ok((status, format!("HTTP {} {}", code.as_u16(), code.canonical_reason().unwrap_or_default())))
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
            ("HTTP/1.1 302 Found\r\nlocation: /\r\n\r\n", HealthStatus::Critical, "HTTP 302 Found"),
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
