//! Each view says which moment it shows.

use super::driver::Browser;
use super::{WebServer, lab_button};
use chinwag_harness::TestEnv;
use serde_json::json;

/// The spread of the latest write.
const SPREAD: &str = ".writes li:first-child .end";
const FAULTS: &str = ".two section:first-child .list";
const SLIDER: &str = "document.querySelector('.axis input')";

#[tokio::test]
#[ignore = "slow"]
async fn a_past_moment_shows_what_was_true_then() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let lab = WebServer::start(&env, "lab 3 --web").await;
    browser.open(lab.url()).await;
    browser.wait_for_heading("^All 3 members agree").await;
    browser.go("reach").await;
    browser.wait_for_heading("^All members reach each other.$").await;

    browser.go("lab").await;
    browser.click(".tools button", "Cut in half").await;
    browser.wait_until("document.querySelector('.cut')").await;
    env.run("-n alpha set greeting hello").await.exits(0);
    browser.wait_for_heading("^gamma is down").await;
    let in_cut = wait_for_next_second(&mut browser).await;
    check_connectivity_is_asked_again(&mut browser).await;
    browser.click(".tools button", "Heal the cut").await;
    browser.wait_for_heading("^All 3").await;
    browser.wait_for_text(SPREAD, "on 3 of 3").await;
    let healed = wait_for_next_second(&mut browser).await;
    wait_for_next_second(&mut browser).await;
    // The present has another cut than the past.
    env.run("lab cut beta").await.exits(0);
    wait_for_sides(&mut browser, &["alpha", "gamma", "cut", "beta"]).await;

    slide(&mut browser, in_cut).await;
    browser.wait_for_heading("^At .* gamma was down").await;
    browser.wait_for_texts(SPREAD, &["missing on gamma"]).await;
    wait_for_sides(&mut browser, &["alpha", "beta", "cut", "gamma"]).await;
    check_views_of_the_present(&mut browser).await;
    slide(&mut browser, healed).await;
    browser.wait_for_text(SPREAD, "on 3 of 3 after").await;
    wait_for_sides(&mut browser, &["alpha", "beta", "gamma"]).await;

    browser.click("button", "Back to now").await;
    assert_eq!(browser.evaluate("document.activeElement.type").await, "range");
    browser.click(".tools button", "Heal the cut").await;
    browser.wait_for_heading("^All 3").await;
    check_restart_of_the_observer(&mut browser).await;
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
    assert!(lab.interrupt().await.success());
}

/// Waits until a second that begins after this call is on the slider, and returns it.
pub(super) async fn wait_for_next_second(browser: &mut Browser) -> u64 {
    let second = browser.evaluate("Math.ceil(Date.now() / 1000)").await.as_u64().unwrap();
    browser.wait_until(&format!("{SLIDER}.max >= {second}")).await;
    second
}

pub(super) async fn slide(browser: &mut Browser, second: u64) {
    browser.evaluate(&format!("{SLIDER}.value = {second}, {SLIDER}.dispatchEvent(new Event('input'))")).await;
}

async fn wait_for_sides(browser: &mut Browser, rows: &[&str]) {
    let shown = "[...document.querySelectorAll('.strip tbody tr')].map((row) => row.querySelector('th bdi')?.textContent ?? 'cut')";
    browser.wait_until(&format!("{shown}.join() === {}", json!(rows.join(",")))).await;
}

async fn check_connectivity_is_asked_again(browser: &mut Browser) {
    browser.hold_replies("/v1/reach").await;
    browser.go("reach").await;
    browser.wait_until("held.length > 0").await;
    assert_eq!(browser.texts("h1").await, ["Asking all members…"]);
    browser.release_replies().await;
    browser.wait_for_heading("^2 of 3 members reach each other").await;
    browser.wait_for_heading("^2 of 3 members reach each other, as of ").await;
    browser.go("lab").await;
}

async fn check_views_of_the_present(browser: &mut Browser) {
    let heading = browser.texts("h1").await.remove(0);
    for tab in ["Keys", "Files", "DHT", "Services", "Connectivity"] {
        browser.click("nav a", tab).await;
        browser.wait_for_text(".present", "This view shows the present.").await;
        browser.evaluate("history.back()").await;
        browser.wait_for_texts("h1", &[&heading]).await;
    }

    // The page's own button returns to the moment across several views.
    browser.click("nav a", "Keys").await;
    browser.click(".pick a", "greeting").await;
    browser.wait_for_heading("^greeting is hello").await;
    browser.click(".present button", "Back to").await;
    browser.wait_for_texts("h1", &[&heading]).await;
    assert_eq!(browser.evaluate("location.hash").await, "#/lab");
}

async fn check_restart_of_the_observer(browser: &mut Browser) {
    let button = lab_button("alpha", 3);
    browser.click(&button, "Kill").await;
    browser.wait_for_heading("^alpha does not answer").await;
    wait_for_next_second(browser).await;
    wait_for_next_second(browser).await;

    // The second click of a double click finds the button Kill.
    browser.click_with_mouse(&button, 1).await;
    browser.wait_for_texts(&button, &["Kill"]).await;
    browser.hold_replies("/lab/kill").await;
    browser.click_with_mouse(&button, 2).await;
    browser.wait_for_heading("^All 3").await;
    assert_eq!(browser.evaluate("held.length").await, 0);

    browser
        .wait_until(&format!(
            r"/alpha did not run[\d.]+ s/.test(document.querySelector('{FAULTS}').textContent)"
        ))
        .await;
    browser.wait_for_text(FAULTS, "gamma was down").await;

    // The page has the button for the longer span only after some minutes, so the test adds it.
    browser.resize(1280, 800).await;
    let is_whole = "(() => {
        const cell = document.querySelector('thead .time');
        const link = Object.assign(document.createElement('button'), { className: 'plain', textContent: '24 hours' });
        if (!cell.querySelector('button')) cell.append(link);
        return cell.lastChild.getBoundingClientRect().right <= cell.getBoundingClientRect().right;
    })()";
    assert_eq!(browser.evaluate(is_whole).await, true);

    // A page that is opened later can't know what happened before the start.
    browser.click(".tools .choice button", "alpha").await;
    browser.wait_for_text(FAULTS, "when the record of alpha begins").await;
}

#[tokio::test]
async fn writes_are_shown_with_their_elements_and_dates() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let _alpha = env.start_founder("alpha").await;
    for line in ["set k v --ttl 3d", "sadd tags a b c", "srem tags b"] {
        env.run(line).await.exits(0);
    }
    let web = WebServer::start(&env, "web").await;
    browser.open(web.url()).await;
    browser.wait_for_text(".writes .what", "k = v by alpha").await;
    let mut writes = browser.texts(".writes .what").await;
    writes.sort();
    let expected = ["k = v", "tags + a", "tags + b", "tags + c", "tags − b"];
    assert_eq!(writes, expected.map(|write| format!("{write} by alpha")));

    browser.go("keys/k").await;
    browser.wait_for_heading("^k is v").await;
    let expires = env.run("get k --json").await.json()["expires_unix_ms"].as_u64().unwrap();
    let date = format!("new Date({expires}).toLocaleDateString('en-GB', {{ dateStyle: 'medium' }})");
    let date = browser.evaluate(&date).await;
    browser.wait_for_text(".sub", &format!("It expires at {}, ", date.as_str().unwrap())).await;
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
}
