//! A sentence about the past agrees with the bar below it.

use super::WebServer;
use super::driver::Browser;
use super::firefox::Firefox;
use super::moments::{slide, wait_for_next_second};
use chinwag_api::MemberState;
use chinwag_harness::{TestEnv, wait_converged};
use serde_json::json;

/// Goes through the screens with a slider, widens a column, and returns each step after which the bars don't fill
/// the slider's width.
const UNEQUAL_WIDTHS: &str = r##"(async () => {
    const unequal = [];
    const check = async (step, screen) => {
        const widths = () => {
            const bars = document.querySelector(`${screen} svg[role=img]`);
            const slider = document.querySelector(`${screen} .axis`);
            return bars && slider ? [bars.getBBox().width, slider.clientWidth] : [0, Infinity];
        };
        const differ = () => Math.abs(widths()[0] - widths()[1]) > 2;
        for (let tries = 0; tries < 100 && differ(); tries++) await new Promise((done) => setTimeout(done, 100));
        if (differ()) unequal.push(`${step}: ${widths()}`);
    };
    const [members, member] = [".strip:has(table)", ".strip.one"];
    await check("the first screen", ".strip");
    for (const [hash, screen] of [["#/", members], ["#/member/alpha", member], ["#/", members], ["#/keys"], ["#/", members]]) {
        location.hash = hash;
        await new Promise((done) => setTimeout(done, 200));
        if (screen) await check(hash, screen);
    }
    document.styleSheets[0].insertRule(".strip thead .state { width: 400px !important }");
    await check("a wider column", members);
    return unequal;
})()"##;

#[tokio::test]
async fn the_bars_and_the_slider_have_one_width_on_each_screen() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let _alpha = env.start_founder("alpha").await;
    let web = WebServer::start(&env, "web").await;
    browser.open(web.url()).await;
    browser.wait_for_heading("only member").await;
    browser.go("member/alpha").await;
    browser.evaluate("window.isOld = true, location.reload()").await;
    browser.wait_until("!window.isOld && document.querySelector('.strip.one')").await;
    assert_eq!(browser.evaluate(UNEQUAL_WIDTHS).await, json!([]));
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_bars_and_the_slider_have_one_width_in_firefox() {
    let Some(mut firefox) = Firefox::start().await else { return };
    let env = TestEnv::new();
    let _alpha = env.start_founder("alpha").await;
    let web = WebServer::start(&env, "web").await;
    firefox.open(web.url()).await;
    assert_eq!(firefox.evaluate(UNEQUAL_WIDTHS).await, json!([]));
    firefox.close().await;
}

#[tokio::test]
async fn the_past_has_an_evicted_member_and_no_second_from_before_a_start() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let [mut alpha, beta, mut gamma] = env.overlay(["alpha", "beta", "gamma"]).await;
    let web = WebServer::start(&env, "-n alpha web").await;
    browser.open(web.url()).await;
    browser.wait_for_heading("^All 3 members agree").await;
    let agreed = wait_for_next_second(&mut browser).await;

    gamma.kill_9();
    alpha.wait_for_state("gamma", MemberState::Down).await;
    let outage = wait_for_next_second(&mut browser).await;
    let evidence = env.run("-n alpha explain gamma --verbose").await.exits(0).out;
    assert!(evidence.contains("refuses connections") && !evidence.contains("capacity"), "{evidence}");
    gamma.restart().await;
    wait_converged(&[&alpha, &beta, &gamma]).await;
    env.run("-n alpha evict gamma --yes").await.exits(0);
    browser.wait_for_heading("^All 2 members agree").await;
    slide(&mut browser, outage).await;
    browser.wait_for_heading("^At .* gamma was down").await;
    browser.wait_for_text(".sub", "The other 2 agreed.").await;
    browser.wait_for_text(".strip tbody th", "gamma").await;

    // The daemon keeps the minute of that second across its restart, but not the second.
    alpha.shut_down().await;
    alpha.restart().await;
    browser.open(web.url()).await;
    browser.wait_for_heading("^All 2 members agree").await;
    for second in [agreed, agreed - 60] {
        slide(&mut browser, second).await;
        browser.wait_for_heading("^No record of this moment").await;
    }
    check_a_minute_has_its_worst_state(&mut browser).await;
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
}

/// beta was down for ten seconds in the middle of a minute.
async fn check_a_minute_has_its_worst_state(browser: &mut Browser) {
    let script = r#"Promise.all([import('/history.js'), import('/view.js')]).then(([{ History }, { overview }]) => {
        const [SYNC, DOWN] = [0x30, 0x60];
        const series = (...rows) => {
            const [writes, ...encoded] = [rows[0].map(() => 0), ...rows].map((row) => btoa(String.fromCharCode(...row)));
            return { from_unix_s: 6000, rows: encoded, writes, others: writes };
        };
        const seconds = (during) => Array.from({ length: 70 }, (_, s) => (s >= 30 && s < 40 ? during : SYNC));
        const members = ['alpha', 'beta'].map((id) => ({ id, name: id, self: id === 'alpha' }));
        const history = new History(
            { members, seconds: series(seconds(SYNC), seconds(DOWN)), minutes: series([SYNC], [DOWN]) }, 'alpha');
        const replies = { status: { name: 'alpha', overlay: {} }, members: { members } };
        const heading = (span) => overview({ history, span, at: 6000, asOf: 6000, reply: (name) => replies[name] }).heading;
        return ['seconds', 'minutes'].map((span) => heading(span).replace(/^At .*:\d\d\S* /, ''));
    })"#;
    assert_eq!(browser.evaluate(script).await, json!(["all 2 members agreed.", "beta was down."]));
}
