//! Members that meet only through a relay server. `nat` has the scenes with routers, and the simulator those
//! with limits of time.

mod evictions;
mod hostile;

use chinwag_api::MemberState;
use chinwag_base::auth::invite::Secret;
use chinwag_base::{Invite, Keypair};
use chinwag_harness::namespace::Namespace;
use chinwag_harness::random::random_bytes;
use chinwag_harness::settings::{has_programs, skip};
use chinwag_harness::{
    Daemon, LOOPBACK, TestEnv, ensure, eventually, eventually_with_timeout, register, repository, set,
    wait_converged,
};
use chinwag_net::transport::{RedeemError, redeem};
use std::assert_matches;
use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::time::Duration;

const RELAY: &str = "127.0.0.1:7001";
const OTHER_RELAY: &str = "127.0.0.1:7002";
const FIREWALL: &str = "nft table inet apart {
    chain arriving {
        type filter hook input priority filter; policy drop;
        meta l4proto { tcp, udp } th dport 7001-7002 accept;
        meta l4proto { tcp, udp } th sport 7001-7002 accept;
    };
}";

/// A namespace whose firewall lets only the packets of the two relays pass.
struct Apart {
    env: TestEnv,
    namespace: Namespace,
}

impl Apart {
    fn new() -> Option<Self> {
        let made = has_programs(&["nft"]).then(|| Namespace::new("apart"))?;
        let namespace = made.inspect_err(|why| skip(&format!("no namespace can be made: {why}"))).ok()?;
        namespace.run(FIREWALL).unwrap();
        Some(Apart { env: TestEnv::new(), namespace })
    }

    async fn start(&self, name: &str, first_start_flags: &[&str]) -> Daemon {
        let flags = ["--listen", LOOPBACK];
        self.env.start_under(&self.namespace.command_prefix(), name, &flags, first_start_flags).await
    }

    /// Adds a relay on `member`, starts it, and waits until that member is connected to it.
    async fn start_relay(&self, member: &Daemon, address: &str) -> Daemon {
        let code = self.env.add_relay(&member.name, address).await;
        let name = format!("relay-{}", &address[address.len() - 1..]);
        let args = [&code, "--listen", address];
        let relay = self.env.start_relay(&self.namespace.command_prefix(), &name, &args).await;
        wait_for_relay(member, address).await;
        relay
    }

    async fn join(&self, name: &str, inviter: &Daemon) -> Daemon {
        self.start(name, &["--join", &inviter.invite().await]).await
    }

    /// The relay, and three members, of which the first has founded the overlay.
    async fn overlay(&self, [founder, second, third]: [&str; 3]) -> (Daemon, [Daemon; 3]) {
        let init = format!("init home --no-start --data {founder} --json");
        let root = self.env.run(&init).await.exits(0).json()["root"].as_str().unwrap().to_owned();
        fs::write(self.env.path().join("root-code"), root).unwrap();

        let founder = self.start(founder, &[]).await;
        let relay = self.start_relay(&founder, RELAY).await;
        let second = self.join(second, &founder).await;
        let third = self.join(third, &founder).await;
        wait_converged(&[&founder, &second, &third]).await;
        (relay, [founder, second, third])
    }
}

async fn wait_for_relay(member: &Daemon, address: &str) {
    eventually(&format!("{} is connected to {address}", member.name), async || {
        let relays = member.client.relays().await.unwrap().relays;
        let is_connected = relays.iter().any(|it| it.address == address && it.connected_at.is_some());
        ensure(is_connected, || format!("{relays:?}"))
    })
    .await;
}

async fn wait_relayed(member: &Daemon, peer: &str, address: &str) {
    eventually(&format!("{} reaches {peer} through {address}", member.name), async || {
        let relay = member.member(peer).await.and_then(|peer| peer.relay);
        ensure(relay.as_deref() == Some(address), || format!("{relay:?}"))
    })
    .await;
}

