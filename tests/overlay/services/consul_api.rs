//! The server of `--http`: access, Consul's API, and blocking queries.

use chinwag_base::limits::HTTP_PARAMETERS_MAX;
use chinwag_harness::http::{HttpClient, Response, token};
use chinwag_harness::{TIMEOUT, TestEnv, add, ensure, eventually, incr, set, wait_converged};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpStream, UdpSocket};
use tokio::task::JoinSet;

const FLAGS: [&str; 4] = ["--listen", "127.0.0.1:0", "--http", "0"];

#[tokio::test]
async fn keys_need_a_token_and_no_token_can_invite_evict_or_run_a_command() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    alpha.write(vec![set("password", "hunter2")]).await.unwrap();
    let stranger = HttpClient::without_token(&alpha).await;
    for target in ["/", "/healthz", "/readyz", "/metrics", "/sd/prometheus", "/v1/catalog/nodes"] {
        let response = stranger.get(target).await;
        assert!(
            response.status == 200 && !response.head.contains("access-control"),
            "{target}: {response:?}"
        );
    }
    let zeros = format!("/v1/kv/password?token={}", "0".repeat(64));
    for target in
        ["/v1/kv/password", "/v1/kv/?recurse", "/v1/kv?keys", "/v1/kv/password?token=", zeros.as_str()]
    {
        assert_eq!(stranger.get(target).await.status, 403, "{target}");
    }
    for target in [
        "/v1/%6bv/password",
        "//v1/kv/password",
        "/v1/agent/../kv/password",
        "/v1/%6beys/password",
        "//v1/keys?values",
    ] {
        assert_eq!(stranger.get(target).await.status, 501, "{target}");
    }
    let rebound = HttpClient::new(stranger.address()).with_header("Host: evil.example");
    let refused = rebound.get("/v1/catalog/nodes").await;
    assert!(refused.status == 403 && refused.body.contains("its header Host"), "{refused:?}");
    assert!(!rebound.get("/v1/kv/password").await.body.contains("Host"), "keys need a token with any host");

    let read_token = token(&env, &alpha, "").await;
    let reader = rebound.with_header(&format!("Authorization: Bearer {read_token}"));
    let raw = reader.get("/v1/kv/password?raw").await;
    assert!(
        raw.body == "hunter2" && raw.head.contains("text/plain") && raw.head.contains("nosniff"),
        "{raw:?}"
    );
    assert_eq!(stranger.get(&format!("/v1/kv/password?token={read_token}")).await.status, 200);
    for line in ["PUT /v1/kv/password", "DELETE /v1/kv/?recurse", "PUT /v1/agent/service/deregister/web"] {
        for client in [&stranger, &reader] {
            assert_eq!(client.send(line, "").await.status, 403, "{line}");
        }
    }

    let writer = HttpClient::with_write_token(&env, &alpha).await;
    for line in ["POST /v1/invite", "POST /v1/evict", "POST /v1/stop", "PUT /v1/agent/force-leave/alpha"] {
        assert_eq!(writer.send(line, "{}").await.status, 501, "{line}");
    }
    let script = json!({ "Name": "web", "Check": { "Args": ["touch", "ran"], "Interval": "1s" } });
    assert_eq!(writer.send("PUT /v1/agent/service/register", &script.to_string()).await.status, 501);
    assert_eq!(writer.get("/v1/agent/services").await.json(), json!({}));

    let waiting = reader.watch("/v1/kv/password?raw", raw.index()).await;
    let renewed = token(&env, &alpha, "--renew").await;
    alpha.write(vec![set("password", "changed")]).await.unwrap();
    assert_eq!(Response::read(waiting).await.status, 403, "a query that began before the renewal");
    assert_eq!(writer.get("/v1/kv/password").await.status, 403);
    assert_eq!(stranger.get(&format!("/v1/kv/password?raw&token={renewed}")).await.body, "changed");

    let misencoded = stranger.get(&format!("/v1/catalog/nodes?token%3D{renewed}")).await;
    assert!(misencoded.status == 501 && misencoded.body.starts_with("?token: "), "{misencoded:?}");
    assert_eq!(stranger.get(&format!("/v1/acl/info/{renewed}")).await.status, 501);
    eventually("the last request is logged", async || {
        ensure(alpha.log().contains(r#""call":"GET /v1/acl""#), || "no such api.call".to_owned())
    })
    .await;
    assert!(!alpha.log().contains(&read_token) && !alpha.log().contains(&renewed));
}

#[tokio::test]
async fn a_request_with_too_many_parameters_is_refused_before_its_token_is_read() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let stranger = HttpClient::without_token(&alpha).await;
    let most = ["tag=a"; HTTP_PARAMETERS_MAX].join("&");
    assert_eq!(stranger.get(&format!("/v1/health/service/web?{most}")).await.status, 200);
    for path in ["/v1/health/service/web", "/v1/kv/password", "/metrics"] {
        assert_eq!(stranger.get(&format!("{path}?{most}&index=1")).await.status, 414, "{path}");
    }
}

