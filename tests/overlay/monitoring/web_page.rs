//! The web page in a real browser: live updates, keyboard use, small screens and escaping.
//!
//! Each test starts one browser. Without Chromium the tests are skipped, except in CI.

mod driver;
mod firefox;
mod moments;
mod past;
mod search;
mod small_faults;

use chinwag_api::runtime::Runtime;
use chinwag_api::{Registration, paths};
use chinwag_base::limits::{KEY_BYTES_MAX, NAME_BYTES_MAX, VALUE_BYTES_MAX};
use chinwag_fake::{Fake, FakeRequest, FakeResponse};
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, repository, set};
use driver::Browser;
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

/// `chinwag web` or `chinwag lab --web`.
struct WebServer {
    process: Child,
    /// The JSON line that the server prints at startup.
    info: Value,
}

impl WebServer {
    async fn start(env: &TestEnv, line: &str) -> Self {
        let mut command = Command::from(env.chinwag());
        command.args(line.split_whitespace()).arg("--json").kill_on_drop(true);
        let mut process = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let line = tokio::time::timeout(2 * TIMEOUT, lines.next_line()).await.expect("it starts").unwrap();
        WebServer { process, info: serde_json::from_str(&line.expect("a line of JSON")).unwrap() }
    }

    fn url(&self) -> &str {
        self.info["url"].as_str().unwrap()
    }

    /// Sends Ctrl-C and waits for the exit.
    async fn interrupt(mut self) -> ExitStatus {
        let pid = Pid::from_raw(self.process.id().unwrap().try_into().unwrap()).unwrap();
        kill_process(pid, Signal::INT).unwrap();
        tokio::time::timeout(TIMEOUT, self.process.wait()).await.expect("it ends").unwrap()
    }
}

/// The selector of a member's n-th button on the page of `chinwag lab`, a local test overlay.
fn lab_button(member: &str, n: usize) -> String {
    format!("tr:has(a[href='#/member/{member}']) button:nth-of-type({n})")
}

/// Waits until the rows of the lab's page read as `rows`: each a member, its `greeting` and its `visits`,
/// or the cut.
async fn wait_for_rows(browser: &mut Browser, rows: &[&str]) {
    let row = "(row) => row.matches('.cut') ? 'cut' : \
               [row.querySelector('th bdi'), ...row.querySelectorAll('.held bdi')].map((e) => e.textContent).join(', ')";
    let shown = format!("[...document.querySelectorAll('.strip tbody tr')].map({row}).join('; ')");
    browser.wait_until(&format!("{shown} === {}", json!(rows.join("; ")))).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn lab_page_shows_writes_and_injects_faults() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let lab = WebServer::start(&env, "lab 5 --web").await;
    browser.open(lab.url()).await;
    browser.wait_for_heading("^All 5 members agree").await;
    assert_eq!(browser.evaluate("location.href.includes(sessionStorage.token)").await, false);

    // A write appears without a reload.
    env.run("-n beta set greeting hello").await.exits(0);
    browser
        .wait_until("/greeting = hello by beta/.test(document.querySelector('.writes').textContent)")
        .await;
    check_keyboard(&mut browser).await;
    check_faults_and_recovery(&mut browser).await;
    check_small_screens(&mut browser).await;
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
    check_shutdown_with_paused_daemon(&env, lab).await;
}

async fn check_keyboard(browser: &mut Browser) {
    // The steps must end after the daemon's start, before which there is no record.
    tokio::time::sleep(Duration::from_secs(5)).await;
    browser.evaluate("document.querySelector('input[type=range]').focus()").await;
    for _ in 0..3 {
        browser.press("ArrowLeft").await;
    }
    browser.wait_for_heading("^At ").await;
    browser.press("End").await;
    browser.wait_for_heading("^All 5").await;

    // The input keeps its focus and text while the page is redrawn.
    browser.evaluate("location.hash = '#/keys'").await;
    browser.wait_until("document.querySelector('input[type=search]')").await;
    browser.evaluate("document.querySelector('input[type=search]').focus()").await;
    browser.evaluate("window.drawn = 0, new MutationObserver(() => drawn++).observe(document, {subtree: true, childList: true, attributes: true, characterData: true})").await;
    for letter in ["g", "r", "e"] {
        browser.press(letter).await;
        tokio::time::sleep(Duration::from_millis(700)).await;
    }
    let filter =
        browser.evaluate("[document.activeElement.type, document.activeElement.value, drawn > 0]").await;
    assert_eq!(filter, json!(["search", "gre", true]));
}

