//! Unauthenticated peers at the open ports.

use chinwag_api::Status;
use chinwag_base::address::Transport;
use chinwag_base::{Grant, Keypair, NodeId, OverlayId, Removal, Role, WallTime};
use chinwag_crdt::Verifier;
use chinwag_harness::random::{invalid_quic_initial, random_bytes};
use chinwag_harness::{Daemon, TIMEOUT, TestEnv, ensure, eventually, register, set, wait_converged};
use chinwag_net::kad::BUCKET_SIZE;
use chinwag_net::transport::admission::{Admission, AdmissionProof, Admitted, RefusalReason};
use chinwag_net::transport::{self, DialFailure, NetEvent, NetworkConfig};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};
use std::pin::Pin;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;
use tokio::time::timeout;

/// Checks that the overlay still works and no member is suspected.
async fn assert_healthy(alpha: &Daemon, beta: &Daemon, round: &str) {
    alpha.write_everywhere(vec![set(round, "v")]).await;
    assert_eq!(beta.get(round).await, Ok(register("v")));
    alpha.wait_for_state("beta", chinwag_api::MemberState::Alive).await;
    let status = alpha.status().await;
    assert!(status.healthy, "{status:?}");
    alpha.assert_suspected_at_most(&[]);
    beta.assert_suspected_at_most(&[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_on_the_tcp_port_does_not_affect_members() {
    let env = TestEnv::new();
    let [alpha, beta] = env.overlay(["alpha", "beta"]).await;
    let at = alpha.listen_address(Transport::Tcp).await;
    let before = alpha.resident_kib();

    let multistream = b"\x13/multistream/1.0.0\n";
    let mut payloads: Vec<Vec<u8>> = vec![
        // Length prefixes of 4 GiB, and ones that overflow a varint.
        vec![0xff; 64],
        b"\xff\xff\xff\xff\x0f".to_vec(),
        [&multistream[..], b"\xff\xff\xff\xff\x0f/noise\n"].concat(),
        [&multistream[..], b"\x07/noise\n\xff\xff"].concat(),
        [&multistream[..], b"\x07/noise\n\xff\xff", &random_bytes(65_535, 7)].concat(),
        b"GET / HTTP/1.1\r\nhost: x\r\n\r\n".to_vec(),
        b"SSH-2.0-OpenSSH_9.9\r\n".to_vec(),
        Vec::new(),
    ];
    payloads.extend((1..40).map(|seed| random_bytes(64 << (seed % 8), seed)));
    for bytes in &payloads {
        let mut stream = TcpStream::connect(at).unwrap();
        // The daemon may close the connection during the write.
        let _ = stream.write_all(bytes);
    }
    assert_healthy(&alpha, &beta, "garbage").await;

    // Connections that stall in the handshake are closed, as are those above the limit.
    let mut slow: Vec<TcpStream> = (0..100).filter_map(|_| TcpStream::connect(at).ok()).collect();
    for stream in &mut slow {
        let _ = stream.write_all(&multistream[..7]);
    }
    assert_healthy(&alpha, &beta, "slow").await;
    let mut first = slow.remove(0);
    first.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    let mut sink = [0; 1_024];
    eventually("a stalled handshake is closed", async || match first.read(&mut sink) {
        Ok(0) => Ok(()),
        Ok(_) => Err("the daemon still sends data".into()),
        Err(e) if matches!(e.kind(), std::io::ErrorKind::WouldBlock | std::io::ErrorKind::TimedOut) => {
            Err("the connection is still open".into())
        }
        Err(_) => Ok(()),
    })
    .await;
    assert_healthy(&alpha, &beta, "after").await;

    // A new member can still join.
    let token = alpha.invite().await;
    let gamma = env.start_with("gamma", &["--listen", "127.0.0.1:0"], &["--join", &token]).await;
    wait_converged(&[&alpha, &beta, &gamma]).await;
    drop(slow);
    if let (Some(before), Some(after)) = (before, alpha.resident_kib()) {
        eprintln!("alpha had {before} KiB resident before all that and {after} KiB after it");
        assert!(after < before + 200 * 1_024, "{before} KiB before, {after} KiB after");
    }
}

#[tokio::test]
async fn garbage_on_the_quic_port_does_not_affect_members() {
    let env = TestEnv::new();
    let flags = ["--listen", "/ip4/127.0.0.1/udp/0/quic-v1"];
    let [alpha, beta] = env.overlay_with(["alpha", "beta"], &flags).await;
    let at = alpha.listen_address(Transport::Quic).await;
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    for seed in 0..2_000u64 {
        let mut bytes = random_bytes(1 + (seed as usize * 37) % 1_400, seed);
        // Half of the datagrams look like a QUIC Initial packet: a long header and version 1.
        if seed % 2 == 0 && bytes.len() > 1_200 {
            bytes[..5].copy_from_slice(&[0xc3, 0, 0, 0, 1]);
        }
        let _ = socket.send_to(&bytes, at);
        let _ = socket.send_to(&invalid_quic_initial(seed), at);
    }
    assert_healthy(&alpha, &beta, "garbage").await;
    assert!(alpha.events("listener.failed").is_empty());
}

/// The peer completes the transport handshake, but has no grant for this overlay.
#[tokio::test]
async fn peer_without_a_valid_grant_is_refused() {
    let here = TestEnv::new();
    let there = TestEnv::new();
    let [alpha] = here.overlay(["alpha"]).await;
    there.init("mallory", "home").await;

    // Mallory's overlay has the same name but another root. A forged runtime entry lists alpha as its member.
    let mallory = there.start("mallory").await;
    let forged = chinwag_api::runtime::Entry {
        name: "liar".parse().unwrap(),
        pid: std::process::id(),
        socket: there.runtime().join("liar.sock"),
        data: there.data_dir("liar"),
        overlay: mallory.status().await.overlay.map(|overlay| overlay.id),
        overlay_name: None,
        id: alpha.status().await.id,
        addresses: alpha.status().await.addresses,
    };
    let _listener = std::os::unix::net::UnixListener::bind(&forged.socket).unwrap();
    std::fs::write(there.runtime().join("liar.json"), chinwag_api::schema::to_json(&forged)).unwrap();

    timeout(TIMEOUT, async {
        eventually("mallory is refused", async || {
            let has_reason = |daemon: &Daemon| {
                daemon
                    .events("peers.refused")
                    .iter()
                    .any(|line| line.field("why").contains("another overlay"))
            };
            ensure(has_reason(&alpha) && has_reason(&mallory), || "not yet".into())
        })
        .await;
    })
    .await
    .unwrap();
    assert!(alpha.events("grant.refused").is_empty(), "a stranger gets no line of its own");
    assert_eq!(alpha.client.members().await.unwrap().members.len(), 1);
    assert_eq!(mallory.client.members().await.unwrap().members.len(), 1);
}

/// A stranger that names the right overlay, but has signed its own grant. It admits every member.
struct Impostor {
    overlay: OverlayId,
    grant: Grant,
}

impl Admission for Impostor {
    fn overlay(&self) -> OverlayId {
        self.overlay
    }

    fn grant(&self) -> Grant {
        self.grant.clone()
    }

    fn now(&self) -> WallTime {
        chinwag_os::clock::wall()
    }

    fn eviction(&self, _: &Grant) -> Option<Box<Removal>> {
        None
    }

    fn admit(
        &self,
        _: NodeId,
        proof: AdmissionProof,
    ) -> Pin<Box<dyn Future<Output = Result<Admitted, RefusalReason>> + Send>> {
        let AdmissionProof::Grant(grant) = proof else { unreachable!("a listener shows a grant") };
        Box::pin(std::future::ready(Ok(Admitted::Member(Box::new(grant)))))
    }
}

/// Dials the daemon with this status as an [`Impostor`].
async fn dial_with_a_self_signed_grant(daemon: Status) -> Result<(), DialFailure> {
    let keypair = Keypair::from_secret([7; 32]);
    let grant = Grant::by_root(&keypair, keypair.id(), Role::Member);
    let config = NetworkConfig {
        keypair,
        listen: Vec::new(),
        admission: Arc::new(Impostor { overlay: daemon.overlay.unwrap().id, grant }),
        bucket_size: BUCKET_SIZE,
        relays: false,
        verifier: Verifier::default(),
    };
    let (network, mut inbox) = transport::start(config).await.unwrap();

    assert!(network.dial(daemon.id, daemon.addresses));
    loop {
        match timeout(TIMEOUT, inbox.next()).await.expect("the dial ends").expect("the network runs") {
            NetEvent::Connected { .. } => return Ok(()),
            NetEvent::DialFailed { why, .. } => return Err(why),
            _ => {}
        }
    }
}

#[tokio::test]
async fn a_daemon_of_the_lab_refuses_a_self_signed_grant() {
    let env = TestEnv::new();
    let mut command = Command::from(env.chinwag());
    command.args(["lab", "2", "--json"]).env("TMPDIR", env.path());
    let mut lab = command.stdout(Stdio::piped()).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();
    let mut lines = BufReader::new(lab.stdout.take().unwrap()).lines();
    timeout(2 * TIMEOUT, lines.next_line()).await.unwrap().unwrap().expect("the lab starts");

    let status = env.run("-n alpha --json status").await.out;
    let status: Status = chinwag_api::from_json(status.as_bytes()).unwrap();
    let dialled = dial_with_a_self_signed_grant(status).await;
    assert_eq!(dialled, Err(DialFailure::Denied(RefusalReason::Foreign)));

    kill_process(Pid::from_raw(lab.id().unwrap().try_into().unwrap()).unwrap(), Signal::INT).unwrap();
    timeout(TIMEOUT, lab.wait()).await.expect("Ctrl-C ends the lab").unwrap();
}