#[tokio::test]
async fn tokens_from_before_a_leave_are_refused_in_the_next_overlay() {
    let env = TestEnv::new();
    let [mut alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let mut old_tokens = Vec::new();
    for flags in ["", "--write"] {
        let token = token(&env, &alpha, flags).await;
        let client = HttpClient::without_token(&alpha).await;
        assert_eq!(client.status(&format!("/v1/kv/password?token={token}")).await, 404);
        old_tokens.push(token);
    }

    let (left, _) = tokio::join!(env.run("-n alpha leave"), alpha.wait_exit());
    left.exits(0);
    alpha.restart().await;
    env.run("-n alpha init work").await.exits(0);
    alpha.write(vec![set("password", "hunter2")]).await.unwrap();

    let client = HttpClient::without_token(&alpha).await;
    for token in old_tokens {
        assert_eq!(client.status(&format!("/v1/kv/password?token={token}")).await, 403);
    }
    let writer = HttpClient::with_write_token(&env, &alpha).await;
    assert_eq!(writer.get("/v1/kv/password?raw").await.body, "hunter2");
}

#[tokio::test]
async fn a_list_of_folders_skips_only_the_keys_inside_of_them() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let client = HttpClient::with_write_token(&env, &alpha).await;
    // The first page ends in the folder `a/`, and the second at `b0999`, which is a prefix of the next key.
    let in_folder = (0..1_500).map(|n| format!("a/{n}"));
    let plain = Vec::from_iter((0..1_000).map(|n| format!("b{n:04}")).chain(["b0999x".to_owned()]));
    let writes =
        Vec::from_iter(in_folder.chain(plain.clone()).chain(["c/1".to_owned()]).map(|key| set(key, "v")));
    for batch in writes.chunks(1_000) {
        alpha.write(batch.to_vec()).await.unwrap();
    }
    let expected = [vec!["a/".to_owned()], plain, vec!["c/".to_owned()]].concat();
    assert_eq!(client.get("/v1/kv/?keys&separator=/").await.json(), json!(expected));
}

