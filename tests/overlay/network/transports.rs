//! Members connect over TCP and QUIC, and over IPv4 and IPv6.

use chinwag_base::Address;
use chinwag_base::address::Transport;
use chinwag_harness::lan::Lan;
use chinwag_harness::settings::has_ipv6;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, register, set, wait_converged};
use std::net::TcpListener;

/// Checks that two daemons listening on `listen` connect and reconnect. Separate runtime directories rule out
/// local discovery.
async fn check_pair(listen: &str) {
    let here = TestEnv::new();
    let there = TestEnv::new();
    let [alpha] = here.overlay_with(["alpha"], &["--listen", listen]).await;
    let token = alpha.invite().await;
    let mut beta = there.start_with("beta", &["--listen", listen], &["--join", &token]).await;
    wait_converged(&[&alpha, &beta]).await;
    alpha.write_everywhere(vec![set("from", "alpha")]).await;
    assert_eq!(beta.get("from").await, Ok(register("alpha")));
    let transport = listen.parse::<Address>().unwrap().transport;
    for daemon in [&alpha, &beta] {
        let addresses = daemon.status().await.addresses;
        assert!(!addresses.is_empty());
        for address in addresses {
            assert!(address.transport == transport && address.is_loopback(), "{address}");
            assert_ne!(address.socket.port(), 0, "{address}");
        }
    }

    // After a restart, beta reconnects through the addresses that it stored.
    beta.kill_9();
    alpha.write(vec![set("meanwhile", "yes")]).await.unwrap();
    beta.restart().await;
    wait_converged(&[&alpha, &beta]).await;
    assert_eq!(beta.get("meanwhile").await, Ok(register("yes")));
}

#[tokio::test]
async fn members_connect_over_tcp_only() {
    check_pair("/ip4/127.0.0.1/tcp/0").await;
}

#[tokio::test]
async fn members_connect_over_quic_only() {
    check_pair("/ip4/127.0.0.1/udp/0/quic-v1").await;
}

#[tokio::test]
async fn a_daemon_without_udp_goes_on_by_tcp() {
    let env = TestEnv::new();
    let [alpha] = env.overlay_with(["alpha"], &[]).await;
    let taken = loop {
        let udp = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        if std::net::TcpListener::bind(udp.local_addr().unwrap()).is_ok() {
            break udp;
        }
    };
    let socket = taken.local_addr().unwrap();
    let token = alpha.invite().await;
    let beta = env.start_with("beta", &["--listen", &socket.to_string()], &["--join", &token]).await;
    alpha.write(vec![set("k", "v")]).await.unwrap();
    wait_converged(&[&alpha, &beta]).await;
    assert_eq!(beta.get("k").await, Ok(register("v")));
    assert_eq!(beta.status().await.addresses, [Address::new(Transport::Tcp, socket)]);
    eventually("the event", async || beta.events("listen.no_udp").pop().ok_or_else(|| beta.log())).await;
    let findings = beta.client.doctor().await.unwrap().findings;
    let expected = format!("cannot listen on UDP {socket}");
    assert!(findings.iter().any(|f| f.check == "udp" && f.message.starts_with(&expected)), "{findings:?}");

    // An address that names QUIC is required.
    let quic = Address::new(Transport::Quic, socket).to_string();
    let output = env.run_daemon("gamma", &["--init", "other", "--listen", &quic]).await.exits(4);
    output.assert_stderr("is taken by another program");
}

#[tokio::test]
async fn members_connect_over_ipv6() {
    if !has_ipv6() {
        return;
    }
    let env = TestEnv::new();
    let [alpha, beta] = env.overlay_with(["alpha", "beta"], &["--listen", "[::1]:0"]).await;
    let addresses = alpha.status().await.addresses;
    assert!(addresses.iter().all(|a| a.socket.is_ipv6()), "{addresses:?}");
    assert_eq!(addresses.len(), 2, "TCP and QUIC: {addresses:?}");
    beta.write_everywhere(vec![set("k", "v")]).await;
    assert_eq!(alpha.get("k").await, Ok(register("v")));
}

