//! What each token may do on each route.

use chinwag_api::{Index, Kind};
use chinwag_base::ReservedPrefix;
use chinwag_harness::http::{HttpClient, Response, read_until, token};
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, set};
use serde_json::json;

pub(super) const FLAGS: [&str; 4] = ["--listen", "127.0.0.1:0", "--http", "0"];

/// The routes of the socket that the port serves, as the index names them.
const SERVED: [&str; 8] = [
    "GET /v1/keys",
    "GET /v1/keys/KEY",
    "PUT /v1/keys/KEY",
    "DELETE /v1/keys/KEY",
    "POST /v1/write",
    "POST /v1/barrier",
    "GET /v1/watch",
    "GET /v1/members",
];
/// The routes for monitoring, which need no token on loopback.
const OPEN: [&str; 4] = ["GET /", "GET /healthz", "GET /readyz", "GET /metrics"];
/// A body that is valid for each route that takes one.
const BODY: &str = r#"{"ops":[{"op":"incr","key":"visits","by":1}]}"#;
const UNAUTHORIZED: (u16, Kind) = (401, Kind::Unauthorized);
const REFUSED: (u16, Kind) = (409, Kind::Refused);

/// A daemon with a key, a file and a service, and a client for each kind of token.
struct Port {
    env: TestEnv,
    daemon: Daemon,
    write_token: String,
    stranger: HttpClient,
    reader: HttpClient,
    writer: HttpClient,
    revoked: [HttpClient; 2],
}

#[tokio::test]
async fn each_route_of_the_port_needs_its_token_and_no_other_route_is_served() {
    let port = Port::start().await;
    let digest = port.daemon.status().await.digest;

    port.check_that_each_route_needs_its_token().await;
    port.check_that_only_the_bearer_header_grants_access().await;
    port.check_that_no_other_route_is_served().await;
    port.check_that_undo_and_preconditions_are_refused().await;
    port.check_that_reserved_keys_are_refused().await;
    port.check_that_each_error_has_the_schema().await;
    assert_eq!(port.daemon.status().await.digest, digest, "no refused request has changed a key");

    port.check_that_each_route_works_with_its_token().await;
    port.check_that_a_fault_of_the_disk_names_no_path().await;
}

impl Port {
    async fn start() -> Self {
        let env = TestEnv::new();
        let [daemon] = env.overlay_with(["alpha"], &FLAGS).await;
        daemon.write(vec![set("KEY", "hunter2")]).await.unwrap();
        std::fs::write(env.path().join("salaries"), "1").unwrap();
        env.run("-n alpha file put salaries").await.exits(0);
        env.run("-n alpha services add web --port 80").await.exits(0);

        let stranger = HttpClient::without_token(&daemon).await;
        let old_tokens = [token(&env, &daemon, "").await, token(&env, &daemon, "--write").await];
        let revoked = old_tokens.map(|token| stranger.with_bearer(&token));
        for client in &revoked {
            assert_eq!(client.status("/v1/keys/KEY").await, 200);
        }

        let reader = stranger.with_bearer(&token(&env, &daemon, "--renew").await);
        let write_token = token(&env, &daemon, "--write").await;
        let writer = stranger.with_bearer(&write_token);
        Port { env, daemon, write_token, stranger, reader, writer, revoked }
    }

    /// No request sends the body that it announces, so a route that read it first would not refuse the token.
    async fn check_that_each_route_needs_its_token(&self) {
        let send =
            async |client: &HttpClient, route| Response::read(client.start_partly(route, "", 9).await).await;
        let guesser = self.stranger.with_bearer(&"0".repeat(64));
        for route in SERVED {
            for client in [&self.stranger, &guesser, &self.revoked[0], &self.revoked[1]] {
                let response = send(client, route).await;
                assert_eq!(response.error(), UNAUTHORIZED, "{route}");
                assert!(response.head.contains("www-authenticate: Bearer"), "{response:?}");
            }
            if !route.starts_with("GET ") {
                assert_eq!(send(&self.reader, route).await.error(), (403, Kind::Permission), "{route}");
            }
        }
        assert_eq!(self.stranger.send("HEAD /v1/keys/KEY", "").await.status, 401);
    }

