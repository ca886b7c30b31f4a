//! A server that is always on, and laptops that sleep, stop and travel. Skipped without root.
//!
//! The scenes that take minutes run in virtual time, in `membership/src/tests/`.

use chinwag_api::MemberState;
use chinwag_harness::lan::Lan;
use chinwag_harness::settings::has_programs;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, set, wait_converged};

const NAMES: [&str; 3] = ["pi", "bob", "cleo"];
const BOB: usize = 1;
const CLEO: usize = 2;

async fn start_household(env: &TestEnv, lan: &Lan) -> [Daemon; 3] {
    for machine in 0..NAMES.len() {
        lan.machines[machine].run("ip -6 addr flush dev eth0").unwrap();
        lan.address(machine, &format!("192.168.77.{}/24", machine + 1));
    }
    let pi = env.start_on(lan.command_prefix(0), NAMES[0], None, &[]).await;
    let bob = env.start_on(lan.command_prefix(BOB), NAMES[BOB], Some(&pi), &[]).await;
    let cleo = env.start_on(lan.command_prefix(CLEO), NAMES[CLEO], Some(&pi), &[]).await;
    wait_converged(&[&pi, &bob, &cleo]).await;
    [pi, bob, cleo]
}

#[tokio::test]
async fn the_first_laptop_of_the_morning_does_not_take_a_sleeping_one_for_alive() {
    let Some(lan) = Lan::new(3) else { return };
    let env = TestEnv::new();
    let [pi, mut bob, cleo] = start_household(&env, &lan).await;
    env.run("-n cleo services add web --port 80").await.exits(0);
    wait_converged(&[&pi, &bob, &cleo]).await;
    bob.shut_down().await;
    lan.set_forwarding(CLEO, false);
    cleo.pause();
    pi.wait_for_state("cleo", MemberState::Down).await;
    let absent_ms = pi.member("cleo").await.unwrap().offline_ms.unwrap();

    bob.clear_log();
    bob.restart().await;
    env.run("-n bob set good morning --wait 2 --timeout 50s").await.exits(0);
    bob.wait_for_state("cleo", MemberState::Down).await;
    assert!(bob.events("member.alive").iter().all(|line| line.field("name") != "cleo"), "{}", bob.log());
    let services = env.run("-n bob services web").await.out;
    assert!(!services.contains("passing"), "{services}");
    // The age travels in whole seconds.
    assert!(bob.member("cleo").await.unwrap().offline_ms.unwrap() + 1_000 >= absent_ms);

    let explained = env.run("-n bob explain cleo").await.exits(0).out;
    assert!(
        explained.contains("This daemon last failed to reach it") || explained.contains("is dialling it"),
        "{explained}"
    );
}

#[tokio::test]
async fn relayed_members_find_each_other_again_after_their_relay_has_rebooted() {
    let Some(lan) = Lan::new(3) else { return };
    lan.isolate(BOB);
    lan.isolate(CLEO);
    let env = TestEnv::new();
    let [mut pi, bob, cleo] = start_household(&env, &lan).await;
    bob.write_everywhere(vec![set("before", "reboot")]).await;
    pi.shut_down().await;
    bob.wait_for_state("cleo", MemberState::Down).await;
    cleo.wait_for_state("bob", MemberState::Down).await;

    pi.restart().await;
    bob.wait_for_state("cleo", MemberState::Alive).await;
    cleo.wait_for_state("bob", MemberState::Alive).await;
    env.run("-n bob set after reboot --wait all --timeout 50s").await.exits(0);
}

#[tokio::test]
async fn a_captive_portal_is_not_taken_for_crashed_daemons() {
    let Some(lan) = Lan::new(3).filter(|_| has_programs(&["nft"])) else { return };
    let env = TestEnv::new();
    let [_pi, _bob, cleo] = start_household(&env, &lan).await;
    // In the hotel's network nothing reaches the laptop, and each connection that it opens is refused.
    lan.set_forwarding(CLEO, false);
    let portal = "nft add table ip t ; add chain ip t o { type filter hook output priority 0 ; } ; \
        add rule ip t o oifname eth0 tcp flags syn reject with tcp reset";
    lan.machines[CLEO].run(portal).unwrap();
    lan.address(CLEO, "192.168.77.99/24");
    cleo.wait_for_state("pi", MemberState::Down).await;

    eventually("the refusals are reported", async || {
        let members = env.run("-n cleo members").await.exits(0).err;
        ensure(members.contains("the addresses of 2 members refuse connections"), || members.clone())
    })
    .await;
    let explained = env.run("-n cleo explain pi").await.exits(0).out;
    assert!(explained.contains(": its address refuses connections.\n"), "{explained}");
    assert_eq!(cleo.client.explain("pi").await.unwrap().failed_dial.unwrap().why, "rejected");
    let doctor = env.run("-n cleo doctor").await.out;
    assert!(doctor.contains("open any web page"), "{doctor}");

    lan.machines[CLEO].run("nft flush ruleset").unwrap();
    lan.set_forwarding(CLEO, true);
    env.run("-n cleo set after login --wait all --timeout 50s").await.exits(0);
}

#[tokio::test]
async fn a_machine_is_not_called_offline_when_all_other_lids_close_at_once() {
    let Some(lan) = Lan::new(3) else { return };
    let env = TestEnv::new();
    let daemons = start_household(&env, &lan).await;
    for laptop in [BOB, CLEO] {
        lan.set_forwarding(laptop, false);
        daemons[laptop].pause();
    }
    eventually("the silence is reported", async || {
        let status = env.run("-n pi status").await.out;
        ensure(status.contains("2 members do not answer"), || status.clone())
    })
    .await;

    for command in ["top --once", "status", "members", "explain bob", "doctor"] {
        let output = env.run(&format!("-n pi {command}")).await;
        let text = output.out + &output.err;
        for guess in ["is offline", "was offline", "while offline", "no route", "is cut off", "seems"] {
            assert!(!text.contains(guess), "{command}: {text}");
        }
        let lists_of_causes = text.matches("asleep").count();
        assert_eq!(lists_of_causes, usize::from(command == "doctor"), "{command}: {text}");
    }
}
