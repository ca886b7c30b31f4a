//! What the log and the commands say about convergence, among members that are not all online.

use chinwag_api::MemberState;
use chinwag_harness::lan::Lan;
use chinwag_harness::settings::is_machine_idle;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, set, wait_converged};
use std::time::Duration;
use tokio::time::sleep;

async fn close_lid(laptop: &Daemon, witness: &Daemon) {
    laptop.pause();
    witness.wait_for_state(&laptop.name, MemberState::Down).await;
}

async fn wait_until_behind(daemon: &Daemon, name: &str, writes: u64) {
    eventually("the member's writes are known", async || {
        let member = daemon.member(name).await.ok_or("no such member")?;
        ensure(member.behind.unwrap_or(0) == writes, || format!("{member:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_laptop_learns_from_a_third_member_that_its_write_has_reached_the_other_laptop() {
    let env = TestEnv::new();
    let [pi, mut ada, bob] = env.overlay(["pi", "ada", "bob"]).await;
    wait_converged(&[&pi, &ada, &bob]).await;
    close_lid(&bob, &pi).await;
    env.run("-n ada set todo milk --wait 2").await.exits(0);
    // A write is pushed before it is durable, so only her next message tells pi that ada has it herself.
    env.run("-n pi wait --online --keys").await.exits(0);
    close_lid(&ada, &pi).await;
    bob.resume();
    env.wait_for_output("-n bob get todo", "milk").await;
    env.wait_for_output("-n pi logs", "ada's write to todo has reached all 3 members").await;
    close_lid(&bob, &pi).await;
    let bob_seen = pi.member("bob").await.unwrap().last_seen_unix_ms.unwrap();

    ada.resume();
    env.wait_for_output("-n ada logs", "ada's write to todo has reached all 3 members").await;
    ada.wait_for_state("bob", MemberState::Down).await;
    env.wait_for_output("-n ada status", "every known write has reached all 3 members; bob may have").await;
    env.run("-n ada set again yes --wait 2").await.exits(0);
    wait_until_behind(&ada, "bob", 1).await;
    let answers = env.run("-n ada get todo --all").await.out;
    assert!(answers.contains("had it when last seen, says pi"), "{answers}");

    // ada keeps that knowledge when she is alone, and doesn't log it again.
    close_lid(&pi, &ada).await;
    ada.shut_down().await;
    ada.clear_log();
    ada.restart().await;
    ada.wait_for_state("bob", MemberState::Down).await;
    wait_until_behind(&ada, "bob", 1).await;
    let shown = ada.member("bob").await.unwrap();
    assert!(shown.last_seen_unix_ms.unwrap().abs_diff(bob_seen) < 2_000, "{shown:?}, not {bob_seen}");
    for (command, text) in [
        ("explain bob", "bob has not confirmed 1 write, says pi"),
        ("status", ", says pi · not known to have 1 write"),
    ] {
        let output = env.run(&format!("-n ada {command}")).await;
        assert!(output.out.contains(text), "{command}: {output:?}");
    }
    assert_eq!(ada.events("converged.known").len(), 0);
}

#[tokio::test]
async fn a_write_that_has_waited_in_a_connection_is_no_sighting_of_its_writer() {
    let env = TestEnv::new();
    let [pi, ada, bob] = env.overlay(["pi", "ada", "bob"]).await;
    wait_converged(&[&pi, &ada, &bob]).await;
    bob.pause();
    env.run("-n ada set todo milk --wait 2").await.exits(0);
    close_lid(&ada, &pi).await;
    bob.resume();
    bob.wait_for_state("ada", MemberState::Down).await;

    let last_seen = async |daemon: &Daemon| daemon.member("ada").await.unwrap().last_seen_unix_ms.unwrap();
    let [by_bob, by_pi] = [last_seen(&bob).await, last_seen(&pi).await];
    assert!(by_bob < by_pi + 2_000, "{by_bob} is after {by_pi}");
}

#[tokio::test]
async fn no_member_logs_an_agreement_with_a_laptop_that_has_written_without_its_network() {
    const ADA: usize = 1;
    const BOB: usize = 2;
    for metered in ["off", "on"] {
        let Some(lan) = Lan::new(3) else { return };
        (0..3).for_each(|n| lan.address(n, &format!("192.168.77.{}/24", n + 1)));
        let env = TestEnv::new();
        let pi = env.start_on(lan.command_prefix(0), "pi", None, &[]).await;
        let ada = env.start_on(lan.command_prefix(ADA), "ada", Some(&pi), &["--metered", metered]).await;
        let bob = env.start_on(lan.command_prefix(BOB), "bob", Some(&pi), &[]).await;

        for round in 0..2 {
            wait_converged(&[&pi, &ada, &bob]).await;
            // A daemon takes the changes of its first moments for a part of its start.
            sleep(Duration::from_secs(2)).await;
            lan.set_forwarding(ADA, false);
            ada.write(vec![set(format!("note{round}"), "v")]).await.unwrap();
            let agreements = || [&pi, &bob].map(|daemon| daemon.events("converged").len());
            let before = agreements();

            let moves = bob.events("network.changed").len();
            lan.machines[BOB].run("ip addr flush dev eth0").unwrap();
            lan.address(BOB, &format!("192.168.77.2{round}/24"));
            bob.wait_for_events("network.changed", moves + 1).await;
            sleep(Duration::from_secs(3)).await;
            assert_eq!(agreements(), before, "{}", env.run("-n pi logs --all").await.out);
            lan.set_forwarding(ADA, true);
        }
        let log = env.run("-n bob logs --level debug").await.out;
        assert!(
            log.contains("192.168.77.20") && log.contains("192.168.77.21"),
            "a move has its addresses: {log}"
        );
    }
}

#[tokio::test]
async fn a_healed_cut_reads_in_one_pass() {
    const DAN: usize = 3;
    let Some(lan) = Lan::new(4) else { return };
    (0..4).for_each(|n| lan.address(n, &format!("192.168.77.{}/24", n + 1)));
    let env = TestEnv::new();
    let ada = env.start_on(lan.command_prefix(0), "ada", None, &[]).await;
    let bob = env.start_on(lan.command_prefix(1), "bob", Some(&ada), &[]).await;
    let cleo = env.start_on(lan.command_prefix(2), "cleo", Some(&ada), &[]).await;
    let dan = env.start_on(lan.command_prefix(DAN), "dan", Some(&ada), &[]).await;
    let all = [&ada, &bob, &cleo, &dan];
    wait_converged(&all).await;
    let followed = env.path().join("followed");
    let mut follower = tokio::process::Command::from(env.chinwag());
    follower.kill_on_drop(true);
    follower.args(["-n", "ada", "logs", "--all", "-f", "--tail", "0"]);
    let _follower = follower.stdout(std::fs::File::create(&followed).unwrap()).spawn().unwrap();
    let text = || std::fs::read_to_string(&followed).unwrap();

    lan.set_forwarding(DAN, false);
    for other in &all[..DAN] {
        other.wait_for_state("dan", MemberState::Down).await;
        dan.wait_for_state(&other.name, MemberState::Down).await;
    }
    ada.write(vec![set("lunch", "pizza")]).await.unwrap();
    dan.write(vec![set("lunch", "sushi")]).await.unwrap();
    dan.write(vec![set("todo", "milk")]).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    let before_heal = text().len();
    lan.set_forwarding(DAN, true);
    wait_converged(&all).await;
    eventually("the agreement is shown", async || ensure(text()[before_heal..].contains(" apart"), text))
        .await;
    sleep(Duration::from_secs(2)).await;

    let healed = &text()[before_heal..];
    assert!(!healed.contains("sync.done"), "{healed}");
    if is_machine_idle() {
        let entries = Vec::from_iter(healed.lines().filter(|line| !line.starts_with(' ')));
        let count = |event: &str| healed.matches(&format!(" {event} ")).count();
        assert!(entries.len() <= 12 && [count("conflict"), count("converged")] == [1, 1], "{healed}");
        let times =
            entries.iter().filter_map(|entry| entry.split(' ').next().filter(|time| time.contains(':')));
        assert!(times.is_sorted(), "{healed}");
    }
}

#[tokio::test]
async fn a_new_member_is_told_that_it_cannot_see_the_time_before_its_join() {
    let env = TestEnv::new();
    let [ada, bob] = env.overlay(["ada", "bob"]).await;
    wait_converged(&[&ada, &bob]).await;
    let notice = "this member can't see the others' events from before its join";
    for (command, notices) in [("-n bob logs --all --since 1h", 1), ("-n ada logs --all --since 1h", 0)] {
        let output = env.run(command).await.exits(0).out;
        assert_eq!(output.matches(notice).count(), notices, "{command}: {output}");
    }
}
