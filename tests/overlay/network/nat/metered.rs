//! What an idle day costs a metered laptop. `membership/src/tests/quiet.rs` asserts the times.

use super::testbed::Site::{EasyNat, HardNat, Server};
use super::testbed::{Host, Internet, Site};
use super::{DIRECT, report_time, wait_connected, wait_for_relays};
use chinwag_api::MemberState;
use chinwag_base::address::Transport;
use chinwag_harness::{ensure, eventually, incr};
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The first minutes have the handshakes, and the quick repeats of failed dials.
const WARM_UP: Duration = Duration::from_secs(180);
/// The longest interval of anything that an idle daemon repeats, such as a dial of an absent member.
const IDLE_TIME: Duration = Duration::from_secs(600);
const DAY: Duration = Duration::from_hours(24);
const SERVER: usize = 0;
const LAPTOP: usize = 1;

/// A server, and two machines behind routers that forget a flow of UDP after 30 s.
struct Overlay {
    server: Host,
    laptop: Host,
    home: Host,
    net: Internet,
}

impl Overlay {
    async fn start(router: Site, route: &str) -> Option<Self> {
        let net = Internet::new(&[Server, router, router])?;
        (1..=2).for_each(|site| net.set_udp_timeout(site, Duration::from_secs(30)));
        let server = net.init("server", SERVER, &[]).await;
        let laptop = net.join("laptop", LAPTOP, &server, &[]).await;
        let home = net.join("home", 2, &server, &[]).await;
        wait_connected(&[&laptop, &home], &[route]).await;
        Some(Overlay { server, laptop, home, net })
    }

    /// The laptop is set to `metered` only once it is connected, as a script of NetworkManager would do it.
    async fn start_metered(router: Site, route: &str) -> Option<Self> {
        let overlay = Self::start(router, route).await?;
        overlay.laptop.run("config set metered on").await.exits(0);
        Some(overlay)
    }
}

/// The traffic of a site, as megabytes a day.
async fn measure_idle_day(net: &Internet, site: usize) -> f64 {
    let before = net.wan_bytes(site);
    sleep(IDLE_TIME).await;
    (net.wan_bytes(site) - before) as f64 * DAY.div_duration_f64(IDLE_TIME) / 1e6
}

async fn time_write(from: &Host, to: &Host) {
    let key = format!("{}-to-{}", from.name, to.name);
    let started = Instant::now();
    from.write(vec![incr(&key, 1)]).await.unwrap();
    eventually("the write arrives", async || ensure(to.get(&key).await.is_ok(), String::new)).await;
    report_time(&format!("a write after the idle time, {key}"), started.elapsed(), 1);
}

async fn check_idle_day(router: Site, route: &str, megabytes_max: f64) {
    let Some(overlay) = Overlay::start_metered(router, route).await else { return };
    let Overlay { server, laptop, home, .. } = &overlay;
    sleep(WARM_UP).await;
    let connections = laptop.events("connection.opened").len();

    let megabytes = measure_idle_day(&overlay.net, LAPTOP).await;
    eprintln!("an idle day with the route {route}: {megabytes:.1} MB");
    assert!(megabytes <= megabytes_max, "{megabytes:.1} MB with the route {route}");

    // The first write has to pass the laptop's NAT from outside.
    time_write(home, laptop).await;
    time_write(laptop, server).await;
    assert_eq!(laptop.events("connection.opened").len(), connections, "the NAT has kept each flow");
}

async fn check_idle_day_with_a_member_off() {
    let Some(mut overlay) = Overlay::start_metered(EasyNat, DIRECT).await else { return };
    overlay.home.kill_9();
    overlay.laptop.wait_for_state("home", MemberState::Down).await;
    sleep(WARM_UP).await;

    let megabytes = measure_idle_day(&overlay.net, LAPTOP).await;
    eprintln!("an idle day with one member off: {megabytes:.1} MB");
    assert!(megabytes <= 12.0, "{megabytes:.1} MB with one member off");
}

