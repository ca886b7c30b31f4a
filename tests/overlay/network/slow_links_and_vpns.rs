//! A laptop away from home: slow and metered links, VPNs and firewalls. Skipped without root.

use crate::support::net::Net;
use chinwag_api::file::CHUNK_BYTES;
use chinwag_harness::lan::{Lan, home_network, limit_rate};
use chinwag_harness::random::random_bytes;
use chinwag_harness::settings::has_programs;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, eventually_with_timeout, set, wait_converged};
use std::time::Duration;

async fn start_pair(env: &TestEnv, lan: &Lan) -> [Daemon; 2] {
    let home = env.start_on(lan.command_prefix(0), "home", None, &[]).await;
    let laptop = env.start_on(lan.command_prefix(1), "laptop", Some(&home), &[]).await;
    [home, laptop]
}

/// Writes a local file, and returns its size.
fn write_file(env: &TestEnv, name: &str, chunks: usize) -> u64 {
    let bytes = random_bytes(chunks * CHUNK_BYTES, name.bytes().map(u64::from).sum());
    std::fs::write(env.path().join(name), &bytes).unwrap();
    bytes.len() as u64
}

/// The bytes that an interface of the daemon's machine has received and sent.
fn traffic(daemon: &Daemon, interface: &str) -> u64 {
    let (received, sent) = daemon.received_and_sent(interface);
    received + sent
}

/// Waits until the daemon has had a connection whose address contains `text`.
async fn wait_for_path(daemon: &Daemon, text: &str) {
    let has_path = async || {
        let events = [daemon.events("connection.opened"), daemon.events("connection.replaced")];
        ensure(events.iter().flatten().any(|event| event.field("address").contains(text)), || {
            format!("{events:?}")
        })
    };
    eventually_with_timeout(Duration::from_secs(75), &format!("a connection to {text}"), has_path).await;
}

#[tokio::test]
async fn members_join_and_reconnect_by_quic_if_firewalls_reject_tcp() {
    if !has_programs(&["nft"]) {
        return;
    }
    for answer in ["icmpx admin-prohibited", "tcp reset"] {
        let Some(lan) = home_network() else { return };
        for machine in &lan.machines {
            machine.run("nft add table inet t").unwrap();
            machine.run("nft add chain inet t in { type filter hook input priority 0 ; }").unwrap();
            machine
                .run(&format!("nft add rule inet t in iifname eth0 meta l4proto tcp reject with {answer}"))
                .unwrap();
        }
        // A common runtime directory would let the daemons join without the network's help.
        let here = TestEnv::new();
        let there = TestEnv::new();
        let home = here.start_on(lan.command_prefix(0), "home", None, &[]).await;
        let mut laptop = there.start_on(lan.command_prefix(1), "laptop", Some(&home), &[]).await;
        laptop.kill_9();
        home.write(vec![set("meanwhile", "yes")]).await.unwrap();
        laptop.restart().await;
        wait_converged(&[&home, &laptop]).await;
    }
}

/// A restarting daemon refuses a dial by TCP, and is back when the dial by QUIC repeats its first packet.
/// Here a firewall forces that order: it refuses TCP until the laptop has sent a UDP packet.
#[tokio::test]
async fn a_connection_returns_to_tcp_after_a_refusal_that_has_passed() {
    if !has_programs(&["nft"]) {
        return;
    }

    let Some(lan) = home_network() else { return };
    let env = TestEnv::new();
    let mut home = env.start_on(lan.command_prefix(0), "home", None, &[]).await;
    let only_tcp = ["--listen", "/ip4/192.168.77.2/tcp/7171"];
    let mut laptop = env.start_on(lan.command_prefix(1), "laptop", Some(&home), &only_tcp).await;

    home.kill_9();
    laptop.kill_9();
    for command in [
        "add table ip t",
        "add set ip t seen { type ipv4_addr ; flags dynamic ; }",
        "add chain ip t in { type filter hook input priority 0 ; }",
        "add rule ip t in iifname eth0 meta l4proto udp add @seen { ip saddr }",
        "add rule ip t in iifname eth0 ip saddr != @seen tcp flags == syn reject with tcp reset",
        // Only the laptop's dials get through.
        "add chain ip t out { type filter hook output priority 0 ; }",
        "add rule ip t out oifname eth0 tcp flags == syn drop",
    ] {
        lan.machines[0].run(&format!("nft {command}")).unwrap();
    }

    home.restart().await;
    laptop.restart().await;
    laptop.write(vec![set("connected", "again")]).await.unwrap();
    wait_converged(&[&home, &laptop]).await;
    eventually("the members are connected by TCP", async || {
        let sockets = std::fs::read_to_string(format!("/proc/{}/net/tcp", home.pid())).unwrap();
        // The fourth column is the state, and 01 means established.
        ensure(sockets.lines().any(|line| line.split_whitespace().nth(3) == Some("01")), || sockets.clone())
    })
    .await;
}