#[tokio::test]
async fn keys_are_read_written_and_listed_and_bad_requests_change_nothing() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let client = HttpClient::with_write_token(&env, &alpha).await;
    client.put("/v1/agent/service/register", r#"{"Name":"web"}"#).await;
    assert_eq!(client.get("/v1/kv/?keys").await.json(), json!([]), "services are not listed as keys");
    assert_eq!(client.get("/v1/kv/_services/?recurse").await.status, 404);

    assert_eq!(client.send("PUT /v1/kv/app/a%20b", "blue").await.body, "true");
    client.put("/v1/kv/app/", "").await;
    alpha.write(vec![incr("app/n/1", 3), add("app/n/2", &["x"])]).await.unwrap();
    let one = client.get("/v1/kv/app/a%20b").await;
    let pair = json!({
        "LockIndex": 0, "Key": "app/a b", "Flags": 0, "Value": "Ymx1ZQ==", "CreateIndex": 1, "ModifyIndex": one.index(),
    });
    assert_eq!(one.json(), json!([pair]));
    let before = client.get("/v1/kv/app?recurse").await;
    assert_eq!(before.column("/Value"), json!([null, "Ymx1ZQ==", "Mw==", "WyJ4Il0="]));
    assert_eq!(client.get("/v1/kv/app/?keys&separator=/").await.json(), json!(["app/", "app/a b", "app/n/"]));

    for (line, body, status) in [
        ("PUT /v1/kv/app/n/1", "4", 409),
        ("PUT /v1/kv/app/large", "x".repeat(65 * 1024).as_str(), 413),
        ("PUT /v1/kv/app/%0a", "", 400),
        ("PUT /v1/kv/_services/x", "", 400),
        ("PUT /v1/kv/app/new?cas=0", "", 501),
        ("DELETE /v1/kv/app/?cas=1", "", 501),
        ("PUT /v1/kv/app/new?dc=other", "", 501),
        ("PUT /v1/agent/service/register", "[".repeat(1_000).as_str(), 400),
        ("PUT /v1/kv/app/new HTTP/1.1\r\nContent-Length: x\r\nX:", "", 400),
        ("\0\u{1}", "", 400),
    ] {
        let response = client.send(line, body).await;
        assert_eq!(response.status, status, "{line}: {response:?}");
    }
    for header in ["If-Match: \"1\"", "If-None-Match: *"] {
        for line in
            ["PUT /v1/kv/app/new", "DELETE /v1/kv/app/?recurse", "PUT /v1/agent/service/deregister/web"]
        {
            let refused = client.with_header(header).send(line, "").await;
            assert!(refused.status == 501 && refused.body.starts_with("If-"), "{line}: {refused:?}");
        }
    }
    assert_eq!(client.get("/v1/kv/app?recurse&dc=home").await.body, before.body);
    let lock = client.send("PUT /v1/session/create", "").await;
    assert!(lock.status == 501 && lock.body.contains("no sessions or locks"), "{lock:?}");
    let refused = alpha.wait_for_events("consul.refused", 3).await;
    assert_eq!(refused[0].field("what"), "?cas");
    assert_eq!(refused[1].field("what"), "dc=other", "the second `cas` is not logged");

    // More keys than one page and one write have.
    alpha.write((0..1_010).map(|n| set(format!("many/{n}"), "")).collect()).await.unwrap();
    for list in ["keys", "recurse"] {
        assert_eq!(client.get(&format!("/v1/kv/many/?{list}")).await.json().as_array().unwrap().len(), 1_010);
    }
    assert_eq!(client.send("DELETE /v1/kv/?recurse", "").await.body, "true");
    assert_eq!(client.get("/v1/kv/?keys").await.json(), json!([]));
    assert_eq!(client.get("/v1/catalog/services").await.json(), json!({ "web": [] }));
    assert!(alpha.status().await.healthy);
}

#[tokio::test]
async fn the_delete_of_a_prefix_has_one_undo_for_all_its_keys() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let client = HttpClient::with_write_token(&env, &alpha).await;
    // More keys than one page and one write have.
    alpha.write((0..1_010).map(|n| set(format!("app/{n}"), &format!("v{n}"))).collect()).await.unwrap();
    alpha.write(vec![incr("app/n", 3), add("app/s", &["x"]), set("other", "v")]).await.unwrap();
    let before = client.get("/v1/kv/app/?recurse").await;

    for line in ["DELETE /v1/kv/other", "DELETE /v1/kv/none/?recurse", "DELETE /v1/kv/app/?recurse"] {
        assert_eq!(client.send(line, "").await.body, "true");
    }
    assert_eq!(client.get("/v1/kv/?keys").await.json(), json!([]));

    let listed = env.run("data snapshots --json").await.exits(0).json();
    let [delete] = &listed["deletes"].as_array().unwrap()[..] else { panic!("{listed}") };
    assert_eq!(delete["keys"], 1_012);
    let (_, arguments) = delete["undo"].as_str().unwrap().split_once("data import").unwrap();
    env.run(&format!("data import{arguments}")).await.exits(0);
    let after = client.get("/v1/kv/?recurse").await;
    for column in ["/Key", "/Value"] {
        assert_eq!(after.column(column), before.column(column));
    }
}

