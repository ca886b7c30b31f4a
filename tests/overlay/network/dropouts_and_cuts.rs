//! Paths that drop out, or stay cut while other paths work. Skipped without root.

use chinwag_api::MemberState;
use chinwag_harness::lan::Lan;
use chinwag_harness::settings::{has_programs, is_machine_idle};
use chinwag_harness::{Daemon, TestEnv, ensure, eventually_with_timeout, set, wait_converged};
use std::time::{Duration, Instant};
use tokio::time::sleep;

const BOB: usize = 1;
const CLEO: usize = 2;
const PRIVATE: [&str; 3] = ["192.168.77.1", "192.168.77.2", "192.168.77.3"];

fn set_addresses(lan: &Lan, addresses: [&str; 3]) {
    for (machine, address) in addresses.into_iter().enumerate() {
        lan.machines[machine].run("ip -6 addr flush dev eth0").unwrap();
        lan.address(machine, &format!("{address}/24"));
        lan.machines[machine].run("ip route add default dev eth0").unwrap();
    }
}

async fn start_three(env: &TestEnv, lan: &Lan, addresses: [&str; 3]) -> [Daemon; 3] {
    set_addresses(lan, addresses);
    let ada = env.start_on(lan.command_prefix(0), "ada", None, &[]).await;
    let bob = env.start_on(lan.command_prefix(BOB), "bob", Some(&ada), &[]).await;
    let cleo = env.start_on(lan.command_prefix(CLEO), "cleo", Some(&ada), &[]).await;
    [ada, bob, cleo]
}

/// Waits until bob and cleo are connected through `relay`, or directly.
async fn wait_for_route(bob: &Daemon, cleo: &Daemon, relay: Option<&str>) {
    for (daemon, peer) in [(bob, "cleo"), (cleo, "bob")] {
        eventually_with_timeout(Duration::from_secs(90), "the route has changed", async || {
            let member = daemon.member(peer).await.ok_or("no such member")?;
            ensure(member.via.is_some() && member.relay.as_deref() == relay, || format!("{member:?}"))
        })
        .await;
    }
}

async fn assert_cleo_can_use_bob(env: &TestEnv) {
    std::fs::write(env.path().join("film"), vec![7; 300_000]).unwrap();
    for command in ["set note hello --wait all", "dht put note hello", "file put film --wait all"] {
        env.run(&format!("-n cleo {command}")).await.exits(0);
    }
    for (command, expected) in [
        ("logs --member bob", "note"),
        ("doctor", "bob through ada"),
        ("explain bob", "It is connected through the relay ada."),
    ] {
        let output = env.run(&format!("-n cleo {command}")).await.out;
        assert!(output.contains(expected), "{output}");
    }
}

/// Each machine of `cuts` drops the packets of the other, until the relay has been tried.
async fn cut_and_restore(addresses: [&str; 3], cuts: &[(usize, usize)]) {
    let Some(lan) = Lan::new(3).filter(|_| has_programs(&["nft"])) else { return };
    let env = TestEnv::new();
    let [ada, bob, cleo] = start_three(&env, &lan, addresses).await;
    wait_converged(&[&ada, &bob, &cleo]).await;
    for (machine, other) in cuts {
        let chain = "nft add table ip t ; add chain ip t i { type filter hook input priority 0 ; }";
        let rule = format!("add rule ip t i ip saddr {} drop", addresses[*other]);
        lan.machines[*machine].run(&format!("{chain} ; {rule}")).unwrap();
    }
    let cut_at = Instant::now();
    env.run("-n cleo set during cut --wait all --timeout 50s").await.exits(0);
    eprintln!("a write has reached all after {:?}", cut_at.elapsed());
    assert!(!is_machine_idle() || cut_at.elapsed() < Duration::from_secs(15));
    wait_for_route(&bob, &cleo, Some("ada")).await;
    assert_cleo_can_use_bob(&env).await;
    cleo.wait_for_events("connection.relayed", 1).await;

    cuts.iter().for_each(|(machine, _)| lan.machines[*machine].run("nft flush ruleset").unwrap());
    wait_for_route(&bob, &cleo, None).await;
    bob.write_everywhere(vec![set("after", "cut")]).await;
    cleo.wait_for_events("connection.direct", 1).await;
    let relayed = cleo.events("connection.relayed");
    assert_eq!([relayed.len(), cleo.events("connection.direct").len()], [1, 1]);
    assert_eq!([relayed[0].field("peer"), relayed[0].field("relay")], ["bob", "ada"]);
}

