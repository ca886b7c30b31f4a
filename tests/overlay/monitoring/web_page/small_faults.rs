//! Unusual names and addresses, a second window, and a daemon that is down or has no overlay.

use super::WebServer;
use super::driver::Browser;
use chinwag_harness::{Daemon, TestEnv, set};
use serde_json::json;
use std::time::Duration;

#[tokio::test]
async fn unusual_names_windows_and_failures_cause_no_false_text() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let mut alpha = env.start("alpha").await;
    let web = WebServer::start(&env, "web").await;
    browser.open(web.url()).await;
    check_without_overlay(&mut browser).await;
    env.run("init home").await.exits(0);
    check_dots(&mut browser, &env).await;
    check_long_name_on_a_phone(&mut browser, &alpha).await;
    check_new_window(&mut browser, &web).await;
    check_requests_while_down(&mut browser, &mut alpha).await;
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
}

async fn check_without_overlay(browser: &mut Browser) {
    let screens = [
        ("", "no overlay yet"),
        ("keys", "keys"),
        ("files", "files"),
        ("dht", "member"),
        ("services", "services"),
    ];
    for (screen, heading) in screens {
        browser.wait_until("document.querySelector('h1')").await;
        browser.go(screen).await;
        browser.wait_for_heading(heading).await;
        let commands = browser.texts("main code").await;
        let mut commands = commands.iter().filter(|code| code.starts_with("chinwag "));
        assert!(commands.all(|code| code.contains(" init ") || code.contains(" join ")), "{screen}");
        browser.wait_for_text("main", "chinwag init NAME").await;
    }
}

async fn check_dots(browser: &mut Browser, env: &TestEnv) {
    for key in [".", ".."] {
        env.run_all(
            "alpha",
            &[&format!("set {key} old"), &format!("set {key} new"), &format!("dht put {key} v")],
        )
        .await;
        browser.go(&format!("keys/{key}")).await;
        browser.wait_for_texts("h1", &[&format!("{key} is new")]).await;
        browser.wait_for_text(".way", "written here").await;
        browser.wait_for_texts(".past code", &["old"]).await;
        browser.go(&format!("dht/{key}")).await;
        browser.wait_for_texts("h1", &[&format!("{key} is on 1 of 1 owner.")]).await;
    }
    browser.go("constructor").await;
    browser.wait_for_heading("^alpha is the only member").await;
}

async fn check_long_name_on_a_phone(browser: &mut Browser, alpha: &Daemon) {
    // A heading has room for 60 units of UTF-16, and the flag has four.
    let start = "n".repeat(57);
    let key = format!("{start}🇳🇴{}", "/long".repeat(80));
    alpha.write(vec![set(key.as_str(), "v")]).await.unwrap();
    browser.resize(390, 844).await;
    browser.go(&format!("keys/{key}")).await;
    browser.wait_for_texts("h1", &[&format!("{start}… is v")]).await;
    let name = "((name) => [name.innerText, name.clientHeight > 0, name.scrollHeight <= name.clientHeight])";
    let shown = browser.evaluate(&format!("{name}(document.querySelector('h2.name'))")).await;
    assert_eq!(shown, json!([key, true, true]));
    browser.assert_no_overflow("a long key").await;
}

/// A link has no token, and a new window has an empty storage.
async fn check_new_window(browser: &mut Browser, web: &WebServer) {
    let (address, _) = web.url().split_once('#').unwrap();
    browser.open(&format!("{address}#/keys/..")).await;
    browser.wait_for_texts("h1", &[".. is new"]).await;
    assert_eq!(browser.evaluate("[document.cookie, localStorage.length]").await, json!(["", 0]));

    // Another origin gets no token.
    browser.open(&address.replace("127.0.0.1", "localhost")).await;
    browser.wait_for_heading("^This page needs its link").await;
    browser.open(web.url()).await;
}

async fn check_requests_while_down(browser: &mut Browser, alpha: &mut Daemon) {
    browser.wait_for_heading("only member").await;
    alpha.kill_9();
    browser.evaluate("performance.clearResourceTimings()").await;
    browser.go("reach").await;
    browser.wait_for_heading("^alpha does not answer").await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let count =
        "performance.getEntriesByType('resource').filter(({ name }) => name.includes('/v1/reach')).length";
    let requests = browser.evaluate(count).await.as_u64().unwrap();
    assert!(requests <= 1, "{requests} requests");

    alpha.restart().await;
    browser.wait_for_heading("^There is no other member to ask").await;
}