/// The right values are those of Consul 1.7.3.
#[tokio::test]
async fn a_request_gets_the_answer_of_consul_or_is_refused() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let client = HttpClient::with_write_token(&env, &alpha).await;
    let web = json!({ "Name": "web", "Tags": ["blue"], "Weights": { "Passing": 5 } });
    client.put("/v1/agent/service/register", &web.to_string()).await;
    let weights = client.get("/v1/health/service/web?tag=blue").await.column("/Service/Weights");
    assert_eq!(weights, json!([{ "Passing": 5, "Warning": 0 }]));
    for target in ["health/service/web?tag=", "catalog/service/web?tag=blue&tag", "catalog/nodes?node-meta="]
    {
        assert_eq!(client.get(&format!("/v1/{target}")).await.json(), json!([]), "{target}");
    }

    assert_eq!(client.send("PUT /v1/kv//k", "v").await.status, 400);
    for (header, status) in [
        ("X-Consul-Namespace: other", 501),
        ("X-Consul-Partition: other", 501),
        ("Content-Range: bytes 5-5/10", 400),
        ("Content-Encoding: gzip", 400),
    ] {
        let refused = client.with_header(header).send("PUT /v1/kv/k", "v").await;
        let name = header.split(':').next().unwrap();
        assert!(refused.status == status && refused.body.contains(name), "{refused:?}");
    }
    assert_eq!(client.with_header("X-Consul-Namespace: default").get("/v1/kv/?keys").await.json(), json!([]));
}