#[tokio::test]
async fn a_member_that_dials_from_another_of_its_addresses_is_not_behind_a_nat() {
    let Some(lan) = home_network() else { return };
    lan.machines[1].ip(&["addr", "add", "192.168.77.50/24", "dev", "eth0"]).unwrap();
    let here = TestEnv::new();
    let there = TestEnv::new();
    let home = here.start_on(lan.command_prefix(0), "home", None, &[]).await;
    let _nas =
        there.start_on(lan.command_prefix(1), "nas", Some(&home), &["--listen", "192.168.77.50:7171"]).await;
    there.run("services add wiki --port 7171 --check tcp").await.exits(0);
    eventually("the service passes", async || {
        let output = here.run("services wiki").await;
        ensure(output.out.contains("192.168.77.50") && output.out.contains("passing"), || {
            format!("{output:?}")
        })
    })
    .await;
}

/// Checks that a put of this many chunks at home costs a metered laptop less than 1 MB.
async fn check_metered(chunks: usize) {
    let Some(lan) = home_network() else { return };
    let env = TestEnv::new();
    let [home, laptop] = start_pair(&env, &lan).await;
    write_file(&env, "notes", 1);
    env.run("-n laptop file put notes").await.exits(0);
    env.run("-n laptop config set metered on").await.exits(0).assert_stderr("The change is in effect");
    home.wait_for_events("member.tagged", 1).await;
    assert!(env.run("-n laptop status").await.exits(0).out.contains("\nroom     laptop is metered"));

    let size = write_file(&env, "film", chunks);
    let before = traffic(&laptop, "eth0");
    for _repeated in 0..2 {
        env.run("-n home file put film").await.exits(0).assert_stderr("laptop is metered");
    }
    write_file(&env, "refused", 1);
    let output = env.run("-n home file put refused --wait all").await.assert_stderr("too few members accept");
    assert!(output.err.contains("metered off") && !output.err.contains("full"), "{output:?}");
    // With the root key, `leave` would refuse before it looks at the files.
    std::fs::remove_file(home.data.join("root.key")).unwrap();
    for member in ["home", "laptop"] {
        let output = env.run(&format!("-n {member} wait")).await.exits(1);
        assert!(!output.assert_stderr("laptop is metered").err.contains("full"));
        let output = env.run(&format!("-n {member} leave")).await;
        assert!(output.err.contains("laptop is metered"), "{output:?}");
    }
    laptop.write_everywhere(vec![set("keys", "work")]).await;
    let cost = traffic(&laptop, "eth0") - before;
    assert!(cost < 1_000_000, "{cost} bytes");

    write_file(&env, "photo", 1);
    env.run("-n laptop file put photo --wait all").await.exits(0);
    env.run("-n laptop file get film -o copy").await.exits(0);
    let stored = async || laptop.status().await.dht.unwrap().bytes;
    assert!(stored().await < 3 * CHUNK_BYTES as u64);
    env.run("-n laptop config set metered off").await.exits(0);
    eventually("the laptop catches up", async || ensure(stored().await > size, String::new)).await;
}

