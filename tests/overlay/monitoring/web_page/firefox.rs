//! Firefox without a window, driven through Marionette: each message is its length, a colon, and a JSON array.

use chinwag_harness::{TIMEOUT, eventually_with_timeout, process, settings};
use serde_json::{Value, json};
use std::process::Stdio;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// Marionette chooses a port, and every request to another machine goes to a proxy that isn't there.
const PREFERENCES: &str = r#"
    user_pref("marionette.port", 0);
    user_pref("network.proxy.type", 1);
    user_pref("network.proxy.socks", "127.0.0.1");
    user_pref("network.proxy.socks_port", 9);
    user_pref("network.proxy.socks5_remote_dns", true);
    user_pref("network.proxy.failover_direct", false);
    user_pref("network.proxy.allow_bypass", false);
    user_pref("network.dns.disabled", true);
"#;

pub(super) struct Firefox {
    process: Child,
    stream: BufReader<TcpStream>,
    _profile: TempDir,
}

impl Firefox {
    /// Starts the browser, or skips the test if it isn't installed.
    pub(super) async fn start() -> Option<Self> {
        if !settings::has_programs(&["firefox-esr"]) {
            return None;
        }
        let profile = tempfile::tempdir().unwrap();
        std::fs::write(profile.path().join("user.js"), PREFERENCES).unwrap();
        let mut command = Command::from(process::command("firefox-esr"));
        command
            .env("HOME", profile.path())
            .args(["--headless", "--marionette", "--profile"])
            .arg(profile.path());
        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();

        let stream = eventually_with_timeout(3 * TIMEOUT, "Firefox listens", async || {
            let port =
                std::fs::read_to_string(profile.path().join("MarionetteActivePort")).unwrap_or_default();
            let port: u16 = port.trim().parse().map_err(|_| "it has no port yet")?;
            TcpStream::connect(("127.0.0.1", port)).await.map_err(|error| error.to_string())
        });
        let mut firefox = Firefox { process, stream: BufReader::new(stream.await), _profile: profile };
        let _greeting = firefox.read().await;
        firefox.call("WebDriver:NewSession", json!({})).await;
        firefox.call("WebDriver:SetWindowRect", json!({"width": 1440, "height": 900})).await;
        Some(firefox)
    }

    pub(super) async fn open(&mut self, url: &str) {
        self.call("WebDriver:Navigate", json!({"url": url})).await;
    }

    /// Evaluates an expression in the page, and awaits it if it is a promise.
    pub(super) async fn evaluate(&mut self, expression: &str) -> Value {
        let script = json!({"script": format!("return {expression}"), "args": []});
        self.call("WebDriver:ExecuteScript", script).await["value"].take()
    }

    pub(super) async fn close(mut self) {
        self.call("Marionette:Quit", json!({})).await;
        tokio::time::timeout(TIMEOUT, self.process.wait()).await.expect("it ends").unwrap();
    }

    async fn call(&mut self, command: &str, parameters: Value) -> Value {
        let message = json!([0, 1, command, parameters]).to_string();
        self.stream.write_all(format!("{}:{message}", message.len()).as_bytes()).await.unwrap();
        let mut reply = tokio::time::timeout(3 * TIMEOUT, self.read()).await.expect("Firefox answers");
        assert!(reply[2].is_null(), "{command}: {reply:#}");
        reply[3].take()
    }

    async fn read(&mut self) -> Value {
        let mut length = Vec::new();
        self.stream.read_until(b':', &mut length).await.unwrap();
        let mut message = vec![0; str::from_utf8(&length).unwrap().trim_end_matches(':').parse().unwrap()];
        self.stream.read_exact(&mut message).await.unwrap();
        serde_json::from_slice(&message).unwrap()
    }
}