#[tokio::test]
async fn a_watch_ends_only_for_its_own_keys_and_continues_after_a_restart_and_at_another_daemon() {
    let env = TestEnv::new();
    let [mut alpha, beta] = env.overlay_with(["alpha", "beta"], &FLAGS).await;
    let at_alpha = HttpClient::with_write_token(&env, &alpha).await;
    let at_beta = HttpClient::with_write_token(&env, &beta).await;
    let key = "/v1/kv/app/colour?raw";
    let prefix = "/v1/kv/app/?recurse";
    let missing = at_alpha.get(key).await;
    assert_eq!((missing.status, missing.body.as_str()), (404, ""));
    let of_key = at_alpha.watch(key, missing.index()).await;
    let of_prefix = at_alpha.watch(prefix, at_alpha.get(prefix).await.index()).await;

    beta.write_everywhere(vec![set("app", "1"), set("other/colour", "2")]).await;
    at_alpha.put("/v1/agent/service/register", r#"{"Name":"web"}"#).await;
    let timed_out = at_alpha.get(&format!("{key}&index={}&wait=20ms", missing.index())).await;
    assert_eq!((timed_out.status, timed_out.index()), (404, missing.index()));
    at_beta.put("/v1/kv/app/colour", "blue").await;
    let blue = Response::read(of_key).await;
    assert!(blue.body == "blue" && blue.index() > missing.index(), "{blue:?}");
    assert_eq!(Response::read(of_prefix).await.column("/Key"), json!(["app/colour"]));

    alpha.kill_9();
    alpha.restart().await;
    let at_alpha = HttpClient::with_write_token(&env, &alpha).await;
    at_alpha.wait_ready().await;
    let watches = [at_alpha.watch(key, blue.index()).await, at_beta.watch(key, blue.index()).await];
    wait_converged(&[&alpha, &beta]).await;
    at_alpha.put("/v1/kv/app/colour", "red").await;
    for watch in watches {
        let red = Response::read(watch).await;
        assert!(red.body == "red" && red.index() > blue.index(), "{red:?}");
    }

    let expiring = env.run("-n alpha set app/owner alpha --ephemeral --wait all").await;
    expiring.exits(0);
    let owner = at_beta.get("/v1/kv/app/owner?raw").await;
    assert_eq!(owner.body, "alpha");
    let watch = at_beta.watch("/v1/kv/app/owner?raw", owner.index()).await;
    alpha.terminate();
    assert_eq!(Response::read(watch).await.status, 404, "an ephemeral value ends without a write");
}

#[tokio::test]
async fn a_service_is_found_at_another_member_until_its_member_dies() {
    let env = TestEnv::new();
    let [alpha, mut beta] =
        env.overlay_with(["alpha", "beta"], &[&FLAGS[..], &["--tags", "zone=a"]].concat()).await;
    let at_alpha = HttpClient::without_token(&alpha).await;
    let at_beta = HttpClient::with_write_token(&env, &beta).await;
    let passing = "/v1/health/service/web?passing";
    let none = at_alpha.get(passing).await;
    assert_eq!(none.json(), json!([]));
    let watch = at_alpha.watch(passing, none.index()).await;
    let web = json!({
        "name": "web", "id": "web:1", "port": 8080, "tags": ["a", "b"], "check": { "ttl": "1h" },
        "meta": { "metrics-path": "/m" },
    });
    at_beta.put("/v1/agent/service/register", &web.to_string()).await;
    assert_eq!(at_beta.get("/v1/health/state/critical").await.column("/CheckID"), json!(["service:web:1"]));
    at_beta.put("/v1/agent/check/pass/service:web:1?note=fine", "").await;

    let found = Response::read(watch).await;
    let entry = &found.json()[0];
    let found_at = [&entry["Node"]["Node"], &entry["Service"]["Address"], &entry["Service"]["Port"]];
    assert_eq!(json!(found_at), json!(["beta", "127.0.0.1", 8080]));
    assert_eq!(
        json!([entry["Checks"][0]["CheckID"], entry["Checks"][1]["Output"]]),
        json!(["serfHealth", "fine"])
    );
    for (query, expected) in [
        ("tag=a&tag=b&node-meta=zone:a", json!(["web:1"])),
        ("tag=a&tag=c", json!([])),
        ("node-meta=zone:b", json!([])),
    ] {
        assert_eq!(
            at_alpha.get(&format!("/v1/catalog/service/web?{query}")).await.column("/ServiceID"),
            expected
        );
    }
    assert_eq!(at_alpha.get("/v1/catalog/node/beta").await.json()["Services"]["web:1"]["Service"], "web");
    assert_eq!(at_alpha.get("/v1/catalog/node/gamma").await.json(), Value::Null);
    assert_eq!(at_alpha.get("/v1/agent/self").await.json()["Config"]["Datacenter"], "home");
    assert_eq!(at_alpha.get("/v1/agent/service/web:1").await.status, 404, "it is registered at beta");

    at_beta.put("/v1/agent/service/maintenance/web:1?enable=true&reason=upgrade", "").await;
    assert_eq!(
        at_beta.get("/v1/agent/checks").await.json()["_service_maintenance:web:1"]["Notes"],
        "upgrade"
    );
    assert_eq!(Response::read(at_alpha.watch(passing, found.index()).await).await.json(), json!([]));
    at_beta.put("/v1/agent/service/maintenance/web:1?enable=false", "").await;
    let again = Response::read(at_alpha.watch(passing, none.index()).await).await;
    assert_eq!(again.body, found.body);

    let watch = at_alpha.watch(passing, again.index()).await;
    beta.kill_9();
    assert_eq!(Response::read(watch).await.json(), json!([]));
    assert_eq!(at_alpha.get("/v1/agent/members").await.column("/Status"), json!([1, 4]));
    let labels = json!({
        "service": "web", "member": "beta",
        "__meta_consul_tags": ",a,b,", "__meta_consul_service_metadata_metrics_path": "/m",
    });
    let target = json!({ "targets": ["127.0.0.1:8080"], "labels": labels });
    assert_eq!(at_alpha.get("/sd/prometheus").await.json(), json!([target]));
}

#[tokio::test]
async fn a_daemon_answers_503_while_it_starts_and_after_its_eviction() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    alpha.write(vec![set("k", "v")]).await.unwrap();
    // Beta's start waits for its inviter.
    let invite = alpha.invite().await;
    alpha.pause();
    // Only the warning about a listener beyond loopback shows its port before the daemon has started.
    let flags = ["--listen", "127.0.0.1:0", "--http", "0.0.0.0:0"];
    let mut beta = env.spawn("beta", &flags, &["--join", &invite]);
    let exposed: SocketAddr =
        beta.wait_for_events("http.exposed", 1).await[0].field("address").parse().unwrap();
    let stranger = HttpClient::new(([127, 0, 0, 1], exposed.port()).into());
    let targets = ["/v1/catalog/services", "/v1/health/service/web", "/v1/kv/k", "/sd/prometheus", "/readyz"];
    for target in targets {
        assert_eq!(stranger.get(target).await.status, 503, "{target}");
    }
    for target in ["/v1/keys/k", "/v1/watch"] {
        assert_eq!(stranger.get(target).await.error(), (503, chinwag_api::Kind::Busy), "{target}");
    }

    let client = stranger.with_header(&format!("X-Consul-Token: {}", token(&env, &beta, "--write").await));
    alpha.resume();
    let first = eventually("beta has joined", async || {
        let response = client.get("/v1/kv/k?raw").await;
        ensure(response.status != 503, || response.body.clone()).map(|()| response)
    });
    assert_eq!(first.await.body, "v", "a newcomer never reports a key as missing");
    beta.expect_ready().await;
    wait_converged(&[&alpha, &beta]).await;
    assert_eq!(stranger.get("/metrics").await.status, 403);
    let watch = client.watch("/v1/kv/k?raw", client.get("/v1/kv/k").await.index()).await;
    env.run("-n alpha evict beta --yes").await.exits(0);
    assert_eq!(Response::read(watch).await.status, 503);
    for target in targets {
        assert_eq!(client.get(target).await.status, 503, "{target}");
    }
    assert_eq!(client.send("PUT /v1/kv/k", "v").await.status, 503);
    assert!(client.get("/metrics").await.body.contains("chinwag_healthy 0"));
}

