//! The log of a normal day: four laptops behind their own routers meet at a relay, sleep, wake and write.
//!
//! A closed lid stops the daemon's process and takes its network away. The Wi-Fi returns up to three seconds after
//! the process. The day passes in a quarter of an hour, so a sleep lasts a minute or a few.

use super::testbed::Site::{EasyNat, HardNat, Server};
use super::testbed::{Host, Internet};
use super::{wait_all_converged, wait_for_relays};
use chinwag_harness::random::Rng;
use chinwag_harness::set;
use serde_json::Value;
use std::ops::Range;
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::sleep;

const NAMES: [&str; 4] = ["ada", "bob", "cleo", "dan"];
const WRITES: usize = 20;
const WAKINGS: usize = 25;
/// The time after a lid has moved, in which the others notice it.
const LID_TIME: Duration = Duration::from_secs(13);
/// A daemon can tell a shorter stop of its process from a sleep.
const SLEEP_MS_MIN: u64 = 33_000;
/// The longest time from a closed lid to its verdict, during which a member still counts as online.
const VERDICT_MS_MAX: u64 = 12_000;

fn now_ms() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_millis() as u64
}

struct Laptop {
    host: Host,
    site: usize,
    /// The times in which its lid was closed, in Unix milliseconds. The last one may not have ended.
    sleeps: Vec<Range<u64>>,
}

impl Laptop {
    fn sleep_at(&self, unix_ms: u64) -> Option<&Range<u64>> {
        self.sleeps.iter().find(|sleep| sleep.contains(&unix_ms))
    }

    fn is_awake(&self) -> bool {
        self.sleep_at(now_ms()).is_none()
    }

    async fn close_lid(&mut self) {
        self.host.pause();
        self.host.unplug();
        self.sleeps.push(now_ms()..u64::MAX);
        sleep(LID_TIME).await;
    }

    async fn open_lid(&mut self, net: &Internet, rng: &mut Rng) {
        let last = self.sleeps.last_mut().unwrap();
        sleep(Duration::from_millis((last.start + SLEEP_MS_MIN).saturating_sub(now_ms()))).await;
        net.reset_nat(self.site);
        last.end = now_ms();
        self.host.resume();
        sleep(Duration::from_millis(rng.number_below(3_000))).await;
        net.plug_with_subnet(&self.host, self.site, &format!("192.168.{}", 1 + rng.number_below(3)));
        sleep(LID_TIME).await;
    }
}

fn choose(rng: &mut Rng, laptops: &[Laptop], is_awake: bool) -> usize {
    let candidates = Vec::from_iter((0..laptops.len()).filter(|at| laptops[*at].is_awake() == is_awake));
    candidates[rng.number_below(candidates.len() as u64) as usize]
}

/// Returns the keys that were written, each with its writer.
async fn pass_day(net: &Internet, laptops: &mut [Laptop]) -> Vec<(String, String)> {
    let rng = &mut Rng::from_env();
    let mut written = Vec::new();
    let mut sleeps = 0;
    // At the end all lids are open, so that all logs can be read.
    while sleeps < WAKINGS || laptops.iter().any(|laptop| !laptop.is_awake()) {
        let awake = laptops.iter().filter(|laptop| laptop.is_awake()).count() as u64;
        if awake > 0 && written.len() * WAKINGS < WRITES * (sleeps + 1).min(WAKINGS) {
            let writer = &laptops[choose(rng, laptops, true)].host;
            let key = format!("note{}", written.len() + 1);
            writer.write(vec![set(&key, "text")]).await.unwrap();
            written.push((key, writer.name.clone()));
            sleep(Duration::from_secs(3)).await;
        } else if sleeps < WAKINGS && rng.number_below(NAMES.len() as u64) < awake {
            laptops[choose(rng, laptops, true)].close_lid().await;
            sleeps += 1;
        } else {
            let at = choose(rng, laptops, false);
            laptops[at].open_lid(net, rng).await;
        }
    }
    written
}

