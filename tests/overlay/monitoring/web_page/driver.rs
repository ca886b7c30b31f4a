//! Chromium without a window, driven through its debugging pipe: JSON messages that end with a zero byte,
//! which it reads from file descriptor 3 and writes to 4.

use chinwag_harness::settings;
use chinwag_harness::{TIMEOUT, ensure, eventually_with_timeout, process};
use serde_json::{Value, json};
use std::process::Stdio;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};

/// Chromium's program names on Debian, on other distributions, and in Google's package.
const PROGRAMS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];
/// Flags that make Chromium headless and disable its background network requests.
const FLAGS: [&str; 9] = [
    "--headless",
    "--remote-debugging-pipe",
    "--disable-gpu",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    "--window-size=1440,900",
    "about:blank",
];

/// An expression for the texts of the elements that a selector finds.
fn texts(selector: &str) -> String {
    format!("[...document.querySelectorAll({})].map((e) => e.textContent)", json!(selector))
}

/// A browser with one active page.
pub(super) struct Browser {
    process: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
    calls: u64,
    /// The DevTools session id of the active page.
    session: Option<String>,
    /// Script errors and content security policy violations of all pages.
    errors: Vec<String>,
    _profile: TempDir,
}

impl Browser {
    /// Starts the browser, or skips the test if none answers. An installed one may lack its sandbox, or be a
    /// script that only asks to install a snap.
    pub(super) async fn start() -> Option<Self> {
        for program in PROGRAMS {
            let mut browser = Self::spawn(program);
            if browser.answers().await {
                return Some(browser);
            }
        }
        settings::skip("no Chromium starts here (Debian's package chromium)");
        None
    }

    async fn answers(&mut self) -> bool {
        let exchange = async {
            self.stdin.write_all(b"{\"id\":0,\"method\":\"Browser.getVersion\"}\0").await?;
            self.stdout.read_until(0, &mut Vec::new()).await
        };
        matches!(tokio::time::timeout(3 * TIMEOUT, exchange).await, Ok(Ok(1..)))
    }