#[tokio::test]
async fn a_daemon_without_an_overlay_denies_no_key_and_lists_no_empty_catalog() {
    let env = TestEnv::new();
    let solo = env.start_with("solo", &FLAGS, &[]).await;
    let client = HttpClient::with_write_token(&env, &solo).await;
    for line in ["PUT /v1/kv/k", "GET /v1/kv/k", "GET /v1/kv/?keys", "GET /v1/health/service/web"] {
        let response = client.send(line, "").await;
        assert!(response.status == 503 && response.body.contains("no overlay"), "{line}: {response:?}");
    }
}

#[tokio::test]
async fn a_port_that_is_in_use_stops_the_start_before_the_invite_is_used() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let taken = alpha.status().await.http.unwrap().to_string();
    let invite = alpha.invite().await;
    let failed =
        env.run_daemon("beta", &["--listen", "127.0.0.1:0", "--http", &taken, "--join", &invite]).await;
    failed
        .exits(4)
        .assert_stderr(&format!("cannot listen on {taken} (`http`)"))
        .assert_stderr("is taken by another program");
    env.start_with("gamma", &FLAGS, &["--join", &invite]).await;
}

/// Traefik watches all checks, and reloads only if their list differs.
#[tokio::test]
async fn a_new_port_or_address_changes_the_list_of_checks() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let client = HttpClient::with_write_token(&env, &alpha).await;
    let mut lists = Vec::new();
    for (address, port) in [("10.0.0.1", 80), ("10.0.0.1", 80), ("10.0.0.1", 81), ("10.0.0.2", 81)] {
        let web = json!({ "Name": "web", "Address": address, "Port": port });
        client.put("/v1/agent/service/register", &web.to_string()).await;
        lists.push(client.get("/v1/health/state/any").await.json());
    }
    assert_eq!(lists.array_windows().map(|[one, next]| one != next).collect::<Vec<_>>(), [false, true, true]);
}

