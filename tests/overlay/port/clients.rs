//! Other people's HTTP clients, and a proxy with its default settings.

use chinwag_harness::http::{HttpClient, read_until, token};
use chinwag_harness::settings::has_programs;
use chinwag_harness::{TestEnv, eventually, set};
use std::fs;
use tokio::io::AsyncBufReadExt as _;
use tokio::net::UnixStream;

const FLAGS: [&str; 4] = ["--listen", "127.0.0.1:0", "--http", "0"];

#[tokio::test]
async fn each_text_names_its_charset_and_an_event_is_one_line_by_every_rule() {
    let env = TestEnv::new();
    let [ada] = env.overlay_with(["ada"], &FLAGS).await;
    // Python's `splitlines`, which requests and httpx use, ends a line at each of these.
    let text = "größe\u{85}\u{2028}\u{2029}\u{b}\u{1c}\r";
    ada.write(vec![set("k", text)]).await.unwrap();
    let client = HttpClient::without_token(&ada).await.with_bearer(&token(&env, &ada, "").await);
    for target in ["/v1/keys/k", "/v1/kv/k?raw"] {
        let response = client.get(target).await;
        assert!(response.head.contains("text/plain; charset=utf-8") && response.body == text, "{response:?}");
    }

    let mut watch = client.start("GET /v1/watch?current", "").await;
    let stream = read_until(&mut watch, r#""größe\u0085\u2028\u2029\u000b\u001c\r""#).await;
    assert!(stream.contains("text/event-stream; charset=utf-8"), "{stream}");
    assert!(stream.contains("x-accel-buffering: no"), "{stream}");
}

#[tokio::test]
async fn a_watch_delivers_a_change_through_nginx() {
    if !has_programs(&["nginx", "curl"]) {
        return;
    }
    let env = TestEnv::new();
    let [ada] = env.overlay_with(["ada"], &FLAGS).await;
    let backend = HttpClient::without_token(&ada).await.address();
    let dir = env.path().display();
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let temporary = temporary.map(|name| format!("{name}_temp_path {dir}/{name};")).concat();
    let config = format!(
        "daemon off; master_process off; pid {dir}/nginx.pid; events {{}}
         http {{
           access_log off; {temporary}
           server {{ listen unix:{dir}/front; location / {{ proxy_pass http://{backend}; }} }}
         }}"
    );
    fs::write(env.path().join("nginx.conf"), config).unwrap();
    let mut nginx = tokio::process::Command::from(chinwag_harness::process::command("nginx"));
    nginx.args(["-e", &format!("{dir}/nginx.log"), "-c", &format!("{dir}/nginx.conf")]);
    let _nginx = nginx.kill_on_drop(true).spawn().unwrap();
    eventually("nginx listens", async || {
        UnixStream::connect(env.path().join("front")).await.map_err(|error| error.to_string())
    })
    .await;

    let mut curl = tokio::process::Command::from(env.command("curl"));
    curl.args(["-sN", "--max-time", "30", "--unix-socket", "front", "http://nas/v1/watch?pattern=cfg/"]);
    curl.args(["-H", &format!("Authorization: Bearer {}", token(&env, &ada, "").await)]);
    let mut curl = curl.stdout(std::process::Stdio::piped()).kill_on_drop(true).spawn().unwrap();
    let mut lines = tokio::io::BufReader::new(curl.stdout.take().unwrap()).lines();
    let mut wait_for = async |text: &str| {
        while !lines.next_line().await.unwrap().expect("a line before curl's time limit").contains(text) {}
    };
    wait_for("event: ready").await;
    ada.write(vec![set("cfg/theme", "light")]).await.unwrap();
    wait_for("light").await;
}
