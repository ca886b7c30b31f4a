//! Finding a key or a record among more of them than one reply holds.

use super::WebServer;
use super::driver::Browser;
use chinwag_api::DhtBlobQuery;
use chinwag_base::limits::BATCH_OPS_MAX;
use chinwag_harness::settings::is_machine_idle;
use chinwag_harness::{Daemon, TestEnv, set, wait_converged};
use serde_json::json;
use std::cell::Cell;
use std::time::{Duration, Instant};

/// The names in the list of keys.
const NAMES: &str = ".pick code";
/// The line below that list.
const NOTE: &str = ".keys nav .note";

/// Writes the keys from `host/0` on.
async fn write_hosts(daemon: &Daemon, count: usize) {
    let numbers = Vec::from_iter(0..count);
    for batch in numbers.chunks(BATCH_OPS_MAX) {
        daemon.write(batch.iter().map(|n| set(format!("host/{n}"), "up")).collect()).await.unwrap();
    }
}

#[tokio::test]
async fn a_key_is_found_among_2000() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    write_hosts(&alpha, 2_000).await;
    let long = "v".repeat(180);
    let others = [r"share\docs", r"share\*", "share*", "share?", "cfg/api", "cfg/auth"];
    alpha.write(others.map(|key| set(key, &long)).into()).await.unwrap();
    let web = WebServer::start(&env, "web").await;
    browser.open(web.url()).await;
    browser.wait_for_heading("only member").await;

    check_a_key_that_is_still_loading(&mut browser).await;
    check_names_beside_long_values(&mut browser).await;
    check_parts_of_names(&mut browser).await;
    check_late_replies(&mut browser).await;
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
}

async fn check_a_key_that_is_still_loading(browser: &mut Browser) {
    browser.go("keys").await;
    browser.wait_for_heading("^2,006 keys").await;
    browser.hold_replies("pattern=").await;
    browser.go("keys/host%2F999").await;
    browser.wait_until("held.length > 0").await;
    assert_eq!(browser.texts("h1, .sub").await, ["Loading host/999…", ""]);
    browser.release_replies().await;
    browser.wait_for_heading("^host.999 is up").await;
    browser.go("keys/host%2F2000").await;
    browser.wait_for_heading("^host.2000 holds nothing").await;
}

async fn check_names_beside_long_values(browser: &mut Browser) {
    browser.search("cfg/").await;
    browser.wait_for_texts(NAMES, &["cfg/api", "cfg/auth"]).await;
    let is_whole = "(name) => name.scrollWidth <= name.clientWidth && name.clientHeight === 20";
    assert_eq!(
        browser.evaluate(&format!("[...document.querySelectorAll('{NAMES}')].every({is_whole})")).await,
        true
    );
}

async fn check_parts_of_names(browser: &mut Browser) {
    let cases: [(&str, &[&str]); 5] = [
        ("1874", &["host/1874"]),
        (r"share\", &[r"share\*", r"share\docs"]),
        ("*", &["share*", r"share\*"]),
        ("?", &["share?"]),
        (r"\*", &[r"share\*"]),
    ];
    for (text, names) in cases {
        browser.search(text).await;
        browser.wait_for_texts(NAMES, names).await;
    }
    browser.search("host/18740").await;
    browser.wait_for_texts(NOTE, &["No key matches."]).await;
}

/// The replies to three searches arrive in each of their orders.
async fn check_late_replies(browser: &mut Browser) {
    let searches = ["host/1874", "nothing", "host/1500"];
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        browser.search("cfg/api").await;
        browser.wait_for_texts(NAMES, &["cfg/api"]).await;
        browser.hold_replies("search=").await;
        for (count, text) in searches.iter().enumerate() {
            browser.search("").await;
            browser.search(text).await;
            browser.wait_until(&format!("held.length > {count}")).await;
        }

        let mut is_answered = false;
        for n in order {
            let release =
                format!("held.find(({{ path }}) => path.endsWith(encodeURIComponent('{}')))()", searches[n]);
            browser.evaluate(&format!("{release}, new Promise((done) => setTimeout(done, 50))")).await;
            is_answered |= n == 2;
            if n == 2 {
                browser.wait_for_texts(NAMES, &["host/1500"]).await;
            }
            let expected: &[&str] = if is_answered { &["host/1500", ""] } else { &["Searching…"] };
            assert_eq!(browser.texts(&format!("{NAMES}, {NOTE}")).await, expected, "{order:?}");
        }
        browser.release_replies().await;
    }
}

#[tokio::test]
async fn a_conflict_and_a_record_are_found_beyond_the_first_page() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let [mut alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    write_hosts(&alpha, 300).await;
    beta.kill_9();
    alpha.write(vec![set("zone", "north")]).await.unwrap();
    alpha.kill_9();
    beta.restart().await;
    beta.write(vec![set("zone", "south")]).await.unwrap();
    alpha.restart().await;
    wait_converged(&[&alpha, &beta]).await;

    let web = WebServer::start(&env, "-n alpha web").await;
    browser.open(web.url()).await;
    browser.wait_for_heading("1 key is in conflict").await;
    browser.go("keys").await;
    browser.wait_for_heading("^zone is in conflict").await;
    assert_eq!(browser.texts(".pick li:first-child a > *").await, ["zone", "two values"]);
    assert_eq!(browser.texts(".value .big").await, ["south", "north"]);

    check_records(&mut browser, &env, &alpha).await;
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
}