#[tokio::test]
async fn a_change_of_a_service_succeeds_only_once_it_is_stored() {
    let env = TestEnv::new();
    let [mut alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let client = HttpClient::with_write_token(&env, &alpha).await;
    let job = r#"{"Name":"job","Check":{"TTL":"1h"}}"#;
    client.put("/v1/agent/service/register", job).await;

    let obstacle = alpha.data.join("services.json.new");
    std::fs::create_dir(&obstacle).unwrap();
    for (target, body) in [
        ("service/register", job),
        ("service/maintenance/job?enable=true", ""),
        ("service/deregister/job", ""),
        ("check/pass/service:job", ""),
        // This report changes only the end of the TTL.
        ("check/pass/service:job", ""),
    ] {
        let response = client.send(&format!("PUT /v1/agent/{target}"), body).await;
        assert!(
            response.status >= 500
                && response.body.contains("disk has refused")
                && !response.body.contains("services.json"),
            "{target}: {response:?}"
        );
    }
    std::fs::remove_dir(&obstacle).unwrap();
    client.put("/v1/agent/check/pass/service:job", "").await;

    alpha.kill_9();
    alpha.restart().await;
    let client = HttpClient::without_token(&alpha).await;
    client.wait_ready().await;
    assert_eq!(client.get("/v1/agent/checks").await.json()["service:job"]["Status"], "passing");
}

/// A delay is counted in answers to the flood, so the machine's speed doesn't matter.
#[tokio::test]
#[ignore = "slow"]
async fn the_sockets_clients_do_not_queue_behind_a_flood_of_the_open_endpoints() {
    const READERS: usize = 150;
    const READ: &[u8] = b"HEAD /v1/health/service/web HTTP/1.1\r\n\r\n";
    const DNS_QUERY: &[u8] = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x03web\x07service\x06consul\0\0\x21\0\x01";
    // The flood's own requests time out if other tests' daemons compete for the processor.
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &[&FLAGS[..], &["--dns", "0"]].concat()).await;
    let owner = HttpClient::with_write_token(&env, &alpha).await;
    for port in 1..=32 {
        let web =
            json!({ "Name": "web", "ID": format!("web{port}"), "Port": port, "Tags": vec!["t"; 1_500] });
        owner.put("/v1/agent/service/register", &web.to_string()).await;
    }

    let stranger = HttpClient::without_token(&alpha).await;
    let answers = Arc::new(AtomicUsize::new(0));
    let is_over = Arc::new(AtomicBool::new(false));
    let mut flood = JoinSet::new();
    for _ in 0..READERS {
        let mut stream = BufReader::new(TcpStream::connect(stranger.address()).await.unwrap());
        let answers = answers.clone();
        let is_over = is_over.clone();
        flood.spawn(async move {
            // With pipelined requests, the connection's task always has work.
            stream.write_all(&READ.repeat(20)).await.unwrap();
            while !is_over.load(Ordering::Relaxed) {
                let mut line = String::new();
                assert_ne!(stream.read_line(&mut line).await.unwrap(), 0, "the connection stays open");
                if line.starts_with("HTTP/1.1 200 ") {
                    answers.fetch_add(1, Ordering::Relaxed);
                    stream.write_all(READ).await.unwrap();
                }
            }
        });
    }
    for target in ["/metrics", "/sd/prometheus", "/healthz"].repeat(10) {
        let stranger = stranger.clone();
        let is_over = is_over.clone();
        flood.spawn(async move {
            while !is_over.load(Ordering::Relaxed) {
                assert_eq!(stranger.send(&format!("HEAD {target}"), "").await.status, 200, "{target}");
            }
        });
    }
    for _ in 0..10 {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let is_over = is_over.clone();
        socket.connect(alpha.status().await.dns.unwrap()).await.unwrap();
        flood.spawn(async move {
            while !is_over.load(Ordering::Relaxed) {
                socket.send(DNS_QUERY).await.unwrap();
                let mut reply = [0; 512];
                tokio::time::timeout(TIMEOUT, socket.recv(&mut reply)).await.unwrap().unwrap();
                assert_ne!(reply[6..8], [0, 0], "the number of records");
            }
        });
    }

    let count = || answers.load(Ordering::Relaxed);
    eventually("the flood has begun", async || ensure(count() >= 10, || count().to_string())).await;
    let mut delays = Vec::new();
    for _ in 0..5 {
        let before = count();
        alpha.write(vec![incr("writes", 1)]).await.unwrap();
        assert_eq!(alpha.client.services().await.unwrap().instances.len(), 32);
        delays.push(count() - before);
    }
    delays.sort();
    assert!(delays[2] < READERS / 2, "{delays:?}");
    is_over.store(true, Ordering::Relaxed);
    flood.join_all().await;
}

