//! What an idle day costs a metered laptop. `membership/src/tests/quiet.rs` asserts the times.

use super::testbed::Site::{EasyNat, HardNat, Server};
use super::testbed::{Host, Internet, Site};
use super::{DIRECT, report_time, wait_connected};
use chinwag_api::MemberState;
use chinwag_harness::{ensure, eventually, incr};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The first minutes have the handshakes, and the quick repeats of failed dials.
const WARM_UP: Duration = Duration::from_secs(180);
/// The longest interval of anything that an idle daemon repeats, such as an attempt at a direct path.
const IDLE_TIME: Duration = Duration::from_secs(600);
const DAY: Duration = Duration::from_secs(24 * 3_600);

/// A server, and two machines behind routers that forget a flow of UDP after 30 s.
struct Overlay {
    server: Host,
    laptop: Host,
    home: Host,
    net: Internet,
}

impl Overlay {
    /// The laptop is set to `metered` only once it is connected, as a script of NetworkManager would do it.
    async fn start(router: Site, route: &str) -> Option<Self> {
        let net = Internet::new(&[Server, router, router])?;
        (1..=2).for_each(|site| net.set_udp_timeout(site, Duration::from_secs(30)));
        let server = net.init("server", 0, &[]).await;
        let laptop = net.join("laptop", 1, &server, &[]).await;
        let home = net.join("home", 2, &server, &[]).await;
        wait_connected(&[&laptop, &home], &[route]).await;
        laptop.run("config set metered on").await.exits(0);
        Some(Overlay { server, laptop, home, net })
    }

    /// The traffic of the laptop's site, as megabytes a day.
    async fn measure_idle_day(&self, time: Duration) -> f64 {
        let before = self.net.wan_bytes(1);
        sleep(time).await;
        (self.net.wan_bytes(1) - before) as f64 * DAY.div_duration_f64(time) / 1e6
    }
}

async fn time_write(from: &Host, to: &Host) {
    let key = format!("{}-to-{}", from.name, to.name);
    let started = Instant::now();
    from.write(vec![incr(&key, 1)]).await.unwrap();
    eventually("the write arrives", async || ensure(to.get(&key).await.is_ok(), String::new)).await;
    report_time(&format!("a write after the idle time, {key}"), started.elapsed(), 1);
}

async fn check_idle_day(router: Site, route: &str, megabytes_max: f64) {
    let Some(overlay) = Overlay::start(router, route).await else { return };
    let Overlay { server, laptop, home, .. } = &overlay;
    sleep(WARM_UP).await;
    let connections = laptop.events("connection.opened").len();

    let megabytes = overlay.measure_idle_day(IDLE_TIME).await;
    eprintln!("an idle day with the route {route}: {megabytes:.1} MB");
    assert!(megabytes <= megabytes_max, "{megabytes:.1} MB with the route {route}");

    // The first write has to pass the laptop's NAT from outside.
    time_write(home, laptop).await;
    time_write(laptop, server).await;
    assert_eq!(laptop.events("connection.opened").len(), connections, "the NAT has kept each flow");
}

async fn check_idle_day_with_a_member_off() {
    let Some(mut overlay) = Overlay::start(EasyNat, DIRECT).await else { return };
    overlay.home.kill_9();
    overlay.laptop.wait_for_state("home", MemberState::Down).await;
    sleep(WARM_UP).await;

    let megabytes = overlay.measure_idle_day(IDLE_TIME).await;
    eprintln!("an idle day with one member off: {megabytes:.1} MB");
    assert!(megabytes <= 12.0, "{megabytes:.1} MB with one member off");
}

/// The three overlays run side by side, because they only wait.
#[tokio::test]
#[ignore = "slow"]
async fn an_idle_day_costs_a_metered_laptop_a_few_megabytes() {
    tokio::join!(
        check_idle_day(EasyNat, DIRECT, 8.0),
        check_idle_day(HardNat, "server", 12.0),
        check_idle_day_with_a_member_off(),
    );
}
