//! DNS names as addresses. The members have separate runtime directories and no mDNS,
//! so only a dial connects them.

use chinwag_api::CheckStatus;
use chinwag_base::HostAddress;
use chinwag_harness::{Daemon, TestEnv, ensure, eventually, wait_converged};
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Each start listens on a new port, so the addresses in old member records lead nowhere.
const FLAGS: [&str; 4] = ["--listen", "/ip4/127.0.0.1/tcp/0", "--mdns", "off"];

/// A fixed port that forwards TCP connections to a daemon, as a home router does.
struct Router {
    port: u16,
    target: watch::Sender<Option<SocketAddr>>,
}

impl Router {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let (target, current) = watch::channel(None::<SocketAddr>);
        tokio::spawn(async move {
            while let Ok((mut outside, _)) = listener.accept().await {
                let Some(target) = *current.borrow() else { continue };
                tokio::spawn(async move {
                    let mut inside = TcpStream::connect(target).await?;
                    tokio::io::copy_bidirectional(&mut outside, &mut inside).await
                });
            }
        });
        Router { port, target }
    }

    async fn forward_to(&self, daemon: &Daemon) {
        self.target.send_replace(Some(daemon.status().await.addresses[0].socket));
    }
}

async fn start_announcing(env: &TestEnv, host: &str) -> Daemon {
    let [alpha] = env.overlay_with(["alpha"], &[&FLAGS[..], &["--announce", host]].concat()).await;
    alpha
}

/// Stops both daemons, and starts them on new ports. Their members files are written by then.
async fn move_both(router: &Router, alpha: &mut Daemon, beta: &mut Daemon) {
    for daemon in [&mut *beta, &mut *alpha] {
        daemon.close_stdin();
        daemon.wait_exit().await;
    }
    alpha.restart().await;
    router.forward_to(alpha).await;
    beta.restart().await;
}

/// Waits until `doctor` reports a name with this status and text.
async fn wait_for_finding(daemon: &Daemon, status: CheckStatus, text: &str) {
    eventually(text, async || {
        let findings = daemon.client.doctor().await.map_err(|e| e.to_string())?.findings;
        let is_found =
            findings.iter().any(|f| f.check == "dns" && f.status == status && f.message.contains(text));
        ensure(is_found, || format!("{findings:?}"))
    })
    .await;
}

#[tokio::test]
async fn a_member_joins_and_reconnects_by_a_dns_name() {
    let here = TestEnv::new();
    let there = TestEnv::new();
    let router = Router::start().await;
    let host = format!("localhost:{}", router.port);
    let mut alpha = start_announcing(&here, &host).await;
    router.forward_to(&alpha).await;
    let token = alpha.invite_without_addresses().await.to_string();
    let mut beta = there.start_with("beta", &FLAGS, &["--join", &token]).await;
    wait_converged(&[&alpha, &beta]).await;
    assert_eq!(beta.member("alpha").await.unwrap().host, Some(host));
    wait_for_finding(&beta, CheckStatus::Good, "localhost, the name of alpha, resolves to 127.0.0.1").await;

    move_both(&router, &mut alpha, &mut beta).await;
    wait_converged(&[&alpha, &beta]).await;
}

#[tokio::test]
async fn a_name_that_does_not_resolve_is_reported_and_blocks_no_ip_address() {
    let here = TestEnv::new();
    let there = TestEnv::new();
    let alpha = start_announcing(&here, "nowhere.invalid").await;
    let beta = there.start("beta").await;
    let invite = alpha.invite_without_addresses().await;
    assert_eq!(invite.host, Some(HostAddress { name: "nowhere.invalid".parse().unwrap(), port: 7171 }));
    let join = |token, timeout_ms| chinwag_api::JoinRequest { token, timeout_ms };
    let failure = beta.client.join(&join(invite.to_string(), Some(100))).await.unwrap_err();
    assert!(failure.to_string().contains("nowhere.invalid does not resolve"), "{failure}");

    beta.client.join(&join(alpha.invite().await, Some(60_000))).await.unwrap();
    wait_converged(&[&alpha, &beta]).await;
    tokio::join!(
        wait_for_finding(
            &alpha,
            CheckStatus::Warning,
            "nowhere.invalid, the name of this member, does not resolve"
        ),
        wait_for_finding(&beta, CheckStatus::Warning, "nowhere.invalid, the name of alpha, does not resolve"),
    );
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "slow"]
async fn each_dial_uses_the_current_address_of_a_name() {
    use chinwag_harness::settings::skip;
    let here = TestEnv::new();
    let there = TestEnv::new();
    let router = Router::start().await;
    let hosts = there.path().join("hosts");
    std::fs::write(&hosts, "").unwrap();
    let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
    let with_hosts = ["unshare", "--mount", "sh", "-c", script, hosts.to_str().unwrap()];
    if !there
        .command("unshare")
        .args(&with_hosts[1..])
        .arg("true")
        .output()
        .is_ok_and(|run| run.status.success())
    {
        return skip("/etc/hosts cannot be replaced in a mount namespace");
    }
    let mut alpha = start_announcing(&here, &format!("home.invalid:{}", router.port)).await;
    let token = alpha.invite().await;
    let mut beta = there.start_under(&with_hosts, "beta", &FLAGS, &["--join", &token]).await;
    wait_converged(&[&alpha, &beta]).await;

    std::fs::write(&hosts, "127.0.0.9 home.invalid\n").unwrap();
    move_both(&router, &mut alpha, &mut beta).await;
    wait_for_finding(&beta, CheckStatus::Good, "resolves to 127.0.0.9").await;
    std::fs::write(&hosts, "127.0.0.1 home.invalid\n").unwrap();
    wait_converged(&[&alpha, &beta]).await;
}
