//! Access ends with the token or with the membership, also for a request that has begun before.

use super::contract::{FLAGS, UNKNOWN_WRITE};
use chinwag_api::Kind;
use chinwag_harness::http::{HttpClient, Response, read_until, token};
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, ensure, eventually, set};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

async fn client(env: &TestEnv, daemon: &Daemon, token_flags: &str) -> HttpClient {
    HttpClient::without_token(daemon).await.with_bearer(&token(env, daemon, token_flags).await)
}

async fn open_watch(client: &HttpClient) -> TcpStream {
    let mut watch = client.start("GET /v1/watch", "").await;
    read_until(&mut watch, "event: ready").await;
    watch
}

/// Waits until the daemon ends a watch, and returns the rest of it.
async fn rest_of(mut watch: TcpStream) -> String {
    let mut rest = String::new();
    tokio::time::timeout(TIMEOUT, watch.read_to_string(&mut rest)).await.expect("the watch ends").unwrap();
    rest
}

#[tokio::test]
async fn a_renewal_in_a_directory_without_a_daemon_reports_no_success() {
    let env = TestEnv::new();
    env.run("config token --renew --data typo").await.exits(2).assert_stderr("typo has no tokens to replace");
    assert!(!env.path().join("typo").exists());

    env.run("config token --data new").await.exits(0).assert_stderr("new, which has no overlay yet");
    env.run("config token --renew --data new").await.exits(0).assert_stderr("were replaced");
}

#[tokio::test]
async fn a_renewal_ends_watches_waiting_reads_and_slow_writes() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let old = client(&env, &alpha, "--write").await;
    let watch = open_watch(&old).await;
    let waiting = old.start(&format!("GET /v1/keys?token={UNKNOWN_WRITE}&timeout_ms=600000"), "").await;
    let blocking = old.watch("/v1/kv/quiet?raw", old.get("/v1/kv/quiet?raw").await.index()).await;
    let mut slow_writes = Vec::new();
    for line in ["PUT /v1/keys/late", "PUT /v1/kv/late"] {
        let mut write = old.with_header("Expect: 100-continue").start_partly(line, "", 1).await;
        // The daemon asks for the body once it has accepted the token.
        read_until(&mut write, "100 Continue\r\n\r\n").await;
        slow_writes.push(write);
    }

    let renewed = client(&env, &alpha, "--renew").await;
    for mut write in slow_writes {
        // On a busy machine, the periodic check may have closed the connection.
        let _ = write.write_all(b"v").await;
        let response = Response::read(write).await;
        assert!(response.body.contains("not the daemon's write token"), "{response:?}");
    }
    assert_eq!(renewed.get("/v1/keys/late").await.error(), (404, Kind::NoSuchKey));

    // A watch that is never idle must check its token too.
    let keep_writing = async {
        loop {
            alpha.write(vec![set("busy", "1")]).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        _ = rest_of(watch) => {}
        () = keep_writing => {}
    }
    assert_eq!(Response::read(waiting).await.error(), (401, Kind::Unauthorized));
    assert_eq!(Response::read(blocking).await.status, 403);
}

#[tokio::test]
async fn a_watch_on_the_port_ends_with_an_eviction_and_with_a_leave() {
    let env = TestEnv::new();
    let [_alpha, beta, gamma] = env.overlay_with(["alpha", "beta", "gamma"], &FLAGS).await;
    let at_beta = client(&env, &beta, "--write").await;
    let of_evicted = open_watch(&at_beta).await;
    let of_leaver = open_watch(&client(&env, &gamma, "").await).await;

    env.run("-n gamma leave").await.exits(0);
    rest_of(of_leaver).await;
    env.run("-n alpha evict beta --yes").await.exits(0);
    rest_of(of_evicted).await;
    for line in ["GET /v1/keys", "GET /v1/keys?values", "GET /v1/watch", "GET /v1/members", "PUT /v1/keys/k"]
    {
        assert_eq!(at_beta.send(line, "").await.error(), (403, Kind::NotMember), "{line}");
    }
}

#[tokio::test]
async fn tokens_of_an_evicted_machine_are_refused_after_it_joins_or_founds_an_overlay() {
    let env = TestEnv::new();
    let [alpha, beta, gamma] = env.overlay_with(["alpha", "beta", "gamma"], &FLAGS).await;
    alpha.write_everywhere(vec![set("old", "of the first overlay")]).await;

    for daemon in [&beta, &gamma] {
        let name = &daemon.name;
        let old = client(&env, daemon, "--write").await;
        let mut watch = old.start("GET /v1/watch", "").await;
        let ready = read_until(&mut watch, "\n\n").await;
        let position = ready.lines().find_map(|line| line.strip_prefix("id: ")).unwrap();
        env.run(&format!("-n alpha evict {name} --yes")).await.exits(0);
        eventually("the daemon knows of its eviction", async || {
            ensure(old.status("/v1/keys").await == 403, || "it still answers".to_owned())
        })
        .await;

        // A thief keeps asking, also while the daemon replaces its node.
        let keep_asking = async |target: &str| {
            loop {
                let response = old.get(target).await;
                assert_ne!(response.status, 200, "{response:?}");
            }
        };
        let command = match name.as_str() {
            "beta" => format!("-n beta join {}", alpha.invite().await),
            _ => "-n gamma init work".to_owned(),
        };
        tokio::select! {
            begun = env.run(&command) => drop(begun.exits(0)),
            () = keep_asking("/v1/keys") => {}
            () = keep_asking("/v1/kv/?keys") => {}
        }

        daemon.write(vec![set("password", "hunter2")]).await.unwrap();
        assert!(!rest_of(watch).await.contains("hunter2"));
        assert_eq!(old.get("/v1/keys/password").await.error(), (401, Kind::Unauthorized));
        assert_eq!(old.status("/v1/kv/password").await, 403);

        let new = client(&env, daemon, "").await;
        assert_eq!(new.get("/v1/keys/password").await.body, "hunter2");
        // A mirror that resumed would keep the keys of the earlier membership.
        let mut resumed = new.start(&format!("GET /v1/watch?position={position}"), "").await;
        assert!(read_until(&mut resumed, "event: ready").await.contains("event: reset"));
    }
}

#[tokio::test]
async fn a_secret_that_cannot_be_read_is_no_revocation() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let reader = client(&env, &alpha, "").await;
    let secret = alpha.data.join("http.key");
    let aside = env.path().join("http.key");
    std::fs::rename(&secret, &aside).unwrap();
    std::fs::create_dir(&secret).unwrap();

    assert_eq!(reader.get("/v1/keys").await.error(), (503, Kind::Busy));
    assert_eq!(reader.status("/v1/kv/?keys").await, 503);

    std::fs::remove_dir(&secret).unwrap();
    std::fs::rename(&aside, &secret).unwrap();
    assert_eq!(reader.status("/v1/keys").await, 200);
}