/// Without `--listen`, a daemon uses a free port, and the same port after a restart.
/// A daemon without `--listen` on a machine of its own, where only the test takes ports.
struct Server {
    daemon: Daemon,
    env: TestEnv,
    lan: Lan,
}

impl Server {
    /// Creates an overlay, with the flags `first_start_flags`, while another program has the ports `taken`.
    async fn start(taken: &[u16], first_start_flags: &[&str]) -> Option<Self> {
        let lan = Lan::new(1)?;
        let env = TestEnv::new();
        env.init("pi", "home").await;
        let _taken = take_ports(&lan, taken);
        let flags = ["--port-mapping=off", "--mdns=off"];
        let daemon = env.start_under(&lan.command_prefix(0), "pi", &flags, first_start_flags).await;
        Some(Server { daemon, env, lan })
    }

    async fn port(&self) -> u16 {
        self.daemon.listen_address(Transport::Tcp).await.port()
    }

    /// Restarts the daemon while another program has the ports `taken`, and returns its port.
    async fn restart(&mut self, taken: &[u16]) -> u16 {
        self.daemon.shut_down().await;
        let _taken = take_ports(&self.lan, taken);
        self.daemon.restart().await;
        self.port().await
    }
}

fn take_ports(lan: &Lan, ports: &[u16]) -> Vec<TcpListener> {
    let bind = |port: &u16| TcpListener::bind(("0.0.0.0", *port)).unwrap();
    lan.machines[0].call_inside(|| ports.iter().map(bind).collect())
}

#[tokio::test]
async fn a_daemon_returns_to_its_first_port_and_keeps_one_substitute() {
    let Some(mut server) = Server::start(&[], &[]).await else { return };
    assert_eq!(server.port().await, 7171);
    assert!(server.daemon.events("listen.other_port").is_empty());

    let substitute = server.restart(&[7171]).await;
    assert_eq!(server.restart(&[]).await, 7171);
    assert_eq!(server.restart(&[7171]).await, substitute);
}

#[tokio::test]
async fn another_first_port_is_kept_with_a_note_whose_advice_leads_to_7171() {
    let Some(mut server) = Server::start(&[7171], &[]).await else { return };
    let first = server.port().await;
    assert_eq!(server.restart(&[first]).await, 7171);
    assert_eq!(server.restart(&[]).await, first);

    let advice = "config set listen 7171";
    let notes = server.daemon.wait_for_events("listen.other_port", 1).await;
    assert!(notes[0].field("try").ends_with(advice), "{}", server.daemon.log());
    let findings = server.daemon.client.doctor().await.unwrap().findings;
    let note = findings.iter().find(|finding| finding.tries.iter().any(|hint| hint.ends_with(advice)));
    assert!(note.is_some_and(|note| !note.status.needs_action()), "{findings:?}");

    server.env.run(advice).await.exits(0).assert_stderr("needs a restart");
    assert_eq!(server.restart(&[]).await, 7171);
}

#[tokio::test]
async fn the_port_of_a_setting_ends_with_that_setting() {
    let Some(mut server) = Server::start(&[], &["--listen", "7000"]).await else { return };
    assert_eq!(server.restart(&[]).await, 7171);

    server.env.run("config set listen 7001").await.exits(0);
    assert_eq!(server.restart(&[]).await, 7001);
    server.env.run("config unset listen").await.exits(0);
    assert_eq!(server.restart(&[]).await, 7171);
    assert!(server.daemon.events("listen.other_port").is_empty());
}

#[tokio::test]
async fn restart_reuses_the_previous_port() {
    let env = TestEnv::new();
    env.init("alpha", "home").await;
    let mut alpha = env.start_with("alpha", &[], &[]).await;
    let port = |status: chinwag_api::Status| status.addresses[0].socket.port();
    // A daemon of a parallel test may take the port during the restart.
    eventually("a restart keeps the port", async || {
        let before = port(alpha.status().await);
        assert_ne!(before, 0);
        alpha.shut_down().await;
        alpha.restart().await;
        let after = port(alpha.status().await);
        ensure(after == before, || format!("{before}, then {after}"))
    })
    .await;
}