async fn check_faults_and_recovery(browser: &mut Browser) {
    browser.evaluate("location.hash = '#/lab'").await;
    browser.click(&lab_button("epsilon", 2), "Pause").await;
    browser.wait_for_heading("epsilon is (suspected|down)").await;
    browser.click(&lab_button("epsilon", 2), "Resume").await;
    browser.wait_for_heading("^All 5").await;

    browser.click(&lab_button("beta", 3), "Kill").await;
    browser.wait_for_heading("beta is down").await;
    browser.click(&lab_button("beta", 3), "Start").await;
    browser.wait_for_heading("^All 5").await;

    browser.click(".tools button", "Cut in half").await;
    browser.wait_for_heading("delta and epsilon are down").await;
    // A restarted daemon stays on its side of the partition.
    browser.click(&lab_button("delta", 3), "Kill").await;
    browser.click(&lab_button("delta", 3), "Start").await;
    browser
        .wait_until(&format!("document.querySelector(\"{}\").textContent === 'Kill'", lab_button("delta", 3)))
        .await;
    browser.click(".tools .choice button", "epsilon").await;
    browser.wait_for_heading("alpha, beta and gamma are down").await;
    browser
        .wait_until(&format!(
            "document.querySelector(\"{}\").closest('tr').querySelector('.is-sync')",
            lab_button("delta", 3)
        ))
        .await;
    browser.click(".tools button", "Write on both sides").await;
    browser.wait_until("document.querySelector('.writes').textContent.includes('hello from delta')").await;
    let parted = [
        "alpha, hello from alpha, 1",
        "beta, hello from alpha, 1",
        "gamma, hello from alpha, 1",
        "cut",
        "delta, hello from delta, 1",
        "epsilon, hello from delta, 1",
    ];
    wait_for_rows(browser, &parted).await;
    browser.evaluate("location.hash = '#/keys/greeting'").await;
    browser.wait_for_heading("greeting is hello from delta").await;
    browser.click(".tools .choice button", "alpha").await;
    browser.wait_for_heading("greeting is hello from alpha").await;
    browser.evaluate("location.hash = '#/lab'").await;
    browser.wait_for_heading("delta and epsilon are down").await;
    browser.click(".tools button", "Heal the cut").await;
    browser.wait_for_heading("^All 5").await;
    // Each side has overwritten the value, and neither write is lost.
    browser.evaluate("location.hash = '#/keys'").await;
    browser.wait_for_heading("greeting is in conflict").await;
    browser.evaluate("location.hash = '#/lab'").await;
    browser.wait_until("document.querySelectorAll('.greeting .held bdi').length === 10").await;
    browser.click(&lab_button("beta", 1), "Write").await;
    let merged =
        ["alpha", "beta", "gamma", "delta", "epsilon"].map(|name| format!("{name}, hello from beta, 3"));
    wait_for_rows(browser, &merged.each_ref().map(String::as_str)).await;
    browser.evaluate("location.hash = '#/keys/greeting'").await;
    browser
        .wait_until("document.querySelector('.past')?.textContent.includes('delta · was in conflict')")
        .await;
    browser.evaluate("location.hash = '#/lab'").await;
}