    async fn check_that_only_the_bearer_header_grants_access(&self) {
        let token = &self.write_token;
        for route in SERVED {
            let in_query = self.stranger.send(&format!("{route}?token={token}"), "").await;
            assert_eq!(in_query.error(), UNAUTHORIZED, "{route}");
            for header in ["X-Consul-Token:", "Authorization: Basic", "Authorization:"] {
                let client = self.stranger.with_header(&format!("{header} {token}"));
                assert_eq!(client.send(route, "").await.error(), UNAUTHORIZED, "{route} with {header}");
            }
        }

        let browser = self.stranger.with_header("Origin: http://evil.example");
        let preflight =
            browser.with_header("Access-Control-Request-Method: PUT").send("OPTIONS /v1/keys/KEY", "").await;
        assert_eq!(preflight.error(), UNAUTHORIZED);
        let value = browser.with_bearer(token).get("/v1/keys/KEY").await;
        for response in [preflight, value] {
            assert!(
                !response.head.contains("access-control") && response.head.contains("nosniff"),
                "{response:?}"
            );
        }
    }

    /// The index has every route of the socket, so this also tries each route that is added later.
    async fn check_that_no_other_route_is_served(&self) {
        let endpoints = Index::all().endpoints;
        let mut others: Vec<String> =
            endpoints.iter().map(|it| format!("{} {}", it.method, it.path)).collect();
        others.retain(|route| !SERVED.contains(&route.as_str()) && !OPEN.contains(&route.as_str()));
        assert_eq!(others.len(), endpoints.len() - SERVED.len() - OPEN.len());

        for route in others {
            for client in [&self.stranger, &self.reader, &self.revoked[1]] {
                let response = client.send(&route, "").await;
                assert!([403, 501].contains(&response.status), "{route}: {response:?}");
            }
            let response = self.writer.send(&route, "{}").await;
            assert_eq!(response.status, 501, "{route}: {response:?}");
        }
        assert_eq!(self.writer.get("/").await.body, "chinwag\n", "the port doesn't serve the socket's index");
    }

    async fn check_that_undo_and_preconditions_are_refused(&self) {
        let ops = json!([{ "op": "del", "key": "KEY" }]);
        for body in [json!({ "ops": ops, "undo": true }), json!({ "ops": ops, "undo_file": "/etc/passwd" })] {
            assert_eq!(
                self.writer.send("POST /v1/write", &body.to_string()).await.error(),
                REFUSED,
                "{body}"
            );
        }
        assert_eq!(self.writer.send("DELETE /v1/keys/KEY?undo", "").await.error(), REFUSED);

        for header in [
            "If-Match: *",
            "If-None-Match: *",
            "If-Unmodified-Since: Sat, 1 Jan 2000 00:00:00 GMT",
            "Content-Range: bytes 5-5/10",
            "Content-Encoding: gzip",
        ] {
            for route in SERVED.into_iter().filter(|route| !route.starts_with("GET ")) {
                let response = self.writer.with_header(header).send(route, BODY).await;
                assert_eq!(response.error(), (400, Kind::BadRequest), "{route} with {header}");
            }
        }
    }