#[tokio::test]
async fn a_metered_laptop_is_named_receives_no_file_and_catches_up_afterwards() {
    check_metered(4).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_put_of_100_mb_costs_a_metered_laptop_less_than_1_mb() {
    check_metered(200).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_sender_on_a_link_of_256_kbit_is_not_declared_down() {
    let Some(lan) = home_network() else { return };
    let env = TestEnv::new();
    let daemons = start_pair(&env, &lan).await;
    lan.machines.iter().for_each(|machine| limit_rate(machine, "256kbit"));
    write_file(&env, "film", 1);
    env.run("-n laptop file put film --wait all").await.exits(0);
    for daemon in &daemons {
        assert_eq!(daemon.suspected(), [""; 0], "by {}", daemon.name);
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_laptop_that_comes_home_moves_from_the_vpn_to_the_lan_without_a_lost_write() {
    let Some(lan) = Lan::new(2) else { return };
    let [server, machine] = &lan.machines[..] else { unreachable!() };
    server.run(&format!("ip link add vpn type veth peer name vpn netns {}", machine.name())).unwrap();
    for (end, address) in [(server, "10.8.0.1/24"), (machine, "10.8.0.2/24")] {
        end.run(&format!("ip addr add {address} dev vpn")).unwrap();
        end.run("ip link set vpn up").unwrap();
    }
    let plug_in = |n: usize| {
        lan.address(n, &format!("192.168.77.{}/24", n + 1));
        lan.machines[n].run("ip route add default dev eth0").unwrap();
    };
    plug_in(0);
    let env = TestEnv::new();
    let [home, laptop] = start_pair(&env, &lan).await;
    wait_for_path(&home, "10.8.0.2").await;

    plug_in(1);
    let write = async {
        for n in 0..=u64::MAX {
            laptop.write_everywhere(vec![set("count", &n.to_string())]).await;
        }
    };
    tokio::select! {
        () = wait_for_path(&home, "192.168.77.2") => {}
        () = write => {}
    }
    let size = write_file(&env, "film", 4);
    env.run("-n home file put film --wait all").await.exits(0);
    assert!(traffic(&laptop, "eth0") > size);
    wait_converged(&[&home, &laptop]).await;
    assert!(home.events("connection.closed").is_empty() && laptop.events("connection.closed").is_empty());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_file_crosses_the_vpn_of_a_far_laptop_once_and_by_quic() {
    let Some(net) = Net::new(1) else { return };
    let delay = Duration::from_millis(40);
    net.change(&[3], &[0, 1, 2], |link| link.delay = delay);
    net.change(&[0, 1, 2], &[3], |link| link.delay = delay);
    let env = TestEnv::new();
    let mut daemons = Vec::new();
    for (machine, name) in ["a", "b", "c", "laptop"].into_iter().enumerate() {
        let daemon = env.start_on(net.command_prefix(machine), name, daemons.first(), &[]).await;
        daemons.push(daemon);
    }
    let mut laptop = daemons.pop().unwrap();
    for peer in 1..=3 {
        wait_for_path(&laptop, &format!("10.77.0.{peer}/udp")).await;
    }
    // An acknowledgement and the headers of each packet add a tenth, and the idle members a little more.
    let assert_crossed_once = |what: &str, bytes: u64, size: u64| {
        let ratio = bytes as f64 / size as f64;
        assert!((1.0..1.4).contains(&ratio), "{what}: {ratio:.2} times its size");
    };

    for (member, file) in [("laptop", "up"), ("a", "down")] {
        let size = write_file(&env, file, 24);
        let before = traffic(&laptop, "wan");
        env.run(&format!("-n {member} file put {file}")).await.exits(0);
        env.run("-n laptop wait").await.exits(0);
        assert_crossed_once(file, traffic(&laptop, "wan") - before, size);
    }

    let before = traffic(&laptop, "wan");
    laptop.shut_down().await;
    let size = write_file(&env, "missed", 24);
    env.run("-n a file put missed").await.exits(0);
    laptop.restart().await;
    env.run("-n laptop wait").await.exits(0);
    assert_crossed_once("missed", traffic(&laptop, "wan") - before, size);
}
