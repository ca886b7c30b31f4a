//! First connections succeed where lasting ones survive. Skipped without root.

use crate::support::net::{NAMES, Net};
use chinwag_harness::lan::Lan;
use chinwag_harness::settings::has_programs;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually_with_timeout, set, wait_converged};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(90);
/// The usual firewall of a laptop, which admits only answers and mDNS.
const FIREWALL: &str = "nft table inet laptop {
    chain arriving {
        type filter hook input priority filter; policy drop;
        iif lo accept; ct state established,related accept; udp dport 5353 accept;
    };
}";

/// A switch whose machine `n` has only the address 192.168.77.`n + 1`.
fn home_network(machines: usize) -> Option<Lan> {
    let lan = Lan::new(machines)?;
    for (n, machine) in lan.machines.iter().enumerate() {
        machine.run("ip -6 addr flush dev eth0").unwrap();
        lan.address(n, &format!("192.168.77.{}/24", n + 1));
        machine.run("ip route add default dev eth0").unwrap();
    }
    Some(lan)
}

async fn wait_for_connection(daemon: &Daemon, peer: &str) {
    eventually_with_timeout(PATIENCE, &format!("{} is connected to {peer}", daemon.name), async || {
        let member = daemon.member(peer).await.ok_or("no such member")?;
        ensure(member.via.is_some(), || format!("{member:?}"))
    })
    .await;
}

/// Two laptops that have joined, switched on their firewalls, and started again.
struct FirewalledLaptops {
    ada: Daemon,
    bob: Daemon,
    /// One for each laptop, so that they share no runtime directory.
    envs: [TestEnv; 2],
    _lan: Lan,
}

impl FirewalledLaptops {
    /// In the `--listen` addresses, `N` stands for the laptop's number. 10.8.`N`.1 leads to no other machine.
    async fn start(listen: &[&str]) -> Option<Self> {
        let lan = home_network(2).filter(|_| has_programs(&["nft"]))?;
        let envs = [TestEnv::new(), TestEnv::new()];
        let start = async |n: usize, name: &str, first_start_flags: &[&str]| {
            lan.machines[n].run(&format!("ip addr add 10.8.{}.1/32 dev lo", n + 1)).unwrap();
            let own = listen.iter().map(|at| format!("--listen={}", at.replace('N', &(n + 1).to_string())));
            let flags: Vec<String> = own.chain(["--port-mapping=off".to_owned()]).collect();
            let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
            envs[n].start_under(&lan.command_prefix(n), name, &flags, first_start_flags).await
        };
        let mut ada = start(0, "ada", &["--init", "home"]).await;
        let mut bob = start(1, "bob", &["--join", &ada.invite().await]).await;
        wait_converged(&[&ada, &bob]).await;
        for laptop in [&mut bob, &mut ada] {
            laptop.shut_down().await;
        }
        lan.machines.iter().for_each(|machine| machine.run(FIREWALL).unwrap());
        ada.restart().await;
        bob.restart().await;
        Some(FirewalledLaptops { ada, bob, envs, _lan: lan })
    }

    async fn assert_connected(&self) {
        wait_for_connection(&self.ada, "bob").await;
        self.envs[1].run("set note hello --wait all --timeout 50s").await.exits(0);
    }
}

#[tokio::test]
async fn two_laptops_whose_firewalls_admit_only_answers_connect() {
    let Some(laptops) = FirewalledLaptops::start(&[]).await else { return };
    laptops.assert_connected().await;
}

#[tokio::test]
async fn firewalled_laptops_with_several_listen_addresses_connect() {
    let listen =
        ["127.0.0.1:7171", "10.8.N.1:7171", "10.8.N.1:7172", "192.168.77.N:7171", "192.168.77.N:7172"];
    let Some(laptops) = FirewalledLaptops::start(&listen).await else { return };
    laptops.assert_connected().await;
}

#[tokio::test]
async fn doctor_names_the_member_and_the_firewall_if_two_laptops_cannot_connect() {
    let Some(laptops) = FirewalledLaptops::start(&["/ip4/0.0.0.0/tcp/7171"]).await else { return };
    let finding = eventually_with_timeout(PATIENCE, "bob has dialled ada in vain", async || {
        let findings = laptops.bob.client.doctor().await.unwrap().findings;
        findings.iter().find(|it| it.check == "firewall").cloned().ok_or_else(|| format!("{findings:?}"))
    })
    .await;
    assert!(finding.status.needs_action() && finding.message.starts_with("ada announced"), "{finding:?}");
    assert_eq!(finding.tries[0], "allow TCP and UDP port 7171 in the firewall of ada");
}