async fn check_small_screens(browser: &mut Browser) {
    for (width, height) in [(320, 600), (390, 844), (768, 1024)] {
        browser.resize(width, height).await;
        for screen in [
            "",
            "keys",
            "keys/greeting",
            "files",
            "dht",
            "dht/motto",
            "services",
            "reach",
            "lab",
            "member/beta",
        ] {
            browser.evaluate(&format!("location.hash = '#/{screen}'")).await;
            browser.wait_until("document.querySelector('h1')").await;
            tokio::time::sleep(Duration::from_millis(300)).await;
            browser.assert_no_overflow(screen).await;
        }
    }
}

/// Stopping a lab removes its daemons and its directory.
/// The lab must resume a paused daemon, or that daemon can't exit.
async fn check_shutdown_with_paused_daemon(env: &TestEnv, lab: WebServer) {
    let running = || Runtime::at(env.runtime()).list().unwrap().live;
    let pids: Vec<Pid> = running().iter().map(|entry| Pid::from_raw(entry.pid as i32).unwrap()).collect();
    assert_eq!(pids.len(), 5);
    let dir = PathBuf::from(lab.info["dir"].as_str().unwrap());
    assert!(dir.exists());
    kill_process(pids[2], Signal::STOP).unwrap();
    assert!(lab.interrupt().await.success());
    assert!(pids.iter().all(|pid| test_kill_process(*pid).is_err()), "{:?}", running());
    assert!(!dir.exists());
}

/// A string of this length with markup and right-to-left text.
fn hostile_text(bytes: usize) -> String {
    let mark = "<img src=x onerror=window.ran=1>שלום";
    mark.to_owned() + &"x".repeat(bytes - mark.len())
}

#[tokio::test]
async fn daemon_page_escapes_values_and_reports_disconnects() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let [mut alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    beta.write_everywhere(vec![
        // The value also contains right-to-left overrides.
        set(hostile_text(KEY_BYTES_MAX), &hostile_text(VALUE_BYTES_MAX).replace("שלום", "\u{202e}\u{202e} ")),
        set("greeting", "hello"),
    ])
    .await;
    check_escaping(&mut browser, &env, &alpha).await;
    check_summaries(&mut browser).await;
    check_first_minute(&mut browser).await;
    check_bounds(&mut browser).await;
    check_disconnect(&mut browser, &env, &mut alpha).await;
    let web = WebServer::start(&env, "-n alpha web").await;
    browser.open(web.url()).await;
    check_dht(&mut browser, &env).await;
    check_phi_chart(&mut browser, &mut beta).await;
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
}

async fn check_dht(browser: &mut Browser, env: &TestEnv) {
    env.run("-n alpha dht put motto hello --wait all").await.exits(0);
    browser.click("nav a", "DHT").await;
    browser.click(".records a", "motto").await;
    browser.wait_for_heading("^motto is on 2 of 2 owners").await;
    browser.wait_until("document.querySelector('.lookup').textContent.includes('asked 1 member')").await;

    // The page computes the distance from the two positions, and libp2p from the ids.
    let found = env.run("-n alpha dht find motto --lookup --json").await.json();
    let distance = found["lookup"]["steps"][0]["distance_log2"].to_string();
    let role = if found["asked"][0]["name"] == "beta" { "owner 1" } else { "owner 2" };
    let cells = ".space tr:has([href$=beta]) :is(.distance sup, .role, .copy, .step b)";
    let shown = format!("[...document.querySelectorAll('{cells}')].map((cell) => cell.textContent)");
    assert_eq!(browser.evaluate(&shown).await, json!([distance, role, "holds it", "1"]));

    browser.evaluate("location.hash = '#/dht/nothing'").await;
    browser.wait_for_heading("^No owner holds nothing").await;
}

/// The daemon keeps the samples, so the chart shows a verdict from before it was opened.
async fn check_phi_chart(browser: &mut Browser, beta: &mut Daemon) {
    browser.click("nav a", "Now").await;
    beta.kill_9();
    browser.wait_until("document.querySelector('.strip .is-unreachable')").await;
    // No third member can confirm the verdict.
    browser.wait_for_heading("^alpha can't reach beta").await;
    browser.wait_until("/alpha can't reach beta/.test(document.querySelector('.list').textContent)").await;
    browser.evaluate("location.hash = '#/member/beta'").await;
    browser.wait_until("document.querySelector('.chart .band.s-down')").await;
    let reaches_threshold = "[...document.querySelectorAll('.chart .sample')].at(-1).cy.baseVal.value \
                             <= document.querySelector('.chart .rule.down').y1.baseVal.value";
    assert_eq!(browser.evaluate(reaches_threshold).await, true);
}