/// Those of `texts` that occur in the writable memory of a process.
fn found_in_memory<'a>(pid: u32, texts: &[&'a str]) -> Vec<&'a str> {
    const PAGE: [u8; 4_096] = [0; 4_096];
    let memory = File::open(format!("/proc/{pid}/mem")).unwrap();
    let maps = fs::read_to_string(format!("/proc/{pid}/maps")).unwrap();
    let mut found = Vec::new();
    for (range, _) in maps.lines().filter_map(|line| line.split_once(" rw")) {
        let (start, end) = range.split_once('-').unwrap();
        let [start, end] = [start, end].map(|hex| u64::from_str_radix(hex, 16).unwrap());
        let mut bytes = vec![0; (end - start) as usize];
        memory.read_exact_at(&mut bytes, start).unwrap();
        // Most pages were never used, and a debug build searches slowly.
        let pages = Vec::from_iter(bytes.chunks(PAGE.len()).filter(|page| **page != PAGE)).concat();
        let text = String::from_utf8_lossy(&pages);
        found.extend(texts.iter().filter(|wanted| text.contains(**wanted)));
    }
    found.sort_unstable();
    found.dedup();
    found
}

#[tokio::test]
async fn a_machine_joins_through_the_relay_and_is_told_if_the_inviter_sleeps() {
    let Some(apart) = Apart::new() else { return };
    let env = &apart.env;
    let ada = apart.start("ada", &["--init", "home"]).await;
    let mut relay = apart.start_relay(&ada, RELAY).await;
    let bob = apart.start("bob", &[]).await;
    let _cleo = apart.start("cleo", &[]).await;
    let first = ada.invite().await;
    let second = ada.invite().await;

    let joined = env.run(&format!("-n bob join {first}")).await.exits(0);
    assert!(joined.out.contains(&format!("joined home through ada ({RELAY})")), "{joined:?}");
    wait_relayed(&bob, "ada", RELAY).await;
    let members = env.run("-n bob members").await.exits(0).out;
    assert!(members.lines().count() == 3 && members.trim_end().ends_with(RELAY), "{members}");
    env.run(&format!("-n cleo join {first}")).await.exits(4).assert_stderr("used");

    ada.pause();
    let asleep = env.run(&format!("-n cleo join {second}")).await;
    eprintln!("join has ended after {:?}", asleep.took);
    assert!(asleep.code != 0 && asleep.err.contains("may be asleep"), "{asleep:?}");

    assert!(relay.shut_down().await.success());
    assert_eq!(relay.events("relay.stopped").len(), 1);
    env.run(&format!("-n cleo join {second}")).await.assert_stderr("nor its relay");
    env.wait_for_output("-n bob status", &format!("the relay {RELAY} is unreachable")).await;
    env.run("-n bob relay list").await.exits(1);
    assert_eq!(bob.events("relay.connected").len(), 1);
    assert_eq!(bob.wait_for_events("relay.lost", 1).await[0].field("address"), RELAY);

    // The restarted relay has forgotten the invite, until ada is back.
    relay.respawn();
    ada.resume();
    wait_relayed(&bob, "ada", RELAY).await;
    env.run(&format!("-n cleo join {second}")).await.exits(0);
    wait_relayed(&bob, "cleo", RELAY).await;
}

/// Each new member opens a circuit to the inviter, and all of them share the inviter's TCP connection.
#[tokio::test]
#[ignore = "slow"]
async fn a_class_on_a_wifi_without_udp_joins_through_the_relay() {
    let Some(apart) = Apart::new() else { return };
    apart.namespace.run("nft insert rule inet apart arriving meta l4proto udp drop").unwrap();
    let ada = apart.start("ada", &["--init", "home"]).await;
    let _relay = apart.start_relay(&ada, RELAY).await;

    let mut pupils = Vec::new();
    for n in 1..=10 {
        let name = format!("pupil-{n}");
        let pupil = apart.start(&name, &[]).await;
        apart.env.run(&format!("-n {name} join {}", ada.invite().await)).await.exits(0);
        wait_relayed(&pupil, "ada", RELAY).await;
        pupils.push(pupil);
    }
    assert_eq!(ada.client.relays().await.unwrap().relays[0].carries.len(), pupils.len());
}