#[tokio::test]
#[ignore = "slow"]
async fn members_join_and_connect_over_a_link_with_a_round_trip_of_three_seconds() {
    let Some(net) = Net::new(1) else { return };
    net.change_all(|link| link.delay = Duration::from_millis(1_500));
    let inviter_env = TestEnv::new();
    let inviter = net.start(&inviter_env, 0, &["--init", "home"]).await;
    let joins_and_returns = async |machine: usize| {
        let env = TestEnv::new();
        let mut daemon = net.start(&env, machine, &[]).await;
        env.run(&format!("join {}", inviter.invite().await)).await.exits(0);
        daemon.kill_9();
        daemon.restart().await;
        wait_for_connection(&daemon, NAMES[0]).await;
        daemon.write(vec![set(NAMES[machine], "hello")]).await.unwrap();
        eventually_with_timeout(PATIENCE, "the write arrives", async || {
            inviter.get(NAMES[machine]).await.map_err(|failure| failure.to_string())
        })
        .await;
    };
    // One machine listens by TCP and the other by QUIC.
    tokio::join!(joins_and_returns(1), joins_and_returns(3));
}

#[tokio::test]
#[ignore = "slow"]
async fn a_class_on_a_wifi_that_isolates_its_clients_works_through_one_wired_member() {
    const PUPILS: usize = 20;
    let Some(lan) = home_network(1 + PUPILS) else { return };
    let env = TestEnv::new();
    let wired = env.start_on(lan.command_prefix(0), "pi", None, &[]).await;
    let mut pupils = Vec::new();
    for n in 1..=PUPILS {
        lan.isolate(n);
        let env = TestEnv::new();
        let flags = ["--mdns=off", "--port-mapping=off"];
        let join = ["--join", &wired.invite().await];
        pupils
            .push((env.start_under(&lan.command_prefix(n), &format!("pupil{n}"), &flags, &join).await, env));
    }
    for (pupil, env) in &pupils {
        for (other, _) in pupils.iter().filter(|(other, _)| other.name != pupil.name) {
            wait_for_connection(pupil, &other.name).await;
        }
        env.run(&format!("set {} here --wait all --timeout 50s", pupil.name)).await.exits(0);
    }
}

#[tokio::test]
async fn four_laptops_that_wake_with_new_addresses_meet_although_their_first_dials_are_lost() {
    let Some(lan) = home_network(4).filter(|_| has_programs(&["nft"])) else { return };
    let envs = [(); 4].map(|()| TestEnv::new());
    let flags = ["--port-mapping=off"];
    let mut laptops =
        vec![envs[0].start_under(&lan.command_prefix(0), NAMES[0], &flags, &["--init", "home"]).await];
    for n in 1..4 {
        let join = ["--join", &laptops[0].invite().await];
        laptops.push(envs[n].start_under(&lan.command_prefix(n), NAMES[n], &flags, &join).await);
    }
    let laptops = Vec::from_iter(&laptops);
    wait_converged(&laptops).await;

    // At first only the announcements arrive, and later only the dials.
    let drop_port = |port: u16| {
        let rule = format!("meta l4proto {{ tcp, udp }} th dport {port} drop");
        let chain = format!("chain arriving {{ type filter hook input priority filter; {rule}; }}");
        for machine in &lan.machines {
            machine.run(&format!("nft flush ruleset; table inet loss {{ {chain}; }}")).unwrap();
        }
    };
    laptops.iter().for_each(|laptop| laptop.pause());
    drop_port(7171);
    (0..4).for_each(|n| lan.address(n, &format!("10.73.0.{}/24", n + 1)));
    laptops.iter().for_each(|laptop| laptop.resume());
    tokio::time::sleep(Duration::from_secs(8)).await;
    drop_port(5353);

    laptops[0].write(vec![set("note", "hello")]).await.unwrap();
    wait_converged(&laptops).await;
}
