//! Access ends with the token or with the membership, also for a request that has begun before.

use super::contract::{FLAGS, UNKNOWN_WRITE};
use chinwag_api::Kind;
use chinwag_harness::http::{HttpClient, Response, read_until, token};
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, del, ensure, eventually, set};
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
    alpha.write(vec![set("password", "rotated")]).await.unwrap();
    let keep_writing = async {
        loop {
            alpha.write(vec![set("busy", "1")]).await.unwrap();
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        rest = rest_of(watch) => assert!(!rest.contains("rotated"), "{rest}"),
        () = keep_writing => {}
    }
    assert_eq!(Response::read(waiting).await.error(), (401, Kind::Unauthorized));
    assert_eq!(Response::read(blocking).await.status, 403);
}

#[tokio::test]
async fn a_renewal_ends_stalled_uploads_idle_watches_and_writes_that_wait() {
    let env = TestEnv::new();
    let [alpha, mut beta] = env.overlay_with(["alpha", "beta"], &FLAGS).await;
    beta.shut_down().await;
    let old = client(&env, &alpha, "--write").await;
    let mut watch = old.start("GET /v1/watch?pattern=waiting", "").await;
    read_until(&mut watch, "event: ready").await;
    let mut writes = vec![old.start("PUT /v1/keys/waiting?wait=all&timeout_ms=600000", "v").await];
    read_until(&mut watch, "event: change").await;
    for line in ["PUT /v1/keys/k", "POST /v1/write", "PUT /v1/kv/k", "PUT /v1/agent/service/register"] {
        let mut upload = old.with_header("Expect: 100-continue").start_partly(line, "", 1).await;
        read_until(&mut upload, "100 Continue\r\n\r\n").await;
        writes.push(upload);
    }

    client(&env, &alpha, "--renew").await;
    for write in writes {
        let response = Response::read(write).await;
        assert!(response.body.contains("not the daemon's write token"), "{response:?}");
    }
    rest_of(watch).await;
}

#[tokio::test]
async fn a_new_token_resumes_no_watch_from_before_it() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let resume = async |client: &HttpClient, position: &str| {
        let mut watch = client.start(&format!("GET /v1/watch?position={position}"), "").await;
        read_until(&mut watch, "event: ready").await
    };

    // The first token is as new as a renewed one.
    for (flags, secret) in [("", "hunter2"), ("--renew", "hunter3")] {
        let printed = env.run("watch --json --count 1");
        let keep_writing = async {
            loop {
                alpha.write(vec![set("other", "1")]).await.unwrap();
                tokio::time::sleep(std::time::Duration::from_millis(50)).await;
            }
        };
        let printed = tokio::select! {
            printed = printed => printed.exits(0).out,
            () = keep_writing => unreachable!(),
        };
        let ready: serde_json::Value = serde_json::from_str(printed.lines().next().unwrap()).unwrap();
        let before = ready["position"].as_str().unwrap();
        alpha.write(vec![set("password", secret)]).await.unwrap();
        alpha.write(vec![del("password")]).await.unwrap();

        let new = client(&env, &alpha, flags).await;
        let resumed = resume(&new, before).await;
        assert!(resumed.contains("event: reset") && !resumed.contains(secret), "{resumed}");
        let on_socket = env.run(&format!("watch password --position {before} --count 1")).await.exits(0);
        assert!(on_socket.out.contains(secret), "{on_socket:?}");

        // A position of the token itself still resumes.
        let ready = read_until(&mut new.start("GET /v1/watch", "").await, "\n\n").await;
        let own = ready.lines().find_map(|line| line.strip_prefix("id: ")).unwrap();
        alpha.write(vec![set("missed", "1")]).await.unwrap();
        let resumed = resume(&new, own).await;
        assert!(resumed.contains("missed") && !resumed.contains("event: reset"), "{resumed}");
    }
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