#[tokio::test]
async fn a_cut_path_is_relayed_by_a_public_member_until_it_returns() {
    cut_and_restore(["203.0.113.1", PRIVATE[BOB], PRIVATE[CLEO]], &[(BOB, CLEO), (CLEO, BOB)]).await;
}

#[tokio::test]
async fn a_path_that_is_cut_in_one_direction_is_relayed_on_the_lan_until_it_returns() {
    cut_and_restore(PRIVATE, &[(BOB, CLEO)]).await;
}

#[tokio::test]
async fn isolated_clients_of_a_wifi_are_relayed_by_a_wired_member() {
    let Some(lan) = Lan::new(3) else { return };
    lan.isolate(BOB);
    lan.isolate(CLEO);
    let env = TestEnv::new();
    let [_ada, bob, cleo] = start_three(&env, &lan, PRIVATE).await;
    wait_for_route(&bob, &cleo, Some("ada")).await;
    assert_cleo_can_use_bob(&env).await;
}

#[tokio::test]
async fn a_live_member_that_no_member_relays_is_named_by_status_and_doctor() {
    let Some(lan) = Lan::new(3) else { return };
    lan.isolate(BOB);
    lan.isolate(CLEO);
    let env = TestEnv::new();
    set_addresses(&lan, PRIVATE);
    let ada = env.start_on(lan.command_prefix(0), "ada", None, &["--relay=off"]).await;
    let _bob = env.start_on(lan.command_prefix(BOB), "bob", Some(&ada), &[]).await;
    let join = ["--join", &ada.invite().await];
    let _cleo = env.start_under(&lan.command_prefix(CLEO), "cleo", &["--mdns=off"], &join).await;
    for (command, expected) in [("status", "no connection to cleo"), ("doctor", "cleo: it is alive, but")] {
        eventually_with_timeout(Duration::from_secs(90), "bob names cleo", async || {
            let output = env.run(&format!("-n bob {command}")).await;
            ensure(output.out.contains(expected), || format!("{output:?}"))
        })
        .await;
    }
    assert!(!env.run("-n ada status").await.out.contains("no connection"));
}

#[tokio::test]
async fn repeated_dropouts_are_logged_once_and_explained() {
    let Some(lan) = Lan::new(3) else { return };
    let env = TestEnv::new();
    let [ada, bob, cleo] = start_three(&env, &lan, PRIVATE).await;
    for _ in 0..4 {
        wait_converged(&[&ada, &bob, &cleo]).await;
        // Without a new dial, TCP would stay silent for 6.2 s.
        lan.set_forwarding(CLEO, false);
        sleep(Duration::from_millis(4_200)).await;
        lan.set_forwarding(CLEO, true);
        ada.wait_for_state("cleo", MemberState::Alive).await;
        sleep(Duration::from_secs(2)).await;
    }
    let explained = env.run("-n ada explain cleo").await.exits(0).out;
    assert!(explained.contains("times in 10 min"), "{explained}");
    if is_machine_idle() {
        let log = env.run("-n ada logs").await.exits(0).out;
        let counts = ["member.suspect", "link.unstable", "member.down"].map(|it| log.matches(it).count());
        assert_eq!(counts, [2, 0, 0], "{log}");
        assert_eq!(ada.events("link.unstable").len(), 1, "the debug log has the reason");
    }
}

#[tokio::test]
async fn a_machine_without_a_network_logs_no_warnings_of_libraries() {
    let Some(lan) = Lan::new(3) else { return };
    let env = TestEnv::new();
    let [_ada, _bob, mut cleo] = start_three(&env, &lan, PRIVATE).await;
    cleo.kill_9();
    // With a format of its own, the daemon has the default filter.
    let cleo = env.start_under(&lan.command_prefix(CLEO), "cleo", &["--log-format", "json"], &[]).await;
    cleo.write_everywhere(vec![set("before", "cut")]).await;
    lan.machines[CLEO].run("ip addr flush dev eth0").unwrap();
    cleo.wait_for_events("member.down", 2).await;
    sleep(Duration::from_secs(5)).await;
    assert!(!cleo.log().contains("Os { code"), "{}", cleo.log());
}