    fn spawn(program: &str) -> Self {
        let profile = tempfile::tempdir().unwrap();
        let mut command = Command::from(process::command("sh"));
        command.env("HOME", profile.path());
        // A shell can hand over descriptors 3 and 4 without unsafe code.
        command.args(["-c", r#"exec "$0" "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1"#, program]).args(FLAGS);
        command.arg(format!("--user-data-dir={}", profile.path().display()));
        if rustix::process::geteuid().is_root() {
            command.arg("--no-sandbox");
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().unwrap();
        let stdin = process.stdin.take().unwrap();
        let stdout = BufReader::new(process.stdout.take().unwrap());
        let session = None;
        let errors = Vec::new();
        Browser { process, stdin, stdout, calls: 0, session, errors, _profile: profile }
    }

    /// Closes the browser, and returns the errors of its pages.
    pub(super) async fn close(mut self) -> Vec<String> {
        self.session = None;
        self.call("Browser.close", json!({})).await;
        tokio::time::timeout(TIMEOUT, self.process.wait()).await.expect("it ends").unwrap();
        self.errors
    }

    /// Opens a URL in a new page, which becomes the active one.
    pub(super) async fn open(&mut self, url: &str) {
        self.session = None;
        let target = self.call("Target.createTarget", json!({"url": "about:blank"})).await;
        let attach = json!({"targetId": target["targetId"], "flatten": true});
        let session = self.call("Target.attachToTarget", attach).await;
        self.session = Some(session["sessionId"].as_str().unwrap().to_owned());
        for domain in ["Runtime", "Log", "Page"] {
            self.call(&format!("{domain}.enable"), json!({})).await;
        }
        self.call("Page.navigate", json!({"url": url})).await;
    }

    /// Evaluates an expression in the page, and awaits it if it is a promise.
    pub(super) async fn evaluate(&mut self, expression: &str) -> Value {
        let request = json!({"expression": expression, "returnByValue": true, "awaitPromise": true});
        let reply = self.call("Runtime.evaluate", request).await;
        assert!(reply["exceptionDetails"].is_null(), "{expression}: {reply:#}");
        reply["result"]["value"].clone()
    }

    /// Waits until a JavaScript expression is true. The timeout is long, because the minority side of a
    /// partition takes half a minute to declare the other members down.
    pub(super) async fn wait_until(&mut self, condition: &str) {
        let heading = "document.querySelector('main')?.innerText.slice(0, 600)";
        eventually_with_timeout(3 * TIMEOUT, condition, async || {
            // While a page loads, it has no elements yet.
            let holds =
                self.evaluate(&format!("(() => {{ try {{ return !!({condition}) }} catch {{}} }})()")).await;
            let shown = if holds == true { Value::Null } else { self.evaluate(heading).await };
            ensure(holds == true, || format!("the page shows {shown:#}"))
        })
        .await;
    }

    /// Waits until the heading matches a regular expression.
    pub(super) async fn wait_for_heading(&mut self, pattern: &str) {
        self.wait_until(&format!("/{pattern}/.test(document.querySelector('h1').textContent)")).await;
    }

    /// Clicks the first element that a selector finds, with this text if one is given.
    pub(super) async fn click(&mut self, selector: &str, text: &str) {
        let find = format!(
            "[...document.querySelectorAll({})].find((e) => e.textContent.includes({}) && !e.disabled)",
            json!(selector),
            json!(text)
        );
        self.wait_until(&find).await;
        self.evaluate(&format!("{find}.click()")).await;
    }

    /// Clicks the middle of an element with the mouse. `count` is 2 for the second click of a double click.
    pub(super) async fn click_with_mouse(&mut self, selector: &str, count: u32) {
        let bounds = format!("document.querySelector({}).getBoundingClientRect().toJSON()", json!(selector));
        let bounds = self.evaluate(&bounds).await;
        let middle =
            |start: &str, size: &str| bounds[start].as_f64().unwrap() + bounds[size].as_f64().unwrap() / 2.0;
        let x = middle("x", "width");
        let y = middle("y", "height");
        for kind in ["mousePressed", "mouseReleased"] {
            let event = json!({"type": kind, "x": x, "y": y, "button": "left", "clickCount": count});
            self.call("Input.dispatchMouseEvent", event).await;
        }
    }

    /// Changes the address within the page, such as to `keys/greeting`.
    pub(super) async fn go(&mut self, screen: &str) {
        self.evaluate(&format!("location.hash = {}", json!(format!("#/{screen}")))).await;
    }

    /// Waits until an element that a selector finds contains a text.
    pub(super) async fn wait_for_text(&mut self, selector: &str, text: &str) {
        self.wait_until(&format!("{}.some((text) => text.includes({}))", texts(selector), json!(text))).await;
    }

    /// Waits until the elements that a selector finds have exactly these texts.
    pub(super) async fn wait_for_texts(&mut self, selector: &str, expected: &[&str]) {
        self.wait_until(&format!(
            "JSON.stringify({}) === JSON.stringify({})",
            texts(selector),
            json!(expected)
        ))
        .await;
    }

    /// The texts of the elements that a selector finds.
    pub(super) async fn texts(&mut self, selector: &str) -> Vec<String> {
        serde_json::from_value(self.evaluate(&texts(selector)).await).unwrap()
    }

    /// Replaces the text in the screen's search field.
    pub(super) async fn search(&mut self, text: &str) {
        let field = "document.querySelector('input[type=search]')";
        self.wait_until(field).await;
        self.evaluate(&format!("{field}.focus(), {field}.select()")).await;
        self.call("Input.insertText", json!({"text": text})).await;
    }

    /// Holds back the replies to the page's requests whose path contains `part`. Each arrives when the test
    /// calls its function in the page's array `held`, even if the page has cancelled the request.
    pub(super) async fn hold_replies(&mut self, part: &str) {
        let script = format!(
            "window.held = [];
             window.realFetch ??= fetch;
             window.fetch = async (path, options) => {{
                 if (!path.includes({part})) return realFetch(path, options);
                 const response = await realFetch(path, {{ ...options, signal: null }});
                 await new Promise((release) => held.push(Object.assign(release, {{ path }})));
                 return response;
             }}",
            part = json!(part)
        );
        self.evaluate(&script).await;
    }

    /// Ends [`Self::hold_replies`], and lets the held replies arrive.
    pub(super) async fn release_replies(&mut self) {
        self.evaluate("window.fetch = realFetch, held.splice(0).forEach((release) => release())").await;
    }

    /// Presses and releases a key.
    pub(super) async fn press(&mut self, key: &str) {
        let code = match key {
            "ArrowLeft" => 37,
            "End" => 35,
            "Enter" => 13,
            letter => u32::from(letter.to_ascii_uppercase().as_bytes()[0]),
        };
        for kind in ["keyDown", "keyUp"] {
            let mut event = json!({"type": kind, "key": key, "code": key, "windowsVirtualKeyCode": code});
            if kind == "keyDown" && (key.len() == 1 || key == "Enter") {
                event["text"] = key.replace("Enter", "\r").into();
            }
            self.call("Input.dispatchKeyEvent", event).await;
        }
    }

    /// Gives the page another size, in pixels.
    pub(super) async fn resize(&mut self, width: u32, height: u32) {
        let size = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", size).await;
    }

    /// Checks that nothing lies beyond the right edge of the window,
    /// where only sideways scrolling reaches it.
    pub(super) async fn assert_no_overflow(&mut self, screen: &str) {
        let beyond = "document.documentElement.scrollWidth <= innerWidth ? [] : \
                      [...document.querySelectorAll('body *')].filter((e) => e.getBoundingClientRect().right > innerWidth) \
                      .map((e) => `${innerWidth} px: ${e.tagName} ${e.getAttribute('class')}`)";
        assert_eq!(self.evaluate(beyond).await, json!([]), "{screen:.60}");
    }

    async fn call(&mut self, method: &str, params: Value) -> Value {
        self.calls += 1;
        let id = self.calls;
        let mut message = json!({"id": id, "method": method, "params": params});
        if let Some(session) = &self.session {
            message["sessionId"] = session.as_str().into();
        }
        let bytes = [message.to_string().as_bytes(), b"\0"].concat();
        self.stdin.write_all(&bytes).await.unwrap();
        let reply = tokio::time::timeout(3 * TIMEOUT, self.reply(id)).await;
        let reply = reply.unwrap_or_else(|_| panic!("the browser does not answer {method}"));
        assert!(reply["error"].is_null(), "{method}: {reply:#}");
        reply["result"].clone()
    }

    async fn reply(&mut self, id: u64) -> Value {
        loop {
            let mut bytes = Vec::new();
            self.stdout.read_until(0, &mut bytes).await.unwrap();
            assert_eq!(bytes.pop(), Some(0), "the browser has ended");
            let message: Value = serde_json::from_slice(&bytes).unwrap();
            if message["id"] == id {
                return message;
            }
            self.record_error(&message);
        }
    }

    fn record_error(&mut self, event: &Value) {
        match event["method"].as_str() {
            Some("Runtime.exceptionThrown") => {
                self.errors.push(event["params"]["exceptionDetails"].to_string());
            }
            Some("Log.entryAdded") => {
                let entry = &event["params"]["entry"];
                // Some tests make requests fail on purpose.
                if entry["source"] != "network" && entry["level"] == "error" {
                    self.errors.push(entry.to_string());
                }
            }
            _ => {}
        }
    }
}