/// Lets members write and store a file through a relay, and then searches the relay for their data.
async fn check_that_the_relay_keeps_nothing(writes: usize, file_bytes: usize) {
    let Some(apart) = Apart::new() else { return };
    let env = &apart.env;
    let (mut relay, [ada, bob, _cleo]) = apart.overlay(["ada-laptop", "bob-laptop", "cleo-laptop"]).await;
    env.run("-n ada-laptop config set tags.room secret-tag").await.exits(0);
    for n in 0..writes {
        ada.write(vec![set(format!("secret-key/{n}"), "secret-value")]).await.unwrap();
    }
    bob.write_everywhere(vec![set("secret-key/last", "secret-value")]).await;

    let mut file = random_bytes(file_bytes, 1);
    for block in file.as_chunks_mut::<4_096>().0 {
        block[..14].copy_from_slice(b"secret-content");
    }
    fs::write(env.path().join("secret-file"), &file).unwrap();
    env.run("-n ada-laptop file put secret-file --wait all --timeout 60s").await.exits(0);
    env.assert_gets("bob-laptop", "secret-file", &file).await;

    let secrets = ["ada-laptop", "bob-laptop", "cleo-laptop", "secret-key", "secret-tag", "secret-value"];
    let secrets = [&secrets[..], &["secret-content", "secret-file"]].concat();
    relay.pause();
    assert_eq!(found_in_memory(relay.pid(), &[&secrets[..], &[RELAY]].concat()), [RELAY]);
    let log = relay.log();
    assert!(log.contains("relay.peer_connected") && !secrets.iter().any(|it| log.contains(it)), "{log}");
    for path in super::mail::files_in(&relay.data) {
        let content = String::from_utf8_lossy_owned(fs::read(&path).unwrap());
        assert!(!secrets.iter().any(|it| content.contains(it)), "{path:?}");
    }

    relay.resume();
    relay.shut_down().await;
    let relayed_bytes = relay.events("relay.traffic")[0].fields["bytes"].as_u64().unwrap();
    assert!(relayed_bytes > file_bytes as u64, "the file has crossed the relay");
}

#[tokio::test]
async fn a_relay_has_no_data_of_the_members_in_its_memory_its_log_or_a_file() {
    check_that_the_relay_keeps_nothing(50, 1 << 20).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_relay_has_nothing_of_a_thousand_writes_and_a_large_file() {
    check_that_the_relay_keeps_nothing(1_000, 64 << 20).await;
}

#[tokio::test]
async fn a_wrong_ticket_and_a_member_of_another_overlay_get_no_circuit() {
    let Some(apart) = Apart::new() else { return };
    let ada = apart.start("ada", &["--init", "home"]).await;
    let mut relay = apart.start_relay(&ada, RELAY).await;

    let guessed = Invite { secret: Secret::from_bytes([0; 10]), ..ada.invite_without_addresses().await };
    let refusal = apart.namespace.call_inside(|| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(redeem(&Keypair::from_secret([1; 32]), &guessed, Duration::from_secs(10)))
    });
    assert_matches!(refusal, Err(RedeemError::InviterAway));

    let _eve = apart.start("eve", &["--init", "work"]).await;
    apart.env.add_relay("eve", RELAY).await;
    apart.env.wait_for_output("-n eve doctor", "a relay with another code").await;

    relay.shut_down().await;
    let ada = ada.status().await.id.to_string();
    assert!(relay.events("relay.peer_connected").iter().all(|event| event.field("peer") == ada));
    assert_eq!(relay.events("relay.traffic")[0].fields["bytes"], 0);
}

#[tokio::test]
async fn one_member_replaces_the_relay_for_all() {
    let Some(apart) = Apart::new() else { return };
    let (_old, [ada, bob, cleo]) = apart.overlay(["ada", "bob", "cleo"]).await;

    let remove = format!("-n cleo relay remove {RELAY}");
    wait_relayed(&cleo, "ada", RELAY).await;
    apart.env.run(&remove).await.exits(4).assert_stderr("only through");

    let _new = apart.start_relay(&bob, OTHER_RELAY).await;
    wait_for_relay(&ada, OTHER_RELAY).await;
    wait_for_relay(&cleo, OTHER_RELAY).await;
    assert_eq!(ada.wait_for_events("relay.added", 2).await[1].field("from"), "bob");

    apart.env.run(&remove).await.exits(0);
    for (member, peer) in [(&ada, "bob"), (&bob, "cleo"), (&cleo, "ada")] {
        wait_relayed(member, peer, OTHER_RELAY).await;
    }
    ada.write_everywhere(vec![set("note", "hello")]).await;
    assert!(ada.events("member.down").is_empty());
}