    async fn check_that_reserved_keys_are_refused(&self) {
        for prefix in ReservedPrefix::ALL.iter().map(|prefix| prefix.as_str()) {
            let encoded = prefix.replace('_', "%5F").replace('/', "%2f");
            for request in [
                "GET /v1/keys/PREFIXa",
                "GET /v1/keys/PREFIXa?json&field=b",
                "PUT /v1/keys/PREFIXa",
                "DELETE /v1/keys/PREFIXa",
                "GET /v1/keys?pattern=PREFIX",
                "GET /v1/keys?values&%70attern=PREFIX*",
                "GET /v1/watch?current&pattern=PREFIX",
            ] {
                for line in [request.replace("PREFIX", prefix), request.replace("PREFIX", &encoded)] {
                    assert_eq!(self.writer.send(&line, "").await.error(), REFUSED, "{line}");
                }
            }

            let key = format!("{prefix}a");
            for op in [
                json!({ "op": "set", "key": key, "value": "v" }),
                json!({ "op": "del", "key": key }),
                json!({ "op": "del", "key": key, "if": "absent" }),
            ] {
                let body = json!({ "ops": [{ "op": "sadd", "key": "guests", "elements": ["a", "b"] }, op] });
                let response = self.writer.send("POST /v1/write", &body.to_string()).await;
                assert!(response.error() == REFUSED && response.body.contains(r#""op":1"#), "{response:?}");
            }
        }

        // The socket shows that there is something to hide.
        for pattern in ["_files/", "_services/"] {
            assert_ne!(self.env.cli(["-n", "alpha", "keys", pattern]).await.exits(0).out, "");
        }
        for query in ["pattern=_*", "pattern=?files/", "pattern=*/*", "cursor=_"] {
            assert_eq!(
                self.reader.get(&format!("/v1/keys?{query}")).await.json()["keys"],
                json!([]),
                "{query}"
            );
            assert_eq!(self.reader.get(&format!("/v1/keys?values&{query}")).await.json()["cells"], json!([]));
        }
        let mut watch = self.reader.start("GET /v1/watch?current&pattern=_*", "").await;
        assert!(!read_until(&mut watch, "event: ready").await.contains("event: cell"));
        for target in ["/v1/keys/salaries", "/v1/keys/salaries?json"] {
            let missing = self.reader.get(target).await;
            assert!(
                missing.error() == (404, Kind::NoSuchKey) && !missing.body.contains("file"),
                "{missing:?}"
            );
        }
    }

    async fn check_that_each_error_has_the_schema(&self) {
        for (line, body, expected) in [
            ("GET /v1/keys/", "", (404, Kind::NotFound)),
            ("GET /v1/keys/%ff", "", (400, Kind::BadRequest)),
            ("GET /v1/keys/KEY?token=zz", "", (400, Kind::BadRequest)),
            ("GET /v1/members?colour", "", (400, Kind::BadRequest)),
            ("GET /v1/watch?position=1", "", (400, Kind::BadRequest)),
            ("GET /v1/write", "", (405, Kind::WrongMethod)),
            ("POST /v1/members", "", (405, Kind::WrongMethod)),
            ("POST /v1/write", "{", (400, Kind::BadRequest)),
            ("POST /v1/write", r#"{"ops":[{"op":"incr","key":"KEY","by":1}]}"#, (409, Kind::WrongKind)),
            ("PUT /v1/keys/large", "x".repeat(65 * 1024).as_str(), (413, Kind::TooLarge)),
        ] {
            assert_eq!(self.writer.send(line, body).await.error(), expected, "{line}");
        }
        assert_eq!(self.stranger.get("/v1/keys/").await.error(), UNAUTHORIZED);
        assert_eq!(self.stranger.get("/v1/write").await.error(), UNAUTHORIZED);
    }

    async fn check_that_each_route_works_with_its_token(&self) {
        let mut watches = Vec::new();
        for client in [&self.reader, &self.writer] {
            assert_eq!(client.get("/v1/keys/KEY").await.body, "hunter2");
            assert_eq!(
                client.get("/v1/keys").await.json()["keys"],
                json!([{ "key": "KEY", "kind": "register" }])
            );
            assert_eq!(client.get("/v1/keys?values").await.json()["cells"][0]["value"], "hunter2");
            assert_eq!(client.get("/v1/members").await.json()["members"][0]["name"], "alpha");
            let mut watch = client.start("GET /v1/watch?current", "").await;
            assert!(read_until(&mut watch, "event: ready").await.contains("hunter2"));
            watches.push(watch);
        }

        self.writer.put("/v1/keys/user/7?field=name&wait=all", "ada").await;
        assert_eq!(self.reader.get("/v1/keys/user/7?json").await.json()["fields"]["name"]["value"], "ada");
        assert_eq!(
            self.writer.send("POST /v1/barrier", "").await.json(),
            json!({ "schema": "chinwag.barrier/1" })
        );
        let deleted = self.writer.send("DELETE /v1/keys/KEY", "").await.json();
        assert_eq!(deleted["results"][0]["changed"], true);
        let counted = self.writer.send("POST /v1/write", BODY).await.json();
        for mut watch in watches {
            assert!(read_until(&mut watch, r#""what":"incr""#).await.contains(r#""what":"del""#));
        }

        let written = counted["token"].as_str().unwrap();
        assert_eq!(self.reader.get(&format!("/v1/keys/visits?token={written}")).await.body, "1");
        for target in ["/v1/keys/visits?", "/v1/keys/visits?json&", "/v1/keys?", "/v1/keys?values&"] {
            let response = self.reader.get(&format!("{target}token={UNKNOWN_WRITE}&timeout_ms=10")).await;
            assert_eq!(response.error(), (504, Kind::Timeout), "{target}");
        }
    }

    async fn check_that_a_fault_of_the_disk_names_no_path(&self) {
        std::fs::remove_file(self.daemon.data.join("overlay.toml")).unwrap();
        let unhealthy = eventually("the daemon misses the file", async || {
            let response = self.stranger.get("/healthz").await;
            ensure(response.status == 503, || response.body.clone()).map(|()| response)
        });
        // A problem may also name a path outside the data directory, so the port shows none of its text.
        for body in [unhealthy.await.body, self.stranger.get("/readyz").await.body] {
            assert!(body.contains(r#""kind":"deleted""#) && !body.contains("overlay.toml"), "{body}");
            assert!(!body.contains(self.env.path().to_str().unwrap()), "{body}");
        }
    }
}

/// The token of a write that never arrives, because its writer doesn't exist.
pub(super) const UNKNOWN_WRITE: &str =
    "010101010101010101010101010101010101010101010101010101010101010101fb0807fafbfb00";