/// Checks that the page escapes markup in member names. Daemons refuse such names, so a proxy injects them
/// into the daemon's replies.
async fn check_escaping(browser: &mut Browser, env: &TestEnv, daemon: &Daemon) {
    let socket = daemon.client.socket().to_owned();
    let name = hostile_text(NAME_BYTES_MAX);
    let escaped = json!(name).to_string();
    let relay = Fake::listen(&env.path().join("relay.sock"), move |request| {
        let (status, body) = forward(&socket, request);
        FakeResponse::Reply(status, body.replace(r#""beta""#, &escaped))
    });

    let service = Registration { name: "web".into(), tags: vec![name.clone()], ..Registration::default() };
    daemon.client.register_service(&name, &service).await.unwrap();
    std::fs::write(env.path().join("file"), "content").unwrap();
    env.cli(["-n", "alpha", "file", "put", "file", "--wait", "all", "--as", &hostile_text(100)])
        .await
        .exits(0);

    let web = WebServer::start(env, &format!("web --socket {}", relay.socket().display())).await;
    browser.open(web.url()).await;
    browser.wait_for_heading("^All 2 members agree").await;
    browser.wait_until("document.querySelector('.strip').textContent.includes('<img src=x')").await;
    browser.wait_until("document.querySelector('.writes').textContent.includes('<img src=x')").await;

    for width in [1440, 320] {
        browser.resize(width, 900).await;
        let key = paths::escape(&hostile_text(KEY_BYTES_MAX));
        for screen in [
            "",
            "keys",
            &format!("keys/{key}"),
            &format!("member/{}", paths::escape(&name)),
            &format!("dht/{key}"),
            "reach",
            "files",
            "services",
        ] {
            browser.evaluate(&format!("location.hash = '#/{screen}'")).await;
            browser.wait_until("document.querySelector('h1')").await;
            tokio::time::sleep(Duration::from_millis(500)).await;
            let markup =
                browser.evaluate("[document.querySelectorAll('img, main script').length, window.ran ?? 0]");
            assert_eq!(markup.await, json!([0, 0]), "{screen:.60}");
            browser.assert_no_overflow(screen).await;
        }
    }

    browser.wait_for_heading("^1 service is available").await;
    browser.wait_until("document.querySelector('.services').textContent.includes('<img src=x')").await;

    browser.evaluate("location.hash = '#/files'").await;
    browser.wait_for_heading("^1 file, 7 B").await;
    browser
        .wait_until("document.querySelector('.holders').textContent.startsWith('alpha, <img src=x')")
        .await;
    browser.assert_no_overflow("files").await;
}

/// Forwards a `GET` to a daemon, and returns the status and the body.
fn forward(socket: &Path, request: &FakeRequest) -> (u16, String) {
    let mut stream = UnixStream::connect(socket).unwrap();
    write!(stream, "{} {} HTTP/1.0\r\nhost: x\r\n\r\n", request.method, request.path).unwrap();
    let mut reply = String::new();
    stream.read_to_string(&mut reply).unwrap();
    let (head, body) = reply.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

/// Checks that the page's summaries equal those of `chinwag top`, whose tests read the same cases.
async fn check_summaries(browser: &mut Browser) {
    let path = repository().join("cli/src/web/page/summaries.json");
    let cases: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
    let cases = cases.as_array().unwrap();
    assert!(cases.len() > 15, "{} cases", cases.len());
    let all = json!(cases);
    let summaries =
        format!("import('/summary.js').then(({{summarize}}) => {all}.map((c) => summarize(c.view)))");
    let summaries = browser.evaluate(&summaries).await;
    for (case, summaries) in cases.iter().zip(summaries.as_array().unwrap()) {
        assert_eq!(
            (&summaries["heading"], &summaries["line"]),
            (&case["heading"], &case["line"]),
            "{}",
            case["case"]
        );
    }
}

/// Checks the page's history of a daemon that has started in second 20 of a minute that is over. That minute says
/// nothing about the seconds before the start.
async fn check_first_minute(browser: &mut Browser) {
    let script = r#"import('/history.js').then(({ History, outages, stateOf }) => {
        const [SYNC, DOWN] = [0x30, 0x60];
        const series = (...rows) => {
            const [writes, ...encoded] = [rows[0].map(() => 0), ...rows].map((row) => btoa(String.fromCharCode(...row)));
            return { from_unix_s: 6000, rows: encoded, writes, others: writes };
        };
        const seconds = (during) =>
            Array.from({ length: 70 }, (_, s) => (s < 20 ? 0 : s >= 30 && s < 40 ? during : SYNC));
        const history = new History({
            members: ['own', 'down since the start', 'down before the start'].map((id) => ({ id, name: id })),
            seconds: series(seconds(SYNC), seconds(DOWN), seconds(SYNC)),
            minutes: series([SYNC], [DOWN], [DOWN]),
        }, 'own');
        return {
            before: history.members.map(({ id }) => stateOf(history.at(id, 6010)).kind),
            outages: outages(history, history.seconds, 5900, 6070).map(({ t, end }) => [t, end]),
        };
    })"#;
    let expected = json!({"before": ["blank", "blank", "blank"], "outages": [[6030, 6040]]});
    assert_eq!(browser.evaluate(script).await, expected);
}

/// Checks that the length of a fault is a bound if the daemon has missed its beginning or its end.
async fn check_bounds(browser: &mut Browser) {
    let script = r#"import('/history.js').then(({ History, lengthOf, outages }) => {
        const BYTES = { ' ': 0x00, z: 0x01, '.': 0x30, u: 0x5f, d: 0x60 };
        const encode = (row) => btoa(String.fromCharCode(...[...row].map((mark) => BYTES[mark])));
        const rows = [' .........zzz.....', ' uuu..dd.u   ddd..'].map(encode);
        const series = { from_unix_s: 6000, rows, writes: rows[0], others: rows[0] };
        const members = ['own', 'other'].map((id) => ({ id, name: id }));
        const history = new History({ members, seconds: series, minutes: series }, 'own');
        return [history.seconds, history.minutes].map((series) =>
            outages(history, series, 0, series.end + series.step)
                .map((fault) => `${fault.kind} ${lengthOf(fault, series)}`.trim())
                .reverse());
    })"#;
    let expected = json!([
        [
            "unreachable at least 3.0 s",
            "down 2.0 s",
            "unreachable at least 1.0 s",
            "asleep 3.0 s",
            "down at least 3.0 s"
        ],
        [
            "unreachable at least 1 min",
            "down up to 2 min",
            "unreachable",
            "asleep at least 3 min",
            "down at least 1 min"
        ],
    ]);
    assert_eq!(browser.evaluate(script).await, expected);
}

async fn check_disconnect(browser: &mut Browser, env: &TestEnv, alpha: &mut Daemon) {
    let web = WebServer::start(env, "-n alpha web").await;
    browser.resize(1440, 900).await;
    browser.open(web.url()).await;
    browser.wait_for_heading("^All 2 members agree").await;
    let silent = "document.querySelector('h1').textContent === 'alpha does not answer.'";

    alpha.pause();
    browser.wait_until(silent).await;
    alpha.resume();
    browser.wait_for_heading("^All 2 members agree").await;

    alpha.kill_9();
    browser.wait_until(silent).await;
    alpha.restart().await;
    browser.wait_for_heading("^All 2 members agree").await;

    web.interrupt().await;
    browser.wait_for_heading("^Connection lost").await;
}