/// The old server keeps running, so ada has no reason to dial.
#[tokio::test]
#[ignore = "slow"]
async fn members_follow_a_relay_that_moves_by_dns() {
    const NAME: &str = "relay.invalid:7001";
    let Some(apart) = Apart::new() else { return };
    let env = &apart.env;
    let hosts = env.path().join("hosts");
    fs::write(&hosts, "127.0.0.1 relay.invalid\n").unwrap();
    // `ip` gives each program its own mounts.
    let inside = apart.namespace.command_prefix();
    let mut with_hosts = inside.to_vec();
    with_hosts.extend(["sh", "-c", r#"mount --bind "$0" /etc/hosts && exec "$@""#, hosts.to_str().unwrap()]);

    let flags = ["--listen", LOOPBACK];
    let ada = env.start_under(&with_hosts, "ada", &flags, &["--init", "home"]).await;
    let code = env.add_relay("ada", NAME).await;
    let _old = env.start_relay(&inside, "old", &[&code, "--listen", "127.0.0.1:7001"]).await;
    let _new = env.start_relay(&inside, "new", &[&code, "--listen", "127.0.0.2:7001"]).await;
    wait_for_relay(&ada, NAME).await;
    let mut bob = env.start_under(&with_hosts, "bob", &flags, &["--join", &ada.invite().await]).await;
    wait_converged(&[&ada, &bob]).await;

    fs::write(&hosts, "127.0.0.2 relay.invalid\n").unwrap();
    bob.shut_down().await;
    bob.restart().await;
    ada.write(vec![set("lunch", "soup")]).await.unwrap();
    eventually_with_timeout(Duration::from_secs(90), "bob has ada's write", async || {
        bob.get("lunch").await.map(drop).map_err(|failure| failure.to_string())
    })
    .await;
    env.wait_for_output("-n ada relay list", "127.0.0.2").await;
}

#[tokio::test]
async fn a_fifth_relay_is_refused_until_one_is_removed() {
    let Some(apart) = Apart::new() else { return };
    let ada = apart.start("ada", &["--init", "home"]).await;
    for port in 7001..=7004 {
        apart.env.add_relay("ada", &format!("127.0.0.1:{port}")).await;
    }

    let fifth = "-n ada relay add 127.0.0.1:7005";
    apart.env.run(fifth).await.exits(4).assert_stderr("at most 4 relays");
    apart.env.add_relay("ada", RELAY).await;
    assert_eq!(ada.client.relays().await.unwrap().relays.len(), 4);

    let remove = format!("-n ada relay remove {RELAY}");
    apart.env.run(&remove).await.exits(4).assert_stderr("no other relay is connected");
    apart.env.run(&format!("{remove} --yes")).await.exits(0);
    apart.env.run(fifth).await.exits(0);
}

#[tokio::test]
async fn a_member_repairs_its_destroyed_store_through_the_relay() {
    let Some(apart) = Apart::new() else { return };
    let (_relay, [ada, mut bob, _cleo]) = apart.overlay(["ada", "bob", "cleo"]).await;
    ada.write_everywhere(vec![set("note", "hello")]).await;

    bob.shut_down().await;
    ada.wait_for_state("bob", MemberState::Stopped).await;
    fs::write(bob.data.join("store.redb"), random_bytes(65_536, 1)).unwrap();
    fs::remove_file(bob.data.join("store.journal")).unwrap();
    bob.restart().await;

    bob.wait_for_problem(None).await;
    assert_eq!(bob.get("note").await.unwrap(), register("hello"));
    assert!(bob.data.join("store-damaged-1.redb").exists());
}

#[tokio::test]
async fn a_data_directory_from_before_relays_invites_through_one() {
    let Some(apart) = Apart::new() else { return };
    let archive = repository().join("tests/releases/format-11.tar.gz");
    assert!(apart.env.command("tar").arg("-xzf").arg(archive).status().unwrap().success());
    fs::rename(apart.env.path().join("data"), apart.env.data_dir("a")).unwrap();

    let founder = apart.start("a", &[]).await;
    let _relay = apart.start_relay(&founder, RELAY).await;
    let newcomer = apart.join("newcomer", &founder).await;
    assert_eq!(newcomer.get("journal").await.unwrap(), register("not in the database"));
}