/// Checks an event of one member's log against the times of the lids.
fn check_truth(line: &Value, laptops: &[Laptop], written: &[(String, String)]) {
    let at = line["at_unix_ms"].as_u64().unwrap();
    let fields = &line["fields"];
    let laptop = |name: &Value| laptops.iter().find(|laptop| *name == laptop.host.name).unwrap();
    let may_be_online = |laptop: &Laptop| laptop.sleep_at(at).is_none_or(|it| at < it.start + VERDICT_MS_MAX);
    let is_true = match line["event"].as_str().unwrap() {
        "member.alive" => laptop(&fields["name"]).sleep_at(at).is_none(),
        // A laptop that has just woken up has no network yet.
        "member.suspect" | "member.down" => {
            let subject = laptop(&fields["name"]);
            subject.sleep_at(at).or(subject.sleep_at(at - 4_000)).is_some()
        }
        "self.slept" => {
            let slept = laptop(&line["member"]).sleeps.iter().rfind(|sleep| sleep.start < at).unwrap();
            fields["lasted_ms"].as_u64().unwrap().abs_diff(slept.end - slept.start) < 2_000
        }
        "converged" => laptops.iter().all(may_be_online),
        "converged.online" => {
            let missing = fields["missing"].as_array().unwrap();
            laptops
                .iter()
                .all(|laptop| may_be_online(laptop) || missing.contains(&laptop.host.name.as_str().into()))
        }
        "write.received" => {
            written.iter().any(|(key, writer)| fields["key"] == *key && fields["from"] == *writer)
        }
        _ => true,
    };
    assert!(is_true, "{line} with the sleeps {:?}", Vec::from_iter(laptops.iter().map(|it| &it.sleeps)));
}

/// Checks that each member has logged a write before any member says that all have it.
fn check_known(lines: &[Value]) {
    for (at, known) in lines.iter().enumerate().filter(|(_, line)| line["event"] == "converged.known") {
        for key in known["fields"]["keys"].as_array().into_iter().flatten() {
            let is_write = |line: &&Value| line["event"].as_str().unwrap().starts_with("write.");
            let holders = lines[..at].iter().filter(is_write).filter(|line| line["fields"]["key"] == *key);
            assert_eq!(holders.count(), NAMES.len(), "{known}");
        }
    }
}

/// What has happened on a day, and what `logs --all` says about it.
struct Day {
    laptops: Vec<Laptop>,
    written: Vec<(String, String)>,
    log: String,
    /// The same with `--json`, which has each member's events.
    json: String,
}

async fn record_day(relay_flags: &str) -> Option<Day> {
    let net = Internet::new(&[Server, EasyNat, EasyNat, HardNat, EasyNat])?;
    let ada = net.init("ada", 1, &[]).await;
    let _relay = net.add_relay(&ada, &format!("{} {relay_flags}", Internet::address(0)), 0).await;
    wait_for_relays(&ada, 1).await;
    let mut laptops = vec![Laptop { host: ada, site: 1, sleeps: Vec::new() }];
    for (site, name) in (2..).zip(&NAMES[1..]) {
        laptops.push(Laptop {
            host: net.join(name, site, &laptops[0].host, &[]).await,
            site,
            sleeps: Vec::new(),
        });
    }
    wait_all_converged(&Vec::from_iter(laptops.iter().map(|laptop| &laptop.host))).await;
    sleep(LID_TIME).await;

    let morning = now_ms();
    let written = pass_day(&net, &mut laptops).await;
    assert_eq!(written.len(), WRITES);
    wait_all_converged(&Vec::from_iter(laptops.iter().map(|laptop| &laptop.host))).await;

    let since = format!("logs --all --since {}s", (now_ms() - morning) / 1_000 + 2);
    let log = laptops[0].host.run(&since).await.exits(0).out;
    let json = laptops[0].host.run(&format!("{since} --json")).await.exits(0).out;
    eprintln!("{log}{} entries with {relay_flags}, of {} events", log.lines().count(), json.lines().count());
    Some(Day { laptops, written, log, json })
}

fn check(Day { laptops, written, log, json }: Day, lines_per_write: usize) {
    let lines = Vec::from_iter(json.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    let events = Vec::from_iter(lines.into_iter().filter(|line| line["notice"].is_null()));
    for event in &events {
        assert_eq!(event["level"], "info", "{event}");
        check_truth(event, &laptops, &written);
    }
    check_known(&events);
    assert!(log.lines().count() <= lines_per_write * WRITES + 3 * WAKINGS);
}

/// Both days run side by side, because they mostly wait.
#[tokio::test]
#[ignore = "slow"]
async fn a_normal_day_is_a_short_and_true_log_without_a_warning() {
    let days = tokio::join!(record_day("--no-mail"), record_day("--mail"));
    let (Some(without_mail), Some(with_mail)) = days else { return };
    check(without_mail, 2);
    // A further line says that the write is in the mail.
    check(with_mail, 3);
}
