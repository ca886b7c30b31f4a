//! Clients of the port can't use up what the socket's clients need.

use super::contract::{FLAGS, UNKNOWN_WRITE};
use chinwag_api::Kind;
use chinwag_base::limits::{API_CONNECTIONS_MAX, API_REQUESTS_BYTES_MAX, WAITS_MAX};
use chinwag_harness::http::{HttpClient, get, read_until, token};
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, add, ensure, eventually, set};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::SocketAddr;
use std::os::unix::net::UnixStream;
use std::time::Duration;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;

const CLIENTS: usize = 1_000;

/// Connects, and sends `bytes`. The daemon closes the connections beyond its limit, so the write may fail.
async fn connect(address: SocketAddr, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let _ = stream.write_all(bytes).await;
    stream
}

/// Checks that the socket serves a watch, `chinwag set` with a wait, and a large read.
async fn assert_socket_works(env: &TestEnv, daemon: &Daemon) {
    let mut watch = UnixStream::connect(daemon.client.socket()).unwrap();
    watch.set_read_timeout(Some(TIMEOUT)).unwrap();
    watch.write_all(&get("/v1/watch?pattern=note")).unwrap();
    let mut lines = BufReader::new(watch).lines().map(Result::unwrap);
    assert!(lines.any(|line| line == "event: ready"));

    let written = env.run("-n alpha set note hello --wait all").await.exits(0);
    eprintln!("`chinwag set` took {:?}", written.took);
    assert!(lines.any(|line| line.contains(r#""value":"hello""#)));
    env.run("-n alpha keys -l").await.exits(0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_socket_answers_while_1000_idle_or_slow_clients_are_on_the_port() {
    chinwag_os::process::raise_open_files_limit();
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let stranger = HttpClient::without_token(&alpha).await;
    let bearer = format!("Authorization: Bearer {}\r\n", token(&env, &alpha, "--write").await);
    let before_kib = alpha.resident_kib().unwrap();

    // The first three have no token. The bodies together exceed the budget for requests.
    let body = "x".repeat(API_REQUESTS_BYTES_MAX / 50);
    let requests = [
        String::new(),
        "GET /v1/keys HTTP/1.1\r\nNever-Ending: ".to_owned(),
        "PUT /v1/keys/k HTTP/1.1\r\nAuthorization: Bearer guess\r\nContent-Length: 9\r\n\r\n".to_owned(),
        format!("GET /v1/watch?current HTTP/1.1\r\n{bearer}\r\n"),
        format!("GET /v1/keys?token={UNKNOWN_WRITE}&timeout_ms=600000 HTTP/1.1\r\n{bearer}\r\n"),
        format!("POST /v1/write HTTP/1.1\r\n{bearer}Content-Length: 8000000\r\n\r\n{body}"),
    ];
    let mut crowd = Vec::new();
    for request in requests.iter().cycle().take(CLIENTS) {
        crowd.push(connect(stranger.address(), request.as_bytes()).await);
    }
    assert_socket_works(&env, &alpha).await;

    // The daemon has closed some of those. Watches stay, and take each remaining connection.
    for _ in 0..API_CONNECTIONS_MAX {
        crowd.push(connect(stranger.address(), requests[3].as_bytes()).await);
    }
    assert_socket_works(&env, &alpha).await;

    let grown_mib = (alpha.peak_resident_kib().unwrap() - before_kib) / 1024;
    eprintln!("the crowd has taken {grown_mib} MiB");
    assert!(grown_mib < 300, "{grown_mib} MiB");

    drop(crowd);
    eventually("the port serves again", async || {
        let mut stream = connect(stranger.address(), b"GET /healthz HTTP/1.0\r\n\r\n").await;
        let mut response = String::new();
        let _ = tokio::io::AsyncReadExt::read_to_string(&mut stream, &mut response).await;
        ensure(response.starts_with("HTTP/1.0 200"), || response)
    })
    .await;
}

/// The processor time that the daemon has used, in hundredths of a second.
fn processor_ticks(daemon: &Daemon) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", daemon.pid())).unwrap();
    let (_name, fields) = stat.rsplit_once(") ").unwrap();
    // These fields are `utime` and `stime`.
    fields.split(' ').skip(11).take(2).map(|ticks| ticks.parse::<u64>().unwrap()).sum()
}

#[tokio::test]
#[ignore = "slow"]
async fn watches_that_wait_for_memory_leave_the_daemon_idle() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let reader = HttpClient::without_token(&alpha).await.with_bearer(&token(&env, &alpha, "").await);
    // The set has 8 MB, which is more than the kernel buffers for a connection. So eight watches that don't
    // read use up the budget.
    for write in 0..20 {
        let elements: Vec<String> = (0..100).map(|n| format!("{write:02}{n:04000}")).collect();
        let elements: Vec<&str> = elements.iter().map(String::as_str).collect();
        alpha.write(vec![add("large", &elements)]).await.unwrap();
    }

    let mut crowd = Vec::new();
    for _ in 0..200 {
        let mut watch = reader.start("GET /v1/watch?current", "").await;
        read_until(&mut watch, "200 OK").await;
        crowd.push(watch);
    }
    let mut last = reader.start("GET /v1/watch?current", "").await;
    eventually("the daemon is idle", async || {
        let before = processor_ticks(&alpha);
        tokio::time::sleep(Duration::from_secs(2)).await;
        let ticks = processor_ticks(&alpha) - before;
        eprintln!("the daemon has used {ticks} ticks in 2 s");
        ensure(ticks <= 10, || format!("it has used {ticks} ticks"))
    })
    .await;
    assert_socket_works(&env, &alpha).await;

    drop(crowd);
    read_until(&mut last, "event: cell").await;
}

/// A request that waits stays in the node for up to a second after its client has disconnected. So without a
/// bound, a client that reconnects quickly could have more of them than the port has connections.
#[tokio::test]
async fn abandoned_reads_of_the_port_fill_only_the_ports_share() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let reader = HttpClient::without_token(&alpha).await.with_bearer(&token(&env, &alpha, "").await);
    let waiting = |timeout_ms| format!("/v1/keys?token={UNKNOWN_WRITE}&timeout_ms={timeout_ms}");

    // The client keeps most of the connections, and abandons each further read.
    let mut kept = Vec::new();
    let mut sent = 0;
    let refusal = loop {
        for _ in 0..50 {
            kept.push(reader.start(&format!("GET {}", waiting(600_000)), "").await);
        }
        sent += 50;
        let probe = reader.get(&waiting(1)).await;
        if probe.error() != (504, Kind::Timeout) {
            break probe;
        }
        kept.truncate(API_CONNECTIONS_MAX - 128);
        assert!(sent < WAITS_MAX, "the port is never busy");
    };
    assert!(refusal.error() == (503, Kind::Busy) && refusal.body.contains("of this port"), "{refusal:?}");

    alpha.write(vec![set("k", "v")]).await.unwrap();
    let response = chinwag_harness::http::send_request(alpha.client.socket(), &get(&waiting(1)));
    assert!(response.contains(r#""kind":"timeout""#), "the socket's read may still wait: {response}");
}

#[tokio::test]
async fn watches_that_stop_reading_amid_many_changes_hold_up_no_other_watch() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let reader = HttpClient::without_token(&alpha).await.with_bearer(&token(&env, &alpha, "").await);
    let mut stalled = Vec::new();
    for _ in 0..8 {
        let mut watch = reader.start("GET /v1/watch?current&pattern=bulk/", "").await;
        read_until(&mut watch, "event: ready").await;
        stalled.push(watch);
    }
    // This is more than the kernel buffers for a connection.
    let value = "v".repeat(2_000);
    for batch in 0..100 {
        alpha.write((0..40).map(|n| set(format!("bulk/{batch}/{n}"), &value)).collect()).await.unwrap();
    }
    for _ in 0..8 {
        stalled.push(reader.start("GET /v1/watch?current&pattern=bulk/", "").await);
    }

    let mut watch = reader.start("GET /v1/watch?current&pattern=theme", "").await;
    read_until(&mut watch, "event: ready").await;
    alpha.write(vec![set("theme", "light")]).await.unwrap();
    read_until(&mut watch, "light").await;
}