#[tokio::test]
async fn a_repeated_registration_keeps_a_failing_check_unless_it_replaces_the_checks() {
    let env = TestEnv::new();
    let [mut alpha] = env.overlay_with(["alpha"], &FLAGS).await;
    let client = HttpClient::with_write_token(&env, &alpha).await;
    let tagged = r#"{"Name":"web","Tags":["v2"]}"#;
    client.put("/v1/agent/service/register", r#"{"Name":"web","Check":{"TTL":"1h"}}"#).await;
    client.put("/v1/agent/check/fail/service:web?note=broken", "").await;
    client.put("/v1/agent/service/register", tagged).await;
    assert_eq!(client.get("/v1/health/service/web").await.column("/Service/Tags"), json!([["v2"]]));
    assert_eq!(client.get("/v1/health/service/web?passing").await.json(), json!([]));

    alpha.kill_9();
    alpha.restart().await;
    let client = HttpClient::with_write_token(&env, &alpha).await;
    client.wait_ready().await;
    assert_eq!(client.get("/v1/agent/checks").await.json()["service:web"]["Output"], "broken");
    client.put("/v1/agent/service/register?replace-existing-checks=true", tagged).await;
    assert_eq!(client.get("/v1/health/service/web?passing").await.column("/Service/ID"), json!(["web"]));
}

#[tokio::test]
async fn a_list_never_leaves_out_a_key_with_a_conflict_of_types() {
    let env = TestEnv::new();
    let [mut alpha, mut beta] = env.overlay_with(["alpha", "beta"], &FLAGS).await;
    alpha.kill_9();
    beta.write(vec![incr("app/port", 1), set("app/host", "a")]).await.unwrap();
    beta.kill_9();
    alpha.restart().await;
    alpha.write(vec![set("app/port", "80")]).await.unwrap();
    beta.restart().await;
    wait_converged(&[&alpha, &beta]).await;

    let client = HttpClient::with_write_token(&env, &alpha).await;
    assert_eq!(client.get("/v1/kv/app/?keys").await.json(), json!(["app/host", "app/port"]));
    let pairs = client.get("/v1/kv/app/?recurse").await;
    assert!(pairs.status == 409 && pairs.body.contains("app/port was written concurrently"), "{pairs:?}");
    assert_eq!(client.status("/v1/kv/app/host?recurse").await, 200);
}