/// Records are sorted by a hash, and one step of the daemon's scan covers 256 of them.
async fn check_records(browser: &mut Browser, env: &TestEnv, alpha: &Daemon) {
    let query = DhtBlobQuery::default();
    for batch in 0..20 {
        let put = |n| alpha.client.dht_put_blob(format!("file {batch} {n}"), &query);
        futures::future::try_join_all((0..15).map(put)).await.unwrap();
    }
    let mut key = None;
    for n in 0..200 {
        env.run(&format!("-n alpha dht put motto-{n}- hello --wait all")).await.exits(0);
        let first_page = alpha.client.dht_records(&Default::default()).await.unwrap().records;
        key = Some(format!("motto-{n}-"))
            .filter(|key| first_page.iter().all(|row| row.key.as_ref() != Some(key)));
        if key.is_some() {
            break;
        }
    }
    let key = key.expect("a record beyond the first page");

    browser.go("dht").await;
    browser.wait_for_text(".records a", "motto").await;
    browser.search(&key[2..]).await;
    browser.wait_for_texts(".records a", &[&key]).await;
    browser.search("mottos").await;
    browser.wait_for_text(".records", "No record on alpha matches.").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_search_among_100_000_keys_is_quick_and_delays_no_other_request() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let alpha = env.start_founder("alpha").await;
    write_hosts(&alpha, 100_000).await;
    let web = WebServer::start(&env, "web").await;
    browser.open(web.url()).await;
    browser.wait_for_heading("only member").await;
    browser.go("keys").await;
    browser.wait_for_heading("^100,000 keys").await;

    // Each search has one result, and so scans all keys.
    let is_searching = Cell::new(true);
    let search = async {
        let mut times = Vec::new();
        for n in 99_990..100_000 {
            times.push(time_search(&mut browser, &format!("/{n}")).await);
        }
        is_searching.set(false);
        times
    };
    let read = async {
        let mut times = Vec::new();
        while is_searching.get() {
            let began = Instant::now();
            alpha.get("host/1").await.unwrap();
            times.push(began.elapsed());
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        times
    };
    let (searches, reads) = tokio::join!(search, read);

    let slowest_search = report("searches, from the input to the result on the page", searches);
    let slowest_read = report("reads of another client meanwhile", reads);
    if is_machine_idle() {
        assert!(slowest_search < Duration::from_millis(500));
        assert!(slowest_read < Duration::from_millis(50));
    }
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
}

/// The time until the list has only the key that ends with `text`, by the page's clock.
async fn time_search(browser: &mut Browser, text: &str) -> Duration {
    let script = format!(
        "new Promise((done) => {{
             const began = performance.now();
             const check = () => document.querySelector('{NAMES}')?.textContent.endsWith({text}) && done(performance.now() - began);
             new MutationObserver(check).observe(document.body, {{ subtree: true, childList: true }});
             const field = document.querySelector('input[type=search]');
             field.value = {text};
             field.dispatchEvent(new Event('input'));
         }})",
        text = json!(text)
    );
    Duration::from_secs_f64(browser.evaluate(&script).await.as_f64().unwrap() / 1000.0)
}

/// Prints the median and the longest of some times, and returns the longest.
fn report(what: &str, mut times: Vec<Duration>) -> Duration {
    times.sort();
    let longest = *times.last().unwrap();
    eprintln!("{} {what}: median {:.1?}, longest {longest:.1?}", times.len(), times[times.len() / 2]);
    longest
}

#[tokio::test]
async fn a_search_ignores_case_and_enter_opens_a_map_with_both_values_of_a_field() {
    let Some(mut browser) = Browser::start().await else { return };
    let env = TestEnv::new();
    let [mut alpha, mut beta] = env.overlay(["alpha", "beta"]).await;
    beta.shut_down().await;
    env.run_all("alpha", &["set Aarau here", "set Zürich --field sky sun"]).await;
    alpha.shut_down().await;
    beta.restart().await;
    env.run_all("beta", &["set Zürich --field sky rain"]).await;
    alpha.restart().await;
    wait_converged(&[&alpha, &beta]).await;

    let web = WebServer::start(&env, "-n alpha web").await;
    browser.open(web.url()).await;
    browser.wait_for_heading("^All 2 members agree").await;
    browser.go("keys/Aarau").await;
    browser.wait_for_heading("^Aarau is here").await;
    browser.search("zu\u{308}r").await;
    browser.press("Enter").await;
    browser.wait_for_heading("^Zürich has 1 field").await;
    browser.wait_for_texts(NAMES, &["Zürich"]).await;
    browser.wait_for_texts("dd .big", &["rain", "sun"]).await;
    assert_eq!(browser.close().await, [""; 0], "errors in the browser");
}