/// The control: without the setting, a laptop needs several times the bytes that a metered one may.
async fn check_unmetered_idle_day(router: Site, route: &str) {
    let Some(overlay) = Overlay::start(router, route).await else { return };
    sleep(WARM_UP).await;

    let (laptop, server) =
        tokio::join!(measure_idle_day(&overlay.net, LAPTOP), measure_idle_day(&overlay.net, SERVER));
    eprintln!(
        "an unmetered idle day with the route {route}: {laptop:.0} MB, and {server:.0} MB at the server"
    );
    assert!((36.0..=150.0).contains(&laptop), "{laptop:.0} MB with the route {route}");
}

/// The overlays run side by side, because they only wait.
#[tokio::test]
#[ignore = "slow"]
async fn an_idle_day_costs_a_metered_laptop_a_few_megabytes() {
    tokio::join!(
        check_idle_day(EasyNat, DIRECT, 8.0),
        check_idle_day(HardNat, "server", 12.0),
        check_idle_day_with_a_member_off(),
        check_unmetered_idle_day(EasyNat, DIRECT),
        check_unmetered_idle_day(HardNat, "server"),
    );
}

/// Three laptops behind hard NATs, and a relay that is no member. The laptop reaches it first by `transport`,
/// which is TCP when a first packet of QUIC is lost, or the relay was just starting. `mail` is a flag of `relay add`.
/// Returns the megabytes.
async fn check_idle_day_at_a_relay(others: MemberState, transport: Transport, mail: &str) -> Option<f64> {
    const RELAY: &str = "203.0.113.1";
    let net = Internet::new(&[Server, HardNat, HardNat, HardNat])?;
    (1..=3).for_each(|site| net.set_udp_timeout(site, Duration::from_secs(30)));
    if transport == Transport::Tcp {
        net.site(LAPTOP).run("nft add rule router passing oifname wan meta l4proto udp drop").unwrap();
    }
    let laptop = net.init("laptop", LAPTOP, &[]).await;
    let _relay = net.add_relay(&laptop, &format!("{RELAY} {mail}"), 0).await;
    wait_for_relays(&laptop, 1).await;
    let mut bob = net.join("bob", 2, &laptop, &[]).await;
    let mut cleo = net.join("cleo", 3, &laptop, &[]).await;
    wait_connected(&[&laptop, &bob, &cleo], &[RELAY]).await;
    net.site(LAPTOP).run("nft flush chain router passing").unwrap();
    laptop.run("config set metered on").await.exits(0);

    if others == MemberState::Down {
        bob.kill_9();
        cleo.kill_9();
    }
    sleep(WARM_UP).await;

    let megabytes = measure_idle_day(&net, LAPTOP).await;
    eprintln!(
        "an idle day at a relay {mail}, first by {transport:?}, with the others {others}: {megabytes:.2} MB"
    );
    assert!(megabytes <= 12.0, "{megabytes:.1} MB, first by {transport:?}, with the others {others}");

    // The circuit has to pass the laptop's NAT from outside.
    assert_eq!(laptop.member("bob").await.unwrap().state, others);
    if others == MemberState::Down {
        bob.restart().await;
    }
    time_write(&bob, &laptop).await;
    Some(megabytes)
}

#[tokio::test]
#[ignore = "slow"]
async fn an_idle_day_at_a_relay_costs_a_metered_laptop_a_few_megabytes() {
    let (with_mail, without_mail, ..) = tokio::join!(
        check_idle_day_at_a_relay(MemberState::Down, Transport::Quic, "--mail"),
        check_idle_day_at_a_relay(MemberState::Down, Transport::Quic, "--no-mail"),
        check_idle_day_at_a_relay(MemberState::Alive, Transport::Quic, "--mail"),
        check_idle_day_at_a_relay(MemberState::Alive, Transport::Tcp, "--mail"),
    );
    if let Some((with_mail, without_mail)) = with_mail.zip(without_mail) {
        assert!(with_mail - without_mail < 0.5, "mail adds {:.2} MB", with_mail - without_mail);
    }
}
